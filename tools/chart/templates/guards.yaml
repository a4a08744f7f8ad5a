{{- /* Refuses changes that would stop the service. `lookup` finds nothing unless Helm talks to a cluster. */ -}}
{{- $shards := int .Values.shards -}}
{{- $groups := include "holdfast.groups" . | fromJsonArray -}}
{{- range $key, $count := dict "shards" $shards "replicas" (int .Values.replicas) -}}
  {{- if ge (int (get ($.Values.drainTo | default dict) $key)) $count -}}
    {{- fail (printf "drainTo.%[1]s must be below %[1]s: keep the former value of %[1]s until the drain is done, and then remove drainTo" $key) -}}
  {{- end -}}
{{- end -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "holdfast.group" (list . (add1 $shards))) -}}
  {{- if ne (dig "annotations" "holdfast/voters" "" .metadata) "0" -}}
    {{- fail (printf "%s may hold keys: upgrade with the former value of shards and drainTo.shards=%d first" .metadata.name $shards) -}}
  {{- end -}}
{{- end -}}
{{- range $name := $groups -}}
  {{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $name -}}
    {{- if ne (first .spec.template.spec.containers).readinessProbe.httpGet.scheme (ternary "HTTP" "HTTPS" (empty $.Values.tls.secret)) -}}
      {{- fail (printf "nodes with and without TLS cannot reach each other, so all must stop for this change: run `kubectl delete statefulset %s --cascade=foreground`, which keeps the volumes, and upgrade again" (join " " $groups)) -}}
    {{- end -}}
    {{- $voters := int (dig "annotations" "holdfast/voters" .spec.replicas .metadata) -}}
    {{- if and (gt $voters (int $.Values.replicas)) (eq (include "holdfast.reconciler" $) "deployment") -}}
      {{- fail "without hooks, two members would stop: upgrade with replicas=5 and drainTo.replicas=3 first" -}}
    {{- end -}}
  {{- end -}}
  {{- if and $.Release.IsInstall (eq (int $.Values.replicas) 3) (lookup "v1" "Pod" $.Release.Namespace (printf "%s-3" $name)) -}}
    {{- fail (printf "the pod %s-3 exists, and would stop while its node is a member: install with replicas=5, and then upgrade to 3" $name) -}}
  {{- end -}}
{{- end -}}

{{- define "holdfast.activeShards" -}}
{{ (.Values.drainTo).shards | default .Values.shards }}
{{- end }}

{{- define "holdfast.voters" -}}
{{ (.Values.drainTo).replicas | default .Values.replicas }}
{{- end }}

{{/* Takes the root and a group's number. Returns the name of its StatefulSet, which is also the label of its pods. */}}
{{- define "holdfast.group" -}}
{{ include "holdfast.name" (first .) }}{{ if gt (int (last .)) 1 }}-shard{{ last . }}{{ end }}
{{- end }}

{{/* The names of all groups, in JSON. */}}
{{- define "holdfast.groups" -}}
{{- $names := list -}}
{{- range until (int .Values.shards) -}}
  {{- $names = append $names (include "holdfast.group" (list $ (add1 .))) -}}
{{- end -}}
{{ toJson $names }}
{{- end }}

{{/* Selects the nodes of all groups. */}}
{{- define "holdfast.allNodes" -}}
{matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: {{ include "holdfast.groups" . }}}]}
{{- end }}

{{/* Takes the root and a group's number. Not empty unless the group is drained. */}}
{{- define "holdfast.isActive" -}}
{{ if le (int (last .)) (int (include "holdfast.activeShards" (first .))) }}yes{{ end }}
{{- end }}

{{/* Takes the root and a group's number. Returns the annotations that all of the group's objects have. */}}
{{- define "holdfast.groupAnnotations" -}}
{{- if and (include "holdfast.isActive" .) (gt (int (last .)) 1) -}}
# A reverted commit must not stop a shard that owns slots.
argocd.argoproj.io/sync-options: Prune=false
kustomize.toolkit.fluxcd.io/prune: disabled
{{- end }}
{{- end }}

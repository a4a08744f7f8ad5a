{{/*
The name of the release's objects, and the label that selects its nodes. No two releases share one.
It must start with a letter for the Services, and leave the CronJobs and StatefulSets within 52 characters.
*/}}
{{- define "holdfast.name" -}}
{{- $release := .Release.Name -}}
{{- if eq $release "holdfast" -}}
holdfast
{{- else if regexMatch "^[a-z][a-z0-9-]{0,34}$" $release -}}
{{ $release }}-holdfast
{{- else -}}
holdfast-{{ $release | replace "." "-" | trunc 26 }}-{{ sha256sum $release | trunc 8 }}
{{- end -}}
{{- end }}

{{- define "holdfast.secret" -}}
{{ .Values.existingSecret | default (include "holdfast.name" .) | quote }}
{{- end }}

{{- define "holdfast.image" -}}
{{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}

{{- define "holdfast.mebibytes" -}}
{{ mul (regexFind "[0-9]+" .Values.memory) (hasSuffix "Gi" .Values.memory | ternary 1024 1) }}
{{- end }}

{{/* Takes the root and a file's name. Kubernetes turns $$ into $, and would replace a $(NAME). */}}
{{- define "holdfast.script" -}}
{{ (first .).Files.Get (printf "files/%s" (last .)) | replace "$$" "$$$$" | replace "$(" "$$(" | trim }}
{{- end }}

{{/* Takes the root, a Secret's name and a key. Returns the key's present value or a new one, in base64. */}}
{{- define "holdfast.keptPassword" -}}
{{- $present := lookup "v1" "Secret" (first .).Release.Namespace (index . 1) -}}
{{ dig "data" (last .) (randAlphaNum 40 | b64enc) $present | quote }}
{{- end }}

{{/* Takes the root and the pod's label. */}}
{{- define "holdfast.podMetadata" -}}
metadata:
  labels:
    app.kubernetes.io/name: {{ last . }}
  {{- with (first .).Values.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
{{- end }}

{{/* For all pods but the reconciler's. They may need a cloud's role, but never the API server. */}}
{{- define "holdfast.account" -}}
automountServiceAccountToken: false
{{- if or .Values.serviceAccount.create .Values.serviceAccount.name }}
serviceAccountName: {{ .Values.serviceAccount.name | default (include "holdfast.name" .) | quote }}
{{- end }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "holdfast.pod" -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- if not .Values.openShift }}
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* What all containers have in common. */}}
{{- define "holdfast.container" -}}
image: {{ include "holdfast.image" . }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* Takes the root and `backup` or `journal`. With the plain manifest, creating the Secret turns the feature on. */}}
{{- define "holdfast.settingsVolume" -}}
{{- $values := (first .).Values -}}
- name: {{ last . }}
  secret: {secretName: {{ (get $values (last .)).secret | quote }}, defaultMode: 0440{{ if $values.plainManifest }}, optional: true{{ end }}}
{{- end }}

{{/* The volumes and mounts of a job that connects to the nodes. */}}
{{- define "holdfast.clientVolumes" -}}
- name: password
  secret: {secretName: {{ include "holdfast.secret" . }}, defaultMode: 0440, items: [{key: password, path: password}]}
{{- with .Values.tls.secret }}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 0440{{ if not $.Values.tls.clientCertificates }}, items: [{key: ca.crt, path: ca.crt}]{{ end }}}
{{- end }}
{{- end }}

{{- define "holdfast.clientMounts" -}}
- {name: password, mountPath: /run/secrets/holdfast, readOnly: true}
{{- if .Values.tls.secret }}
- {name: tls, mountPath: /run/secrets/tls, readOnly: true}
{{- end }}
{{- end }}

{{/* For redis-cli and the doctor. */}}
{{- define "holdfast.tlsFlags" -}}
--cacert /run/secrets/tls/ca.crt{{ if .Values.tls.clientCertificates }} --cert /run/secrets/tls/tls.crt --key /run/secrets/tls/tls.key{{ end }}
{{- end }}

{{/* Takes the root and a group's name. Returns the server's options, as environment variables. */}}
{{- define "holdfast.options" -}}
{{- $name := last . -}}
{{- with first . -}}
{{- $members := list -}}
{{- range until (int .Values.replicas) -}}
  {{- $members = append $members (printf "%d=%s-%d.%s-peers.$(POD_NAMESPACE).svc:6379" (add1 .) $name . $name) -}}
{{- end -}}
{{- $fixed := dict
  "cluster" (join " " $members)
  "node-id-from-hostname" "yes"
  "cluster-secret-file" "/run/secrets/holdfast/cluster-secret"
  "requirepass-file" "/run/secrets/holdfast/password"
  "balancer-port" "6378" -}}
{{- /* The drain lets the Service drop a pod before it stops accepting connections. */ -}}
{{- $options := dict
  "maxmemory" (printf "%dmb" (div (include "holdfast.mebibytes" .) 2))
  "shutdown-drain-ms" "3000" -}}
{{- /* The reconciler turns cluster mode on only after a restore, which must not make one shard a whole database. */ -}}
{{- if gt (int .Values.shards) 1 -}}
  {{- $_ := set $options "import-as-shard" "copy" -}}
{{- end -}}
{{- if .Values.readLeases -}}
  {{- $_ := set $options "read-leases" "yes" -}}
{{- end -}}
{{- if .Values.tls.secret -}}
  {{- $fixed = merge $fixed (dict
    "port" "0"
    "tls-port" "6379"
    "tls-replication" "yes"
    "tls-cert-file" "/run/secrets/tls/tls.crt"
    "tls-key-file" "/run/secrets/tls/tls.key"
    "tls-ca-cert-file" "/run/secrets/tls/ca.crt"
    "tls-auth-clients" (ternary "yes" (ternary "no" "optional" (empty .Values.tls.certificateUser)) .Values.tls.clientCertificates)) -}}
  {{- with .Values.tls.certificateUser }}{{ $_ := set $fixed "tls-auth-clients-user" . }}{{ end -}}
  {{- $_ := set $options "tls-auto-reload-interval" "5" -}}
{{- else if .Values.tls.clientCertificates -}}
  {{- fail "tls.clientCertificates needs tls.secret" -}}
{{- else if .Values.tls.certificateUser -}}
  {{- fail "tls.certificateUser needs tls.secret" -}}
{{- end -}}
{{- $reserved := list "bind" "dir" "port" "tls-port" "http-port" "http-tls" "node-id" "requirepass" "cluster-secret" -}}
{{- /* These three are no options, but variables that a restore reads. */ -}}
{{- $known := concat (.Files.Get "files/options.txt" | replace "\r" "" | trim | splitList "\n") (list "backup-key-file" "instance-credentials" "s3-retry-time") -}}
{{- range $option, $value := .Values.options -}}
  {{- $short := trimPrefix "holdfast-" $option -}}
  {{- if or (hasKey $fixed $short) (has $short $reserved) -}}
    {{- fail (printf "options.%s: the chart sets this option" $option) -}}
  {{- end -}}
  {{- if has $option (list "user" "rename-command" "include" "loadmodule") -}}
    {{- fail (printf "options.%s: this works only in a configuration file, and the chart uses none; ACL SETUSER makes and limits users" $option) -}}
  {{- end -}}
  {{- if not (has $short $known) -}}
    {{- fail (printf "options.%s: there is no such option; see docs/configuration.md" $option) -}}
  {{- end -}}
  {{- /* YAML reads an unquoted `yes` as true, and Helm would print a large number with an exponent. */ -}}
  {{- if kindIs "bool" $value -}}
    {{- $value = ternary "yes" "no" $value -}}
  {{- else if kindIs "float64" $value -}}
    {{- $value = int64 $value -}}
  {{- end -}}
  {{- $_ := set $options $short (toString $value | replace "$" "$$") -}}
{{- end -}}
{{- range $option, $value := merge $fixed $options }}
- {name: HOLDFAST_{{ $option | upper | replace "-" "_" }}, value: {{ quote $value }}}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.serviceAccount.create -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Values.serviceAccount.name | default (include "holdfast.name" .) | quote }}
  annotations: {{ .Values.serviceAccount.annotations | default dict | toJson }}
{{- else if .Values.serviceAccount.annotations -}}
  {{- fail "serviceAccount.annotations needs serviceAccount.create" -}}
{{- end }}

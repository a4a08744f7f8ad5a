{{- $name := include "holdfast.name" . -}}
{{- if not (or .Values.existingSecret (lookup "v1" "Secret" .Release.Namespace $name)) -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  annotations:
    # As a hook it outlives the release, like the volumes, and no rollback writes an old password back.
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
data:
  password: {{ randAlphaNum 40 | b64enc | quote }}
  cluster-secret: {{ randAlphaNum 40 | b64enc | quote }}
{{- end }}

{{- if not .Values.existingSecret -}}
{{- $name := include "holdfast.name" . -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  annotations:
    # The volumes outlive the release too.
    helm.sh/resource-policy: keep
data:
  password: {{ include "holdfast.keptPassword" (list . $name "password") }}
  cluster-secret: {{ include "holdfast.keptPassword" (list . $name "cluster-secret") }}
{{- end }}

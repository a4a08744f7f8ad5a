{{- $name := include "holdfast.name" . -}}
{{- $hasHooks := eq (include "holdfast.reconciler" .) "hooks" -}}
{{- $shards := int .Values.shards -}}
{{- $sets := list (include "holdfast.group" (list . (add1 $shards))) -}}
{{- $pods := list -}}
{{- $claims := list -}}
{{- $records := list -}}
{{- range $group := include "holdfast.groups" . | fromJsonArray -}}
  {{- $sets = append $sets $group -}}
  {{- $records = append $records (printf "%s-initialized" $group) -}}
  {{- range until 5 }}{{ $pods = append $pods (printf "%s-%d" $group .) }}{{ end -}}
  {{- range list 3 4 }}{{ $claims = append $claims (printf "data-%s-%d" $group .) }}{{ end -}}
{{- end -}}
{{- $account := dict "name" (include "holdfast.reconcilerName" .) -}}
{{- if $hasHooks -}}
  {{- /* The first job needs its rights before Helm changes the release's ordinary objects. */ -}}
  {{- $_ := set $account "annotations" (dict
    "helm.sh/hook" "pre-upgrade,pre-rollback,post-install,post-upgrade,post-rollback"
    "helm.sh/hook-weight" "-1"
    "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded") -}}
{{- end -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- toYaml $account | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- toYaml $account | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: {{ toJson $sets }}}
  - {apiGroups: [""], resources: [pods], verbs: [get, delete], resourceNames: {{ toJson $pods }}}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: {{ toJson $pods }}}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, delete], resourceNames: {{ toJson $claims }}}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get], resourceNames: [data-{{ include "holdfast.group" (list . 2) }}-0]}
  - {apiGroups: [""], resources: [configmaps], verbs: [get, delete], resourceNames: {{ toJson $records }}}
  # Kubernetes cannot limit this one to names.
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  {{- if $hasHooks }}
  - {apiGroups: [batch], resources: [jobs], verbs: [delete], resourceNames: [{{ $name }}-reconcile]}
  {{- else if .Values.monitoring.podMonitor }}
  - {apiGroups: [""], resources: [secrets], verbs: [get, patch], resourceNames: [{{ $name }}-metrics]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- toYaml $account | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $account.name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account.name }}}
{{- if $hasHooks }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-prepare
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # It must not outlive Helm's default timeout, even if its pod is pending.
  activeDeadlineSeconds: 280
  backoffLimit: 0
  template:
    {{- include "holdfast.reconcilerPod" (list . "before") | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-reconcile
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    {{- include "holdfast.reconcilerPod" (list . "after") | nindent 4 }}
---
# These four are no hooks, because Helm may wait for the new pods first.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-init
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-init
rules:
  - {apiGroups: [""], resources: [configmaps], verbs: [get], resourceNames: {{ toJson $records }}}
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-init
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-init}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-init}
---
{{- $pod := include "holdfast.reconcilerPod" (list . "init") }}
apiVersion: batch/v1
kind: Job
metadata:
  # Kubernetes refuses to change a Job.
  name: {{ $name }}-init-{{ printf "%d %s" .Release.Revision $pod | sha256sum | trunc 8 }}
spec:
  ttlSecondsAfterFinished: 3600
  template:
    {{- $pod | nindent 4 }}
{{- else }}
---
# Each change of the values replaces this pod, so its rollout ends when the nodes match the release.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $account.name }}
spec:
  replicas: 1
  strategy:
    type: Recreate
  progressDeadlineSeconds: {{ mul 1800 $shards }}
  selector: {matchLabels: {app.kubernetes.io/name: {{ $name }}-reconcile}}
  template:
    {{- include "holdfast.reconcilerPod" (list . "always") | nindent 4 }}
{{- end }}

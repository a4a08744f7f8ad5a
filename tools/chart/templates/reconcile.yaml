{{- if not .Values.plainManifest -}}
{{- $name := include "holdfast.name" . -}}
{{- /* The first job runs before the release's ordinary objects exist, at least under Argo CD. */ -}}
{{- $account := dict
  "helm.sh/hook" "pre-upgrade,pre-rollback,post-install,post-upgrade,post-rollback"
  "helm.sh/hook-weight" "-1"
  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-reconcile
  annotations: {{ toJson $account }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-reconcile
  annotations: {{ toJson $account }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $name }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: &pods
      {{- range until 5 }}
      - {{ $name }}-{{ . }}
      {{- end }}
    verbs: [get, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: *pods
    verbs: [create]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: [data-{{ $name }}-3, data-{{ $name }}-4]
    verbs: [get, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-reconcile
  annotations: {{ toJson $account }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-reconcile}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-reconcile, namespace: {{ quote .Release.Namespace }}}
{{- range $phase, $hooks := dict "before" "pre-upgrade,pre-rollback" "after" "post-install,post-upgrade,post-rollback" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # With one name for both phases, Helm ends a job that an earlier upgrade has left running.
  name: {{ $name }}-reconcile
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- if eq $phase "before" }}
  # It must not outlive Helm's default timeout, even if its pod is pending.
  activeDeadlineSeconds: 280
  backoffLimit: 0
  {{- else }}
  backoffLimit: 2
  {{- end }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}-reconcile
    spec:
      {{- include "holdfast.pod" $ | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ $name }}-reconcile
      containers:
        - name: reconcile
          {{- include "holdfast.container" $ | nindent 10 }}
          command:
            - bash
            - -c
            - |
              {{- include "holdfast.script" (list $ "reconcile.sh") | nindent 14 }}
          env:
            - {name: PHASE, value: {{ $phase }}}
            - {name: NAME, value: {{ $name }}}
            - {name: NAMESPACE, value: {{ quote $.Release.Namespace }}}
            - {name: REPLICAS, value: {{ quote $.Values.replicas }}}
            - {name: TLS_FLAGS, value: "{{ if $.Values.tls.secret }}{{ include "holdfast.tlsFlags" $ }}{{ end }}"}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 64Mi}
          volumeMounts:
            {{- include "holdfast.clientMounts" $ | nindent 12 }}
            - {name: tmp, mountPath: /tmp}
      volumes:
        {{- include "holdfast.clientVolumes" $ | nindent 8 }}
        - name: tmp
          emptyDir: {}
{{- end }}
{{- end }}

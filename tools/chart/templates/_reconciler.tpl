{{/* Not empty if Helm itself talks to a cluster. Then even a list without items has fields. */}}
{{- define "holdfast.isConnected" -}}
{{ if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}yes{{ end }}
{{- end }}

{{/* `hooks` or `deployment`. */}}
{{- define "holdfast.reconciler" -}}
{{ .Values.reconciler | default (include "holdfast.isConnected" . | empty | ternary "deployment" "hooks") }}
{{- end }}

{{/* Helm deletes the hooks' account, so the Deployment has another. */}}
{{- define "holdfast.reconcilerName" -}}
{{ include "holdfast.name" . }}-{{ eq (include "holdfast.reconciler" .) "hooks" | ternary "reconcile" "controller" }}
{{- end }}

{{/* Objects are applied in any order. A reconciler works only on the StatefulSets that were rendered with it. */}}
{{- define "holdfast.checksum" -}}
{{ list .Values .Chart.Version (include "holdfast.reconciler" .) | toJson | sha256sum | trunc 16 | quote }}
{{- end }}

{{/* Takes the root and a phase of files/reconcile/main.sh. */}}
{{- define "holdfast.reconcilerPod" -}}
{{- $phase := last . -}}
{{- with $root := first . -}}
{{- $name := include "holdfast.name" . -}}
{{ include "holdfast.podMetadata" (list . (printf "%s-reconcile" $name)) }}
spec:
  {{- include "holdfast.pod" . | nindent 2 }}
  restartPolicy: {{ eq $phase "always" | ternary "Always" "Never" }}
  serviceAccountName: {{ eq $phase "init" | ternary (printf "%s-init" $name) (include "holdfast.reconcilerName" .) }}
  containers:
    - name: reconcile
      {{- include "holdfast.container" . | nindent 6 }}
      command:
        - bash
        - -c
        - |
          {{- range list "main" "group" "shards" "requests" }}
          {{- include "holdfast.script" (list $root (printf "reconcile/%s.sh" .)) | nindent 10 }}
          {{- end }}
          main
      env:
        - {name: PHASE, value: {{ $phase }}}
        - {name: NAME, value: {{ $name }}}
        - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: CHECKSUM, value: {{ include "holdfast.checksum" . }}}
        {{- if .Values.plainManifest }}
        # Both follow the StatefulSet. Set VOTERS only to remove members: see docs/kubernetes.md.
        - {name: REPLICAS, value: ""}
        - {name: VOTERS, value: ""}
        {{- else }}
        - {name: REPLICAS, value: {{ quote .Values.replicas }}}
        - {name: VOTERS, value: {{ include "holdfast.voters" . | quote }}}
        {{- end }}
        - {name: SHARDS, value: {{ quote .Values.shards }}}
        - {name: ACTIVE_SHARDS, value: {{ include "holdfast.activeShards" . | quote }}}
        - {name: METRICS_SECRET, value: "{{ if .Values.monitoring.podMonitor }}{{ $name }}-metrics{{ end }}"}
        - {name: TLS_FLAGS, value: "{{ if .Values.tls.secret }}{{ include "holdfast.tlsFlags" . }}{{ end }}"}
      {{- if eq $phase "always" }}
      readinessProbe:
        exec: {command: [test, -e, /tmp/settled]}
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 1
      {{- end }}
      resources:
        requests: {cpu: 50m, memory: 64Mi}
        limits: {memory: 64Mi}
      volumeMounts:
        {{- include "holdfast.clientMounts" . | nindent 8 }}
        - {name: tmp, mountPath: /tmp}
  volumes:
    {{- include "holdfast.clientVolumes" . | nindent 4 }}
    - name: tmp
      emptyDir: {}
{{- end }}
{{- end }}

{{- $name := include "holdfast.name" . -}}
{{- $scheme := ternary "HTTP" "HTTPS" (empty .Values.tls.secret) -}}
{{- range $index, $group := include "holdfast.groups" . | fromJsonArray }}
{{- $selector := printf "{matchLabels: {app.kubernetes.io/name: %s}}" $group }}
{{- with $ }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $group }}
  {{- with include "holdfast.groupAnnotations" (list $ (add1 $index)) }}
  annotations:
    {{- . | nindent 4 }}
  {{- end }}
spec:
  maxUnavailable: 1
  selector: {{ $selector }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $group }}
  annotations:
    holdfast/checksum: {{ include "holdfast.checksum" . }}
    holdfast/voters: {{ include "holdfast.isActive" (list $ (add1 $index)) | empty | ternary "0" (include "holdfast.voters" .) | quote }}
    {{- include "holdfast.groupAnnotations" (list $ (add1 $index)) | nindent 4 }}
spec:
  # Membership does not follow this number by itself: see docs/kubernetes.md.
  replicas: {{ .Values.replicas }}
  serviceName: {{ $group }}-peers
  # The first pod cannot become ready without the others, at bootstrap or after all have stopped.
  podManagementPolicy: Parallel
  # With Parallel, RollingUpdate deletes a pod even while one with a lower ordinal is down, and ignores
  # the disruption budget. The reconciler evicts the pods instead.
  updateStrategy:
    type: OnDelete
  selector: {{ $selector }}
  template:
    {{- include "holdfast.podMetadata" (list . $group) | nindent 4 }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      {{- include "holdfast.account" . | nindent 6 }}
      # For the node, and then for the last upload of the backup.
      terminationGracePeriodSeconds: 90
      # Two nodes on one machine, or in one zone, would fail together.
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread.machines "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {{ $selector }}
          {{- end }}
          # A preferred spread alone can be outweighed by the scheduler's liking for idle machines.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector: {{ $selector }}
            {{- if eq .Values.spread.machines "preferred" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {{ $selector }}
            {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          nodeTaintsPolicy: Honor
          labelSelector: {{ $selector }}
      {{- if .Values.backup.secret }}
      initContainers:
        # A sidecar, which stops after the node.
        - name: backup
          {{- include "holdfast.container" . | nindent 10 }}
          restartPolicy: Always
          command:
            - sh
            - -c
            - |
              {{- include "holdfast.script" (list . "backup.sh") | nindent 14 }}
          {{- if $index }}
          env:
            - {name: SHARD_FOLDER, value: shard{{ add1 $index }}}
          {{- end }}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            # It leaves its status there, for the node's metrics.
            - {name: data, mountPath: /data}
            - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
      {{- end }}
      containers:
        - name: holdfast
          {{- include "holdfast.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - |
              {{- include "holdfast.script" (list . "node.sh") | nindent 14 }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- if $index }}
            - {name: SHARD_FOLDER, value: shard{{ add1 $index }}}
            {{- end }}
            {{- include "holdfast.options" (list . $group) | trim | nindent 12 }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: balancer, containerPort: 6378}
            - {name: http, containerPort: 7379}
            - {name: peer, containerPort: 16379}
          # /health answers while the data loads, so there is no need for a startup probe.
          livenessProbe:
            httpGet: {path: /health, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/ready?voter", port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            requests: {cpu: {{ quote .Values.cpu }}, memory: {{ .Values.memory }}}
            limits: {memory: {{ .Values.memory }}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /run/secrets/holdfast, readOnly: true}
            {{- if .Values.backup.secret }}
            - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
            {{- end }}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /run/secrets/tls, readOnly: true}
            {{- end }}
            {{- if .Values.monitoring.podMonitor }}
            - {name: metrics, mountPath: /run/secrets/metrics, readOnly: true}
            {{- end }}
            - {name: flags, mountPath: /run/flags, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secrets
          secret: {secretName: {{ include "holdfast.secret" . }}, defaultMode: 0440}
        {{- if .Values.backup.secret }}
        {{- include "holdfast.settingsVolume" (list . "backup") | nindent 8 }}
        {{- end }}
        {{- with .Values.tls.secret }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- if .Values.monitoring.podMonitor }}
        - name: metrics
          # The pod waits until this key exists.
          secret: {secretName: {{ $name }}-metrics, defaultMode: 0440, items: [{key: password, path: password}]}
        {{- end }}
        - name: flags
          configMap: {name: {{ $name }}-flags, optional: true}
        - name: tmp
          emptyDir: {}
  # Kubernetes refuses to change this template. For the size, see docs/undo.md#size-the-history.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
{{- end }}
{{- end }}

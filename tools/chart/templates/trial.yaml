{{- if .Values.backup.secret -}}
{{- $name := include "holdfast.name" . -}}
{{- range $index := until (int .Values.shards) }}
{{- with $ }}
---
# Restores the backup, and records the success there for the nodes' metrics.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-trial{{ if $index }}{{ add1 $index }}{{ end }}
spec:
  schedule: {{ quote .Values.backup.trialSchedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 43200
      template:
        {{- include "holdfast.podMetadata" (list . (printf "%s-trial" $name)) | nindent 8 }}
        spec:
          {{- include "holdfast.pod" . | nindent 10 }}
          restartPolicy: Never
          {{- include "holdfast.account" . | nindent 10 }}
          terminationGracePeriodSeconds: 30
          containers:
            - name: trial
              {{- include "holdfast.container" . | nindent 14 }}
              command:
                - sh
                - -c
                - |
                  {{- include "holdfast.script" (list . "trial.sh") | nindent 18 }}
              {{- if $index }}
              env:
                - {name: SHARD_FOLDER, value: shard{{ add1 $index }}}
              {{- end }}
              resources:
                # /tmp needs room for two snapshots.
                requests: {cpu: 500m, memory: {{ .Values.memory }}, ephemeral-storage: {{ mul 2 (include "holdfast.mebibytes" .) }}Mi}
                limits: {memory: {{ .Values.memory }}}
              volumeMounts:
                - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          volumes:
            {{- include "holdfast.settingsVolume" (list . "backup") | nindent 12 }}
            - name: tmp
              emptyDir: {}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.backup.secret -}}
{{- $name := include "holdfast.name" . -}}
# Restores the backup, and records the success there for the nodes' metrics.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-trial
spec:
  schedule: {{ quote .Values.backup.trialSchedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 43200
      template:
        metadata:
          labels:
            app.kubernetes.io/name: {{ $name }}-trial
        spec:
          {{- include "holdfast.pod" . | nindent 10 }}
          restartPolicy: Never
          automountServiceAccountToken: false
          terminationGracePeriodSeconds: 30
          containers:
            - name: trial
              {{- include "holdfast.container" . | nindent 14 }}
              command:
                - sh
                - -c
                - |
                  {{- include "holdfast.script" (list . "trial.sh") | nindent 18 }}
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

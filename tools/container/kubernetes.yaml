# A cluster of three nodes. It needs Kubernetes 1.29 or later, a Secret `holdfast` with the keys
# `cluster-secret` and `password`, and the image in a registry of yours. The backup and the journal archive
# are idle until the Secrets `holdfast-backup` and `holdfast-journal` exist. See docs/kubernetes.md.
#
# Generated from tools/chart by tools/container/generate-manifest.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app.kubernetes.io/name: holdfast}}
---
# For clients. Any ready node serves every command, so they get one in their own zone.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
  annotations:
    service.kubernetes.io/topology-mode: Auto
spec:
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    # Here only the leader calls itself a master, as Sentinel clients and role checks expect.
    - {name: redis, port: 6379, targetPort: redis}
    # Here every node does. Some client libraries send no write to any other server.
    - {name: balancer, port: 6378, targetPort: balancer}
---
# Gives each pod its DNS name.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-peers
spec:
  clusterIP: None
  # No node is ready before it has found a quorum.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: http, port: 7379, targetPort: http}
    - {name: peer, port: 16379, targetPort: peer}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
spec:
  # Membership does not follow this number by itself: see docs/kubernetes.md.
  replicas: 3
  serviceName: holdfast-peers
  # The first pod cannot become ready without the others, at bootstrap or after all have stopped.
  podManagementPolicy: Parallel
  # With Parallel, RollingUpdate deletes a pod even while one with a lower ordinal is down, and ignores
  # the disruption budget. The chart's reconciler, or `roll-out`, evicts the pods instead.
  updateStrategy:
    type: OnDelete
  selector: {matchLabels: {app.kubernetes.io/name: holdfast}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: holdfast
    spec:
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: false
      # For the node, and then for the last upload of the backup.
      terminationGracePeriodSeconds: 90
      # Two nodes on one machine, or in one zone, would fail together.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app.kubernetes.io/name: holdfast}}
          # A preferred spread alone can be outweighed by the scheduler's liking for idle machines.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector: {matchLabels: {app.kubernetes.io/name: holdfast}}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector: {matchLabels: {app.kubernetes.io/name: holdfast}}
      initContainers:
        # A sidecar, which stops after the node.
        - name: backup
          image: "holdfast:0.8.0"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          restartPolicy: Always
          command:
            - sh
            - -c
            - |
              # A container that exits makes its pod unready, so one expired token would take all nodes out of
              # the Service. This loop never exits, and starts the uploader again when it ends or the Secret changes.
              settings=/run/secrets/backup/backup.env key=/run/secrets/backup/backup.key
              uploader= used=
              stop() { [ -z "$uploader" ] || { kill $uploader 2>/dev/null; wait $uploader; }; uploader=; }
              trap 'stop; exit 0' TERM
              [ -e $settings ] || echo "there is no backup until its Secret has the key backup.env"
              while true; do
                present=$$(cat $settings $key 2>/dev/null | cksum)
                [ "$present" = "$used" ] && kill -0 $uploader 2>/dev/null || stop
                if [ -z "$uploader" ] && [ -e $settings ]; then
                  (set -ae
                   AWS_SHARED_CREDENTIALS_FILE=$settings
                   [ ! -e $key ] || HOLDFAST_BACKUP_KEY_FILE=$key
                   eval "$$(tr -d '\r' <$settings)"
                   [ -z "$SHARD_FOLDER" ] || BACKUP_TO=${BACKUP_TO:+${BACKUP_TO%/}/$SHARD_FOLDER}
                   exec holdfast-doctor backup /data --follow --to "${BACKUP_TO:?}" $BACKUP_FLAGS) &
                  uploader=$! used=$present
                fi
                sleep 5 &
                wait $!
              done
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            # It leaves its status there, for the node's metrics.
            - {name: data, mountPath: /data}
            - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
      containers:
        - name: holdfast
          image: "holdfast:0.8.0"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          command:
            - sh
            - -c
            - |
              # With the backup's settings, the node can restore the backup, and empty volumes wait for that.
              settings=/run/secrets/backup/backup.env key=/run/secrets/backup/backup.key
              export AWS_SHARED_CREDENTIALS_FILE=$settings
              # A restore fails if the key that is named is missing.
              [ ! -e $key ] || export HOLDFAST_BACKUP_KEY_FILE=$key
              # The subshell keeps a mistake in them from stopping the node.
              [ ! -e $settings ] || eval "$$(set -a; eval "$$(tr -d '\r' <$settings)" >&2; export -p)"
              BACKUP_TO=${HOLDFAST_BACKUP_LOCATION:-$BACKUP_TO}
              [ -z "$SHARD_FOLDER" ] || BACKUP_TO=${BACKUP_TO:+${BACKUP_TO%/}/$SHARD_FOLDER}
              export HOLDFAST_BACKUP_LOCATION="$BACKUP_TO"
              if [ -z "$HOLDFAST_BACKUP_LOCATION" ] && [ ! -e "$HOLDFAST_DIR/identity" ] && [ -n "$$(ls ${settings%/*} 2>/dev/null)" ]; then
                echo "this volume is empty, and may need a restore, but the backup's Secret has no valid backup.env with BACKUP_TO" >&2
                exit 1
              fi
              previous=/run/secrets/holdfast/cluster-secret-previous
              [ ! -e $previous ] || export HOLDFAST_CLUSTER_SECRET_PREVIOUS_FILE=$previous
              metrics=/run/secrets/metrics/password
              [ ! -e $metrics ] || set -- --user prometheus reset on "#$$(sha256sum <$metrics | cut -c -64)" +info
              # A recovery flag must reach one pod only, so it comes from that pod's key in an optional ConfigMap.
              exec holdfast "$@" $$(cat "/run/flags/$POD_NAME" 2>/dev/null)
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: HOLDFAST_BALANCER_PORT, value: "6378"}
            - {name: HOLDFAST_CLUSTER, value: "1=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:6379 2=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:6379 3=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:6379"}
            - {name: HOLDFAST_CLUSTER_SECRET_FILE, value: "/run/secrets/holdfast/cluster-secret"}
            - {name: HOLDFAST_MAXMEMORY, value: "1024mb"}
            - {name: HOLDFAST_NODE_ID_FROM_HOSTNAME, value: "yes"}
            - {name: HOLDFAST_REQUIREPASS_FILE, value: "/run/secrets/holdfast/password"}
            - {name: HOLDFAST_SELF_REPAIR, value: "yes"}
            - {name: HOLDFAST_SHUTDOWN_DRAIN_MS, value: "3000"}
            - {name: HOLDFAST_STRICT_ADDRESSES, value: "yes"}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: balancer, containerPort: 6378}
            - {name: http, containerPort: 7379}
            - {name: peer, containerPort: 16379}
          # /health answers while the data loads, so there is no need for a startup probe.
          livenessProbe:
            httpGet: {path: /health, port: http, scheme: HTTP}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/ready?voter", port: http, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /run/secrets/holdfast, readOnly: true}
            - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
            - {name: flags, mountPath: /run/flags, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secrets
          secret: {secretName: "holdfast", defaultMode: 0440}
        - name: backup
          secret: {secretName: "holdfast-backup", defaultMode: 0440, optional: true}
        - name: flags
          configMap: {name: holdfast-flags, optional: true}
        - name: tmp
          emptyDir: {}
  # Kubernetes refuses to change this template. For the size, see docs/undo.md#size-the-history.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
# Moves old stream entries to a journal archive.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: holdfast-journal
spec:
  schedule: "17 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A retry would succeed, and hide the report of lost entries.
      backoffLimit: 0
      activeDeadlineSeconds: 43200
      template:
        metadata:
          labels:
            app.kubernetes.io/name: holdfast-journal
        spec:
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          restartPolicy: Never
          automountServiceAccountToken: false
          terminationGracePeriodSeconds: 30
          containers:
            - name: journal
              image: "holdfast:0.8.0"
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              command:
                - sh
                - -c
                - |
                  set -aef
                  settings=/run/secrets/journal/journal.env key=/run/secrets/journal/journal.key
                  [ -n "$$(ls ${settings%/*} 2>/dev/null)" ] || exec echo "nothing is archived until the journal's Secret has the key journal.env"
                  [ ! -e $key ] || HOLDFAST_BACKUP_KEY_FILE=$key
                  REDISCLI_AUTH=$$(tr -d '\r' </run/secrets/holdfast/password)
                  eval "$$(tr -d '\r' <$settings)"
                  exec holdfast-doctor journal archive "$JOURNAL_URL" $TLS_FLAGS --to "${JOURNAL_TO:?}" --pattern "${JOURNAL_PATTERN:?}" $JOURNAL_FLAGS
              env:
                - {name: JOURNAL_URL, value: "redis://holdfast:6379"}
              resources:
                requests: {cpu: 100m, memory: 256Mi}
                limits: {memory: 256Mi}
              volumeMounts:
                - {name: journal, mountPath: /run/secrets/journal, readOnly: true}
                - {name: password, mountPath: /run/secrets/holdfast, readOnly: true}
                # Covers the image's writable volume: an archive there would end with the pod.
                - {name: empty, mountPath: /data, readOnly: true}
          volumes:
            - name: journal
              secret: {secretName: "holdfast-journal", defaultMode: 0440, optional: true}
            - name: password
              secret: {secretName: "holdfast", defaultMode: 0440, items: [{key: password, path: password}]}
            - name: empty
              emptyDir: {}
---
# Restores the backup, and records the success there for the nodes' metrics.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: holdfast-trial
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 43200
      template:
        metadata:
          labels:
            app.kubernetes.io/name: holdfast-trial
        spec:
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          restartPolicy: Never
          automountServiceAccountToken: false
          terminationGracePeriodSeconds: 30
          containers:
            - name: trial
              image: "holdfast:0.8.0"
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              command:
                - sh
                - -c
                - |
                  set -ae
                  settings=/run/secrets/backup/backup.env key=/run/secrets/backup/backup.key
                  [ -n "$$(ls ${settings%/*} 2>/dev/null)" ] || exec echo "there is no backup until its Secret has the key backup.env"
                  [ ! -e $key ] || HOLDFAST_BACKUP_KEY_FILE=$key
                  eval "$$(tr -d '\r' <$settings)"
                  [ -z "$SHARD_FOLDER" ] || BACKUP_TO=${BACKUP_TO:+${BACKUP_TO%/}/$SHARD_FOLDER}
                  exec holdfast-doctor trial "${BACKUP_TO:?}" $TRIAL_FLAGS
              resources:
                # /tmp needs room for two snapshots.
                requests: {cpu: 500m, memory: 2Gi, ephemeral-storage: 4096Mi}
                limits: {memory: 2Gi}
              volumeMounts:
                - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - name: backup
              secret: {secretName: "holdfast-backup", defaultMode: 0440, optional: true}
            - name: tmp
              emptyDir: {}

# A cluster of three nodes. It needs Kubernetes 1.29 or later, a Secret `holdfast` with the keys
# `cluster-secret` and `password`, and the image in a registry of yours. See docs/install.md.

# For clients. Any ready node serves every command.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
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
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
spec:
  # Membership does not follow this number: add or remove a node as docs/cluster.md describes.
  replicas: 3
  serviceName: holdfast-peers
  # The first pod cannot become ready without the others, at bootstrap or after all have stopped.
  podManagementPolicy: Parallel
  # With Parallel, RollingUpdate deletes a pod even while one with a lower ordinal is down, and ignores
  # the disruption budget. After a change, run `roll-out`, which evicts the pods within the budget.
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
  template:
    metadata:
      labels:
        app.kubernetes.io/name: holdfast
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # For the node, and then for the last upload of the backup.
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        # Two nodes on one machine would fail together. Remove this to try it on a single machine.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: holdfast
      initContainers:
        # A sidecar, which stops after the node. It is idle until the Secret `holdfast-backup` exists.
        - name: backup
          image: holdfast:0.5.0
          restartPolicy: Always
          # A container that exits makes its pod unready, so one expired token would take all nodes out
          # of the Service. The loop prevents that, and picks up a changed Secret.
          command:
            - sh
            - -c
            - |
              trap 'kill $!; wait; exit 0' TERM
              settings=/run/secrets/backup/backup.env key=/run/secrets/backup/backup.key
              [ -e $settings ] || echo "there is no backup until the Secret holdfast-backup has the key backup.env"
              while true; do
                if [ -e $settings ]; then
                  (set -ae
                   [ ! -e $key ] || HOLDFAST_BACKUP_KEY_FILE=$key
                   eval "$$(tr -d '\r' <$settings)"
                   exec holdfast-doctor backup /data --follow --to "${BACKUP_TO:?}" $BACKUP_FLAGS) &
                  wait $!
                fi
                sleep 5 &
                wait $!
              done
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            # It leaves its status there, for the node's metrics.
            - {name: data, mountPath: /data}
            - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
      containers:
        - name: holdfast
          image: holdfast:0.5.0
          # A recovery flag such as --rejoin must reach one pod only, so it comes from that pod's key in
          # the optional ConfigMap `holdfast-flags`. Kubernetes turns $$ into $.
          # With the backup's settings, --import can read the backup, and empty volumes wait for that.
          # The subshell keeps a mistake in them from stopping the node.
          command:
            - sh
            - -c
            - |
              settings=/run/secrets/backup/backup.env key=/run/secrets/backup/backup.key
              [ ! -e $key ] || export HOLDFAST_BACKUP_KEY_FILE=$key
              [ ! -e $settings ] || eval "$$(set -a; eval "$$(tr -d '\r' <$settings)" >&2; export -p)"
              export HOLDFAST_BACKUP_LOCATION="${HOLDFAST_BACKUP_LOCATION:-$BACKUP_TO}"
              exec holdfast $$(cat /run/flags/$(POD_NAME) 2>/dev/null)
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: HOLDFAST_CLUSTER
              value: >-
                1=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:6379
                2=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:6379
                3=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:6379
            - {name: HOLDFAST_NODE_ID_FROM_HOSTNAME, value: "yes"}
            - {name: HOLDFAST_CLUSTER_SECRET_FILE, value: /run/secrets/holdfast/cluster-secret}
            - {name: HOLDFAST_REQUIREPASS_FILE, value: /run/secrets/holdfast/password}
            - {name: HOLDFAST_MAXMEMORY, value: 1gb}
            - {name: HOLDFAST_BALANCER_PORT, value: "6378"}
            # Lets the Service drop this pod before it stops accepting connections.
            - {name: HOLDFAST_SHUTDOWN_DRAIN_MS, value: "3000"}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: balancer, containerPort: 6378}
            - {name: http, containerPort: 7379}
            - {name: peer, containerPort: 16379}
          # /health answers while the data loads, so there is no need for a startup probe.
          livenessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/ready?voter", port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /run/secrets/holdfast, readOnly: true}
            - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
            - {name: flags, mountPath: /run/flags, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secrets
          secret: {secretName: holdfast, defaultMode: 0440}
        - name: backup
          secret: {secretName: holdfast-backup, defaultMode: 0440, optional: true}
        - name: flags
          configMap: {name: holdfast-flags, optional: true}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            # With 1 GB of data, this keeps 24 hours of history up to about 200 writes a second.
            # 1,000 a second need 40Gi: see docs/undo.md#size-the-history. Choose before the first
            # apply, because Kubernetes refuses to change this template.
            storage: 20Gi
---
# Restores the backup once a day, and records the success there for the nodes' metrics.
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
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          terminationGracePeriodSeconds: 30
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: trial
              image: holdfast:0.5.0
              command:
                - sh
                - -aec
                - |
                  settings=/run/secrets/backup/backup.env key=/run/secrets/backup/backup.key
                  [ -e $settings ] || exec echo "there is no backup until the Secret holdfast-backup has the key backup.env"
                  [ ! -e $key ] || HOLDFAST_BACKUP_KEY_FILE=$key
                  eval "$$(tr -d '\r' <$settings)"
                  exec holdfast-doctor trial "${BACKUP_TO:?}" $TRIAL_FLAGS
              resources:
                # /tmp needs room for two snapshots.
                requests: {cpu: 500m, memory: 2Gi, ephemeral-storage: 4Gi}
                limits: {memory: 2Gi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - name: backup
              secret: {secretName: holdfast-backup, defaultMode: 0440, optional: true}
            - name: tmp
              emptyDir: {}
---
# Moves old stream entries to a journal archive each hour. It is idle until the Secret `holdfast-journal` exists.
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
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          terminationGracePeriodSeconds: 30
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: journal
              image: holdfast:0.5.0
              command:
                - sh
                - -aefc
                - |
                  settings=/run/secrets/journal/journal.env key=/run/secrets/journal/journal.key
                  [ -e $settings ] || exec echo "nothing is archived until the Secret holdfast-journal has the key journal.env"
                  [ ! -e $key ] || HOLDFAST_BACKUP_KEY_FILE=$key
                  JOURNAL_URL=redis://holdfast:6379 REDISCLI_AUTH=$$(tr -d '\r' </run/secrets/holdfast/password)
                  eval "$$(tr -d '\r' <$settings)"
                  exec holdfast-doctor journal archive "$JOURNAL_URL" --to "${JOURNAL_TO:?}" --pattern "${JOURNAL_PATTERN:?}" $JOURNAL_FLAGS
              resources:
                requests: {cpu: 100m, memory: 256Mi}
                limits: {memory: 256Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - {name: journal, mountPath: /run/secrets/journal, readOnly: true}
                - {name: password, mountPath: /run/secrets/holdfast, readOnly: true}
                # Covers the image's writable volume: an archive there would end with the pod.
                - {name: empty, mountPath: /data, readOnly: true}
          volumes:
            - name: journal
              secret: {secretName: holdfast-journal, defaultMode: 0440, optional: true}
            - name: password
              secret: {secretName: holdfast, defaultMode: 0440, items: [{key: password, path: password}]}
            - name: empty
              emptyDir: {}

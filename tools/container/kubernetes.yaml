# A cluster of three nodes. It needs a Secret `holdfast` with the keys `cluster-secret` and `password`,
# and the image in a registry of yours. docs/install.md has the commands.

# For clients. Any ready node serves every command.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
spec:
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    - {name: redis, port: 6379, targetPort: redis}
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
  # The first pod cannot become ready without the others.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 10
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
      terminationGracePeriodSeconds: 30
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
      containers:
        - name: holdfast
          image: holdfast:0.3.0
          # A recovery flag such as --rejoin must reach one pod only, so it comes from that pod's key in
          # the optional ConfigMap `holdfast-flags`. Kubernetes turns $$ into $.
          command: [sh, -c, "exec holdfast $$(cat /run/flags/$(POD_NAME) 2>/dev/null)"]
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
          ports:
            - {name: redis, containerPort: 6379}
            - {name: http, containerPort: 7379}
            - {name: peer, containerPort: 16379}
          # /health answers while the data loads, so there is no need for a startup probe.
          livenessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            # Lets the Service drop this pod before it stops accepting connections.
            preStop:
              exec:
                command: [sleep, "3"]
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
            - {name: flags, mountPath: /run/flags, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secrets
          secret: {secretName: holdfast, defaultMode: 0440}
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
            # 1,000 a second need 40Gi: see docs/backup.md#size-the-history. Choose before the first
            # apply, because Kubernetes refuses to change this template.
            storage: 20Gi

{{- $name := include "holdfast.name" . -}}
{{- $hasDistribution := semverCompare ">=1.31.0-0" .Capabilities.KubeVersion.Version -}}
# For clients. Any ready node serves every command, so they get one in their own zone.
{{- /* Only the first group is behind it: until another has joined, it would take writes as a database of its own. */}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- if not $hasDistribution }}
  annotations:
    service.kubernetes.io/topology-mode: Auto
  {{- end }}
spec:
  {{- if $hasDistribution }}
  trafficDistribution: PreferClose
  {{- end }}
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    # Here only the leader calls itself a master, as Sentinel clients and role checks expect.
    - {name: redis, port: 6379, targetPort: redis}
    # Here every node does. Some client libraries send no write to any other server.
    - {name: balancer, port: 6378, targetPort: balancer}
{{- range $index, $group := include "holdfast.groups" . | fromJsonArray }}
---
# Gives each pod its DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ $group }}-peers
  {{- with include "holdfast.groupAnnotations" (list $ (add1 $index)) }}
  annotations:
    {{- . | nindent 4 }}
  {{- end }}
spec:
  clusterIP: None
  # No node is ready before it has found a quorum.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ $group }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: http, port: 7379, targetPort: http}
    - {name: peer, port: 16379, targetPort: peer}
{{- end }}

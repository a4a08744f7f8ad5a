apiVersion: v2
name: holdfast
description: A Redis-protocol database that syncs every write on a majority of its nodes
version: 0.9.0
appVersion: 0.9.0
# The backup runs as a native sidecar.
kubeVersion: ">=1.29.0-0"

# Three nodes on one machine, for development. docs/install.md says how to create the two secrets.
name: holdfast

x-container: &container
  image: holdfast:0.9.0
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  environment:
    HOLDFAST_BACKUP_LOCATION: ${BACKUP_TO:-/backup}
    HOLDFAST_CLUSTER: 1=node1:6379 2=node2:6379 3=node3:6379
    HOLDFAST_NODE_ID_FROM_HOSTNAME: "yes"
    HOLDFAST_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret
    HOLDFAST_REQUIREPASS_FILE: /run/secrets/password
    HOLDFAST_SHUTDOWN_DRAIN_MS: "3000"
  secrets: [cluster-secret, password]
  healthcheck:
    test: [CMD, curl, --fail, --silent, --output, /dev/null, "http://127.0.0.1:7379/ready"]
    interval: 5s
    timeout: 3s
    start_period: 60s
  stop_grace_period: 30s

services:
  node1:
    <<: *node
    hostname: node1
    # A shell splits the flags: as `command`, podman-compose would pass them as one argument, even if empty.
    entrypoint: [sh, -c, 'exec holdfast ${START_FLAGS:-} "$$@"', holdfast]
    ports: ["127.0.0.1:7001:6379", "127.0.0.1:8001:7379"]
    volumes: ["node1:/data", "backup:/backup"]
  node2:
    <<: *node
    hostname: node2
    ports: ["127.0.0.1:7002:6379", "127.0.0.1:8002:7379"]
    volumes: ["node2:/data", "backup:/backup"]
  node3:
    <<: *node
    hostname: node3
    ports: ["127.0.0.1:7003:6379", "127.0.0.1:8003:7379"]
    volumes: ["node3:/data", "backup:/backup"]
  # Creates the cluster once. Its own volume remembers that, so nodes that have lost theirs serve no empty database.
  init:
    <<: *container
    hostname: init
    restart: "no"
    entrypoint:
      - sh
      - -c
      - |
        export REDISCLI_AUTH="$$(cat /run/secrets/password)"
        until [ -e /data/initialized ]; do
          redis-cli -h node1 raft init | grep -E '^OK|this node is in cluster' && touch /data/initialized || sleep 1
        done
    secrets: [password]
    volumes: ["initialized:/data"]
    stop_grace_period: 1s
  # For S3, set BACKUP_TO and give all services the AWS_* variables. HOLDFAST_BACKUP_KEY_FILE turns encryption on.
  backup:
    <<: *container
    hostname: backup
    entrypoint: [holdfast-doctor]
    command: [backup, /data, --follow, --to, "${BACKUP_TO:-/backup}"]
    depends_on:
      init: {condition: service_completed_successfully}
      node1: {condition: service_healthy}
    # It leaves its status in /data, for the node's metrics.
    volumes: ["node1:/data", "backup:/backup"]
    mem_limit: 256m
    stop_grace_period: 60s

volumes:
  backup: {}
  initialized: {}
  node1: {}
  node2: {}
  node3: {}

secrets:
  cluster-secret:
    file: secrets/cluster-secret
  password:
    file: secrets/password

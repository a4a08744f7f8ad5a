# Prometheus alert rules for nodes that are scraped as the job `holdfast`. See docs/monitoring.md.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastNodeDown
        expr: up{job="holdfast"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "Restart or replace the node: docs/runbooks/lost-disk.md#dead-node."
      - alert: HoldfastNoLeader
        expr: holdfast_raft_has_leader == 0 and holdfast_raft_voters > 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: "Bring a majority of the voters back: docs/runbooks/lost-disk.md#lost-quorum."
      - alert: HoldfastNotReady
        expr: holdfast_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot serve"
          description: "GET /ready on the node gives the reason."
      - alert: HoldfastPeerDown
        expr: holdfast_peer_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach node {{ $labels.peer }}"
          description: "Restart or replace that node before another fails: docs/runbooks/lost-disk.md#dead-node."
      - alert: HoldfastPeerLagging
        expr: holdfast_peer_lag_entries > 10000 and holdfast_peer_up == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} lags behind {{ $labels.instance }}"
          description: "Check the disk and network of that node."
      - alert: HoldfastFrequentElections
        expr: increase(holdfast_raft_leader_changes_total[15m]) > 3
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees frequent leader changes"
          description: "Check fsync latency and the network, or raise holdfast-election-timeout-ms."
      - alert: HoldfastClockDistance
        expr: abs(holdfast_clock_distance_seconds) > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the log's time"
          description: "Compare the clocks of all nodes, and correct the wrong ones. The distance then shrinks by itself: docs/server.md#clocks."
      - alert: HoldfastWritesRefused
        expr: holdfast_writes_refused == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes"
          description: "The status page gives the reason. For a full disk: docs/runbooks/full-disk.md."
      - alert: HoldfastSlowFsync
        expr: histogram_quantile(0.99, rate(holdfast_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "fsync is slow on {{ $labels.instance }}"
          description: "Check the disk, and what else writes to it."
      - alert: HoldfastSlowCommits
        expr: histogram_quantile(0.99, rate(holdfast_commit_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Commits are slow on {{ $labels.instance }}"
          description: "Check the disks of the followers, and the network to them."
      - alert: HoldfastDiskAlmostFull
        expr: holdfast_disk_free_bytes / holdfast_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has less than 10% of its disk free"
          description: "Free some space before writes are refused: docs/runbooks/full-disk.md."
      - alert: HoldfastMemoryAlmostFull
        expr: holdfast_memory_used_bytes / (holdfast_memory_max_bytes > 0) > 0.9 and holdfast_memory_evicts == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 90% of maxmemory"
          description: "Raise maxmemory or delete keys before writes fail with OOM."
      # The 64 MiB are for the program itself, which matters with a small maxmemory.
      - alert: HoldfastResidentMemoryHigh
        expr: process_resident_memory_bytes > 1.5 * (holdfast_memory_max_bytes > 0) + 64 * 2^20
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The resident memory of {{ $labels.instance }} is over 1.5 times maxmemory"
          description: "The node may be killed at its memory limit. Run MEMORY DOCTOR on it."
      - alert: HoldfastMemoryFragmented
        expr: holdfast_memory_fragmented_bytes > 0.5 * holdfast_memory_used_bytes and holdfast_memory_fragmented_bytes > 256 * 2^20
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps {{ $value | humanize1024 }}B of resident memory that it does not use"
          description: "Check that activedefrag is on. A restart frees what it cannot move."
      - alert: HoldfastKeysEvicted
        expr: increase(holdfast_keys_evicted_total[10m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} evicts keys"
          description: "Evicted keys are deleted on all nodes. Raise maxmemory, unless they are only a cache."
      - alert: HoldfastTooManyClients
        expr: holdfast_clients_connected / holdfast_clients_max > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to maxclients"
          description: "Look for a connection leak with CLIENT LIST, or raise maxclients."
      - alert: HoldfastSnapshotFailing
        expr: holdfast_snapshot_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Snapshots fail on {{ $labels.instance }}"
          description: "The log grows until one succeeds. INFO persistence has the error."
      - alert: HoldfastLogArchiveFailing
        expr: holdfast_log_archive_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write to log-archive-dir"
          description: "The log grows until the data disk is full. log_archive_last_error in INFO has the error."
      - alert: HoldfastDiskDamagesFiles
        expr: increase(holdfast_disk_damaged_files_total[1d]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found a damaged file"
          description: "The server log names it. Replace the disk: docs/server.md#the-background-check."
      - alert: HoldfastLedgerBroken
        expr: holdfast_ledgers_broken > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a broken ledger"
          description: "Its payments fail. An ALARM in the server log names it: docs/ledger-operations.md#broken."
      - alert: HoldfastLedgerVolumeDamaged
        expr: holdfast_ledger_volumes_damaged > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read old entries of a ledger"
          description: "No peer or backup has replaced the volume. The server log names its file: docs/monitoring.md#ledgers."
      - alert: HoldfastLedgerConsumerBehind
        expr: holdfast_ledger_consumer_behind == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A consumer group keeps old entries of {{ $labels.ledger }} in the memory of {{ $labels.instance }}"
          description: "The journal grows until payments get OOM. The status page names the group: docs/monitoring.md#ledgers."
      - alert: HoldfastHistorySuspended
        expr: holdfast_history_state{state=~"no-space|too-large"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps no history"
          description: "Free disk space, or raise holdfast-history-bytes-max."
      # The write rate is a mean over 15 minutes, so a short burst fires this only if the window did shrink.
      - alert: HoldfastHistoryShort
        expr: holdfast_history_needed_bytes and on (job, instance) holdfast_history_outlook{outlook=~"short|will-be-short"} == 1
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "The history of {{ $labels.instance }} is, or will be, shorter than its target"
          description: "It needs {{ $value | humanize1024 }}B at the current write rate. Give it that space, or lower the target: docs/undo.md#size-the-history."
      # One uploader is enough for a group.
      - alert: HoldfastBackupAbsent
        expr: >-
          count by (job, group) (holdfast_raft_node_id)
          unless count by (job, group) (holdfast_raft_node_id and on (job, instance) holdfast_backup_stale)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Raft group {{ $labels.group }} has no backup"
          description: "Run holdfast-doctor backup --follow beside one of its nodes: docs/backup.md."
      - alert: HoldfastBackupTakeoverDue
        expr: count by (job, group) (holdfast_raft_node_id and on (job, instance) holdfast_backup_takeover_due == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Raft group {{ $labels.group }} is not backed up, because its location belongs to another database"
          description: "After a recovery, take the location over: docs/backup.md#take-the-location-over."
      # A node that is cut off lacks writes, and so does its backup.
      - alert: HoldfastBackupStale
        expr: >-
          count by (job, group) (holdfast_raft_node_id and on (job, instance) holdfast_backup_stale)
          unless count by (job, group) (holdfast_raft_node_id and on (job, instance) (holdfast_backup_stale == 0 and holdfast_ready == 1))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The backup of Raft group {{ $labels.group }} is stale"
          description: "Check that its uploader runs beside a ready node: docs/backup.md#monitor-the-backup."
      - alert: HoldfastBackupAhead
        expr: holdfast_backup_ahead == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The backup beside {{ $labels.instance }} has writes that its database lacks"
          description: "Stop the clients: docs/backup.md#behind-the-backup."
      # The counter also covers bases and retention, which can fail while new entries are uploaded.
      - alert: HoldfastBackupFailing
        expr: holdfast_backup_failing == 1 or increase(holdfast_backup_errors_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The backup beside {{ $labels.instance }} is failing"
          description: "The status page and the uploader's log give the reason."
      # This also covers a backup that has never had a trial.
      - alert: HoldfastBackupUnproven
        expr: >-
          count by (job, group) (holdfast_raft_node_id and on (job, instance) holdfast_backup_stale)
          unless count by (job, group) (holdfast_raft_node_id and on (job, instance) holdfast_backup_trial_age_seconds < 26 * 3600)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The backup of Raft group {{ $labels.group }} has not passed a trial restore in 26 hours"
          description: "Run holdfast-trial, and read its log: docs/backup.md#trial-restores."
      # Service discovery drops a deleted node, so HoldfastNodeDown cannot fire for it. A node has
      # another group id before it joins a cluster, so only groups that had a leader count.
      - alert: HoldfastGroupVanished
        expr: >-
          count by (job, group) (last_over_time((holdfast_raft_node_id and on (job, instance) holdfast_raft_has_leader == 1)[1d:1m]))
          unless count by (job, group) (holdfast_raft_node_id)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "All nodes of Raft group {{ $labels.group }} have vanished"
          description: "Start them, or follow docs/runbooks/lost-disk.md#lost-cluster. Silence this for a day if the group was removed or recovered."
      - alert: HoldfastOptionsDiffer
        expr: holdfast_config_differing_options > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees nodes whose options differ"
          description: "config_differs_between_nodes in INFO names them: docs/cluster.md#settings."
      - alert: HoldfastPasswordBypassed
        expr: holdfast_config_password_bypasses > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees a way to get in without the password"
          description: "An ALARM in its server log says what is open, and how to close it: docs/security.md."
      - alert: HoldfastSelfRepairHalted
        expr: holdfast_self_repair_halted_nodes > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports a node that has needed too many repairs"
          description: "self_repair_halted in INFO names it. Replace its disk: docs/runbooks/lost-disk.md#dead-node."
      - alert: HoldfastSelfRepairSlow
        expr: holdfast_self_repair_running_nodes > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports a repair that has not ended"
          description: "self_repair_running in INFO names the node. Read its server log: docs/runbooks/lost-disk.md#dead-node."
      - alert: HoldfastShardDown
        expr: holdfast_shard_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach shard {{ $labels.shard }}"
          description: "Check the quorum of that shard, and the network between the shards."
      - alert: HoldfastSlotsWithoutOwner
        expr: sum by (job, instance) (holdfast_shard_slots) < 16384
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows slots without an owner"
          description: "SHARD STATUS names them, and the command that repairs it."
      - alert: HoldfastSlotMoveStuck
        expr: holdfast_slot_move_running == 1 and on (job, instance) sum by (job, instance) (changes(holdfast_shard_slots[10m])) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A slot move makes no progress on {{ $labels.instance }}"
          description: "SHARD STATUS says what it waits for."
      - alert: HoldfastCertificateExpiring
        expr: holdfast_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14 days"
          description: "Renew it, and load it with CONFIG SET: docs/security.md."
      - alert: HoldfastChangeStreamStalled
        expr: holdfast_changes_oldest_age_seconds > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A change on {{ $labels.instance }} has waited over five minutes for a consumer"
          description: "The stream grows until writes fail. CHANGES LIST names it: docs/changes.md#a-stalled-consumer."

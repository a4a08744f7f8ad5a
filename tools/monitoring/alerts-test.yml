# For `promtool test rules`. Each alert must fire for the instance `bad`, and not for `good`.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="holdfast", instance="bad"}', values: "0x60"}
      - {series: 'up{job="holdfast", instance="good"}', values: "1x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastNodeDown
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad cannot be scraped"
              description: "Restart or replace the node: docs/runbooks/lost-disk.md#dead-node."
  - interval: 1m
    input_series:
      - {series: 'holdfast_self_repair_halted_nodes{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_self_repair_halted_nodes{job="holdfast", instance="good"}', values: "0x27 1 0x30"}
      - {series: 'holdfast_self_repair_running_nodes{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_self_repair_running_nodes{job="holdfast", instance="good"}', values: "0x25 1x20 0x13"}
    alert_rule_test:
      - eval_time: 40m
        alertname: HoldfastSelfRepairHalted
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "bad reports a node that has needed too many repairs"
              description: "self_repair_halted in INFO names it. Replace its disk: docs/runbooks/lost-disk.md#dead-node."
      - eval_time: 40m
        alertname: HoldfastSelfRepairSlow
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad reports a repair that has not ended"
              description: "self_repair_running in INFO names the node. Read its server log: docs/runbooks/lost-disk.md#dead-node."
  - interval: 1m
    input_series:
      - {series: 'holdfast_backup_ahead{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_backup_ahead{job="holdfast", instance="good"}', values: "0x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastBackupAhead
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "The backup beside bad has writes that its database lacks"
              description: "Stop the clients: docs/backup.md#behind-the-backup."
  - interval: 1m
    input_series:
      - {series: 'holdfast_config_differing_options{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_config_differing_options{job="holdfast", instance="good"}', values: "0x27 1 0x30"}
      - {series: 'holdfast_config_password_bypasses{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_config_password_bypasses{job="holdfast", instance="good"}', values: "0x27 1 0x30"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastOptionsDiffer
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad sees nodes whose options differ"
              description: "config_differs_between_nodes in INFO names them: docs/cluster.md#settings."
      - eval_time: 30m
        alertname: HoldfastPasswordBypassed
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "bad sees a way to get in without the password"
              description: "An ALARM in its server log says what is open, and how to close it: docs/security.md."
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_has_leader{job="holdfast", instance="bad"}', values: "0x60"}
      - {series: 'holdfast_raft_has_leader{job="holdfast", instance="good"}', values: "1x60"}
      - {series: 'holdfast_raft_voters{job="holdfast", instance="bad"}', values: "3x60"}
      - {series: 'holdfast_raft_voters{job="holdfast", instance="good"}', values: "3x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastNoLeader
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "bad has no leader"
              description: "Bring a majority of the voters back: docs/runbooks/lost-disk.md#lost-quorum."
  - interval: 1m
    input_series:
      - {series: 'holdfast_ready{job="holdfast", instance="bad"}', values: "0x60"}
      - {series: 'holdfast_ready{job="holdfast", instance="good"}', values: "1x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastNotReady
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "bad cannot serve"
              description: "GET /ready on the node gives the reason."
  - interval: 1m
    input_series:
      - {series: 'holdfast_peer_up{job="holdfast", instance="bad", peer="3"}', values: "0x60"}
      - {series: 'holdfast_peer_up{job="holdfast", instance="good", peer="3"}', values: "1x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastPeerDown
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", peer: "3", severity: "warning"}
            exp_annotations:
              summary: "bad cannot reach node 3"
              description: "Restart or replace that node before another fails: docs/runbooks/lost-disk.md#dead-node."
  - interval: 1m
    input_series:
      - {series: 'holdfast_peer_lag_entries{job="holdfast", instance="bad", peer="3"}', values: "20000x60"}
      - {series: 'holdfast_peer_lag_entries{job="holdfast", instance="good", peer="3"}', values: "5x60"}
      - {series: 'holdfast_peer_up{job="holdfast", instance="bad", peer="3"}', values: "1x60"}
      - {series: 'holdfast_peer_up{job="holdfast", instance="good", peer="3"}', values: "1x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastPeerLagging
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", peer: "3", severity: "warning"}
            exp_annotations:
              summary: "Node 3 lags behind bad"
              description: "Check the disk and network of that node."
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_leader_changes_total{job="holdfast", instance="bad"}', values: "0+1x60"}
      - {series: 'holdfast_raft_leader_changes_total{job="holdfast", instance="good"}', values: "2x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastFrequentElections
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad sees frequent leader changes"
              description: "Check fsync latency and the network, or raise holdfast-election-timeout-ms."
  - interval: 1m
    input_series:
      - {series: 'holdfast_writes_refused{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_writes_refused{job="holdfast", instance="good"}', values: "0x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastWritesRefused
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "bad refuses writes"
              description: "The status page gives the reason. For a full disk: docs/runbooks/full-disk.md."
  - interval: 1m
    input_series:
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="bad", le="0.05"}', values: "0x60"}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="good", le="0.05"}', values: "0+100x60"}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="bad", le="1.0"}', values: "0+100x60"}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="good", le="1.0"}', values: "0+100x60"}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="bad", le="+Inf"}', values: "0+100x60"}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="good", le="+Inf"}', values: "0+100x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastSlowFsync
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "fsync is slow on bad"
              description: "Check the disk, and what else writes to it."
  - interval: 1m
    input_series:
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="bad", le="0.05"}', values: "0x60"}
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="good", le="0.05"}', values: "0+100x60"}
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="bad", le="1.0"}', values: "0+100x60"}
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="good", le="1.0"}', values: "0+100x60"}
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="bad", le="+Inf"}', values: "0+100x60"}
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="good", le="+Inf"}', values: "0+100x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastSlowCommits
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "Commits are slow on bad"
              description: "Check the disks of the followers, and the network to them."
  - interval: 1m
    input_series:
      - {series: 'holdfast_disk_free_bytes{job="holdfast", instance="bad"}', values: "5x60"}
      - {series: 'holdfast_disk_free_bytes{job="holdfast", instance="good"}', values: "50x60"}
      - {series: 'holdfast_disk_size_bytes{job="holdfast", instance="bad"}', values: "100x60"}
      - {series: 'holdfast_disk_size_bytes{job="holdfast", instance="good"}', values: "100x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastDiskAlmostFull
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad has less than 10% of its disk free"
              description: "Free some space before writes are refused: docs/runbooks/full-disk.md."
  - interval: 1m
    input_series:
      - {series: 'holdfast_memory_used_bytes{job="holdfast", instance="bad"}', values: "95x60"}
      - {series: 'holdfast_memory_used_bytes{job="holdfast", instance="good"}', values: "95x60"}
      - {series: 'holdfast_memory_max_bytes{job="holdfast", instance="bad"}', values: "100x60"}
      - {series: 'holdfast_memory_max_bytes{job="holdfast", instance="good"}', values: "0x60"}
      - {series: 'holdfast_memory_evicts{job="holdfast", instance="bad"}', values: "0x60"}
      - {series: 'holdfast_memory_evicts{job="holdfast", instance="good"}', values: "0x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastMemoryAlmostFull
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad uses over 90% of maxmemory"
              description: "Raise maxmemory or delete keys before writes fail with OOM."
  - interval: 1m
    input_series:
      - {series: 'process_resident_memory_bytes{job="holdfast", instance="bad"}', values: "1782579200x60"}
      - {series: 'process_resident_memory_bytes{job="holdfast", instance="good"}', values: "1468006400x60"}
      - {series: 'process_resident_memory_bytes{job="holdfast", instance="small"}', values: "41943040x60"}
      - {series: 'process_resident_memory_bytes{job="holdfast", instance="unlimited"}', values: "1782579200x60"}
      - {series: 'holdfast_memory_max_bytes{job="holdfast", instance="bad"}', values: "1073741824x60"}
      - {series: 'holdfast_memory_max_bytes{job="holdfast", instance="good"}', values: "1073741824x60"}
      - {series: 'holdfast_memory_max_bytes{job="holdfast", instance="small"}', values: "10485760x60"}
      - {series: 'holdfast_memory_max_bytes{job="holdfast", instance="unlimited"}', values: "0x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastResidentMemoryHigh
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "The resident memory of bad is over 1.5 times maxmemory"
              description: "The node may be killed at its memory limit. Run MEMORY DOCTOR on it."
  - interval: 1m
    input_series:
      - {series: 'holdfast_memory_fragmented_bytes{job="holdfast", instance="bad"}', values: "2147483648x60"}
      - {series: 'holdfast_memory_fragmented_bytes{job="holdfast", instance="good"}', values: "419430400x60"}
      - {series: 'holdfast_memory_fragmented_bytes{job="holdfast", instance="small"}', values: "20971520x60"}
      - {series: 'holdfast_memory_used_bytes{job="holdfast", instance="bad"}', values: "536870912x60"}
      - {series: 'holdfast_memory_used_bytes{job="holdfast", instance="good"}', values: "8589934592x60"}
      - {series: 'holdfast_memory_used_bytes{job="holdfast", instance="small"}', values: "5242880x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastMemoryFragmented
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad keeps 2GiB of resident memory that it does not use"
              description: "Check that activedefrag is on. A restart frees what it cannot move."
  - interval: 1m
    input_series:
      - {series: 'holdfast_keys_evicted_total{job="holdfast", instance="bad"}', values: "0x25 1x35"}
      - {series: 'holdfast_keys_evicted_total{job="holdfast", instance="good"}', values: "0x5 900x55"}
      - {series: 'holdfast_keys_evicted_total{job="holdfast", instance="restarted"}', values: "900x25 0x35"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastKeysEvicted
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad evicts keys"
              description: "Evicted keys are deleted on all nodes. Raise maxmemory, unless they are only a cache."
  - interval: 1m
    input_series:
      - {series: 'holdfast_clients_connected{job="holdfast", instance="bad"}', values: "95x60"}
      - {series: 'holdfast_clients_connected{job="holdfast", instance="good"}', values: "5x60"}
      - {series: 'holdfast_clients_max{job="holdfast", instance="bad"}', values: "100x60"}
      - {series: 'holdfast_clients_max{job="holdfast", instance="good"}', values: "100x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastTooManyClients
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad is close to maxclients"
              description: "Look for a connection leak with CLIENT LIST, or raise maxclients."
  - interval: 1m
    input_series:
      - {series: 'holdfast_snapshot_failing{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_snapshot_failing{job="holdfast", instance="good"}', values: "0x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastSnapshotFailing
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "Snapshots fail on bad"
              description: "The log grows until one succeeds. INFO persistence has the error."
  - interval: 1m
    input_series:
      - {series: 'holdfast_log_archive_failing{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_log_archive_failing{job="holdfast", instance="good"}', values: "0x28 1x2 0x30"}
      - {series: 'holdfast_disk_damaged_files_total{job="holdfast", instance="bad"}', values: "0x10 1x50"}
      - {series: 'holdfast_disk_damaged_files_total{job="holdfast", instance="good"}', values: "0x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastLogArchiveFailing
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad cannot write to log-archive-dir"
              description: "The log grows until the data disk is full. log_archive_last_error in INFO has the error."
      - eval_time: 30m
        alertname: HoldfastDiskDamagesFiles
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "bad has found a damaged file"
              description: "The server log names it. Replace the disk: docs/server.md#the-background-check."
  - interval: 1m
    input_series:
      - {series: 'holdfast_history_state{job="holdfast", instance="bad", state="no-space"}', values: "1x60"}
      - {series: 'holdfast_history_state{job="holdfast", instance="good", state="no-space"}', values: "0x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastHistorySuspended
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", state: "no-space", severity: "warning"}
            exp_annotations:
              summary: "bad keeps no history"
              description: "Free disk space, or raise holdfast-history-bytes-max."
  - interval: 1m
    input_series:
      - {series: 'holdfast_history_outlook{job="holdfast", instance="now", outlook="short"}', values: "1x60"}
      - {series: 'holdfast_history_needed_bytes{job="holdfast", instance="now"}', values: "3221225472x60"}
      - {series: 'holdfast_history_outlook{job="holdfast", instance="soon", outlook="will-be-short"}', values: "1x60"}
      - {series: 'holdfast_history_needed_bytes{job="holdfast", instance="soon"}', values: "3221225472x60"}
      - {series: 'holdfast_history_outlook{job="holdfast", instance="burst", outlook="will-be-short"}', values: "0x14 1x16 0x30"}
      - {series: 'holdfast_history_needed_bytes{job="holdfast", instance="burst"}', values: "3221225472x60"}
      - {series: 'holdfast_history_outlook{job="holdfast", instance="young", outlook="growing"}', values: "1x60"}
      - {series: 'holdfast_history_needed_bytes{job="holdfast", instance="young"}', values: "3221225472x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastHistoryShort
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "now", severity: "warning"}
            exp_annotations:
              summary: "The history of now is, or will be, shorter than its target"
              description: "It needs 3GiB at the current write rate. Give it that space, or lower the target: docs/undo.md#size-the-history."
          - exp_labels: {job: "holdfast", instance: "soon", severity: "warning"}
            exp_annotations:
              summary: "The history of soon is, or will be, shorter than its target"
              description: "It needs 3GiB at the current write rate. Give it that space, or lower the target: docs/undo.md#size-the-history."
  - interval: 1m
    input_series:
      - {series: 'holdfast_shard_up{job="holdfast", instance="bad", shard="2"}', values: "0x60"}
      - {series: 'holdfast_shard_up{job="holdfast", instance="good", shard="2"}', values: "1x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastShardDown
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", shard: "2", severity: "critical"}
            exp_annotations:
              summary: "bad cannot reach shard 2"
              description: "Check the quorum of that shard, and the network between the shards."
  - interval: 1m
    input_series:
      - {series: 'holdfast_shard_slots{job="holdfast", instance="bad", shard="1"}', values: "8192x60"}
      - {series: 'holdfast_shard_slots{job="holdfast", instance="good", shard="1"}', values: "8192x60"}
      - {series: 'holdfast_shard_slots{job="holdfast", instance="good", shard="2"}', values: "8192x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastSlotsWithoutOwner
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "bad knows slots without an owner"
              description: "SHARD STATUS names them, and the command that repairs it."
  - interval: 1m
    input_series:
      - {series: 'holdfast_slot_move_running{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_slot_move_running{job="holdfast", instance="good"}', values: "1x60"}
      - {series: 'holdfast_shard_slots{job="holdfast", instance="bad"}', values: "100x60"}
      - {series: 'holdfast_shard_slots{job="holdfast", instance="good"}', values: "100+1x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastSlotMoveStuck
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "A slot move makes no progress on bad"
              description: "SHARD STATUS says what it waits for."
  - interval: 1m
    input_series:
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{job="holdfast", instance="bad", certificate="server"}', values: "86400x60"}
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{job="holdfast", instance="good", certificate="server"}', values: "8640000x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastCertificateExpiring
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", certificate: "server", severity: "warning"}
            exp_annotations:
              summary: "The server certificate of bad expires within 14 days"
              description: "Renew it, and load it with CONFIG SET: docs/security.md."
  - interval: 1m
    input_series:
      - {series: 'holdfast_changes_oldest_age_seconds{job="holdfast", instance="bad"}', values: "0+60x60"}
      - {series: 'holdfast_changes_oldest_age_seconds{job="holdfast", instance="good"}', values: "1x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastChangeStreamStalled
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "A change on bad has waited over five minutes for a consumer"
              description: "The stream grows until writes fail. CHANGES LIST names it: docs/changes.md#a-stalled-consumer."
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="good", group="good"}', values: "1x60"}
      - {series: 'holdfast_backup_stale{job="holdfast", instance="good"}', values: "0x60"}
      - {series: 'holdfast_ready{job="holdfast", instance="good"}', values: "1x60"}
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="no-uploader", group="good"}', values: "1x60"}
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="second-uploader", group="good"}', values: "1x60"}
      - {series: 'holdfast_backup_stale{job="holdfast", instance="second-uploader"}', values: "1x60"}
      - {series: 'holdfast_ready{job="holdfast", instance="second-uploader"}', values: "1x60"}
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="bare", group="bare"}', values: "1x60"}
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="bad", group="bad"}', values: "1x60"}
      - {series: 'holdfast_backup_stale{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_ready{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="cut-off", group="cut-off"}', values: "1x60"}
      - {series: 'holdfast_backup_stale{job="holdfast", instance="cut-off"}', values: "0x60"}
      - {series: 'holdfast_ready{job="holdfast", instance="cut-off"}', values: "0x60"}
      - {series: 'holdfast_backup_takeover_due{job="holdfast", instance="bare"}', values: "1x60"}
      - {series: 'holdfast_backup_takeover_due{job="holdfast", instance="good"}', values: "0x60"}
      - {series: 'holdfast_backup_failing{job="holdfast", instance="bad"}', values: "1x60"}
      - {series: 'holdfast_backup_failing{job="holdfast", instance="good"}', values: "0x60"}
      - {series: 'holdfast_backup_errors_total{job="holdfast", instance="good"}', values: "3x60"}
      - {series: 'holdfast_backup_errors_total{job="holdfast", instance="second-uploader"}', values: "0+2x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastBackupAbsent
        exp_alerts:
          - exp_labels: {job: "holdfast", group: "bare", severity: "warning"}
            exp_annotations:
              summary: "Raft group bare has no backup"
              description: "Run holdfast-doctor backup --follow beside one of its nodes: docs/backup.md."
      - eval_time: 30m
        alertname: HoldfastBackupTakeoverDue
        exp_alerts:
          - exp_labels: {job: "holdfast", group: "bare", severity: "critical"}
            exp_annotations:
              summary: "Raft group bare is not backed up, because its location belongs to another database"
              description: "After a recovery, take the location over: docs/backup.md#take-the-location-over."
      - eval_time: 30m
        alertname: HoldfastBackupStale
        exp_alerts:
          - exp_labels: {job: "holdfast", group: "bad", severity: "critical"}
            exp_annotations:
              summary: "The backup of Raft group bad is stale"
              description: "Check that its uploader runs beside a ready node: docs/backup.md#monitor-the-backup."
          - exp_labels: {job: "holdfast", group: "cut-off", severity: "critical"}
            exp_annotations:
              summary: "The backup of Raft group cut-off is stale"
              description: "Check that its uploader runs beside a ready node: docs/backup.md#monitor-the-backup."
      - eval_time: 30m
        alertname: HoldfastBackupFailing
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "warning"}
            exp_annotations:
              summary: "The backup beside bad is failing"
              description: "The status page and the uploader's log give the reason."
          - exp_labels: {job: "holdfast", instance: "second-uploader", severity: "warning"}
            exp_annotations:
              summary: "The backup beside second-uploader is failing"
              description: "The status page and the uploader's log give the reason."
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="good", group="good"}', values: "1x60"}
      - {series: 'holdfast_backup_stale{job="holdfast", instance="good"}', values: "0x60"}
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="old", group="old"}', values: "1x60"}
      - {series: 'holdfast_backup_stale{job="holdfast", instance="old"}', values: "0x60"}
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="never", group="never"}', values: "1x60"}
      - {series: 'holdfast_backup_stale{job="holdfast", instance="never"}', values: "0x60"}
      - {series: 'holdfast_backup_trial_age_seconds{job="holdfast", instance="good"}', values: "86400+60x60"}
      - {series: 'holdfast_backup_trial_age_seconds{job="holdfast", instance="old"}', values: "93600+60x60"}
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="gone", group="gone"}', values: "1x10 stale"}
      - {series: 'holdfast_raft_has_leader{job="holdfast", instance="gone"}', values: "1x10 stale"}
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="replaced", group="good"}', values: "1x10 stale"}
      - {series: 'holdfast_raft_has_leader{job="holdfast", instance="replaced"}', values: "1x10 stale"}
      - {series: 'holdfast_raft_node_id{job="holdfast", instance="joining", group="none-yet"}', values: "1x10 stale"}
      - {series: 'holdfast_raft_has_leader{job="holdfast", instance="joining"}', values: "0x10 stale"}
    alert_rule_test:
      - eval_time: 40m
        alertname: HoldfastBackupUnproven
        exp_alerts:
          - exp_labels: {job: "holdfast", group: "old", severity: "warning"}
            exp_annotations:
              summary: "The backup of Raft group old has not passed a trial restore in 26 hours"
              description: "Run holdfast-trial, and read its log: docs/backup.md#trial-restores."
          - exp_labels: {job: "holdfast", group: "never", severity: "warning"}
            exp_annotations:
              summary: "The backup of Raft group never has not passed a trial restore in 26 hours"
              description: "Run holdfast-trial, and read its log: docs/backup.md#trial-restores."
      - eval_time: 40m
        alertname: HoldfastGroupVanished
        exp_alerts:
          - exp_labels: {job: "holdfast", group: "gone", severity: "critical"}
            exp_annotations:
              summary: "All nodes of Raft group gone have vanished"
              description: "Start them, or follow docs/runbooks/lost-disk.md#lost-cluster. Silence this for a day if the group was removed or recovered."
  - interval: 1m
    input_series:
      - {series: 'holdfast_clock_distance_seconds{job="holdfast", instance="right"}', values: "0.3x10"}
      - {series: 'holdfast_clock_distance_seconds{job="holdfast", instance="behind"}', values: "-28800+3x10"}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastClockDistance
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "behind", severity: "warning"}
            exp_annotations:
              summary: "The clock of behind differs from the log's time"
              description: "Compare the clocks of all nodes, and correct the wrong ones. The distance then shrinks by itself: docs/server.md#clocks."
  - interval: 1m
    input_series:
      - {series: 'holdfast_ledgers_broken{job="holdfast", instance="bad"}', values: "0x10 2x50"}
      - {series: 'holdfast_ledgers_broken{job="holdfast", instance="good"}', values: "1x10 0x50"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastLedgerBroken
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "bad has a broken ledger"
              description: "Its payments fail. An ALARM in the server log names it: docs/ledger-operations.md#broken."
  - interval: 1m
    input_series:
      - {series: 'holdfast_ledger_volumes_damaged{job="holdfast", instance="bad"}', values: "0x10 1x50"}
      - {series: 'holdfast_ledger_volumes_damaged{job="holdfast", instance="healed"}', values: "0x27 1x3 0x30"}
      - {series: 'holdfast_ledger_consumer_behind{job="holdfast", instance="bad", database="0", ledger="wallet"}', values: "0x10 1x50"}
      - {series: 'holdfast_ledger_consumer_behind{job="holdfast", instance="bad", database="0", ledger="burst"}', values: "0x24 1x8 0x30"}
    alert_rule_test:
      - eval_time: 30m
        alertname: HoldfastLedgerVolumeDamaged
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", severity: "critical"}
            exp_annotations:
              summary: "bad cannot read old entries of a ledger"
              description: "No peer or backup has replaced the volume. The server log names its file: docs/monitoring.md#ledgers."
      - eval_time: 30m
        alertname: HoldfastLedgerConsumerBehind
        exp_alerts:
          - exp_labels: {job: "holdfast", instance: "bad", database: "0", ledger: "wallet", severity: "warning"}
            exp_annotations:
              summary: "A consumer group keeps old entries of wallet in the memory of bad"
              description: "The journal grows until payments get OOM. The status page names the group: docs/monitoring.md#ledgers."

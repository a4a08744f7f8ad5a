//! Translates [`Options`] into openraft's configuration.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use crate::{Options, RaftError};

/// Capacity in openraft's request queue for messages other than proposals.
const API_CHANNEL_RESERVE: u64 = 1024;

/// A follower that has acknowledged entries this recently needs no heartbeat. Independent of the
/// options, because the follower's election timeout may be shorter than the leader's.
const HEARTBEAT_SKIP_MAX_MS: u64 = 50;

/// Builds and validates openraft's configuration.
///
/// # Errors
/// The timeouts contradict each other.
pub(crate) fn config(options: &Options) -> Result<Arc<Config>, RaftError> {
    let milliseconds = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let heartbeat_interval = milliseconds(options.heartbeat_interval);
    let election_timeout_max = milliseconds(options.election_timeout_max);
    let api_channel_size = u64::try_from(options.proposals_count_max)
        .ok()
        .and_then(|count| count.checked_add(API_CHANNEL_RESERVE))
        .ok_or_else(|| RaftError::Options("proposals_count_max is too large".to_owned()))?;
    let config = Config {
        cluster_name: "holdfast".to_owned(),
        heartbeat_interval,
        heartbeat_min_interval: Some((heartbeat_interval / 2).min(HEARTBEAT_SKIP_MAX_MS)),
        election_timeout_min: milliseconds(options.election_timeout_min),
        election_timeout_max,
        enable_pre_vote: Some(true),
        // `campaigning` decides when a node may campaign, also for a former leader.
        enable_elect: false,
        enable_leader_restore: Some(false),
        allow_log_reversion: None,
        // It would silence a leader that has only stalled, and hold back entries. See `Timers`.
        quorum_loss_probe_interval: None,
        max_payload_entries: 1024,
        max_append_entries: Some(4096),
        // The server decides when to take a snapshot and what to purge.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 256,
        api_channel_size: Some(api_channel_size),
        api_batch_linger_ms: Some(0),
        // openraft's core task must never wait for a slow command on the server's thread. The queue
        // can be this large because each item is only a range of indexes.
        state_machine_channel_size: Some(1 << 20),
        install_snapshot_timeout: 60_000,
        ..Config::default()
    };
    let config = config
        .validate()
        .map_err(|error| RaftError::Options(error.to_string()))?;
    Ok(Arc::new(config))
}

//! Copies options into the parts of the server that keep their own copy. Called at startup and
//! after each CONFIG SET.

use holdfast_config::Config;
use holdfast_engine::Keyspace;

use crate::node::access::users;
use crate::node::client_memory;
use crate::node::core::Core;
use crate::node::exec::memory::process_memory;
use crate::raft_group::group_commit;

/// Applies the current configuration to all parts.
pub(crate) fn apply(core: &mut Core) {
    let config = &core.config;
    core.execution
        .registry()
        .set_compatibility(config.engine.compatibility);
    apply_to_keyspace(config, core.group.keyspace_mut());
    group_commit::allow_busy_poll(&mut core.group, config.busy_poll);
    core.group.raft().wal().allow_overlap(config.overlap_iops);
    if let Some(history) = core.group.snapshots().history() {
        history.set_limits(config.history);
    }
    core.stats.configure(config);
    core.clients.failures().set_limit(config.audit_failures_max);
    config.logging.level_control.set(config.logging.level);
    users::refresh_users(core, None);
    client_memory::count_sessions(core);
    process_memory::measure(core);
}

/// Applies the options that the engine needs.
pub(crate) fn apply_to_keyspace(config: &Config, keyspace: &mut Keyspace) {
    keyspace.set_thresholds(config.encodings);
    keyspace.string_bytes_max = config.bulk_bytes_max as u64;
    keyspace.output_bytes_max = config.command_output_bytes_max;
    keyspace.options = config.engine;
    keyspace.notify = config.notify;
    keyspace.access.policy = config.maxmemory_policy;
    keyspace.access.lfu_log_factor = config.lfu_log_factor;
    keyspace.access.lfu_decay_minutes = config.lfu_decay_minutes;
}

//! What a changed configuration does to a node that runs: the parts of the core that keep a copy of
//! an option are given the new one. Called at start and after each `CONFIG SET`.

use crate::node::clients::{acl, memory_limit};
use crate::node::core::Core;

/// Gives all parts the configuration in force.
pub(crate) fn apply(core: &mut Core) {
    let config = &core.config;
    core.shard.keyspace_mut().encodings = holdfast_engine::values::encodings::Encodings {
        seed: core.shard.keyspace().encodings.seed,
        list_packed_threshold: core.shard.keyspace().encodings.list_packed_threshold,
        ..config.encodings
    };
    core.shard.keyspace_mut().string_bytes_max = config.bulk_bytes_max as u64;
    core.shard.keyspace_mut().output_bytes_max = config.command_output_bytes_max;
    core.shard.keyspace_mut().notify = config.notify;
    core.shard.keyspace_mut().access.policy = config.maxmemory_policy;
    core.shard.keyspace_mut().access.lfu_log_factor = config.lfu_log_factor;
    core.shard.keyspace_mut().access.lfu_decay_minutes = config.lfu_decay_minutes;
    let slowlog = &mut core.process.stats_mut().slowlog;
    slowlog.slower_than_micros = config.slowlog_slower_than_micros;
    slowlog.length_max = config.slowlog_length_max;
    slowlog.entries.truncate(config.slowlog_length_max);
    config.logging.level_control.set(config.logging.level);
    let length_max = config.acl.log_length_max;
    core.clients.users_mut().log.entries.truncate(length_max);
    acl::refresh_users(core, None);
    memory_limit::count_sessions(core);
}

//! The checks for production of a running node, for the status page and the metrics.

pub(crate) mod checks;

use holdfast_http::report::ProductionCheck;

use crate::monitoring::production::checks::{CHECKS, Check, Facts};
use crate::node::access::users;
use crate::node::core::Core;

/// All checks, or none while a fact is unknown.
pub(super) fn build(core: &Core) -> Vec<ProductionCheck> {
    let (users, source) = (core.clients.users(), core.features.migration.source());
    let is_current = !users.is_loading && users::has_replayed(core);
    let Some(has_uploader) = source.has_uploader.filter(|_| is_current) else {
        return Vec::new();
    };
    let facts = Facts {
        memory_bytes: core.settings.memory_limit.bytes(),
        is_open: users.default_user().is_passwordless(),
        lacks_uploader: !has_uploader,
        is_backup_elsewhere: source.is_backup_elsewhere,
        voters_count: core.group.raft().status().voters.len(),
        format_level: core.group.keyspace().format_level(),
    };
    let row = |check: &Check| ProductionCheck {
        name: check.name,
        is_failing: (check.fails)(&core.config, &facts),
        advice: check.advice,
        page: check.page,
    };
    CHECKS.iter().map(row).collect()
}

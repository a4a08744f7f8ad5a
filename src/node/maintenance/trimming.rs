//! Removes the entries of change streams that no consumer group needs any more.

use std::time::{Duration, Instant};

use holdfast_engine::changes;

use crate::node::core::Core;
use crate::node::effects::changes::are_captured;
use crate::node::effects::completion;
use crate::node::exec::blocking;
use crate::node::features;
use crate::platform::clock;
use crate::raft_group::role::Space;

const TRIM_INTERVAL: Duration = Duration::from_secs(1);

/// Trims the entries that all groups have acknowledged. Called by the cron task.
pub(crate) fn trim_if_due(core: &mut Core, last_trim: &mut Instant) {
    if are_captured(core)
        && clock::elapsed(*last_trim) >= TRIM_INTERVAL
        && core.may_log_in_background(Space::Reserve)
        && !features::is_deciding_move(core)
    {
        // A backlog continues on the next tick.
        if !changes::trim_step(&mut core.group.engine()) {
            *last_trim = clock::now();
        }
        completion::propagate(core);
        blocking::serve_touched_keys(core);
    }
}

//! The options that need an operator's attention, for the status page and the metrics.

use holdfast_http::report::{DroppedChange, OptionStates};

use crate::node::core::Core;
use crate::node::settings::{access, members};

pub(super) fn build(core: &Core) -> OptionStates {
    let pending = &core.process.settings().pending;
    let dropped = pending.dropped().map(|(option, reason)| DroppedChange {
        option,
        reason: reason.to_string(),
    });
    OptionStates {
        differing: members::differences(core),
        pending: pending.names(),
        dropped: dropped.collect(),
        password_bypasses_count: access::bypasses_count(core) as u64,
    }
}

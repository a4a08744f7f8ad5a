//! The options that need an operator's attention, for the status page and the metrics.

use holdfast_http::report::{DroppedChange, OptionStates};

use crate::node::core::Core;
use crate::node::settings::{access, members};

pub(super) fn build(core: &Core) -> OptionStates {
    let (pending, mut states) = (&core.process.settings().pending, OptionStates::default());
    states.differing = members::differences(core);
    states.password_bypasses_count = access::bypasses_count(core) as u64;
    states.pending = pending.names();
    for (option, reason) in pending.dropped() {
        let mut dropped = DroppedChange::default();
        (dropped.option, dropped.reason) = (option, reason.to_string());
        states.dropped.push(dropped);
    }
    states
}

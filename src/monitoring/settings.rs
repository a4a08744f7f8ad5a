//! The options that need an operator's attention, for the status page and the metrics.

use holdfast_http::report::OptionStates;

use crate::node::core::Core;
use crate::node::settings::{access, members};

pub(super) fn build(core: &Core) -> OptionStates {
    OptionStates {
        differing: members::differences(core),
        password_bypasses_count: access::bypasses_count(core) as u64,
    }
}

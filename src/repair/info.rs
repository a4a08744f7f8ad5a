//! The fields of INFO raft that describe self-repairs.

use holdfast_engine::repairs::Stage;

use crate::client::info_text::Text;
use crate::node::core::Core;
use crate::repair;

pub(crate) fn repairs(core: &Core, text: &mut Text) {
    for (field, stage) in [
        ("self_repair_running", Stage::Running),
        ("self_repair_awaited", Stage::Awaited),
        ("self_repair_halted", Stage::Halted),
    ] {
        let ids = repair::nodes_at(core, stage).map(|id| id.to_string());
        text.line(field, ids.collect::<Vec<_>>().join(","));
    }
}

//! Recognizes a state from before its group was added as a shard.
//!
//! Such a state claims all slots, like that of the first shard before the others came. But the
//! server's keys were elsewhere then, so it does not show which of them are newer.

use holdfast_engine::slots::SlotMap;

use super::restorer::Restorer;
use super::source;
use crate::base::error::DoctorError;
use crate::inputs::journal::owner::Group;
use crate::inputs::timeline::batches::follow_slots;
use crate::ops::live::nodes::ENTRY_NODE;
use crate::ops::restore::target::Rebuilt;

pub(super) const NOT_JOINED: &str = "this shard had not joined at that moment, so its keys were on other shards; \
     restore them from the data directories or backups of the shards that existed then";

/// Whether the state is from before the join, and the server has shards.
pub(super) fn is_ahead(
    state: &Rebuilt<'_>,
    Restorer { nodes, .. }: &mut Restorer<'_>,
) -> Result<bool, DoctorError> {
    if !state.slots.as_ref().is_none_or(owns_all) {
        return Ok(false);
    }
    let info = nodes.info(ENTRY_NODE).unwrap_or_default();
    if info.get("cluster_enabled").is_none_or(|it| it != "1") {
        return Ok(false);
    }
    let groups = source::groups(nodes).unwrap_or_default();
    let logged = is_in_later_log(state, &groups);
    state.interrupt.check()?;
    // A backup may end before the join. Only the first shard has the number 1.
    let id = state.timeline.data_set_id();
    let is_added = || groups.iter().any(|it| it.id == id && it.shard != 1);
    Ok(logged.unwrap_or_else(is_added))
}

/// Whether the group lost its claim to all slots by a join, and not by a slot move. `None` if the
/// log ends or has a gap before that.
fn is_in_later_log(state: &Rebuilt<'_>, groups: &[Group]) -> Option<bool> {
    let identity = |map: &SlotMap| (map.deployment, map.shard);
    let is_first_shard = |map: &SlotMap| {
        let deployment = format!("{:032x}", map.deployment);
        groups.iter().any(|it| it.deployment == deployment)
    };
    let (mut map, mut batches) = (state.slots.clone(), state.later_batches().ok()?);
    let last = state.timeline.horizon(state.interrupt).ok()?;
    while !map.as_ref().is_some_and(is_first_shard) {
        let batch = batches.next(last, state.interrupt).ok()??;
        batches.check_is_complete().ok()?;
        let before = map.as_ref().map(identity);
        follow_slots(&batch.body, &mut map);
        if let Some(map) = map.as_ref().filter(|map| !owns_all(map)) {
            return Some(before != Some(identity(map)));
        }
    }
    Some(false)
}

fn owns_all(map: &SlotMap) -> bool {
    map.ranges().iter().all(|it| it.owner == map.shard)
}

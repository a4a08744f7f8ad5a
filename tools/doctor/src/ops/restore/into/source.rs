//! Warns if a restore has probably read the wrong source: another database, or the server's own
//! newest state.
//!
//! Another database is no error: keys are also copied between databases on purpose, and a server
//! that was restored from the source cannot always tell.

use holdfast_engine::slots::SlotMap;

use super::restorer::Restorer;
use crate::base::clock::utc_text;
use crate::base::report::shown_path;
use crate::inputs::journal::owner::Group;
use crate::ops::live::layout::{group_of, primaries};
use crate::ops::live::nodes::Nodes;
use crate::ops::restore::target::Rebuilt;

/// What the source is to the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    /// One of its Raft groups.
    Own,
    /// A group that it continues, or a shard that has no slots now.
    Earlier,
    Foreign,
}

/// Runs after the last key. `untouched_ms` is a time before the first write.
pub(super) fn warn(state: &Rebuilt<'_>, restorer: &mut Restorer<'_>, untouched_ms: i64) {
    let Restorer {
        plan, nodes, tally, ..
    } = restorer;
    let destroyed = tally.destroyed_count();
    let is_in_place = plan.endpoint.address().database.is_none() || !plan.changes_database;
    let is_current = is_in_place && state.timeline.is_live();
    let may_be_current = plan.is_newest_state && (tally.restored + destroyed == 0 || is_current);
    if tally.stopped.is_some() || (destroyed == 0 && !may_be_current) {
        return;
    }
    let Some(groups) = groups(nodes) else {
        return;
    };
    let (source, server) = (shown_path(state.timeline.location()), &tally.server);
    match relation(&state.timeline.data_set_id(), state.slots.as_ref(), &groups) {
        Relation::Foreign if destroyed > 0 => {
            let outcome = match plan.is_dry_run {
                true => "would be overwritten or deleted".to_owned(),
                false => format!(
                    "were overwritten or deleted. If that was a mistake, restore them from the server's own data \
                     directory, with --exact --to-time {}",
                    utc_text(untouched_ms)
                ),
            };
            tally.warnings.push(format!(
                "{source} is from ANOTHER DATABASE than {server}, unless that server was restored from it; \
                 {destroyed} of the server's keys {outcome}"
            ));
        }
        Relation::Own if may_be_current => {
            tally.warnings.push(format!(
                "this undoes NO mistake, because it restores the newest state of {source}, which is that of {server} itself; \
                 choose a moment with --to-time, --to-index or --before-flush"
            ));
            tally.is_pointless = is_current;
        }
        _ => {}
    }
}

/// The server's shards that have slots. `None` if any does not tell, like Redis or release 0.4.0.
pub(super) fn groups(nodes: &mut Nodes<'_>) -> Option<Vec<Group>> {
    let primaries = primaries(nodes).ok()?.into_keys();
    primaries
        .map(|node| group_of(&nodes.info(node).ok()?))
        .collect()
}

fn relation(id: &str, map: Option<&SlotMap>, groups: &[Group]) -> Relation {
    let continues = |group: &Group| group.earlier_ids.iter().any(|it| it == id);
    // A copy for tests keeps the id of its deployment, but has a group of its own for each shard.
    let has_no_slots = map.is_some_and(|map| {
        let deployment = format!("{:032x}", map.deployment);
        let is_sibling = |it: &Group| it.deployment == deployment && it.shard != map.shard;
        groups.iter().all(is_sibling)
    });
    if groups.iter().any(|group| group.id == id) {
        Relation::Own
    } else if has_no_slots || groups.iter().any(continues) {
        Relation::Earlier
    } else {
        Relation::Foreign
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_foreign_unless_the_server_has_or_continues_its_group() {
        let group = |shard: u32| Group {
            deployment: format!("{:032x}", 7),
            shard,
            id: format!("now{shard}"),
            earlier_ids: vec![format!("before{shard}")],
        };
        for (what, id, shard, want) in [
            ("a shard", "now2", Some((7, 2)), Relation::Own),
            ("before cluster mode", "now1", None, Relation::Own),
            ("before a recovery", "before1", None, Relation::Earlier),
            ("a removed shard", "other", Some((7, 3)), Relation::Earlier),
            ("a copy for tests", "other", Some((7, 2)), Relation::Foreign),
            ("other shards", "other", Some((8, 3)), Relation::Foreign),
            ("another node", "other", None, Relation::Foreign),
        ] {
            let map = shard.map(|(deployment, shard)| {
                let mut map = SlotMap::first(deployment);
                map.shard = shard;
                map
            });
            let found = relation(id, map.as_ref(), &[group(1), group(2)]);
            assert_eq!(found, want, "{what}");
        }
    }
}

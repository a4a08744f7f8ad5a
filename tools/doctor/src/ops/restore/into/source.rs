//! Recognizes a source that is probably the wrong one: another database, or the server's own
//! newest state.
//!
//! Another database may fill a new server, and go on with one that has only the restored keys.
//! Anything else needs `--allow-other-database`.

use std::collections::HashMap;

use holdfast_engine::slots::SlotMap;

use super::restorer::{Plan, Restorer};
use super::tally::Tally;
use crate::base::clock::utc_text;
use crate::base::report::shown_path;
use crate::inputs::journal::owner::Group;
use crate::ops::live::layout::{group_of, primaries};
use crate::ops::live::nodes::Nodes;
use crate::ops::restore::target::Rebuilt;

const OTHER_DATABASE_REMEDY: &str =
    "Check the source and the URL; if both are right, add --allow-other-database";

/// What the source is to the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// One of its Raft groups.
    Own,
    /// A group that it continues, or a shard that has no slots now.
    Earlier,
    Foreign,
    /// The server does not tell.
    Unknown,
}

impl Relation {
    pub(super) fn of(state: &Rebuilt<'_>, nodes: &mut Nodes<'_>) -> Self {
        groups(nodes).map_or(Self::Unknown, |groups| {
            relation(&state.timeline.data_set_id(), state.slots.as_ref(), &groups)
        })
    }

    /// Whether a server would get its own current state, which can only undo the writes made meanwhile.
    pub(super) fn is_pointless(self, state: &Rebuilt<'_>, plan: &Plan<'_>) -> bool {
        let is_in_place = plan.endpoint.address().database.is_none() || !plan.changes_database;
        self == Self::Own && plan.is_newest_state && is_in_place && state.timeline.is_live()
    }

    /// Whether the plan can overwrite or delete keys, and has no right to.
    pub(super) fn must_destroy_nothing(self, plan: &Plan<'_>) -> bool {
        self == Self::Foreign && plan.on_surplus.is_some() && !plan.allows_other_database
    }

    /// The number of keys of a server that is not new, if the source has no right to add to them.
    pub(super) fn keys_of_used_server(
        self,
        Restorer { plan, nodes, .. }: &mut Restorer<'_>,
    ) -> Option<u64> {
        if self != Self::Foreign || plan.allows_other_database {
            return None;
        }
        let shards = primaries(nodes).unwrap_or_default().into_keys();
        let infos = Vec::from_iter(shards.map(|node| nodes.info(node).unwrap_or_default()));
        let is_new = !infos.is_empty() && infos.iter().all(has_never_had_keys);
        (!is_new).then(|| infos.iter().map(keys_count).sum())
    }

    /// Runs after the last key. `untouched_ms` is a time before the first write.
    pub(super) fn comment(
        self,
        state: &Rebuilt<'_>,
        restorer: &mut Restorer<'_>,
        untouched_ms: i64,
    ) {
        let Restorer { plan, tally, .. } = restorer;
        let destroyed = tally.destroyed_count();
        match self {
            _ if tally.stopped.is_some() => {}
            Self::Own if plan.is_newest_state && tally.restored + destroyed == 0 => {
                tally.warnings.push(undoes_nothing(state, plan, tally));
            }
            Self::Foreign if destroyed > 0 && !plan.is_dry_run => {
                let text = format!(
                    "{}; {destroyed} of the server's keys were overwritten or deleted. If that was a mistake, \
                     restore them from the server's own data directory, with --exact --to-time {}",
                    about_other_database(state, tally),
                    utc_text(untouched_ms)
                );
                // A client may have written them since the dry run.
                match self.must_destroy_nothing(plan) {
                    true => tally.not_done.push(text),
                    false => tally.warnings.push(text),
                }
            }
            _ => {}
        }
    }
}

pub(super) fn undoes_nothing(state: &Rebuilt<'_>, plan: &Plan<'_>, tally: &Tally) -> String {
    let before = plan.last_change_index.map_or_else(String::new, |index| {
        format!(
            ". `--to-index {}` is the state before its last change",
            index.saturating_sub(1)
        )
    });
    format!(
        "this undoes NO mistake, because it restores the newest state of {}, which is that of {} itself; \
         choose an earlier moment with --to-time, --to-index or --before-flush{before}",
        shown_path(state.timeline.location()),
        tally.server
    )
}

pub(super) fn would_destroy(state: &Rebuilt<'_>, tally: &Tally) -> String {
    format!(
        "{}; {} of the server's keys would be overwritten or deleted. {OTHER_DATABASE_REMEDY}",
        about_other_database(state, tally),
        tally.destroyed_count()
    )
}

pub(super) fn would_mix(state: &Rebuilt<'_>, tally: &Tally) -> String {
    format!(
        "{}; the server is not new. {OTHER_DATABASE_REMEDY}",
        about_other_database(state, tally)
    )
}

fn about_other_database(state: &Rebuilt<'_>, tally: &Tally) -> String {
    format!(
        "{} is from ANOTHER DATABASE than {}, unless that server was restored from it",
        shown_path(state.timeline.location()),
        tally.server
    )
}

/// A node counts the changes of keys since its last snapshot, also those that it has replayed at its start.
fn has_never_had_keys(info: &HashMap<String, String>) -> bool {
    let is = |name: &str, value| info.get(name).is_some_and(|it| it == value);
    is("raft_snapshot_index", "-1")
        && is("rdb_changes_since_last_save", "0")
        && keys_count(info) == 0
}

fn keys_count(info: &HashMap<String, String>) -> u64 {
    let databases = info.iter().filter(|(name, _)| name.starts_with("db"));
    let counts = databases.filter_map(|(_, it)| it.strip_prefix("keys=")?.split(',').next());
    counts.filter_map(|it| it.parse::<u64>().ok()).sum()
}

/// The server's shards that have slots. `None` if any does not tell, like Redis.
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

//! `KEEPREF|DELREF|ACKED`: what the removal of an entry means for the groups that refer to it.
//! Trims, XDELEX and XACKDEL take it.

use holdfast_formats::rdb::StreamId;

use super::effects::{self, Place};
use crate::args::Args;
use crate::command::Argument;
use crate::context::WriteContext;
use crate::keyspace::Key;
use crate::values::stream::StreamValue;

/// How the option is documented.
pub(super) const ARGUMENT: Argument = Argument::one_of(
    "condition",
    &[
        Argument::word("keepref", "KEEPREF"),
        Argument::word("delref", "DELREF"),
        Argument::word("acked", "ACKED"),
    ],
)
.optional();

/// What happens to the pending entries of a removed entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum References {
    /// KEEPREF: pending entries are kept.
    #[default]
    Kept,
    /// DELREF: pending entries are removed too.
    Deleted,
    /// ACKED: the entry is removed only if every group has read and acknowledged it.
    Acknowledged,
}

impl References {
    /// Parses the option into `place` unless that is already set. Returns whether it did.
    pub(super) fn read(place: &mut Option<Self>, args: &mut Args<'_>) -> bool {
        if place.is_some() {
            return false;
        }
        let names = [
            ("KEEPREF", Self::Kept),
            ("DELREF", Self::Deleted),
            ("ACKED", Self::Acknowledged),
        ];
        let found = names.into_iter().find(|(name, _)| args.accept(name));
        *place = found.map(|(_, references)| references);
        place.is_some()
    }
}

/// The pending entries that were removed, by group.
#[derive(Debug, Default)]
pub(super) struct Dropped(Vec<(Box<[u8]>, Vec<StreamId>)>);

impl Dropped {
    /// Removes these ids from the pending entries of every group.
    pub(super) fn from_all_groups(stream: &mut StreamValue, ids: &[StreamId]) -> Self {
        let runs: Vec<_> = ids.chunk_by(|left, right| left < right).collect();
        let groups = stream.groups_mut().filter_map(|(name, group)| {
            let mut gone = Vec::new();
            for run in &runs {
                group.acknowledge_ascending(run, &mut gone);
            }
            (!gone.is_empty()).then(|| (name.into(), gone))
        });
        Self(groups.collect())
    }

    /// Logs the removals as XACK.
    pub(super) fn log(&self, context: &mut WriteContext<'_>, key: Key<'_>) {
        for (group, ids) in &self.0 {
            context.changed_beside(key);
            effects::log_acknowledged(context, Place { key, group }, ids);
        }
    }
}

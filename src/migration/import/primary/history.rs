//! Keeps a complete copy from giving way to a primary that has lost writes, as in a restart from an old
//! dump. The copy may be the last one, so only REPLICAOF NO ONE ABORT deletes it.
//!
//! A Redis master takes a new replication id at each start, and remembers up to which offset it has the
//! stream of the previous one. A primary that cannot show that much counts as having lost writes.

use std::io;

use holdfast_engine::source::Contents;

use super::remote::{field, number};
use super::stream::Block;
use crate::client::replicas::position::{Position, group_in};
use crate::migration::state::primary_link::Feed;
use crate::migration::state::source;
use crate::node::core::Core;

#[derive(Debug, thiserror::Error)]
#[error(
    "the primary may lack writes that this copy has, as after a restart, so the copy is kept; \
     REPLICAOF NO ONE promotes it, and REPLICAOF NO ONE ABORT deletes it"
)]
struct LostHistory;

/// The positions of the data that a full sync of this feed would replace. A partial copy has none.
pub(super) fn protected(core: &Core, feed: &Feed) -> Vec<Position> {
    match &feed.written {
        _ if !source::holds_data(core.group.keyspace()) => Vec::new(),
        Some(position) => vec![position.clone()],
        None if source::contents(&core.group) == Contents::Partial => Vec::new(),
        None => source::copy::state(core).positions,
    }
}

/// Checks a primary by its replication id and its INFO, which may be empty.
///
/// # Errors
/// It continues none of the `protected` positions.
pub(super) fn check(protected: &[Position], id: &str, info: &str) -> io::Result<()> {
    let continues = |known: &Position| {
        let is_known = |name| field(info, name) == Some(&known.id);
        // Holdfast loses no writes, whichever of its processes names the stream.
        let group = group_in(id.as_bytes());
        id == known.id
            || group.is_some() && group == group_in(known.id.as_bytes())
            // This stands in for the id of a primary that has renamed PSYNC.
            || is_known("run_id")
            || is_known("master_replid2") && number(info, "second_repl_offset") > Some(known.offset)
    };
    (protected.is_empty() || protected.iter().any(continues))
        .ok_or_else(|| io::Error::other(LostHistory))
}

/// Whether this is the error of [`check`].
pub(super) fn is_lost(error: &io::Error) -> bool {
    matches!(error.get_ref(), Some(it) if it.is::<LostHistory>())
}

/// Whether a full sync may be loaded. The first one deletes the keys of all masters of a Redis Cluster,
/// so over a complete copy it waits for those of the others.
pub(super) fn may_replace(core: &Core) -> bool {
    let mut feeds = core.features.migration.primary().feeds.iter();
    source::contents(&core.group) != Contents::Copy || feeds.all(|it| it.borrow().is_received)
}

/// Sentinels publish all the time, and a primary that lacks only their messages has lost nothing.
pub(super) fn has_writes(blocks: &[Block]) -> bool {
    let harmless: [&[u8]; 3] = [b"publish", b"spublish", b"select"];
    let mut names = blocks.iter().flatten().filter_map(|it| it.first());
    names.any(|name| !harmless.iter().any(|it| name.eq_ignore_ascii_case(it)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::replicas::position::id_for;

    #[test]
    fn only_a_primary_with_the_stream_up_to_the_last_write_is_accepted() {
        let holdfast = |group: u128, unique: &str| id_for(None, group << 96, &unique.repeat(40));
        let ours = holdfast(1, "a");
        for (known, id, info, is_accepted) in [
            ("old", "old", "", true),
            ("old", "new", "", false),
            (
                "old",
                "new",
                "master_replid2:old\nsecond_repl_offset:101",
                true,
            ),
            (
                "old",
                "new",
                "master_replid2:old\nsecond_repl_offset:100",
                false,
            ),
            (
                "old",
                "new",
                "master_replid2:other\nsecond_repl_offset:101",
                false,
            ),
            ("run", "new", "run_id:run", true),
            (&*ours, &*holdfast(1, "b"), "", true),
            (&*ours, &*holdfast(2, "a"), "", false),
        ] {
            let position = Position {
                id: known.to_owned(),
                offset: 100,
            };
            let found = check(&[position], id, info).map_err(|it| is_lost(&it));
            assert_eq!(found, is_accepted.ok_or(true), "{id} {info}");
        }
        assert!(check(&[], "new", "").is_ok());
    }
}

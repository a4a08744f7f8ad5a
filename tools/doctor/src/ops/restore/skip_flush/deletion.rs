//! Finds the DEL or UNLINK of streams that `--skip-flush` undoes in place of a flush.
//!
//! Clients delete other keys on purpose all the time. A journal only grows, so its deletion is a
//! mistake, and its later entries belong behind the old ones.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::doubts::KeyId;
use crate::base::error::DoctorError;
use crate::inputs::aof::command_names::is_flush;
use crate::ops::history::{self, Filter, Window};
use crate::ops::restore::Until;
use crate::ops::restore::replay::Tail;
use crate::ops::restore::target::{Rebuilt, Target};
use crate::ops::selection::{Selection, Type};

/// The streams whose deletions a repair skips.
#[derive(Clone, Default)]
pub(crate) struct DeletedStreams(pub(super) BTreeSet<KeyId>);

/// A deletion of a selected key, or without a key a flush.
struct Removal {
    index: u64,
    time_ms: i64,
    key: Option<KeyId>,
}

pub(super) fn is_deletion(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"del") || name.eq_ignore_ascii_case(b"unlink")
}

/// Rebuilds the state before the last deletion of a selected key, and before the deletions and
/// flushes within `lookback` of it. `None` if it is not after `after_index`, or they removed no stream.
pub(crate) fn before_deletion<'t>(
    target: &Target<'t>,
    selection: &Selection,
    lookback: Duration,
    after_index: u64,
) -> Result<Option<(Rebuilt<'t>, DeletedStreams)>, DoctorError> {
    let removals = recent(target, selection, lookback)?;
    let Some(last) = removals.back().filter(|last| last.index > after_index) else {
        return Ok(None);
    };
    let deleted: BTreeSet<&KeyId> = removals.iter().flat_map(|it| &it.key).collect();
    // The stream may be newer than the first removals.
    let first_deletion = removals.iter().find(|it| it.key.is_some());
    let starts = [removals.front(), first_deletion, Some(last)].into_iter();
    for index in BTreeSet::from_iter(starts.flatten().map(|it| it.index)) {
        if let Some(found) = streams_before(target, selection, &deleted, index)? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// The state before an entry, if any of the deleted keys is a stream there.
fn streams_before<'t>(
    target: &Target<'t>,
    selection: &Selection,
    deleted: &BTreeSet<&KeyId>,
    index: u64,
) -> Result<Option<(Rebuilt<'t>, DeletedStreams)>, DoctorError> {
    let mut before = target.clone();
    before.options.until = Until::Index(index.saturating_sub(1));
    before.tail = Tail::Logged;
    let mut state = before.rebuild()?;
    // The flush with which an import or a full sync begins is no mistake.
    if state.is_partial {
        return Ok(None);
    }
    let any_stream = Selection {
        types: vec![Type::Stream],
        ..Selection::default()
    };
    let mut streams = BTreeSet::new();
    state.for_each_part(&mut |part, _| {
        let is_stream = |(database, name): &KeyId| {
            let key = part.key(*database, name);
            key.is_some_and(|it| any_stream.wants_stored(&it) && selection.wants_stored(&it))
        };
        streams.extend(deleted.iter().copied().filter(|id| is_stream(id)).cloned());
        Ok(())
    })?;
    let count = streams.len();
    let note = format!("this undoes the deletion of {count} streams, from index {index} on");
    state.restored.notes.push(note);
    Ok((!streams.is_empty()).then_some((state, DeletedStreams(streams))))
}

/// The last deletion up to the target, and the removals shortly before it, oldest first.
fn recent(
    target: &Target<'_>,
    selection: &Selection,
    lookback: Duration,
) -> Result<VecDeque<Removal>, DoctorError> {
    let lookback_ms = i64::try_from(lookback.as_millis()).unwrap_or(i64::MAX);
    let (last_index, until_ms) = match target.options.until {
        Until::Index(index) => (index, None),
        Until::TimeMs(time_ms) => (u64::MAX, Some(time_ms)),
        Until::End => (u64::MAX, None),
    };
    let window = Window {
        since_ms: None,
        until_ms,
    };
    let mut removals = VecDeque::<Removal>::new();
    let (timeline, interrupt) = (target.timeline, target.interrupt);
    history::visit(
        timeline,
        &Filter::default(),
        window,
        interrupt,
        &mut |change| {
            let (index, time_ms, database) = (change.index, change.time_ms, change.database.into());
            let Some((name, keys)) = change.words.split_first().filter(|_| index <= last_index)
            else {
                return Ok(());
            };
            let removal = |key| Removal {
                index,
                time_ms,
                key,
            };
            if is_flush(name) {
                removals.push_back(removal(None));
            } else if is_deletion(name) && selection.wants_database(database) {
                for key in keys.iter().filter(|key| selection.wants_name(key)) {
                    removals.push_back(removal(Some((database, key.to_vec()))));
                    let earliest_ms = time_ms.saturating_sub(lookback_ms);
                    removals.drain(..removals.partition_point(|it| it.time_ms < earliest_ms));
                }
            }
            Ok(())
        },
    )?;
    let last = removals.iter().rposition(|it| it.key.is_some());
    removals.truncate(last.map_or(0, |at| at + 1));
    Ok(removals)
}

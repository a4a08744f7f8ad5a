//! What replicas need of a group's reads and claims: XCLAIM with all that follows from time and
//! choice, XGROUP SETID with the group's counters.

use holdfast_formats::DecimalBuffer;
use holdfast_formats::rdb::StreamId;
use holdfast_resp::Reply;

use super::{counter, ids};
use crate::context::{Caller, WriteContext};
use crate::error::CommandError;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::values::stream::{Group, Pending};

/// Ids in one effect, at most.
const IDS_MAX: usize = 1_000;
/// About what the effect for one pending entry takes, besides the names in it.
const PENDING_EFFECT_BYTES: usize = 200;

/// A group of a stream, by its names.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) key: Key<'a>,
    pub(super) group: &'a [u8],
}

/// Limits the effects of one command in a script. Each pending entry is logged with the names of
/// its stream, group and consumer, so a short command can log gigabytes.
#[derive(Debug)]
pub(super) struct PendingBudget {
    left_bytes: usize,
}

impl PendingBudget {
    /// In a script, the effects get the limit that the reply has. `None` outside scripts.
    pub(super) fn of(caller: Caller, reply: &Reply) -> Option<Self> {
        let left_bytes = reply.bytes_max();
        caller.in_script.then_some(Self { left_bytes })
    }

    /// Accounts for the entries that are about to be assigned to a consumer.
    pub(super) fn spend(
        &mut self,
        place: Place<'_>,
        consumer: &[u8],
        entries: impl Iterator,
    ) -> Result<(), CommandError> {
        let names_bytes = place.key.bytes.len() + place.group.len() + consumer.len();
        for _ in entries {
            let left_bytes = self
                .left_bytes
                .checked_sub(PENDING_EFFECT_BYTES + names_bytes);
            self.left_bytes = left_bytes.ok_or(CommandError::ScriptEffectsTooLarge)?;
        }
        Ok(())
    }
}

/// How far a group has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) last_id: StreamId,
    pub(super) entries_read: Option<u64>,
}

impl Position {
    pub(super) const fn of(group: &Group) -> Self {
        Self {
            last_id: group.last_id,
            entries_read: group.entries_read,
        }
    }
}

/// Records that entries are pending now, all with one consumer, which this makes if need be. One
/// command an entry, as Redis sends them to its replicas.
pub(super) fn log_pending(
    context: &mut WriteContext<'_>,
    place: Place<'_>,
    consumer: &[u8],
    entries: &[(StreamId, Pending)],
    last_id: StreamId,
) {
    let last_id = ids::text(last_id);
    for (id, pending) in entries {
        let (mut time, mut deliveries) = (DecimalBuffer::new(), DecimalBuffer::new());
        context.log(&[
            b"XCLAIM",
            place.key.bytes,
            place.group,
            consumer,
            b"0",
            &ids::text(*id),
            b"TIME",
            time.format(pending.delivered_ms),
            b"RETRYCOUNT",
            deliveries.format(counter(pending.deliveries)),
            b"FORCE",
            b"JUSTID",
            b"LASTID",
            &last_id,
        ]);
    }
}

/// Records how far a group has come.
pub(super) fn log_position(context: &mut WriteContext<'_>, place: Place<'_>, position: Position) {
    let (last_id, mut read) = (ids::text(position.last_id), DecimalBuffer::new());
    let read = read.format(position.entries_read.map_or(-1, counter));
    context.log(&[
        b"XGROUP",
        b"SETID",
        place.key.bytes,
        place.group,
        &last_id,
        b"ENTRIESREAD",
        read,
    ]);
}

/// Tells of a consumer that came into being by being named.
pub(super) fn notify_consumer(context: &mut WriteContext<'_>, place: Place<'_>) {
    context.notify(place.key, NotifyClasses::STREAM, "xgroup-createconsumer");
}

/// Records a consumer that has nothing pending; one that has comes with it.
pub(super) fn log_consumer(context: &mut WriteContext<'_>, place: Place<'_>, consumer: &[u8]) {
    context.log(&[
        b"XGROUP",
        b"CREATECONSUMER",
        place.key.bytes,
        place.group,
        consumer,
    ]);
}

/// Records that entries are pending no more.
pub(super) fn log_acknowledged(
    context: &mut WriteContext<'_>,
    place: Place<'_>,
    gone: &[StreamId],
) {
    for gone in gone.chunks(IDS_MAX) {
        let ids: Vec<Vec<u8>> = gone.iter().map(|&id| ids::text(id)).collect();
        let mut command: Vec<&[u8]> = vec![b"XACK", place.key.bytes, place.group];
        command.extend(ids.iter().map(Vec::as_slice));
        context.log(&command);
    }
}

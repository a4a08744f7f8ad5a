//! The effects of group reads and claims: XCLAIM with explicit ids, times and delivery counts, and
//! XGROUP SETID with the group's counters.

use holdfast_formats::DecimalBuffer;
use holdfast_formats::rdb::StreamId;
use holdfast_resp::Reply;
use smallvec::SmallVec;

use super::counter;
use crate::context::{Caller, WriteContext};
use crate::error::CommandError;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::old_data;
use crate::values::stream::{ConsumerId, Group, NEVER_ACTIVE, Pending};

/// The option of XDELEX that only effects use.
pub(super) const TRIMMED: &str = "TRIMMED";
/// Ids in one effect, at most.
const IDS_MAX: usize = 1_000;
/// The approximate size of one pending entry's effect, excluding the names in it.
const PENDING_EFFECT_BYTES: usize = 200;

/// A stream key and a group name.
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

/// A group's read position.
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

/// A consumer that a command has looked up or created.
#[derive(Clone, Copy, Debug)]
pub(super) struct Visit {
    pub(super) consumer: ConsumerId,
    pub(super) is_new: bool,
    records_activity: bool,
}

/// The command's time, and whether consumers' active times are recorded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    pub(super) now_ms: i64,
    records_activity: bool,
}

impl Clock {
    pub(super) fn of(context: &WriteContext<'_>) -> Self {
        Self {
            now_ms: context.now_ms(),
            records_activity: old_data::has_stream_state(context.keyspace),
        }
    }

    /// Updates a consumer's seen time, creating the consumer if needed.
    pub(super) fn visit(self, group: &mut Group, name: &[u8]) -> Visit {
        let found = group.find_consumer(name);
        let visit = Visit {
            consumer: found.unwrap_or_else(|| group.add_consumer(name, self.now_ms)),
            is_new: found.is_none(),
            records_activity: self.records_activity,
        };
        group.see(visit.consumer, self.now_ms);
        if visit.is_new {
            visit.note_active(group, NEVER_ACTIVE);
        }
        visit
    }
}

impl Visit {
    /// The consumer was given an entry at this time.
    pub(super) fn note_active(self, group: &mut Group, active_ms: i64) {
        if self.records_activity {
            group.note_active(self.consumer, active_ms);
        }
    }

    /// Emits the event for an implicitly created consumer. Logs the creation only if `pending` is
    /// empty, because an XCLAIM effect also creates the consumer.
    pub(super) fn log(
        self,
        context: &mut WriteContext<'_>,
        place: Place<'_>,
        name: &[u8],
        pending: &[(StreamId, Pending)],
    ) {
        if !self.is_new {
            return;
        }
        context.changed_beside(place.key);
        context.notify(place.key, NotifyClasses::STREAM, "xgroup-createconsumer");
        if pending.is_empty() {
            context.log(&[
                b"XGROUP",
                b"CREATECONSUMER",
                place.key.bytes,
                place.group,
                name,
            ]);
        }
    }
}

/// Logs one XCLAIM per pending entry, as Redis does for its replicas. On replay, these create the
/// consumer if needed and set its active time from the delivery times.
pub(super) fn log_pending(
    context: &mut WriteContext<'_>,
    place: Place<'_>,
    consumer: &[u8],
    entries: &[(StreamId, Pending)],
    last_id: StreamId,
) {
    let tail: &[&[u8]] = &[b"FORCE", b"JUSTID", b"LASTID", &last_id.text()];
    log_claims(context, place, consumer, entries, tail);
}

/// Logs a consumer's reread of its own pending entries. This must not update the active time, which
/// the effect signals by omitting FORCE.
pub(super) fn log_read_again(
    context: &mut WriteContext<'_>,
    place: Place<'_>,
    consumer: &[u8],
    entries: &[(StreamId, Pending)],
) {
    log_claims(context, place, consumer, entries, &[b"JUSTID"]);
}

fn log_claims(
    context: &mut WriteContext<'_>,
    place: Place<'_>,
    consumer: &[u8],
    entries: &[(StreamId, Pending)],
    tail: &[&[u8]],
) {
    for (id, pending) in entries {
        let (mut time, mut deliveries) = (DecimalBuffer::new(), DecimalBuffer::new());
        let id = id.text();
        let mut command: SmallVec<&[u8], 14> = SmallVec::from([
            b"XCLAIM",
            place.key.bytes,
            place.group,
            consumer,
            b"0",
            &id,
            b"TIME",
            time.format(pending.delivered_ms),
            b"RETRYCOUNT",
            deliveries.format(counter(pending.deliveries)),
        ]);
        command.extend_from_slice_copy(tail);
        context.log(&command);
    }
}

/// Logs a group's read position as XGROUP SETID.
pub(super) fn log_position(context: &mut WriteContext<'_>, place: Place<'_>, position: Position) {
    let (last_id, mut read) = (position.last_id.text(), DecimalBuffer::new());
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

/// Logs the removal of pending entries as XACK.
pub(super) fn log_acknowledged(
    context: &mut WriteContext<'_>,
    place: Place<'_>,
    gone: &[StreamId],
) {
    for gone in gone.chunks(IDS_MAX) {
        log_ids(context, &[b"XACK", place.key.bytes, place.group], gone, &[]);
    }
}

/// Records that entries were released, each with its delivery count.
pub(super) fn log_released(
    context: &mut WriteContext<'_>,
    place: Place<'_>,
    released: &[(StreamId, u64)],
) {
    let runs = released.chunk_by(|(_, one), (_, other)| one == other);
    for run in runs.flat_map(|run| run.chunks(IDS_MAX)) {
        let ids: Vec<StreamId> = run.iter().map(|&(id, _)| id).collect();
        let (count, deliveries) = (ids.len().to_string(), run[0].1.to_string());
        let Place { key, group } = place;
        let head = [
            b"XNACK",
            key.bytes,
            group,
            b"FAIL",
            b"IDS",
            count.as_bytes(),
        ];
        log_ids(
            context,
            &head,
            &ids,
            &[b"RETRYCOUNT", deliveries.as_bytes(), b"FORCE"],
        );
    }
}

/// Records that entries were deleted by their ids.
pub(super) fn log_deleted(context: &mut WriteContext<'_>, key: Key<'_>, gone: &[StreamId]) {
    for gone in gone.chunks(IDS_MAX) {
        log_ids(context, &[b"XDEL", key.bytes], gone, &[]);
    }
}

/// Records that a trim removed entries that were not at the front.
pub(super) fn log_trimmed(context: &mut WriteContext<'_>, key: Key<'_>, gone: &[StreamId]) {
    for gone in gone.chunks(IDS_MAX) {
        let count = gone.len().to_string();
        let head = [
            b"XDELEX",
            key.bytes,
            TRIMMED.as_bytes(),
            b"IDS",
            count.as_bytes(),
        ];
        log_ids(context, &head, gone, &[]);
    }
}

fn log_ids(context: &mut WriteContext<'_>, head: &[&[u8]], ids: &[StreamId], tail: &[&[u8]]) {
    let texts: Vec<_> = ids.iter().map(|&id| id.text()).collect();
    let mut command = head.to_vec();
    command.extend(texts.iter().map(SmallVec::as_slice));
    command.extend(tail);
    context.log(&command);
}

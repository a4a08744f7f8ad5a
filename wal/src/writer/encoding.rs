//! Encodes queued operations as the records of one frame, and mirrors them in each group's `DiskLog`.

use std::collections::VecDeque;

use super::Completions;
use crate::fields::on_disk;
use crate::record::{RecordWriter, record_bytes};
use crate::segment::HEADER_BYTES;
use crate::state::{Op, Queued, State};
use crate::{Entry, GroupId, Lsn};

/// Writes the records that lead a frame: checkpoints if it is a segment's first frame, and commit hints.
pub(super) fn begin_frame(state: &mut State, records: &mut RecordWriter<'_>, begins_segment: bool) {
    if begins_segment {
        for (id, group) in &mut state.groups {
            records.checkpoint(*id, group.disk.checkpoint());
            group.disk.begin_segment();
        }
    }
    for id in std::mem::take(&mut state.hints) {
        let Some(group) = state.groups.get_mut(&id) else {
            continue;
        };
        if let Some(hint) = group.log.bounds().committed_hint {
            records.committed_hint(id, &hint);
            group.disk.hint(hint);
        }
    }
}

/// What an encoded operation changes in the disk logs.
pub(super) enum Applied {
    Entries {
        group: GroupId,
        first: u64,
        last: u64,
    },
    State {
        group: GroupId,
        state: bytes::Bytes,
    },
    Truncate {
        group: GroupId,
        index: Option<u64>,
    },
    Purge {
        group: GroupId,
        upto: crate::LogPosition,
    },
}

/// Encodes operations until the frame is full.
pub(super) fn encode_ops(
    pending: &mut VecDeque<Queued>,
    frame_bytes_max: usize,
    records: &mut RecordWriter<'_>,
    completions: &mut Completions,
    applied: &mut Vec<Applied>,
) {
    while let Some(Queued { ticket, op }) = pending.pop_front() {
        if let Some(rest) = encode_op(op, frame_bytes_max, records, completions, applied) {
            pending.push_front(Queued { ticket, op: rest });
            return;
        }
        completions.durable_ticket = ticket;
        if records.buffer.len() >= frame_bytes_max {
            return;
        }
    }
}

/// Encodes one operation. Returns the part that did not fit.
fn encode_op(
    op: Op,
    frame_bytes_max: usize,
    records: &mut RecordWriter<'_>,
    completions: &mut Completions,
    applied: &mut Vec<Applied>,
) -> Option<Op> {
    match op {
        Op::Append {
            group,
            mut entries,
            on_synced,
        } => {
            let fitting = count_fitting(
                &entries,
                records.buffer.len(),
                frame_bytes_max,
                applied.is_empty(),
            );
            let rest = entries.split_off(fitting);
            for entry in &entries {
                records.entry(group, entry);
            }
            if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
                applied.push(Applied::Entries {
                    group,
                    first: first.index,
                    last: last.index,
                });
            }
            if !rest.is_empty() {
                return Some(Op::Append {
                    group,
                    entries: rest,
                    on_synced,
                });
            }
            completions.appends.insert(group, on_synced);
        }
        Op::State {
            group,
            state,
            on_synced,
        } => {
            records.state(group, &state);
            applied.push(Applied::State { group, state });
            completions.states.push(on_synced);
        }
        Op::Truncate { group, index } => {
            records.truncate_after(group, index);
            applied.push(Applied::Truncate { group, index });
        }
        Op::Purge { group, upto } => {
            records.purge(group, upto);
            applied.push(Applied::Purge { group, upto });
            completions.purges = true;
        }
    }
    None
}

/// Bytes of the first record of an operation.
pub(super) fn first_bytes(op: &Op) -> usize {
    match op {
        Op::Append { entries, .. } => entries.first().map_or(0, |entry| entry.payload.len()),
        Op::State { .. } | Op::Truncate { .. } | Op::Purge { .. } => 0,
    }
}

/// An upper bound on the blocks of a frame with one payload of this size.
pub(super) fn blocks_of(payload_bytes: usize) -> u32 {
    u32::try_from(on_disk(payload_bytes).div_ceil(HEADER_BYTES) + 1).unwrap_or(u32::MAX)
}

/// How many entries fit into a frame that holds `used` bytes. An empty frame takes one entry of any size.
fn count_fitting(
    entries: &[Entry],
    used: usize,
    frame_bytes_max: usize,
    is_empty_frame: bool,
) -> usize {
    let mut total = used;
    for (count, entry) in entries.iter().enumerate() {
        total = total.saturating_add(record_bytes(entry.payload.len()));
        if total > frame_bytes_max && (count > 0 || !is_empty_frame) {
            return count;
        }
    }
    entries.len()
}

pub(super) fn apply_to_disk_logs(state: &mut State, applied: &[Applied], frame: Lsn) {
    for change in applied {
        match change {
            Applied::Entries { group, first, last } => {
                let disk = &mut state.groups.entry(*group).or_default().disk;
                // Recovery refuses a log with a gap, so none may be written.
                let expected = disk.next_index().unwrap_or(*first);
                assert_eq!(*first, expected, "next index of {group}");
                // One index point serves all entries of a frame.
                disk.entry(*first, frame);
                disk.entry(*last, frame);
            }
            Applied::State {
                group,
                state: bytes,
            } => {
                state
                    .groups
                    .entry(*group)
                    .or_default()
                    .disk
                    .state(bytes.clone());
            }
            Applied::Truncate { group, index } => {
                state
                    .groups
                    .entry(*group)
                    .or_default()
                    .disk
                    .truncate_after(*index);
            }
            Applied::Purge { group, upto } => {
                state.groups.entry(*group).or_default().disk.purge(*upto);
            }
        }
    }
}

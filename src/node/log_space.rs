//! Keeps clients' requests out of the log's reserve. An entry that does not fit would wait for disk
//! space, and hold up every reply that depends on it. See "Disk space reserve" in
//! `docs/internals/invariants.md`.

mod gauge;

use std::time::{Duration, Instant};

use holdfast_config::FIRST_SEGMENT_BYTES;
use holdfast_engine::CommandError;
use holdfast_engine::error::ClusterError;

use crate::node::core::Core;
use crate::platform::clock;
use crate::raft_group::replication::write_refusal;
use gauge::Gauge;
pub(crate) use gauge::probe;

/// The error when one request is larger than the space that is left.
pub(crate) const NO_ROOM: &str =
    "MISCONF The disk is nearly full: the log has no room for a write of this size.";

/// The error when the leader can extend its log but a quorum cannot.
const OTHER_DISKS_FULL: &str = "MISCONF Other nodes cannot extend their logs (out of disk space or file descriptors): writes are refused until a quorum can. See their server logs.";

/// A disk with less room than this is tight, however little one command may log.
const TIGHT_BYTES_MIN: u64 = 256 << 20;
/// How long writes wait for a snapshot to free a full disk. Then they are refused.
const FULL_DISK_WAIT: Duration = Duration::from_secs(2);
/// A write up to this size is admitted without measuring the free space.
pub(crate) const SMALL_WRITE_BYTES: usize = 256 << 10;
/// On a tight disk, writes wait while more than this is uncommitted. With one more small write it
/// still fits into the smallest default segment.
const BACKLOG_BYTES_MAX: usize = 512 << 10;
/// What a large write must leave for expiry and Raft's own entries.
const RESERVE_BYTES: u64 = 2 * FIRST_SEGMENT_BYTES;

/// What the last measurement found, and the room that is set aside.
#[derive(Debug, Default)]
pub(crate) struct LogSpace {
    gauge: Gauge,
    is_tight: bool,
    /// Whether there is less room than one transaction may log.
    is_below_transaction_max: bool,
    full_since: Option<Instant>,
    /// Whether a full disk makes writes wait rather than fail.
    expects_snapshot: bool,
    /// The size of the commands that the running transaction has yet to run.
    queued_bytes: usize,
    /// Set while a transaction runs: the room that it needs if a script releases its savepoint.
    transaction_bytes: Option<usize>,
}

/// Asks the file system for the first time, before the node serves.
pub(crate) fn probe_at_startup(core: &Core) {
    gauge(core).start(core.group.raft().wal());
}

const fn gauge(core: &Core) -> &Gauge {
    &core.log_space.gauge
}

/// Measures and returns the room for the log. Called by the cron task.
pub(crate) fn measure(core: &mut Core) -> Option<u64> {
    let room_bytes = room_bytes(core);
    let is_full = check_can_grow(core).is_err();
    // On a disk that is not tight, nothing checks that the result of a SORT or a JSON write fits.
    let tight_bytes = TIGHT_BYTES_MIN.max(core.config.command_output_bytes_max as u64);
    let is_small = room_bytes.is_some_and(|bytes| bytes < tight_bytes);
    let transaction_bytes_max = core.config.transactions.effects_bytes_max as u64;
    let can_save = core.group.snapshots().facts.last_succeeded;
    let space = &mut core.log_space;
    space.is_tight = is_small || is_full;
    space.is_below_transaction_max = room_bytes.is_some_and(|it| it < transaction_bytes_max);
    space.full_since = is_full.then(|| space.full_since.unwrap_or_else(clock::now));
    let is_recent = |since| clock::elapsed(since) < FULL_DISK_WAIT;
    space.expects_snapshot = is_small && can_save && space.full_since.is_none_or(is_recent);
    room_bytes
}

fn room_bytes(core: &Core) -> Option<u64> {
    // The default history gives way to the log.
    let history = core.group.snapshots().history();
    let history = history.filter(|_| core.config.log_archive.dir.is_none());
    let room_bytes = gauge(core).room_bytes(core.group.raft().wal())?;
    Some(room_bytes.saturating_add(history.map_or(0, |it| it.status().bytes)))
}

/// Whether the disk has so little room that one request, or a burst of them, might exceed it.
#[inline]
pub(crate) const fn is_tight(core: &Core) -> bool {
    core.log_space.is_tight
}

/// Whether one transaction might exceed the room, even if the disk is not tight.
#[inline]
pub(crate) const fn limits_transactions(core: &Core) -> bool {
    is_tight(core) || core.log_space.is_below_transaction_max
}

/// Whether requests that may be logged have to wait, for a snapshot or for earlier writes.
#[inline]
pub(crate) fn holds_writes(core: &Core) -> bool {
    is_tight(core)
        && check_can_grow_soon(core).is_ok()
        && (check_can_grow(core).is_err()
            || core.group.replication().uncommitted_bytes() > BACKLOG_BYTES_MAX)
}

/// Checks that the logs can grow and that `bytes` fit. For handlers whose writes admission cannot foresee.
pub(crate) fn check_handler_write(core: &Core, bytes: usize) -> Result<(), CommandError> {
    check_can_grow(core)
        .and_then(|()| check_size(core, bytes))
        .map_err(error)
}

/// A refusal as a command's error.
pub(crate) fn error(text: &'static str) -> CommandError {
    ClusterError::NotWritable(text).into()
}

/// Whether a command failed for lack of room, and so has changed nothing.
pub(crate) fn is_refusal(error: &CommandError) -> bool {
    *error == self::error(NO_ROOM)
}

/// Checks that the logs of this leader and of a quorum can grow, now or after [`holds_writes`].
#[inline]
pub(crate) fn check_can_grow_soon(core: &Core) -> Result<(), &'static str> {
    if core.log_space.expects_snapshot {
        return Ok(());
    }
    match check_can_grow(core) {
        Err(_) if is_irreversible(core) => Ok(()),
        checked => checked,
    }
}

/// Checks that the logs of this leader and of a quorum can grow now.
#[inline]
pub(crate) fn check_can_grow(core: &Core) -> Result<(), &'static str> {
    let replication = core.group.replication();
    match replication.log_shortage() {
        Some(shortage) => Err(write_refusal(shortage)),
        None if replication.is_quorum_out_of_space() => Err(OTHER_DISKS_FULL),
        None => Ok(()),
    }
}

/// Checks that a write of this size may be logged. A small one always may.
#[inline]
pub(crate) fn check_size(core: &Core, bytes: usize) -> Result<(), &'static str> {
    if bytes <= SMALL_WRITE_BYTES || may_log_more(core, bytes) {
        Ok(())
    } else {
        Err(NO_ROOM)
    }
}

/// Whether the running request may log `bytes` more: they fit, or it is too late to refuse it.
pub(crate) fn may_log_more(core: &Core, bytes: usize) -> bool {
    is_irreversible(core) || fits(core, bytes)
}

/// Whether the running transaction can no longer be rolled back. Nothing of it is refused, even if its
/// entry has to wait for disk space.
fn is_irreversible(core: &Core) -> bool {
    core.log_space.transaction_bytes.is_some() && !core.execution.has_transaction_savepoint()
}

/// Whether a transaction that expects to log `bytes` besides its arguments may release its savepoint.
pub(crate) fn may_release_savepoint(core: &Core, bytes: usize) -> bool {
    bytes == 0
        || check_can_grow_soon(core).is_ok()
            && (bytes <= unchecked_bytes(core) || fits(core, bytes))
}

/// Whether the running script may release the savepoint of its transaction, if there is one.
pub(crate) fn script_may_release_savepoint(core: &Core) -> bool {
    let bytes = core.log_space.transaction_bytes;
    is_irreversible(core) || may_release_savepoint(core, bytes.unwrap_or(0))
}

pub(crate) fn begin_transaction(core: &mut Core, foreseen_bytes: usize) {
    core.log_space.transaction_bytes = Some(foreseen_bytes);
}

pub(crate) fn end_transaction(core: &mut Core) {
    let space = &mut core.log_space;
    (space.transaction_bytes, space.queued_bytes) = (None, 0);
}

/// Reserves room for the rest of the running transaction, which is admitted already.
pub(crate) fn reserve_for_queued(core: &mut Core, queued_bytes: usize) {
    core.log_space.queued_bytes = queued_bytes;
}

/// How much more the running request may log without measuring the free space. A request starts with
/// at least [`SMALL_WRITE_BYTES`], so a small one never fails halfway because of others.
pub(crate) fn unchecked_bytes(core: &Core) -> usize {
    if !is_tight(core) {
        return SMALL_WRITE_BYTES;
    }
    (BACKLOG_BYTES_MAX + SMALL_WRITE_BYTES).saturating_sub(admitted_bytes(core))
}

fn admitted_bytes(core: &Core) -> usize {
    core.group.replication().uncommitted_bytes()
        + core.group.keyspace().pending_changes_bytes()
        + core.log_space.queued_bytes
}

/// Whether the admitted writes and `bytes` more fit on the disk, beside the reserve.
pub(crate) fn fits(core: &Core, bytes: usize) -> bool {
    let needed_bytes = (admitted_bytes(core) as u64 + RESERVE_BYTES).saturating_add(bytes as u64);
    if !core.group.is_leading() {
        return true;
    }
    gauge(core).refresh(core.group.raft().wal());
    room_bytes(core).is_none_or(|room| room >= needed_bytes)
}

/// About the size of a command in the log.
#[inline]
pub(crate) fn logged_bytes(arguments: &[impl AsRef<[u8]>]) -> usize {
    const FRAMING_BYTES: usize = 8;
    arguments
        .iter()
        .map(|it| it.as_ref().len() + FRAMING_BYTES)
        .sum()
}

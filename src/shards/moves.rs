//! Moves one range of slots to another shard. See `docs/internals/sharding.md`.
//!
//! - here: the state in memory, starting a move, and the task that drives both sides
//! - `source`, `target`: the two sides of the protocol
//! - `copy`: sends the keys, and compares the large ones
//! - `volumes`: the old entries of ledgers
//! - `clients`: what the clients of the source see
//!
//! Everything here belongs to one leadership. What must outlast it is in the log.

pub(crate) mod clients;
pub(crate) mod copy;
pub(crate) mod source;
pub(crate) mod target;
mod volumes;

use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_engine::error::MoveError;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::slots::members::ShardState;
use holdfast_engine::slots::moves::{self, OpenMove, Side, Step};
use holdfast_engine::slots::transfer::{self, Size};
use holdfast_engine::slots::{SlotMap, SlotRange};
use tokio::sync::Notify;

use super::link;
use crate::node::cluster::topology;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::{features, log_space};
use crate::platform::rare::Rare;
use crate::platform::{clock, random};
use crate::shards::pinned;
use clients::Pause;

/// How often the task checks whether it may write again.
const READY_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Slots move in steps of about this many keys or this much memory, and of at least one slot.
const STEP_SIZE: Size = Size {
    keys: 4096,
    bytes: 32 << 20,
};

/// Precedes the stage in the error of an attempt that got past its offer. Other shards look for it.
pub(super) const ABORTED_AT: &str = "aborted at stage";

/// The moves of this node.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// On the source, until GIVE.
    attempt: Option<Attempt>,
    /// On the source, from the freeze to DONE.
    pause: Option<Pause>,
    /// On the target: the move whose pieces this leader accepts, and the number of the next one.
    incoming: Option<(u64, u64)>,
    /// On the target: the digest that the source has asked for since the last piece.
    staged_digest: Option<copy::PendingDigest>,
    /// The last GIVE or TAKE that this leader has executed, and its batch.
    decision: Option<(Step, u64)>,
    held_until: Option<Instant>,
    /// The keys of the latest attempt: those that were sent, and all.
    keys: (usize, usize),
    /// Why the latest attempt was aborted.
    error: Option<String>,
    pub(crate) counts: Counts,
    /// Wakes the task.
    work: Rc<Notify>,
    /// Wakes a plan of this shard when a move from here is done.
    pub(super) done: Rc<Notify>,
}

/// What this node has done as a source since it started.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) done: u64,
    pub(crate) aborted: u64,
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
    pub(crate) received_bytes: u64,
    pub(crate) last_pause: Duration,
    pub(crate) longest_pause: Duration,
}

/// A move that this leader runs, and has not decided yet.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    open: OpenMove,
    /// The memory of the keys. `None` for one slot with too many to measure in one step.
    bytes: Option<usize>,
    stage: &'static str,
    /// The target's format level, once it has answered the offer.
    target_level: Option<FormatLevel>,
    pieces_count: u64,
    sent_bytes: u64,
}

/// A request to move a prefix of `first..=last`. `epoch` is the current epoch of `first`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Order {
    pub(crate) first: u16,
    pub(crate) last: u16,
    pub(crate) target: u32,
    pub(crate) epoch: u64,
}

/// How the latest move from this shard stands.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) is_busy: bool,
    /// The owner of the slot in question. Unless this shard is busy, that is the outcome.
    pub(crate) range: SlotRange,
    pub(crate) keys_sent: usize,
    pub(crate) keys_total: usize,
    pub(crate) error: Option<String>,
}

impl Moves {
    /// Whether commands for some slots may have to wait.
    #[inline]
    pub(crate) const fn is_pausing(&self) -> bool {
        self.pause.is_some()
    }
}

/// On the leader, starts a move. Returns the last slot that it covers.
///
/// # Errors
/// This shard is busy, does not own the slot at that epoch, or does not know the target.
pub(crate) fn start(core: &mut Core, order: Order) -> Result<u16, MoveError> {
    check_available(core)?;
    let keyspace = core.group.keyspace();
    let map = keyspace.slots.as_ref().ok_or(MoveError::Malformed)?;
    let (range, Order { first, epoch, .. }) = (map.range_of(order.first), order);
    if range.owner != map.shard || range.epoch != epoch {
        return Err(MoveError::NotOwner { slot: first, epoch });
    }
    if !super::other_shards(map).any(|shard| shard == order.target) {
        return Err(MoveError::Target(order.target));
    }
    let (last, keys, bytes) = match keyspace.slot_len(DatabaseIndex(0), first) {
        keys if keys > STEP_SIZE.keys => (first, keys, None),
        _ => {
            let slots = first..=order.last.min(range.last);
            let (last, size) = transfer::prefix(keyspace, slots, STEP_SIZE);
            (last, size.keys, Some(size.bytes))
        }
    };
    pinned::check_move(map, &keyspace.change_rules.slots(), (first, last))?;
    let open = OpenMove {
        side: Side::Giving,
        id: random::random_u64(),
        first,
        last,
        peer: order.target,
        epoch: epoch + 1,
        time_ms: 0,
    };
    let moves = &mut core.features.shards.moves;
    moves.attempt = Some(Attempt {
        open,
        bytes,
        stage: "offer",
        target_level: None,
        pieces_count: 0,
        sent_bytes: 0,
    });
    (moves.keys, moves.error) = ((0, keys), None);
    moves.work.notify_one();
    Ok(last)
}

/// How the move of `slot` stands. `None` outside cluster mode.
pub(crate) fn progress(core: &Core, slot: u16) -> Option<Progress> {
    let moves = &core.features.shards.moves;
    Some(Progress {
        is_busy: is_busy(core),
        range: *slot_map(core)?.range_of(slot),
        keys_sent: moves.keys.0,
        keys_total: moves.keys.1,
        error: moves.error.clone(),
    })
}

/// Whether this shard takes part in a move, on either side.
pub(crate) fn is_busy(core: &Core) -> bool {
    core.features.shards.moves.attempt.is_some() || open_move(core).is_some()
}

/// Whether a move has frozen the writes to its slots.
pub(crate) const fn is_frozen(core: &Core) -> bool {
    core.features.shards.moves.pause.is_some()
}

/// The slots that take no writes now.
pub(crate) fn frozen_slots(core: &Core) -> Option<RangeInclusive<u16>> {
    Some(core.features.shards.moves.pause.as_ref()?.slots.clone())
}

/// Whether a move has frozen its slots and has not given them away yet. A change aborts it.
pub(crate) const fn is_deciding(core: &Core) -> bool {
    is_frozen(core) && core.features.shards.moves.attempt.is_some()
}

/// Aborts the move from this shard, unless it is decided. Its plan repeats it.
pub(crate) fn abort_attempt(core: &mut Core, reason: &'static str) {
    if let (Some(attempt), Some(map)) = (core.features.shards.moves.attempt, slot_map(core)) {
        let shard = map.shard;
        source::abort(
            core,
            attempt.open.id,
            MoveError::Unavailable { shard, reason },
        );
    }
}

/// The step that the current move has reached on this node.
pub(crate) fn stage(core: &Core) -> Option<&'static str> {
    let moves = &core.features.shards.moves;
    if let Some(attempt) = moves.attempt {
        return Some(attempt.stage);
    }
    let in_flight = moves.decision.filter(|it| it.1 > core.group.committed());
    match (open_move(core).map(|open| open.side), in_flight) {
        (Some(Side::Giving), Some((Step::Give, _))) => Some("give"),
        (Some(Side::Giving), _) => Some("finish"),
        (Some(Side::Expecting), _) if matches!(moves.incoming, Some((_, 0))) => Some("expect"),
        (Some(Side::Expecting), _) => Some("receive"),
        (None, Some((Step::Take, _))) => Some("take"),
        (None, _) => None,
    }
}

/// Refuses new moves on both sides for `time`, or until this node stops leading.
pub(crate) fn hold(core: &mut Core, time: Duration) {
    core.features.shards.moves.held_until = Some(clock::now() + time);
}

/// Ends [`hold`].
pub(crate) const fn release(core: &mut Core) {
    core.features.shards.moves.held_until = None;
}

/// Continues the move in the log. Called when this node starts to lead, before it serves.
pub(crate) fn start_leading(core: &mut Core) {
    if let Some(open) = open_move(core).filter(|open| open.side == Side::Giving) {
        Rare::SlotMoveResumed.note();
        clients::pause(core, open);
    }
    core.features.shards.moves.work.notify_one();
}

/// Aborts what is not in the log. Called when this node stops leading or rolls back.
pub(crate) fn stop_leading(core: &mut Core) {
    if let Some(attempt) = core.features.shards.moves.attempt {
        source::abort(core, attempt.open.id, MoveError::LeaderChanged);
    }
    let moves = &mut core.features.shards.moves;
    (moves.pause, moves.incoming, moves.decision) = (None, None, None);
    moves.held_until = None;
}

/// The task that drives this shard's side of a move.
pub(crate) async fn run(shared: Shared) {
    let work = Rc::clone(&shared.borrow().features.shards.moves.work);
    loop {
        let (attempt, open) = {
            let core = shared.borrow();
            let open = open_move(&core).filter(|_| core.group.is_leading());
            (core.features.shards.moves.attempt, open)
        };
        if let Some(attempt) = attempt {
            source::attempt(&shared, attempt).await;
            continue;
        }
        // New work means that the open move has ended, or that this is another leadership.
        tokio::select! {
            biased;
            () = work.notified() => {}
            () = settle(&shared, open) => {}
        }
    }
}

/// Tries once to end the move that is in the log.
async fn settle(shared: &Shared, open: Option<OpenMove>) {
    match open {
        Some(open) if open.side == Side::Giving => source::finish(shared, open).await,
        Some(open) => target::ask(shared, open).await,
        None => std::future::pending().await,
    }
}

/// Checks that this shard may take part in a new move.
fn check_available(core: &mut Core) -> Result<(), MoveError> {
    let shard = slot_map(core).ok_or(MoveError::Malformed)?.shard;
    if is_busy(core) {
        return Err(MoveError::Busy(shard));
    }
    if !core.clients.replicas().sessions().is_empty() {
        return Err(MoveError::Replica(shard));
    }
    let held_until = core.features.shards.moves.held_until;
    let reason = if held_until.is_some_and(|until| clock::now() < until) {
        "a backup is running"
    } else if core.is_receiving_data() || features::is_loading_import(core) {
        "an import is running"
    } else if super::is_fenced(core) {
        "it is verifying its slots"
    } else if !super::is_strict(core) {
        "it is not in strict mode"
    } else {
        return check_writable(core);
    };
    Err(MoveError::Unavailable { shard, reason })
}

fn check_writable(core: &mut Core) -> Result<(), MoveError> {
    let shard = slot_map(core).ok_or(MoveError::Malformed)?.shard;
    // Unlike a client's write, a move does not wait for a snapshot to free space.
    topology::check_writable(core)
        .and(log_space::check_can_grow(core))
        .map_err(|reason| MoveError::Unavailable { shard, reason })
}

/// Waits until this leader may change the data. Returns false if it stops leading first.
async fn writable(shared: &Shared) -> bool {
    let term = shared.borrow().group.leading_term();
    loop {
        {
            let core = shared.borrow();
            if term.is_none() || core.group.leading_term() != term {
                return false;
            }
            if core.group.may_serve() && !core.is_quiesced() {
                return true;
            }
        }
        tokio::time::sleep(READY_CHECK_INTERVAL).await;
    }
}

/// Whether a logged move can no longer complete: the other shard is gone, or the slots have an epoch of
/// `epoch_min` or more.
fn is_overtaken(core: &Core, open: OpenMove, epoch_min: u64) -> bool {
    slot_map(core).is_some_and(|map| {
        let peer = map.shards.get(open.peer);
        let mut ranges = map.ranges_in(open.first, open.last);
        peer.is_some_and(|peer| peer.state == ShardState::Retired)
            || ranges.any(|range| range.epoch >= epoch_min)
    })
}

/// Executes and logs a step.
fn log(core: &mut Core, step: Step, open: OpenMove) {
    assert_eq!(
        matches!(step, Step::Give | Step::Done),
        open.side == Side::Giving,
        "{step:?} is logged on the wrong side of move {open}"
    );
    let engine = core.group.engine();
    moves::log(engine.keyspace, engine.effects, step, open);
    if matches!(step, Step::Give | Step::Take) {
        core.features.shards.moves.decision = Some((step, engine.keyspace.dirty.filling()));
    }
    completion::propagate(core);
}

const fn slot_map(core: &Core) -> Option<&SlotMap> {
    core.group.keyspace().slots.as_ref()
}

fn open_move(core: &Core) -> Option<OpenMove> {
    slot_map(core)?.open_move().copied()
}

/// The move in the log, if it has this side and this id.
fn open_as(core: &Core, side: Side, id: u64) -> Option<OpenMove> {
    open_move(core).filter(|open| (open.side, open.id) == (side, id))
}

/// Sends a request to the other shard of a move.
async fn call(shared: &Shared, open: OpenMove, words: &[&[u8]]) -> Result<link::Answer, MoveError> {
    let answer = link::call(shared, open.peer, words).await;
    answer.map_err(|error| match error {
        link::LinkError::Refused(text)
            if text.starts_with("ERR ") || text.starts_with("TRYAGAIN ") =>
        {
            MoveError::Refused(text)
        }
        link::LinkError::Refused(text) => {
            MoveError::Refused(format!("TRYAGAIN shard {} replied: {text}", open.peer))
        }
        other => MoveError::Link(other.to_string()),
    })
}

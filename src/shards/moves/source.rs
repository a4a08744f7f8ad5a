//! The source of a move: it offers the slots, copies their keys, sends the writes that follow,
//! and decides.
//!
//! Only the [`Attempt`] in memory can log GIVE, and it is removed in the same step. So once an
//! attempt is gone without a GIVE in the keyspace, the move is aborted for good.

use std::time::Duration;

use holdfast_engine::changes::Rules;
use holdfast_engine::error::MoveError;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::slots::SlotMap;
use holdfast_engine::slots::moves::{OpenMove, Side, Step};
use holdfast_engine::slots::transfer::{self, Piece};
use holdfast_wal::mutants::{Mutant, has};
use tracing::{debug, warn};

use super::{
    ABORTED_AT, Attempt, call, clients, copy, is_overtaken, log, open_as, slot_map, stage, volumes,
    writable,
};
use crate::node::core::{Core, Shared};
use crate::node::effects::changes;
use crate::node::features;
use crate::platform::allocator::Exemption;
use crate::platform::rare::Rare;
use crate::shards;
use crate::shards::link;

/// Writes pause once the target lacks no more than this.
const FREEZE_BYTES_MAX: usize = 32 << 10;
/// After this many rounds of catching up, writes pause however much is left.
const ROUNDS_MAX: usize = 16;
/// The pause before the target is told of a GIVE again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// What the source says about a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Running,
    /// With the time of the GIVE.
    Given(i64),
    Aborted,
}

/// The outcome of a move. It holds once everything executed so far has committed.
pub(crate) fn outcome(core: &Core, id: u64) -> Outcome {
    if has(Mutant::AbortedDuringGive) && stage(core) == Some("give") {
        return Outcome::Aborted;
    }
    let attempt = core.features.shards.moves.attempt;
    match open_as(core, Side::Giving, id) {
        Some(open) => Outcome::Given(open.time_ms),
        None if attempt.is_some_and(|it| it.open.id == id) => Outcome::Running,
        None => Outcome::Aborted,
    }
}

/// Runs an attempt until it has logged GIVE or is aborted.
pub(super) async fn attempt(shared: &Shared, attempt: Attempt) {
    let open = attempt.open;
    let Err(error) = run_steps(shared, attempt).await else {
        return;
    };
    abort(&mut shared.borrow_mut(), open.id, error);
    // This only saves the target the wait for its next question.
    let id = open.id.to_string();
    drop(call(shared, open, &[b"ABORT", id.as_bytes()]).await);
}

/// Ends the attempt `id`, if it still runs.
pub(super) fn abort(core: &mut Core, id: u64, error: MoveError) {
    let moves = &mut core.features.shards.moves;
    let Some(Attempt { open, stage, .. }) = moves.attempt.take_if(|it| it.open.id == id) else {
        return;
    };
    // A plan repeats a move that fails, and reports the reason.
    debug!(first = open.first, last = open.last, to = open.peer, %error, "slot move aborted");
    if matches!(error, MoveError::FreezeTimeout | MoveError::Backlog) {
        warn!(first = open.first, last = open.last, %error, "slots stay here for now");
    }
    moves.error = Some(match stage {
        "offer" => error.to_string(),
        _ => format!("{error} ({ABORTED_AT} {stage})"),
    });
    Rare::SlotMoveAborted.note();
    moves.counts.aborted += 1;
    // The error is left out, because it may quote a key.
    core.cluster.journal.keep_warning(&format!(
        "a slot move to shard {} failed at stage {stage}, and the slots stay here; see SHARD STATUS",
        open.peer
    ));
    core.group.replication_mut().effects.end_tap();
    core.group.keyspace_mut().end_slot_copy();
    clients::resume(core);
}

async fn run_steps(shared: &Shared, attempt: Attempt) -> Result<(), MoveError> {
    let open = attempt.open;
    let offered = offer(shared, attempt).await?;
    copy(shared, open).await?;
    for _ in 0..ROUNDS_MAX {
        if !catch_up(shared, open).await? {
            break;
        }
    }
    let pieces = step(shared, open, "check", |core| freeze(core, open)).await?;
    let decide = async {
        send_changes(shared, open, pieces).await?;
        step(shared, open, "check", |core| {
            check_groups(core, open, &offered)?;
            give(core, open)
        })
        .await
    };
    let freeze_max = shared.borrow().config.sharding.moves.freeze_max;
    let decided = tokio::time::timeout(freeze_max, decide).await;
    decided.unwrap_or(Err(MoveError::FreezeTimeout))
}

/// Runs `work` between two commands, if the attempt still runs.
async fn step<T>(
    shared: &Shared,
    open: OpenMove,
    stage: &'static str,
    work: impl FnOnce(&mut Core) -> Result<T, MoveError>,
) -> Result<T, MoveError> {
    if !writable(shared).await {
        return Err(MoveError::LeaderChanged);
    }
    let core = &mut *shared.borrow_mut();
    assert!(
        !core.execution.scripts().is_busy(),
        "stage {stage} of move {open} runs in the middle of a script"
    );
    running(core, open)?.stage = stage;
    check_target_level(core, open)?;
    core.tick();
    work(core)
}

/// Checks that the target may log whatever this shard logs. RAFT UPGRADE may raise this shard's
/// level at any time during a move.
fn check_target_level(core: &mut Core, open: OpenMove) -> Result<(), MoveError> {
    let (shard, level) = (open.peer, core.group.keyspace().format_level());
    match running(core, open)?.target_level {
        Some(target_level) if target_level < level => Err(MoveError::FormatLevel { shard, level }),
        _ => Ok(()),
    }
}

fn running(core: &mut Core, open: OpenMove) -> Result<&mut Attempt, MoveError> {
    let attempt = core.features.shards.moves.attempt.as_mut();
    let attempt = attempt.filter(|attempt| attempt.open.id == open.id);
    attempt.ok_or(MoveError::LeaderChanged)
}

async fn committed(shared: &Shared) -> Result<(), MoveError> {
    let is_committed = link::committed(shared).await;
    is_committed.ok_or(MoveError::LeaderChanged)
}

/// The memory of a slot's keys. Clients are served meanwhile.
async fn measure(shared: &Shared, slot: u16) -> usize {
    let (mut total, mut next) = (0, Some(0));
    while let Some(cursor) = next {
        let (bytes, rest) = shared.borrow().group.keyspace().measure_slot(slot, cursor);
        (total, next) = (total + bytes, rest);
        tokio::task::yield_now().await;
    }
    total
}

/// Returns the change rules that the target was told of.
async fn offer(shared: &Shared, Attempt { open, bytes, .. }: Attempt) -> Result<Rules, MoveError> {
    let bytes = match bytes {
        Some(bytes) => bytes,
        None => measure(shared, open.first).await,
    };
    let rules = shared.borrow().group.keyspace().change_rules.clone();
    committed(shared).await?;
    let (words, sent_ms) = step(shared, open, "offer", |core| {
        let expected = OpenMove {
            side: Side::Expecting,
            peer: slot_map(core).ok_or(MoveError::LeaderChanged)?.shard,
            ..open
        };
        let definitions = shards::definitions_digest(core);
        let words = [
            expected.to_string(),
            bytes.to_string(),
            definitions.to_string(),
        ];
        Ok((words, core.group.keyspace().now_ms()))
    })
    .await?;
    let [expected, bytes, definitions] = words.each_ref().map(String::as_bytes);
    // Release 0.8.0 skips one word before the rules.
    let mut words: Vec<&[u8]> = vec![b"OFFER", expected, bytes, definitions, b"WITHLEVEL"];
    let encoded = rules
        .know_more_groups_than(&Rules::default())
        .then(|| rules.encode());
    words.extend(encoded.as_deref());
    let answer = call(shared, open, &words).await?;
    let (target_ms, target_level) = time_and_level(&answer).ok_or(MoveError::Malformed)?;
    running(&mut shared.borrow_mut(), open)?.target_level = Some(target_level);
    step(shared, open, "offer", |core| {
        // The target read its clock at some time during the call.
        let received_ms = core.group.keyspace().now_ms().max(sent_ms);
        let ms = target_ms.abs_diff(target_ms.clamp(sent_ms, received_ms));
        if Duration::from_millis(ms) > core.config.sharding.moves.clock_skew_max {
            let shard = open.peer;
            return Err(MoveError::Clock { shard, ms });
        }
        Ok(rules)
    })
    .await
}

/// Parses the answer to an offer.
fn time_and_level(answer: &link::Answer) -> Option<(i64, FormatLevel)> {
    let [time, level] = answer.items()? else {
        return None;
    };
    let level = u32::try_from(level.integer()?).ok()?;
    Some((time.integer()?, FormatLevel(level)))
}

async fn copy(shared: &Shared, open: OpenMove) -> Result<(), MoveError> {
    let listed = step(shared, open, "copy", |core| {
        let bytes_max = core.config.sharding.moves.backlog_bytes_max;
        let engine = core.group.engine();
        assert!(
            engine.effects.tap().is_err(),
            "move {open} finds the tap of an earlier attempt"
        );
        engine.effects.start_tap(open.slots(), bytes_max);
        core.features.shards.moves.keys = (0, engine.keyspace.begin_slot_copy(open.slots()));
        Ok(volumes::listed(engine.keyspace, &open.slots()))
    })
    .await?;
    committed(shared).await?;
    copy::send_all(shared, open, async |piece| {
        send_copy(shared, open, piece).await
    })
    .await?;
    for volume in listed {
        if let Some((piece, _memory)) = volumes::piece_of(shared, volume).await? {
            send(shared, open, &piece).await?;
        }
        // Otherwise the writes would outrun a long history.
        catch_up(shared, open).await?;
    }
    Ok(())
}

/// Sends the writes that the target lacks, unless they are few. Returns whether it has sent any.
async fn catch_up(shared: &Shared, open: OpenMove) -> Result<bool, MoveError> {
    let pieces = step(shared, open, "catch-up", |core| {
        let is_far_behind = core.group.engine().effects.tap()?.bytes() > FREEZE_BYTES_MAX;
        is_far_behind.then(|| take_changes(core, open)).transpose()
    });
    match pieces.await? {
        Some(pieces) => send_changes(shared, open, pieces).await.map(|()| true),
        None => Ok(false),
    }
}

/// Sends a piece of the copy, and checks that the move can still succeed.
async fn send_copy(shared: &Shared, open: OpenMove, piece: &Piece) -> Result<(), MoveError> {
    send(shared, open, piece).await?;
    let core = &mut *shared.borrow_mut();
    running(core, open)?;
    // Reading the effects of a suspended script would make its rollback abort the move.
    if core.execution.outer_scope().is_none() {
        core.group.engine().effects.tap()?;
    }
    Ok(())
}

fn take_changes(core: &mut Core, open: OpenMove) -> Result<Vec<Piece>, MoveError> {
    let (mut engine, table) = core.group.engine_with_replay_table();
    transfer::take_changes(&mut engine, table, open.slots())
}

async fn send_changes(
    shared: &Shared,
    open: OpenMove,
    pieces: Vec<Piece>,
) -> Result<(), MoveError> {
    // Their buffers have grown by doubling.
    let _memory = Exemption::of(pieces.iter().map(|piece| 2 * piece.body.len()).sum());
    if pieces.iter().any(|piece| !piece.body.is_empty()) {
        committed(shared).await?;
    }
    for piece in &pieces {
        send(shared, open, piece).await?;
    }
    Ok(())
}

/// Returns when the target has committed the piece and verified it.
async fn send(shared: &Shared, open: OpenMove, piece: &Piece) -> Result<(), MoveError> {
    let number = {
        let core = &mut *shared.borrow_mut();
        let attempt = running(core, open)?;
        assert!(
            attempt.target_level.is_some(),
            "move {open} sends keys before its offer is accepted"
        );
        attempt.pieces_count += 1;
        attempt.sent_bytes += piece.body.len() as u64;
        (attempt.pieces_count - 1).to_string()
    };
    let (id, check) = (open.id.to_string(), piece.check.as_bytes());
    let words: [&[u8]; 5] = [
        b"STAGE",
        id.as_bytes(),
        number.as_bytes(),
        check,
        &piece.body,
    ];
    match call(shared, open, &words).await {
        Err(MoveError::Link(why)) => Err(MoveError::Link(format!(
            "{why}, with {} bytes to restore; see holdfast-shard-link-timeout-ms",
            piece.body.len()
        ))),
        answer => answer.map(drop),
    }
}

/// Pauses the writes to the slots, and returns the last ones.
fn freeze(core: &mut Core, open: OpenMove) -> Result<Vec<Piece>, MoveError> {
    if !has(Mutant::MoveWithoutFreeze) {
        clients::pause(core, open);
    }
    let pieces = take_changes(core, open)?;
    // A key that expired on both shards would get two entries.
    if !changes::freeze_stops_expiry(core) {
        core.group.engine().effects.tap()?.skip_expiry();
    }
    Ok(pieces)
}

/// Fails if the target would start its change streams without a group that is newer than the offer.
/// The next attempt tells it of that group.
fn check_groups(core: &Core, open: OpenMove, offered: &Rules) -> Result<(), MoveError> {
    let keyspace = core.group.keyspace();
    let has_slots = |map: &SlotMap| map.ranges().iter().any(|it| it.owner == open.peer);
    if keyspace.change_rules.know_more_groups_than(offered)
        && !keyspace.slots.as_ref().is_some_and(has_slots)
    {
        let why = "TRYAGAIN a change stream got a new consumer group during the move";
        return Err(MoveError::Refused(why.to_owned()));
    }
    Ok(())
}

/// Logs GIVE, unless the slots have changed since the freeze.
fn give(core: &mut Core, open: OpenMove) -> Result<(), MoveError> {
    if !has(Mutant::MoveWithoutFreeze) {
        assert!(
            super::is_frozen(core),
            "move {open} is decided without a freeze"
        );
    }
    let mut has_changed = core.group.engine().effects.tap()?.bytes() > 0;
    if has(Mutant::MoveWithoutFreeze) {
        has_changed = false;
    }
    // MIGRATE deletes its keys later, and could not reach them at the target.
    if has_changed || !features::migrating_keys(core).is_idle() {
        return Err(MoveError::Changed);
    }
    let (slot, epoch) = (open.first, open.epoch - 1);
    let is_owner = slot_map(core).is_some_and(|map| {
        let mut ranges = map.ranges_in(open.first, open.last);
        ranges.all(|range| (range.owner, range.epoch) == (map.shard, epoch))
    });
    if !is_owner {
        return Err(MoveError::NotOwner { slot, epoch });
    }
    if is_overtaken(core, open, open.epoch) {
        return Err(MoveError::Target(open.peer));
    }
    let sent_bytes = running(core, open)?.sent_bytes;
    let moves = &mut core.features.shards.moves;
    moves.attempt = None;
    moves.counts.keys += moves.keys.1 as u64;
    moves.counts.bytes += sent_bytes;
    core.group.replication_mut().effects.end_tap();
    clients::pause(core, open);
    clients::on_give(core, open.slots());
    let time_ms = core.group.keyspace().now_ms();
    log(core, Step::Give, OpenMove { time_ms, ..open });
    // Otherwise the target would be told to drop the only copy of the keys.
    assert!(
        open_as(core, Side::Giving, open.id).is_some(),
        "move {open} is not open after its GIVE"
    );
    core.clients.wake_pending();
    Ok(())
}

/// Tells the target of a committed GIVE, and logs DONE when it has taken the slots.
pub(super) async fn finish(shared: &Shared, open: OpenMove) {
    if has(Mutant::GiveBeforeCommit) {
        // It does not wait.
    } else if !link::committed(shared).await {
        return;
    }
    let (id, time_ms) = (open.id.to_string(), open.time_ms.to_string());
    if !is_overtaken(&shared.borrow(), open, open.epoch + 1)
        && let Err(error) = call(shared, open, &[b"TAKE", id.as_bytes(), time_ms.as_bytes()]).await
    {
        debug!(to = open.peer, %error, "the target has not taken its slots yet");
        return tokio::time::sleep(RETRY_PAUSE).await;
    }
    if !writable(shared).await {
        return;
    }
    let core = &mut *shared.borrow_mut();
    if open_as(core, Side::Giving, open.id).is_some() {
        log(core, Step::Done, open);
        core.features.shards.moves.counts.done += 1;
        core.features.shards.moves.done.notify_one();
        debug!(
            first = open.first,
            last = open.last,
            to = open.peer,
            "slots moved"
        );
        clients::resume(core);
        clients::on_done(core);
    }
}

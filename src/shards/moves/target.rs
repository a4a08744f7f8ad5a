//! The target of a move: it stages the keys, and takes or drops them as the source has decided.
//! It never decides itself. Any request may be late or repeated.

use std::time::Duration;

use holdfast_engine::error::MoveError;
use holdfast_engine::slots::members::ShardState;
use holdfast_engine::slots::moves::{OpenMove, Side, Step};
use holdfast_engine::slots::transfer;
use holdfast_wal::mutants::{Mutant, has};
use tracing::warn;

use super::{
    call, check_available, check_writable, is_overtaken, log, open_as, slot_map, writable,
};
use crate::node::core::{Core, Shared};
use crate::node::exec::memory::eviction;
use crate::node::exec::memory::process_memory;
use crate::node::log_space;
use crate::platform::rare::Rare;
use crate::raft_group::snapshots::capture;
use crate::shards;
use crate::shards::link::Answer;

/// How often the source is asked for the outcome.
const ASK_INTERVAL: Duration = Duration::from_millis(100);

/// The source's answers besides the time of its GIVE.
pub(crate) const RUNNING: &str = "running";
pub(crate) const ABORTED: &str = "aborted";

/// What the source offers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offer {
    pub(crate) open: OpenMove,
    /// The memory that the keys use.
    pub(crate) bytes: usize,
    /// The digest of the source's users and libraries.
    pub(crate) definitions: u64,
}

/// Logs EXPECT.
///
/// # Errors
/// This shard cannot take the slots now.
pub(crate) fn accept(core: &mut Core, offer: Offer) -> Result<(), MoveError> {
    check_available(core)?;
    check_offer(core, offer)?;
    log(core, Step::Expect, offer.open);
    core.features.shards.moves.incoming = Some((offer.open.id, 0));
    core.features.shards.moves.work.notify_one();
    Ok(())
}

fn check_offer(
    core: &Core,
    Offer {
        open,
        bytes,
        definitions,
    }: Offer,
) -> Result<(), MoveError> {
    let map = slot_map(core).ok_or(MoveError::Malformed)?;
    let shard = map.shard;
    if map.shards.get(shard).map(|own| own.state) != Some(ShardState::Active) {
        return Err(MoveError::Target(shard));
    }
    if !shards::other_shards(map).any(|other| other == open.peer) {
        let reason = "it does not know the source yet";
        return Err(MoveError::Unavailable { shard, reason });
    }
    let mut known = map.ranges_in(open.first, open.last);
    let mut is_outdated = known.any(|range| range.epoch >= open.epoch || range.owner == shard);
    if has(Mutant::OfferEpochUnchecked) {
        is_outdated = false;
    }
    if is_outdated {
        return Err(MoveError::Stale(shard));
    }
    if definitions != shards::definitions_digest(core) {
        return Err(MoveError::Definitions(open.peer, shard));
    }
    // The copy from an aborted attempt counts until it is freed, and a snapshot may still hold it.
    let may_shrink = core.lazy_free.pending_count() > 0 || capture::is_running(&core.group);
    let needed = eviction::counted_bytes(core).saturating_add(bytes);
    let lacks_room = (1..needed).contains(&core.config.maxmemory)
        || process_memory::lacks_room_for_data(core, bytes);
    if bytes > 0 && lacks_room {
        let reason = "it has no room below its maxmemory until it has freed old keys";
        return Err(match may_shrink {
            true => MoveError::Unavailable { shard, reason },
            false => MoveError::Memory { shard, bytes },
        });
    }
    Ok(())
}

/// Stages piece `number` of move `id`. After a failure no further piece is accepted.
///
/// # Errors
/// It is not the piece that this leader waits for, or its check fails.
pub(crate) fn receive(
    core: &mut Core,
    (id, number): (u64, u64),
    piece: (&[u8], &[u8]),
) -> Result<(), MoveError> {
    let open = open_as(core, Side::Expecting, id).ok_or(MoveError::LeaderChanged)?;
    let incoming = &mut core.features.shards.moves.incoming;
    let awaited = incoming.take_if(|next| *next == (id, number));
    awaited.ok_or(MoveError::LeaderChanged)?;
    check_writable(core)?;
    let shard = slot_map(core).ok_or(MoveError::Malformed)?.shard;
    log_space::check_size(core, piece.0.len())
        .map_err(|reason| MoveError::Unavailable { shard, reason })?;
    let (mut engine, table) = core.group.engine_with_replay_table();
    transfer::stage(&mut engine, table, open.slots(), piece)
        .inspect_err(|error| warn!(source = open.peer, %error, "cannot stage moving keys"))?;
    core.features.shards.moves.incoming = Some((id, number + 1));
    core.features.shards.moves.staged_digest = None;
    core.features.shards.moves.counts.received_bytes += piece.0.len() as u64;
    Ok(())
}

/// Logs TAKE for a move whose GIVE has committed. If that move is no longer expected, it has been
/// taken already.
pub(crate) fn take(core: &mut Core, id: u64, time_ms: i64) {
    let Some(open) = open_as(core, Side::Expecting, id) else {
        return;
    };
    // Only SHARD FORGET and SHARD CLAIM can overtake a move that was given.
    if is_stale(core, open) {
        return discard(core, id);
    }
    // A key that the source has seen expire must not come back.
    core.group.clock_mut().advance_to(time_ms);
    core.group.update_time();
    core.features.shards.moves.incoming = None;
    Rare::SlotMoveTaken.note();
    log(core, Step::Take, OpenMove { time_ms, ..open });
}

/// Logs DROP for an aborted move, if it is still expected.
pub(crate) fn discard(core: &mut Core, id: u64) {
    if let Some(open) = open_as(core, Side::Expecting, id) {
        core.features.shards.moves.incoming = None;
        Rare::SlotMoveDropped.note();
        log(core, Step::Drop, open);
    }
}

fn is_stale(core: &Core, open: OpenMove) -> bool {
    if has(Mutant::OfferEpochUnchecked) {
        return false;
    }
    is_overtaken(core, open, open.epoch)
}

/// After a pause, asks the source for the outcome and acts on it.
pub(super) async fn ask(shared: &Shared, open: OpenMove) {
    tokio::time::sleep(ASK_INTERVAL).await;
    if open_as(&shared.borrow(), Side::Expecting, open.id).is_none() {
        return;
    }
    let is_over = is_stale(&shared.borrow(), open);
    let answer = match is_over {
        true => Ok(Answer::Null),
        false => call(shared, open, &[b"OUTCOME", open.id.to_string().as_bytes()]).await,
    };
    if !writable(shared).await {
        return;
    }
    let core = &mut *shared.borrow_mut();
    if has(Mutant::DropOnTimeout) && answer.is_err() {
        return discard(core, open.id);
    }
    match answer {
        Ok(Answer::Integer(time_ms)) => take(core, open.id, time_ms),
        Ok(answer) if is_over || answer.text() == Some(ABORTED) => discard(core, open.id),
        Ok(_) | Err(_) => {}
    }
}

//! The first stage of a move: the keys as they were when it began. Other threads encode them, and
//! compute the digests with which both shards compare a large key.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_engine::digest::Digest;
use holdfast_engine::error::MoveError;
use holdfast_engine::slots::moves::OpenMove;
use holdfast_engine::slots::transfer::{Copier, KeyToCompare, Piece};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::call;
use crate::node::core::{Core, Shared};
use crate::platform::{allocator, simulation, thread};

/// How many encoded pieces may wait for the link.
const PIECES_WAITING_MAX: usize = 2;
/// How often the source asks for the target's digest.
const ASK_INTERVAL: Duration = Duration::from_millis(2);

/// A digest that another thread computes.
pub(super) type PendingDigest = Arc<OnceLock<Digest>>;

/// On the source: gives each piece of the copy that has begun to `send`.
pub(super) async fn send_all(
    shared: &Shared,
    open: OpenMove,
    send: impl AsyncFn(&Piece) -> Result<(), MoveError>,
) -> Result<(), MoveError> {
    let mut copier = Copier::default();
    loop {
        if !copier.fill(shared.borrow_mut().group.keyspace_mut())? {
            return Ok(());
        }
        let mut memory = allocator::Exemption::of(copier.bytes());
        let (sender, mut pieces) = mpsc::channel(match simulation::is_running() {
            true => Semaphore::MAX_PERMITS,
            false => PIECES_WAITING_MAX,
        });
        let (done, encoded) = oneshot::channel();
        spawn(move || {
            let emit = |piece| {
                sender
                    .try_send(piece)
                    .or_else(|full| sender.blocking_send(full.into_inner()))
            };
            // Both channels close if the move is aborted.
            if let (Ok(completed), memory) = allocator::with_exemption(|| copier.encode(emit)) {
                drop(done.send((copier, completed, memory)));
            }
        })?;
        while let Some(piece) = pieces.recv().await {
            send(&piece).await?;
            memory.cover(|| drop(piece));
        }
        let (returned, completed, encoder_memory) = encoded
            .await
            .expect("a panic on any thread ends the process");
        memory.absorb(encoder_memory);
        copier = returned;
        if let Some(key) = completed {
            compare(shared, open, key).await?;
        }
        shared.borrow_mut().sharding.moves.keys.0 = copier.keys_count();
    }
}

async fn compare(shared: &Shared, open: OpenMove, key: KeyToCompare) -> Result<(), MoveError> {
    let (name, expected) = (key.name().to_vec(), start_digest(key)?);
    let id = open.id.to_string();
    loop {
        let answer = call(shared, open, &[b"DIGEST", id.as_bytes(), &name]).await?;
        match (
            expected.get().map(Digest::to_string),
            answer.text().map(str::to_owned),
        ) {
            (Some(expected), Some(found)) if expected == found => return Ok(()),
            (Some(expected), Some(found)) => return Err(MoveError::Differs { expected, found }),
            _ => tokio::time::sleep(ASK_INTERVAL).await,
        }
    }
}

/// On the target: the digest of the key that the last piece has completed, once it is known.
///
/// # Errors
/// This leader does not receive that move, or lacks the key.
pub(crate) fn staged_digest(
    core: &mut Core,
    id: u64,
    name: &[u8],
) -> Result<Option<Digest>, MoveError> {
    let moves = &mut core.sharding.moves;
    moves
        .incoming
        .filter(|it| it.0 == id)
        .ok_or(MoveError::LeaderChanged)?;
    if moves.staged_digest.is_none() {
        let key = KeyToCompare::staged(core.group.keyspace(), name).ok_or(MoveError::Malformed)?;
        moves.staged_digest = Some(start_digest(key)?);
    }
    Ok(moves
        .staged_digest
        .as_ref()
        .and_then(|it| it.get().copied()))
}

fn start_digest(key: KeyToCompare) -> Result<PendingDigest, MoveError> {
    let digest = PendingDigest::default();
    let result = Arc::clone(&digest);
    spawn(move || {
        result.get_or_init(|| key.digest());
    })?;
    Ok(digest)
}

fn spawn(work: impl FnOnce() + Send + 'static) -> Result<(), MoveError> {
    thread::spawn("slot-copy", work).map_err(|error| MoveError::Thread(error.to_string()))
}

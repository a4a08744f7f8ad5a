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
use crate::platform::allocator::{self, Exemption};
use crate::platform::{simulation, thread};

/// How many encoded pieces may wait behind the next one to be sent.
const PIECES_WAITING_MAX: usize = 1;
/// A piece of up to this size is sent while the next portion is encoded. Larger ones would add up in memory.
const OVERLAPPED_BYTES_MAX: usize = 1 << 20;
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
    let mut next = Encoding::start(shared, Copier::default())?;
    while let Some(mut encoding) = next.take() {
        let mut last = None;
        while let Some(piece) = encoding.pieces.recv().await {
            if let Some(earlier) = last.replace(piece) {
                send(&earlier).await?;
                encoding.memory.cover(|| drop(earlier));
            }
        }
        let (copier, completed, encoder_memory) = encoding
            .result
            .await
            .expect("a panic on any thread ends the process");
        encoding.memory.absorb(encoder_memory);
        let keys_count = copier.keys_count();
        let may_overlap =
            completed.is_none() && last.iter().all(|it| it.body.len() <= OVERLAPPED_BYTES_MAX);
        let finish = async {
            if let Some(piece) = last {
                send(&piece).await?;
                encoding.memory.cover(|| drop(piece));
            }
            match completed {
                Some(key) => compare(shared, open, key).await,
                None => Ok(()),
            }
        };
        if may_overlap {
            next = Encoding::start(shared, copier)?;
            finish.await?;
        } else {
            finish.await?;
            next = Encoding::start(shared, copier)?;
        }
        shared.borrow_mut().features.shards.moves.keys.0 = keys_count;
    }
    Ok(())
}

/// A portion of the copy that another thread encodes.
struct Encoding {
    pieces: mpsc::Receiver<Piece>,
    result: oneshot::Receiver<(Copier, Option<KeyToCompare>, Exemption)>,
    memory: Exemption,
}

impl Encoding {
    /// `None` once the copy is complete.
    fn start(shared: &Shared, mut copier: Copier) -> Result<Option<Self>, MoveError> {
        if !copier.fill(shared.borrow_mut().group.keyspace_mut())? {
            return Ok(None);
        }
        let memory = Exemption::of(copier.bytes());
        let (sender, pieces) = mpsc::channel(match simulation::is_running() {
            true => Semaphore::MAX_PERMITS,
            false => PIECES_WAITING_MAX,
        });
        let (done, result) = oneshot::channel();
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
        Ok(Some(Self {
            pieces,
            result,
            memory,
        }))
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
    let moves = &mut core.features.shards.moves;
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

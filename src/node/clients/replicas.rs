//! Feeds Redis replicas with snapshot files and effects. Their state is in `client::replicas`.

use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tracing::warn;

use crate::client::replicas::{self, Chunk};
use crate::client::session::{Closing, SessionId};
use crate::node::core::{Core, Shared};

/// A snapshot file is read and sent in chunks of this size.
const FILE_CHUNK_BYTES: usize = 256 * 1024;
/// How long the transfer pauses when the replica is slower than the disk.
const PAUSE: Duration = Duration::from_millis(2);

/// Streams the effects since the last call. Call it at the end of every command, transaction or
/// script, and before a batch is sealed.
pub(crate) fn feed(core: &mut Core) {
    if core.clients.replicas().sessions().is_empty() {
        core.shard.replication_mut().effects.skip_unit();
        return;
    }
    let engine = core.shard.engine();
    let (database, effects) = engine.effects.take_unit();
    // An effect that marks no key as dirty (FLUSHALL without keys) must still commit first.
    let required_seq = if effects.is_empty() {
        engine.keyspace.dirty.need_of_all()
    } else {
        engine.keyspace.dirty.filling()
    };
    let bytes = &core.clients.replicas_mut().encode(database, effects);
    if !bytes.is_empty() {
        broadcast(
            core,
            &Chunk {
                bytes,
                required_seq,
            },
        );
    }
}

/// Pings the replicas every `repl-ping-replica-period`. Called by the cron task.
pub(crate) fn ping_if_due(core: &mut Core) {
    let period = Duration::from_secs(core.config.redis_replication.ping_seconds);
    if let Some(bytes) = &core.clients.replicas_mut().ping_if_due(period) {
        let required_seq = core.shard.keyspace().dirty.need_of_all();
        broadcast(
            core,
            &Chunk {
                bytes,
                required_seq,
            },
        );
        core.clients.wake_pending();
    }
}

fn broadcast(core: &mut Core, chunk: &Chunk<'_>) {
    let backlog_bytes_max = core.config.output_limits.replica.hard_bytes;
    replicas::broadcast(
        &mut core.clients,
        chunk,
        core.shard.committed(),
        backlog_bytes_max,
    );
}

/// Sends a snapshot file to a replica, and then puts the replica online.
pub(crate) async fn send_snapshot(shared: Shared, id: SessionId, path: PathBuf) {
    if let Err(error) = send_file(&shared, id, path.clone()).await {
        warn!(path = %path.display(), %error, "cannot send the snapshot to a replica");
        if let Some(session) = shared.borrow_mut().clients.sessions_mut().get_mut(id) {
            session.close_now();
        }
    }
}

async fn send_file(shared: &Shared, id: SessionId, path: PathBuf) -> io::Result<()> {
    let (mut file, size) = spawn_blocking(move || {
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        io::Result::Ok((file, size))
    })
    .await??;
    let mut left = size;
    let mut chunk = format!("${size}\r\n").into_bytes();
    loop {
        if !send_file_chunk(shared, id, &chunk).await {
            return Ok(());
        }
        if left == 0 {
            break;
        }
        let count = left.min(FILE_CHUNK_BYTES as u64);
        (file, chunk) = spawn_blocking(move || {
            let mut chunk = vec![0; usize::try_from(count).unwrap_or(FILE_CHUNK_BYTES)];
            file.read_exact(&mut chunk)?;
            io::Result::Ok((file, chunk))
        })
        .await??;
        left -= count;
    }
    let core = &mut *shared.borrow_mut();
    replicas::on_snapshot_sent(&mut core.clients, id, core.shard.committed());
    Ok(())
}

/// Queues a chunk of the file and waits until the replica can take another. Returns `false` if the
/// replica has disconnected.
async fn send_file_chunk(shared: &Shared, id: SessionId, bytes: &[u8]) -> bool {
    let mut unsent = Some(Chunk {
        bytes,
        required_seq: 0,
    });
    loop {
        {
            let core = &mut *shared.borrow_mut();
            let session = core.clients.sessions_mut().get_mut(id);
            let Some(session) = session.filter(|session| session.closing == Closing::No) else {
                return false;
            };
            if let Some(chunk) = unsent.take() {
                replicas::enqueue(session, &chunk, core.shard.committed());
                session.wake();
            }
            if session.out.len() < FILE_CHUNK_BYTES {
                return true;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

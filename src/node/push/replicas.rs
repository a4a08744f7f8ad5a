//! Feeds Redis replicas with snapshot files and effects. Their state is in `client::replicas`.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_config::{ExportTarget, ReplicaFormat};
use holdfast_engine::Keyspace;
use holdfast_engine::saved::Beyond;
use holdfast_engine::settings::PRIMARY_LOGIN;
use holdfast_engine::values::encodings::Encodings;
use tokio::task::{spawn_blocking, spawn_local};
use tracing::warn;

use crate::client::replicas::delivery::{self, Chunk};
use crate::client::replicas::options::{SentState, StreamFormat};
use crate::client::replicas::uploads::NeedsFullSync;
use crate::client::session::{Closing, SessionId};
use crate::node::core::{Core, Shared};
use crate::node::{features, files};
use crate::platform::file_thread::Owned;
use crate::raft_group::clock;
use crate::storage::export::{convert, secrets, volumes};
use crate::storage::losses::Losses;

/// A snapshot file is read and sent in chunks of this size.
const FILE_CHUNK_BYTES: usize = 256 * 1024;
/// How long the transfer pauses when the replica is slower than the disk.
const PAUSE: Duration = Duration::from_millis(2);

/// Why a replica is refused.
pub(crate) const LOSSY_FORMAT: &str = "the replica's format cannot hold all data; \
    correct holdfast-replica-format, or accept the loss with holdfast-replica-allow-loss";

/// Why a Holdfast or a backup tool is refused. A Redis follows without the volumes.
pub(crate) const LOSES_VOLUMES: &str = "a ledger has old entries in volumes, which replication cannot carry; \
    use HOLDFAST EXPORT or a backup, or accept the loss with holdfast-replica-allow-loss";

/// Asks a replica for its offset. Redis does not count this command in its answer.
pub(crate) const GETACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// Streams the effects since the last call. Call it at the end of every command, transaction or
/// script, and before a batch is sealed.
pub(crate) fn feed(core: &mut Core) {
    if core.clients.replicas().sessions().is_empty() {
        let effects = &mut core.group.replication_mut().effects;
        effects.skip_unit();
        effects.set_has_replicas(false);
        return;
    }
    // The effects of a suspended script may still be dropped.
    if core.execution.outer_scope().is_some() || core.execution.limits().is_open() {
        return;
    }
    let buffer_bytes_max = core.config.output_limits.replica.hard_bytes;
    let engine = core.group.engine();
    let (database, effects) = engine.effects.take_unit();
    // An effect that marks no key as dirty (FLUSHALL without keys) must still commit first.
    let required_seq = if effects.is_empty() {
        engine.keyspace.dirty.need_of_all()
    } else {
        engine.keyspace.dirty.filling()
    };
    let chunks =
        core.clients
            .replicas_mut()
            .encode(engine.keyspace, database, effects, buffer_bytes_max);
    disconnect_incomplete(core);
    match chunks {
        Ok(chunks) => broadcast(core, &chunks, required_seq),
        Err(NeedsFullSync) => delivery::force_full_sync(&mut core.clients),
    }
}

/// Whether a replica would lack entries of a ledger.
pub(crate) fn has_volumes(core: &Core) -> bool {
    let mut lists = core.group.keyspace().volume_lists();
    lists.any(|(_, key)| volumes::ledger_listed_by(key).is_some())
}

/// Disconnects the replicas whose format cannot hold some data, unless the user allows that loss.
/// They keep a complete, earlier state, and report that their link is down.
fn disconnect_incomplete(core: &mut Core) {
    if core.config.replica_allows_loss {
        return;
    }
    for id in core.clients.replicas_mut().refuse_incomplete() {
        if let Some(session) = core.clients.sessions_mut().get_mut(id) {
            warn!(address = %session.address(), "disconnecting a replica: {LOSSY_FORMAT}");
            session.close_now();
        }
    }
}

/// Pings the replicas every `repl-ping-replica-period`, and keeps those alive that wait for their
/// snapshot. Called by the cron task.
pub(crate) fn ping_if_due(core: &mut Core) {
    delivery::keep_waiting_alive(&mut core.clients, core.group.committed());
    // The replica takes over at the offset that it is told.
    if features::is_handing_over_to_replica(core) {
        return;
    }
    let period = Duration::from_secs(core.config.redis_replication.ping_seconds);
    let chunks = core.clients.replicas_mut().ping_if_due(period);
    if !chunks.is_empty() {
        let required_seq = core.group.keyspace().dirty.need_of_all();
        broadcast(core, &chunks, required_seq);
        core.clients.wake_pending();
    }
}

/// Sends [`GETACK`] to all replicas.
pub(crate) fn request_acknowledgements(core: &mut Core) {
    let chunks = core.clients.replicas_mut().append_to_all(GETACK);
    broadcast(core, &chunks, core.group.keyspace().dirty.need_of_all());
    core.clients.wake_pending();
}

fn broadcast(core: &mut Core, chunks: &[(StreamFormat, Bytes)], required_seq: u64) {
    let backlog_bytes_max = core.config.output_limits.replica.hard_bytes;
    let committed = core.group.committed();
    for (format, bytes) in chunks {
        let chunk = Chunk {
            bytes,
            required_seq,
        };
        delivery::broadcast(
            &mut core.clients,
            *format,
            &chunk,
            committed,
            backlog_bytes_max,
        );
    }
}

/// Repeats the full syncs in both directions if the wall clock has stepped. Their expiry times were
/// translated by the old one.
pub(crate) fn resync_after_clock_step(core: &mut Core) {
    if features::is_loading_import(core) {
        return;
    }
    let keyspace = core.group.keyspace();
    // Only a logged record reaches a snapshot.
    let (record, now_ms) = (keyspace.clock_records.last(), keyspace.now_ms());
    let before = std::mem::replace(&mut core.clients.replicas_mut().clock, record);
    if clock::is_step(before, record, now_ms) {
        core.clients.close_replicas();
        if core.has_primary() {
            features::restart_primary_link(core);
        }
    }
}

/// A saved snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) path: PathBuf,
    /// The data in it that Redis 7.0 lacks.
    pub(crate) beyond_stock: Losses,
}

/// Sends a snapshot to the replicas of one format, and then puts them online.
pub(crate) async fn send_snapshot(
    shared: Shared,
    snapshot: Snapshot,
    format: StreamFormat,
    receivers: Vec<SessionId>,
) {
    let (path, encodings) = (
        snapshot.path.clone(),
        shared.borrow().group.keyspace().encodings,
    );
    let times = times_of_snapshot(shared.borrow().group.keyspace());
    let thread = files::thread(&shared.borrow()).clone();
    let settings = shared.borrow().group.keyspace().settings.clone();
    let dir = shared.borrow().config.dir.clone();
    let open = move || {
        let (mut file, losses_count) = open_as(snapshot, times, format, &encodings)?;
        // A setting stays listed after its removal, which the snapshot may precede.
        if PRIMARY_LOGIN
            .iter()
            .any(|it| settings.get(it.as_bytes()).is_some())
        {
            file = secrets::without_primary_login(file, &dir)?;
        }
        let size = file.metadata()?.len();
        // Closing it may delete it.
        io::Result::Ok((Arc::new(thread.own(file)), size, losses_count))
    };
    let opened = spawn_blocking(open).await;
    let opened = opened.unwrap_or_else(|error| Err(error.into()));
    for id in receivers {
        let (shared, path) = (Rc::clone(&shared), path.clone());
        match &opened {
            Ok((file, size, losses_count)) => {
                if *losses_count > 0 {
                    let core = &mut *shared.borrow_mut();
                    core.clients.replicas_mut().note_incomplete(id);
                    disconnect_incomplete(core);
                    if !core.config.replica_allows_loss {
                        continue;
                    }
                }
                let (file, size) = (Arc::clone(file), *size);
                spawn_local(async move {
                    if let Err(error) = send_file(&shared, id, file, size).await {
                        disconnect(&shared, id, &path, &error);
                    }
                });
            }
            Err(error) => disconnect(&shared, id, &path, error),
        }
    }
}

/// The clock by which a snapshot's keys expire.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Times {
    Wall,
    /// The log's time, which differs.
    Log,
}

fn times_of_snapshot(keyspace: &Keyspace) -> Times {
    match keyspace.clock_records.last().differs_at(keyspace.now_ms()) {
        true => Times::Log,
        false => Times::Wall,
    }
}

/// Opens a snapshot, or a converted copy if the replica would refuse, miss or misread a part of it.
/// Also returns how many keys the replica will not get whole.
fn open_as(
    snapshot: Snapshot,
    times: Times,
    format: StreamFormat,
    encodings: &Encodings,
) -> io::Result<(File, u64)> {
    let Snapshot { path, beyond_stock } = snapshot;
    // A Holdfast reads the clock records itself.
    let is_misread = times == Times::Log && format.state != SentState::All;
    let target = match format.data {
        ReplicaFormat::For(target) if is_misread || beyond_stock.count() > 0 => target,
        // As for `redis-cli --rdb`. The file may go to Redis, and must still hold everything.
        ReplicaFormat::Native if is_misread => {
            let target = match beyond_stock.count() {
                0 => ExportTarget::Redis7_0,
                _ if beyond_stock.has(Beyond::MemberDeadlines)
                    || beyond_stock.has(Beyond::Blessing) =>
                {
                    ExportTarget::Redis8_12
                }
                _ => ExportTarget::Redis8_8,
            };
            let file = convert::for_backup(&path, encodings, target).map_err(io::Error::other)?;
            return Ok((file, 0));
        }
        _ => return Ok((File::open(path)?, 0)),
    };
    let modules = [Beyond::Bloom, Beyond::TimeSeries, Beyond::Json];
    let has_modules = modules.into_iter().any(|it| beyond_stock.has(it));
    let (file, losses) = if target == ExportTarget::Redis7_0 && !has_modules && !is_misread {
        // Redis 7.0 skips the auxiliary fields that hold the TTLs of elements, and blessings.
        (File::open(path)?, beyond_stock)
    } else {
        convert::for_replica(&path, encodings, target, format.missing).map_err(io::Error::other)?
    };
    if losses.count() > 0 {
        warn!(
            format = target.name(),
            losses = losses.in_one_line(),
            "a replica's full sync lacks data that its format cannot hold; see holdfast-replica-format"
        );
    }
    Ok((file, losses.count()))
}

fn disconnect(shared: &Shared, id: SessionId, path: &Path, error: &io::Error) {
    warn!(path = %path.display(), %error, "cannot send the snapshot to a replica");
    if let Some(session) = shared.borrow_mut().clients.sessions_mut().get_mut(id) {
        session.close_now();
    }
}

async fn send_file(
    shared: &Shared,
    id: SessionId,
    file: Arc<Owned<File>>,
    size: u64,
) -> io::Result<()> {
    delivery::on_transfer_started(&mut shared.borrow_mut().clients, id);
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
        let (file, offset) = (Arc::clone(&file), size - left);
        chunk = spawn_blocking(move || {
            let mut chunk = vec![0; usize::try_from(count).unwrap_or(FILE_CHUNK_BYTES)];
            file.read_exact_at(&mut chunk, offset).map(|()| chunk)
        })
        .await??;
        left -= count;
    }
    let core = &mut *shared.borrow_mut();
    delivery::on_snapshot_sent(&mut core.clients, id, core.group.committed());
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
                delivery::enqueue(session, &chunk, core.group.committed());
                session.wake();
            }
            if session.out.len() < FILE_CHUNK_BYTES {
                return true;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

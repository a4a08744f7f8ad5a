//! Copies the keyspace to the snapshot writer thread without a fork, in steps between commands.
//!
//! A capture starts at a batch boundary, so it equals the log up to one batch. Nothing is written
//! until that batch has committed and its log position is known. If leadership changes before
//! that, the capture is aborted.
//!
//! A step takes [`STEP_TIME_MAX`] plus one chunk of keys at most. The unwritten backlog stays near
//! [`Config::buffer_bytes`], except for keys that commands change: their old values cannot wait.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use holdfast_config::Config;
use holdfast_engine::captured::CapturedKeys;
use holdfast_engine::keyspace::Walk;
use holdfast_formats::rdb::Compression;
use tracing::info;

use super::disk_space::DataSize;
use super::log_written_bytes;
use crate::platform::anchor::Anchor;
use crate::platform::{clock, simulation, thread};
use crate::raft_group::RaftGroup;
use crate::storage::history::History;
use crate::storage::snapshot::aux_fields::AuxFields;
use crate::storage::snapshot_writer;
use crate::storage::snapshot_writer::{Job, Message, Progress, SaveError};

/// How long one step captures keys before clients are served again.
const STEP_TIME_MAX: Duration = Duration::from_micros(100);
/// The keys captured between two clock reads.
const KEYS_PER_CHUNK: usize = 64;
/// A hash, set or sorted set of this many elements is captured in pieces.
const LARGE_LEN_MIN: usize = 4096;

/// The snapshot in progress.
#[derive(Debug)]
pub(super) struct Capture {
    /// The channel to the writer thread, until every key is sent or the capture is aborted.
    writer: Option<Sender<Message>>,
    /// Buffers that the writer has emptied, for reuse.
    empty_buffers: Receiver<CapturedKeys>,
    progress: Arc<Progress>,
    /// The capture pauses while this much waits to be written.
    backlog_bytes_max: usize,
    /// The last batch that the snapshot contains, until that batch has committed.
    uncommitted_seq: Option<u64>,
    term: u64,
    pub(super) start: StartingPoint,
}

/// The counters of the group when a capture started.
#[derive(Clone, Copy, Debug)]
pub(super) struct StartingPoint {
    pub(super) changes_count: u64,
    pub(super) log_bytes: u64,
    pub(super) data: DataSize,
}

/// What follows a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Take the next step once the ready clients have been served.
    Continue,
    /// Take the next step after a pause.
    Pause,
    /// Every key has been sent to the writer.
    Complete,
    /// There is no capture, or it was aborted.
    Stopped,
}

impl Capture {
    /// The keys written so far, and the total.
    pub(super) fn keys_progress(&self) -> (u64, u64) {
        let written = self.progress.keys_written.load(Ordering::Acquire);
        (written, self.start.data.keys_count)
    }

    pub(super) fn bytes_written(&self) -> u64 {
        self.progress.bytes_written.load(Ordering::Relaxed)
    }
}

/// Whether a requested snapshot can start now.
pub(crate) fn can_start(group: &RaftGroup) -> bool {
    group.snapshots.is_requested && group.replication.is_at_boundary()
}

/// Whether a snapshot has started and not ended.
pub(crate) const fn is_running(group: &RaftGroup) -> bool {
    group.snapshots.capture.is_some()
}

/// Starts the requested snapshot and its writer thread. Unless `dump_file` is empty, it becomes a
/// second name of the finished file.
///
/// # Errors
/// The thread cannot be started.
pub(crate) fn start(
    group: &mut RaftGroup,
    config: &Config,
    dump_file: String,
    data: DataSize,
) -> io::Result<()> {
    assert!(
        group.replication.effects.is_empty(),
        "a snapshot would hold {} bytes of effects that are in no batch",
        group.replication.effects.bytes()
    );
    group.snapshots.is_requested = false;
    let sizes = group.keyspace.begin_capture(LARGE_LEN_MIN);
    let progress = Arc::new(Progress {
        history: group.snapshots.history.clone(),
        ..Progress::default()
    });
    // One spare buffer is enough, and more would only hold memory.
    let (written, empty_buffers) = mpsc::sync_channel(1);
    let job = Job {
        dir: config.dir.clone(),
        dump_file,
        compression: if config.rdb_compression {
            Compression::Lzf
        } else {
            Compression::None
        },
        encodings: group.keyspace.encodings,
        aux: AuxFields {
            backup: group.snapshots.backup.take(),
            ..AuxFields::of(&group.keyspace)
        },
        volumes: group.volumes().clone(),
        unwritten: group.keyspace.volumes.to_write().cloned().collect(),
        sizes,
        progress: Arc::clone(&progress),
        written,
    };
    job.volumes
        .begin_snapshot([&job.aux.volumes, &job.aux.gaps], &group.keyspace.volumes);
    let (sender, messages) = mpsc::channel();
    if let Err(error) = start_writer(group, job, messages) {
        group.keyspace.end_capture();
        return Err(error);
    }
    group.snapshots.capture = Some(Capture {
        writer: Some(sender),
        empty_buffers,
        progress,
        backlog_bytes_max: config.buffer_bytes(),
        uncommitted_seq: Some(group.replication.executed_seq(&group.keyspace)),
        term: group.replication.term(),
        start: StartingPoint {
            changes_count: group.keyspace.changes_count,
            log_bytes: log_written_bytes(group),
            data,
        },
    });
    info!(keys = data.keys_count, "snapshot started");
    fix_position(group);
    group.snapshots.started.notify_one();
    Ok(())
}

fn start_writer(group: &RaftGroup, job: Job, messages: Receiver<Message>) -> io::Result<()> {
    let results = group.snapshots.results.sender();
    #[cfg(feature = "simulation")]
    if simulation::is_running() {
        tokio::task::spawn_local(super::simulated::write(job, messages, results));
        return Ok(());
    }
    let (history, anchor) = (
        group.snapshots.history.clone(),
        group.snapshots.anchor.clone(),
    );
    // Nobody receives the result once the process is exiting.
    thread::spawn("snapshot", move || {
        history.iter().for_each(History::make_room);
        anchor.iter().for_each(Anchor::stop_if_replaced);
        let result = snapshot_writer::run(&job, &messages);
        if result.as_ref().is_err_and(SaveError::is_disk_full) {
            // Some file systems report a full disk only at a sync.
            if let Some(history) = &history {
                history.give_way();
            }
        }
        drop(results.send(result));
    })
}

/// Tells the writer the snapshot's log position once its last batch has committed. Call it after
/// every Raft event: the position is that of the last applied entry.
pub(crate) fn fix_position(group: &mut RaftGroup) {
    let Some(capture) = &mut group.snapshots.capture else {
        return;
    };
    let Some(seq) = capture.uncommitted_seq else {
        return;
    };
    if group.replication.term() != capture.term {
        return abort(group);
    }
    if !group.replication.is_applied_through(seq) {
        return;
    }
    let Some(position) = group
        .replication
        .log_position(group.keyspace.encodings.seed.0)
    else {
        return abort(group);
    };
    capture.uncommitted_seq = None;
    if let Some(writer) = &capture.writer {
        // A writer that has failed reports its error itself.
        drop(writer.send(Message::Begin(position)));
    }
}

/// Aborts the capture if it may hold effects that the log will not commit.
pub(crate) fn abort_if_uncommitted(group: &mut RaftGroup) {
    let capture = group.snapshots.capture.as_ref();
    if capture.is_some_and(|capture| capture.uncommitted_seq.is_some()) {
        abort(group);
    }
}

/// Aborts the capture. The writer thread sees its channel close, and reports the failure.
pub(crate) fn abort(group: &mut RaftGroup) {
    group.keyspace.end_capture();
    if let Some(capture) = &mut group.snapshots.capture {
        capture.writer = None;
        capture.uncommitted_seq = None;
    }
}

/// Like [`abort`], and also stops a writer that has been sent every key.
pub(crate) fn cancel(group: &mut RaftGroup) {
    if let Some(capture) = &group.snapshots.capture {
        capture.progress.is_cancelled.store(true, Ordering::Relaxed);
    }
    abort(group);
}

/// The bytes of captured keys that wait to be written.
pub(crate) fn backlog_bytes(group: &RaftGroup) -> usize {
    let sent = group.snapshots.capture.as_ref().map_or(0, |capture| {
        capture.progress.backlog_bytes.load(Ordering::Relaxed)
    });
    group.keyspace.captured_bytes() + group.keyspace.uncaptured_pieces_bytes() + sent
}

/// Changes the writer's rate limit. It may have much left to write after the last [`step`].
pub(crate) fn set_rate(group: &RaftGroup, rate_bytes_max: u64) {
    if let Some(capture) = &group.snapshots.capture {
        let rate = &capture.progress.rate_bytes_max;
        rate.store(rate_bytes_max, Ordering::Relaxed);
    }
}

/// Captures some keys and sends them to the writer, which writes at most `rate_bytes_max` a second.
pub(crate) fn step(group: &mut RaftGroup, rate_bytes_max: u64) -> Step {
    set_rate(group, rate_bytes_max);
    let Some(capture) = &mut group.snapshots.capture else {
        return Step::Stopped;
    };
    let Some(writer) = &capture.writer else {
        return Step::Stopped;
    };
    let (keyspace, progress) = (&mut group.keyspace, &capture.progress);
    let backlog_bytes = progress.backlog_bytes.load(Ordering::Acquire);
    let mut walk = Walk::Underway;
    if simulation::is_running() {
        // Simulated time stands still during a step, and commands must run between two keys.
        walk = keyspace.walk_capture(1);
    } else if backlog_bytes + keyspace.captured_bytes() < capture.backlog_bytes_max {
        let (started, cpu_time) = (clock::now(), thread_cpu_time());
        while walk == Walk::Underway && clock::elapsed(started) < STEP_TIME_MAX {
            walk = keyspace.walk_capture(KEYS_PER_CHUNK);
        }
        let longest = &mut group.snapshots.facts.longest_step;
        *longest = (*longest).max(thread_cpu_time().saturating_sub(cpu_time));
    }
    if capture.uncommitted_seq.is_some() {
        return Step::Pause;
    }
    let keys = keyspace.take_captured(capture.empty_buffers.try_recv().unwrap_or_default());
    let keys = (!keys.is_empty()).then(|| (keys.bytes(), Message::Keys(keys)));
    let piece = match walk {
        Walk::Done => keyspace
            .capture_piece()
            .map(|it| (it.bytes(), Message::Piece(it))),
        Walk::Underway => None,
    };
    let is_complete = walk == Walk::Done && piece.is_none();
    for (bytes, message) in keys.into_iter().chain(piece) {
        progress.backlog_bytes.fetch_add(bytes, Ordering::AcqRel);
        if writer.send(message).is_err() {
            // The writer has failed, and reports its error itself.
            abort(group);
            return Step::Stopped;
        }
    }
    if is_complete {
        let end = keyspace.end_capture();
        let keys_count = end.map_or(0, |end| end.keys_count + end.missed_count) as u64;
        drop(writer.send(Message::End { keys_count }));
        capture.writer = None;
        Step::Complete
    } else if backlog_bytes < capture.backlog_bytes_max && !simulation::is_running() {
        Step::Continue
    } else {
        Step::Pause
    }
}

fn thread_cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::try_from(time).unwrap_or_default()
}

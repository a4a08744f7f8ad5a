//! Loads this node's snapshot on another thread at startup, and accepts snapshots from the leader.
//!
//! The keyspace is replaced only after the whole file has been read and verified, so a damaged
//! snapshot never leaves the node with a part of its data.

use std::path::PathBuf;
use std::sync::Arc;

use holdfast_engine::Keyspace;
use holdfast_engine::keyspace::Replacement;
use holdfast_raft::InstallTicket;
use tokio::sync::oneshot;
use tracing::{error, info};

use crate::node::access::users;
use crate::node::core::Shared;
use crate::node::routing::step_down;
use crate::node::settings;
use crate::platform::thread;
use crate::raft_group::loading::{self, Loading};
use crate::storage::identity::Owner;
use crate::storage::snapshot::InstallError;
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot::position::LogPosition;
use crate::storage::snapshot::reader::{self, ReadMode};

type Loaded = Result<(Replacement, LogPosition), InstallError>;

/// The load of this node's own snapshot. It begins before the log is opened, so that reading the
/// snapshot and verifying the log overlap.
#[derive(Debug)]
pub(crate) struct StartupLoad {
    pub(crate) generation: Generation,
    state: Loading,
    result: oneshot::Receiver<Loaded>,
}

impl StartupLoad {
    /// Starts to read the data for `keyspace`.
    pub(crate) fn begin(generation: Generation, keyspace: &Keyspace, owner: Owner) -> Self {
        let (sender, result) = oneshot::channel();
        let (encodings, empty) = (keyspace.encodings, keyspace.replacement());
        let state = Loading::default();
        let (path, progress) = (generation.path.clone(), Arc::clone(&state.progress));
        info!(path = %path.display(), "loading the snapshot");
        let spawned = thread::spawn("loader", move || {
            let loaded = reader::load(&path, ReadMode::Start, &encodings, owner, &progress, empty);
            // Startup may have been abandoned meanwhile.
            drop(sender.send(loaded));
        });
        // If the thread cannot start, the sender is dropped, which `at_startup` reports.
        drop(spawned);
        Self {
            generation,
            state,
            result,
        }
    }

    /// Waits for the load and frees its data, so that another load has the memory.
    pub(crate) fn discard(self) {
        drop(self.result.blocking_recv());
    }
}

/// Installs this node's own snapshot. Returns whether startup can continue.
pub(crate) async fn at_startup(shared: &Shared, startup: StartupLoad) -> bool {
    *shared.borrow_mut().group.loading_mut() = startup.state;
    let loaded = startup.result.await.unwrap_or_else(|_| {
        let failed = std::io::Error::other("cannot run the thread that reads it");
        Err(InstallError::Io(failed))
    });
    let core = &mut *shared.borrow_mut();
    match loaded {
        Ok((data, position)) => {
            loading::install(&mut core.group, data, &position, startup.generation);
            users::sync_users(core);
            settings::sync(core);
            true
        }
        Err(error) => {
            core.group.loading_mut().failure = Some(error);
            core.process
                .request_shutdown(1, "the snapshot cannot be read");
            false
        }
    }
}

/// Makes a snapshot from the leader this node's newest, and begins a reload. The transport has
/// verified the file, so Raft need not wait for the load: a restart would load it too.
pub(crate) async fn from_leader(shared: &Shared, index: u64, path: PathBuf, ticket: InstallTicket) {
    let dir = shared.borrow().config.dir.clone();
    let owner = shared.borrow().group.replication().owner();
    let seed = shared.borrow().group.keyspace().encodings.seed;
    let adopted = thread::run("loader", move || {
        let received = Generation { index, path };
        let position = files::position_of(&received)?;
        position.check_origin(owner, seed)?;
        let file_bytes = received.path.metadata()?.len();
        Ok((
            position,
            files::adopt(&dir, &received.path, index)?,
            file_bytes,
        ))
    });
    let adopted = adopted.await.map_err(InstallError::Io).flatten();
    let core = &mut *shared.borrow_mut();
    match adopted {
        Ok((position, generation, file_bytes)) => {
            for trunk in core.clients.trunks().opened() {
                trunk.note_skipped_entries();
            }
            // The snapshot does not say which of this node's batches it contains.
            step_down::end_wait(core);
            loading::begin_install(&mut core.group, &position, generation, file_bytes);
            ticket.done(Ok(()));
        }
        Err(error) => {
            const FAILED: &str = "cannot install the snapshot from the leader";
            let reason = format!("{FAILED}: {error}");
            error!("{reason}");
            core.process.request_shutdown(1, FAILED);
            ticket.done(Err(reason));
        }
    }
}

//! Loads a snapshot on another thread: this node's own at startup, or one that the leader sent.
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

use crate::node::core::Shared;
use crate::node::exec::completion;
use crate::node::settings;
use crate::node::users;
use crate::platform::thread;
use crate::raft_group::loading::{self, Loading};
use crate::storage::identity::Owner;
use crate::storage::snapshot::InstallError;
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot::position::LogPosition;
use crate::storage::snapshot::reader::{self, ReadMode};

type Loaded = Result<(Replacement, LogPosition), InstallError>;

/// A snapshot that another thread is reading.
#[derive(Debug)]
struct Load {
    state: Loading,
    result: oneshot::Receiver<Loaded>,
}

impl Load {
    /// Starts to read the data for `keyspace`.
    fn begin(path: PathBuf, mode: ReadMode, keyspace: &Keyspace, owner: Owner) -> Self {
        let (sender, result) = oneshot::channel();
        let (encodings, empty) = (keyspace.encodings, keyspace.replacement());
        let state = Loading::default();
        let progress = Arc::clone(&state.progress);
        info!(path = %path.display(), "loading the snapshot");
        let spawned = thread::spawn("loader", move || {
            let loaded = reader::load(&path, mode, &encodings, owner, &progress, empty);
            // Startup may have been abandoned meanwhile.
            drop(sender.send(loaded));
        });
        // If the thread cannot start, the sender is dropped, which `finish` reports.
        drop(spawned);
        Self { state, result }
    }

    /// Waits for the data. INFO and the server log show the progress meanwhile.
    async fn finish(self, shared: &Shared) -> Loaded {
        *shared.borrow_mut().group.loading_mut() = self.state;
        self.result.await.unwrap_or_else(|_| {
            let failed = std::io::Error::other("cannot run the thread that reads it");
            Err(InstallError::Io(failed))
        })
    }
}

/// The load of this node's own snapshot. It begins before the log is opened, so that reading the
/// snapshot and verifying the log overlap.
#[derive(Debug)]
pub(crate) struct StartupLoad {
    pub(crate) generation: Generation,
    load: Load,
}

impl StartupLoad {
    pub(crate) fn begin(generation: Generation, keyspace: &Keyspace, owner: Owner) -> Self {
        let load = Load::begin(generation.path.clone(), ReadMode::Start, keyspace, owner);
        Self { generation, load }
    }

    /// Waits for the load and frees its data, so that another load has the memory.
    pub(crate) fn discard(self) {
        drop(self.load.result.blocking_recv());
    }
}

/// Installs this node's own snapshot. Returns whether startup can continue.
pub(crate) async fn at_startup(shared: &Shared, startup: StartupLoad) -> bool {
    let StartupLoad { generation, load } = startup;
    let loaded = load.finish(shared).await;
    let core = &mut *shared.borrow_mut();
    match loaded {
        Ok((data, position)) => {
            loading::install(&mut core.group, data, &position, generation);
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

/// Replaces all data with a snapshot from the leader, whose log no longer reaches back to this
/// follower's position.
pub(crate) async fn from_leader(shared: &Shared, index: u64, path: PathBuf, ticket: InstallTicket) {
    loading::restart(&mut shared.borrow_mut().group);
    completion::propagate(&mut shared.borrow_mut());
    let load = {
        let group = &shared.borrow().group;
        let owner = group.replication().owner();
        Load::begin(path.clone(), ReadMode::Transfer, group.keyspace(), owner)
    };
    let loaded = load.finish(shared).await;
    let core = &mut *shared.borrow_mut();
    let adopted = loaded.and_then(|(data, position)| {
        if position.position.index != index {
            return Err(InstallError::Field("hf-position"));
        }
        let generation = files::adopt(&core.config.dir, &path, index)?;
        Ok((data, position, generation))
    });
    match adopted {
        Ok((data, position, generation)) => {
            loading::install(&mut core.group, data, &position, generation);
            users::sync_users(core);
            settings::sync(core);
            core.group.replication_mut().end_install();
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

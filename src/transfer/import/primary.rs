//! REPLICAOF: an import that goes on. A node alone copies a running Redis or Valkey server, its primary, and executes what that
//! writes, through the log, until REPLICAOF NO ONE: a move without a pause.
//!
//! - `link` speaks Redis's replication protocol, on a thread · `stream` cuts what comes into units
//! - `copying` executes them on the core's thread
//!
//! What always holds: clients write nothing meanwhile; the primary is told only offsets that are durable here; an image takes
//! the place of nothing but a copy, never of what this node has acknowledged to a client.

mod copying;
mod link;
mod stream;

use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Instant;

use holdfast_engine::CommandError;
use holdfast_net::Address;
use tokio::sync::Notify;
use tracing::{error, info};

use crate::node::core::{Core, Shared};
use crate::storage::marker::Mark;

/// What writers are told.
pub(crate) const READ_ONLY: &str = "READONLY You can't write against a read only replica.";
/// What readers are told who must not see old data.
pub(crate) const PRIMARY_DOWN: &str =
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";

/// How the link to the primary stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// There is none.
    #[default]
    Down,
    /// An image is received or loaded.
    Syncing,
    /// Commands come.
    Up,
}

/// What INFO and ROLE tell of the primary.
#[derive(Debug, Default)]
pub(crate) struct Primary {
    pub(crate) link: LinkState,
    /// Up to this byte of its stream all is durable here.
    pub(crate) offset: u64,
    pub(crate) heard_at: Option<Instant>,
    /// Why the link is down.
    pub(crate) error: Option<String>,
    changed: Rc<Notify>,
}

/// Clients may write from now on, so the data are no longer a copy.
pub(crate) fn make_data_own(dir: &Path) -> io::Result<()> {
    Mark::COPY.remove(dir)
}

/// Copies whichever primary the configuration names, until the process ends.
pub(crate) async fn attend(shared: Shared) {
    let changed = Rc::clone(&shared.borrow().primary.changed);
    loop {
        // Biased: nothing of a former primary is executed once REPLICAOF has answered.
        tokio::select! {
            biased;
            () = changed.notified() => {}
            () = copy_until_failure(&shared) => changed.notified().await,
        }
    }
}

async fn copy_until_failure(shared: &Shared) {
    let Err(error) = copying::copy(shared).await else {
        return;
    };
    let mut core = shared.borrow_mut();
    if core.importing {
        error!(%error, "the primary's data were loaded in part only; nothing is served");
        return core.request_shutdown(1, "the import failed");
    }
    error!(%error, "the primary is not copied any more; REPLICAOF begins anew");
    core.primary.link = LinkState::Down;
    core.primary.error = Some(error.to_string());
}

impl Core {
    /// Whether this node is a replica of another server.
    pub(crate) const fn has_primary(&self) -> bool {
        self.config.redis_replication.primary.is_some()
    }

    /// Whether its data may be old, and must not be shown then.
    pub(crate) fn hides_stale_data(&self) -> bool {
        self.has_primary()
            && self.primary.link != LinkState::Up
            && !self.config.redis_replication.serves_stale_data
    }

    /// Follows this server from now on, or none.
    ///
    /// # Errors
    /// This is no node alone, or it is busy with other data; nothing was changed.
    pub(crate) fn set_primary(&mut self, address: Option<Address>) -> Result<(), CommandError> {
        if self.importing {
            return Err(CommandError::Loading);
        }
        if let Some(Address { host, port }) = &address {
            if !self.config.cluster.is_empty() {
                return Err(CommandError::ReplicaOfInCluster);
            }
            if self.transfers.is_importing() {
                return Err(CommandError::TransferUnderway);
            }
            info!(host, port, "this node is a replica now");
            self.fail_blocked(
                "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
            );
        } else {
            make_data_own(&self.config.dir)
                .map_err(|error| CommandError::StillReplica(error.to_string().into()))?;
            info!(offset = self.primary.offset, "this node takes writes now");
        }
        self.config.set_primary(address);
        self.keyspace.hides_only = self.is_fed() || self.pause.is_active();
        let changed = Rc::clone(&self.primary.changed);
        changed.notify_one();
        self.primary = Primary {
            changed,
            ..Primary::default()
        };
        Ok(())
    }
}

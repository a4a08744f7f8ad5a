//! REPLICAOF: a continuous import, for migration without downtime. A single node copies a running
//! Redis or Valkey server, its primary, and executes that server's writes through the log until
//! REPLICAOF NO ONE.
//!
//! - `link`: speaks Redis's replication protocol on a separate thread.
//! - `stream`: splits the replication stream into atomic blocks.
//! - `apply`: executes them on the command thread.
//! - `backoff`: how long to wait before reconnecting.
//!
//! Clients cannot write meanwhile. Only durable offsets are acknowledged to the primary. A full
//! synchronization replaces only replicated data, never writes that this node has acknowledged.

mod apply;
mod backoff;
mod link;
mod stream;

use std::io;
use std::path::Path;
use std::rc::Rc;

use holdfast_engine::CommandError;
use holdfast_net::Address;
use tracing::{error, info};

use crate::node::core::{Core, Shared};
use crate::node::exec::blocking;
use crate::node::transfers::primary::{LinkState, Primary};
use crate::storage::marker::Marker;

/// Records that the data is no longer a mere copy of a primary's, because clients may now write.
pub(crate) fn clear_replica_marker(dir: &Path) -> io::Result<()> {
    Marker::COPY.remove(dir)
}

/// Replicates the configured primary, if any, until the process exits.
pub(crate) async fn run(shared: Shared) {
    let changed = Rc::clone(&shared.borrow().transfers.primary().changed);
    loop {
        // Biased, so that nothing from a former primary is executed after REPLICAOF has replied.
        tokio::select! {
            biased;
            () = changed.notified() => {}
            () = replicate_until_failure(&shared) => changed.notified().await,
        }
    }
}

async fn replicate_until_failure(shared: &Shared) {
    let Err(error) = apply::replicate(shared).await else {
        return;
    };
    let mut core = shared.borrow_mut();
    if core.transfers.is_loading_import() {
        error!(%error, "the primary's data was only partly loaded; exiting");
        return core.process.request_shutdown(1, "the import failed");
    }
    error!(%error, "replication from the primary has stopped; run REPLICAOF to restart it");
    let primary = core.transfers.primary_mut();
    primary.link = LinkState::Down;
    primary.error = Some(error.to_string());
}

/// Sets or clears the primary.
///
/// # Errors
/// The node is in a cluster, an import is running, or the marker cannot be removed. Nothing has
/// changed in that case.
pub(crate) fn set_primary(core: &mut Core, address: Option<Address>) -> Result<(), CommandError> {
    if core.transfers.is_loading_import() {
        return Err(CommandError::Loading);
    }
    if let Some(Address { host, port }) = &address {
        if !core.config.cluster.is_empty() {
            return Err(CommandError::ReplicaOfInCluster);
        }
        if core.transfers.jobs().is_importing() {
            return Err(CommandError::TransferUnderway);
        }
        info!(host, port, "this node is now a replica");
        for id in blocking::waiting_for_data(core) {
            blocking::unblock_with_error(
                core,
                id,
                "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
            );
        }
    } else {
        clear_replica_marker(&core.config.dir)
            .map_err(|error| CommandError::StillReplica(error.to_string().into()))?;
        info!(
            offset = core.transfers.primary().offset,
            "this node is no longer a replica and accepts writes"
        );
    }
    core.config.set_primary(address);
    core.shard.keyspace_mut().hides_only =
        core.is_receiving_data() || core.clients.pause().is_active();
    let changed = Rc::clone(&core.transfers.primary().changed);
    changed.notify_one();
    *core.transfers.primary_mut() = Primary {
        changed,
        ..Primary::default()
    };
    Ok(())
}

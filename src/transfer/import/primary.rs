//! REPLICAOF: an import that goes on. A node alone copies a running Redis or Valkey server, its primary, and executes what that
//! writes, through the log, until REPLICAOF NO ONE: a move without a pause.
//!
//! - `link` speaks Redis's replication protocol, on a thread · `stream` cuts what comes into units
//! - `copying` executes them on the core's thread
//!
//! What always holds: clients write nothing meanwhile; the primary is told only offsets that are durable here; an image takes
//! the place of nothing but a copy, never of what this node has acknowledged to a client.

mod apply;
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

/// Clients may write from now on, so the data are no longer a copy.
pub(crate) fn clear_replica_marker(dir: &Path) -> io::Result<()> {
    Marker::COPY.remove(dir)
}

/// Copies whichever primary the configuration names, until the process ends.
pub(crate) async fn run(shared: Shared) {
    let changed = Rc::clone(&shared.borrow().transfers.primary().changed);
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
    let Err(error) = apply::copy(shared).await else {
        return;
    };
    let mut core = shared.borrow_mut();
    if core.transfers.is_loading_import() {
        error!(%error, "the primary's data were loaded in part only; nothing is served");
        return core.process.request_shutdown(1, "the import failed");
    }
    error!(%error, "the primary is not copied any more; REPLICAOF begins anew");
    core.transfers.primary_mut().link = LinkState::Down;
    core.transfers.primary_mut().error = Some(error.to_string());
}

/// Follows this server from now on, or none.
///
/// # Errors
/// This is no node alone, or it is busy with other data; nothing was changed.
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
        info!(host, port, "this node is a replica now");
        blocking::fail_all(
            core,
            "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
        );
    } else {
        clear_replica_marker(&core.config.dir)
            .map_err(|error| CommandError::StillReplica(error.to_string().into()))?;
        info!(
            offset = core.transfers.primary().offset,
            "this node takes writes now"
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

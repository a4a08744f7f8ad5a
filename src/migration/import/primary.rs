//! REPLICAOF: a continuous import, for migration without downtime. A single node or a cluster's
//! leader copies a running Redis or Valkey server, its primary, and executes that server's writes
//! through the log until REPLICAOF NO ONE. Each new leader starts with a full synchronization.
//!
//! - `remote`: a connection to the other server.
//! - `link`: speaks Redis's replication protocol over it, on a separate thread.
//! - `stream`: splits the replication stream into atomic blocks.
//! - `apply`, `block`: execute them on the command thread.
//! - `backoff`: how long to wait before reconnecting.
//! - `masters`, `survey`: one link to each master of a Redis Cluster, and the check that they have it all.
//! - `own_data`: refuses a copy that a single node's data would prevent.
//! - `history`: refuses a primary that has lost writes which the copy has.
//! - `replica_data`: refuses a Redis replica whose data a full sync from here would delete.
//! - `promotion`: ends the copy, for REPLICAOF NO ONE or for the primary's FAILOVER, or aborts it.
//! - `hand_over`: FAILOVER in the other direction, after which this node is the copy.
//!
//! Clients cannot write meanwhile. Only durable offsets are acknowledged to the primary. A full
//! synchronization replaces only replicated data, never writes that only this node still has.

mod apply;
mod backoff;
mod block;
pub(crate) mod hand_over;
mod history;
mod link;
mod masters;
mod own_data;
pub(crate) mod promotion;
mod remote;
pub(crate) mod replica_data;
mod stream;
mod survey;

use std::rc::Rc;

use holdfast_engine::CommandError;
use holdfast_engine::copies::Stage;
use holdfast_engine::source::{Contents, Source};
use holdfast_net::Address;
use tracing::{error, info, warn};

use super::execute::can_execute;
use super::{ImportError, in_directory, wait_until};
use crate::client::session::Session;
use crate::migration::state::primary_link::{Feed, LinkState};
use crate::migration::state::source;
use crate::migration::state::source::role;
use crate::migration::state::source::role::Following;
use crate::node::core::{Core, Shared};
use crate::node::files::inputs::{self, Plan};
use crate::shards;
use crate::storage::marker::Marker;
use apply::{Replicator, Resumption};

/// Replicates the configured primary, if any, until the process exits.
pub(crate) async fn run(shared: Shared) {
    let changed = Rc::clone(&shared.borrow().features.migration.primary().changed);
    let mut resumption = None;
    loop {
        resumption = hand_over::run_if_requested(&shared).await.or(resumption);
        // Biased, so that nothing from a former primary is executed after REPLICAOF has replied.
        tokio::select! {
            biased;
            () = changed.notified() => {}
            () = replicate_until_failure(&shared, &mut resumption) => changed.notified().await,
        }
    }
}

async fn replicate_until_failure(shared: &Shared, resumption: &mut Option<Resumption>) {
    let Err(error) = replicate(shared, resumption.take()).await else {
        return;
    };
    let mut core = shared.borrow_mut();
    // With a logged state, clients are refused until another full sync has finished.
    if core.features.migration.is_loading_import() && !source::is_logged(&core) {
        error!(%error, "the primary's data was only partly loaded; exiting");
        return core.process.request_shutdown(1, "the import failed");
    }
    error!(%error, "replication from the primary has stopped; run REPLICAOF to restart it");
    let primary = core.features.migration.primary_mut();
    primary.feeds.clear();
    primary.link = LinkState::Down;
    primary.copy.stage = Stage::Failed;
    primary.is_failure_known = false;
    primary.has_own_data = matches!(error, ImportError::OwnData);
    primary.error = Some(error.to_string());
}

/// Fails only if reconnecting cannot help.
async fn replicate(shared: &Shared, resumption: Option<Resumption>) -> Result<(), ImportError> {
    let is_logged = source::is_logged(&shared.borrow());
    let address = shared.borrow().config.redis_replication.primary.clone();
    let Some(address) = address.filter(|_| !is_logged || shared.borrow().group.is_leading()) else {
        return Ok(());
    };
    if shared.borrow().config.once.export.is_some() {
        return Ok(());
    }
    // Wait for the end of the transaction that ran REPLICAOF, which may still write.
    wait_until(shared, can_execute).await;
    let is_own = match is_logged {
        true => source::contents(&shared.borrow().group) == Contents::Own,
        false => !in_directory(shared, |dir| Marker::COPY.is_set(dir)).await,
    };
    if is_own && source::holds_data(shared.borrow().group.keyspace()) {
        return Err(ImportError::OwnData);
    }
    // The option `replicaof` lasts only from here on, so removing a leftover one is enough.
    role::record(&shared.borrow());
    if source::cluster_nodes(&shared.borrow().group).is_some() {
        return masters::replicate(shared, address).await;
    }
    let feed = Feed {
        address,
        ..Feed::default()
    };
    Replicator::new(shared, feed, Rc::default())?
        .run(resumption)
        .await
}

/// Declares the inputs of [`follow`].
pub(crate) fn declare(plan: &mut Plan<'_>, address: &Address) {
    own_data::declare(plan, address);
    if let Some(following) = Following::of(plan.core, address) {
        plan.add(following);
    }
}

/// Makes this node or cluster the replica of one server.
///
/// # Errors
/// An import is running, or the data must not be replaced. Nothing has changed in that case.
pub(crate) fn follow(
    core: &mut Core,
    session: &Session,
    address: Address,
) -> Result<(), CommandError> {
    if core.features.migration.queue().is_importing() {
        return Err(CommandError::TransferUnderway);
    }
    let is_of_cluster = source::cluster_nodes(&core.group).is_some();
    let holds_data = source::holds_data(core.group.keyspace());
    if is_of_cluster && holds_data {
        return Err(refusal(
            "this is a copy of a whole Redis Cluster; add CLUSTER to restart it",
        ));
    }
    if !core.config.cluster.is_empty() {
        return follow_by_log(core, address, source::contents(&core.group));
    }
    if is_of_cluster {
        source::log(core, Source::default());
    } else if core.features.migration.is_loading_import() {
        return Err(CommandError::Loading);
    } else if holds_data && source::is_promoted(core) {
        return Err(refusal(
            "this node was promoted, and has data of its own that a full sync would replace",
        ));
    }
    own_data::check(core, session, &address)?;
    if let Some(following) = Following::of(core, &address) {
        let stored = inputs::value(core, session, &following);
        stored.map_err(|error| refusal(&format!("cannot record the primary: {error}")))?;
    }
    info!(
        host = address.host,
        port = address.port,
        "this node is now a replica"
    );
    source::unblock_clients(core);
    source::use_primary(core, Some(address));
    Ok(())
}

/// Makes it the replica of all masters of the Redis Cluster that has a node at this address.
///
/// # Errors
/// Like [`follow`]. Or the group is one of several shards.
pub(crate) fn follow_cluster(
    core: &mut Core,
    Address { host, port }: &Address,
) -> Result<(), CommandError> {
    if core.features.migration.queue().is_importing() {
        return Err(CommandError::TransferUnderway);
    }
    if shards::slot_map(core).is_some_and(|map| shards::other_shards(&map).next().is_some()) {
        return Err(refusal(
            "only one group can follow a Redis Cluster; add shards after the cut-over, or use SHARD IMPORT",
        ));
    }
    let contents = match &core.features.migration.primary().feeds[..] {
        _ if core.features.migration.is_loading_import() && !source::is_logged(core) => {
            return Err(CommandError::Loading);
        }
        [only] if only.borrow().is_loaded => Contents::Partial,
        _ => source::contents(&core.group),
    };
    let host = format!("{host},{host}:{port}");
    follow_by_log(core, Address { host, port: *port }, contents)
}

fn follow_by_log(
    core: &mut Core,
    address: Address,
    contents: Contents,
) -> Result<(), CommandError> {
    if contents == Contents::Own && source::holds_data(core.group.keyspace()) {
        return Err(CommandError::ReplicaOfOwnData);
    }
    // The address is the same if the command restarts a copy that has failed.
    core.features.migration.primary_mut().restart();
    source::log_primary(core, address, contents);
    Ok(())
}

fn refusal(reason: &str) -> CommandError {
    CommandError::Raft(reason.into())
}

fn warn_of_missing_slots(core: &Core) {
    if let Some(missing_slots) = &core.features.migration.primary().copy.missing_slots {
        warn!(
            missing_slots,
            "the primary is one shard of a Redis Cluster, so this copy lacks the keys of the other slots; REPLICAOF with CLUSTER copies all masters"
        );
    }
}

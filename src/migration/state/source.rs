//! Keeps a cluster member in step with the replicated [`Source`]: whether the data may be served,
//! and which primary the leader replicates. `migration::import` moves the data.
//!
//! A single node logs only the stage of an `online` import, a promotion, and the copy of a whole Redis Cluster.
//! Otherwise it uses marker files. See "Initial
//! import" in `docs/internals/invariants.md`.

pub(crate) mod copy;
pub(crate) mod finding;
pub(crate) mod online;
pub(crate) mod restore;
pub(crate) mod role;
pub(crate) mod sentinels;

use std::time::{Duration, Instant};

use holdfast_engine::Keyspace;
use holdfast_engine::command::Flags;
use holdfast_engine::source::{self, Contents, Link, Source};
use holdfast_net::Address;
use tracing::{error, info, warn};

use crate::client::registry::Registered;
use crate::client::session::Requirements;
use crate::node::access::users;
use crate::node::cluster::description;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::node::effects::hiding;
use crate::node::exec::blocking;
use crate::node::settings;
use crate::platform::clock;
use crate::raft_group::leadership::{self, TransferRequest};
use crate::raft_group::role::Space;
use crate::raft_group::snapshots::{self, Purpose};
use crate::raft_group::{RaftGroup, format_level};

/// How often the leader logs a new replication offset, for INFO on the followers.
const OFFSET_INTERVAL: Duration = Duration::from_secs(1);
/// How often a leader without a source looks for a node that has one.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);

/// What a member remembers between two changes of the replicated state.
#[derive(Debug, Default)]
pub(crate) struct SourceTracker {
    /// The `replicaof` option. It applies only to a cluster that was bootstrapped with it.
    configured: Option<Address>,
    /// The state that this node acts on.
    applied: Option<Source>,
    leading_term: Option<u64>,
    logged_at: Option<Instant>,
    searched_at: Option<Instant>,
    /// The term in which this node runs HOLDFAST IMPORT.
    importing_term: Option<u64>,
    /// Whether another database owns `holdfast-backup-location`, if that is known.
    pub(crate) is_takeover_due: Option<bool>,
    /// Whether an uploader has reported to this node. `None` until the directory has been read.
    pub(crate) has_uploader: Option<bool>,
    /// Where it writes, if it has said so.
    pub(crate) uploader_place: Option<u64>,
    /// That is not `holdfast-backup-location`.
    pub(crate) is_backup_elsewhere: bool,
    pub(crate) finding: description::Finding,
    pub(crate) restores: restore::Restores,
}

/// Stops using a member's `replicaof` option: from now on the log names the primary.
pub(crate) fn start(core: &mut Core) {
    if !core.config.cluster.is_empty() {
        core.features.migration.source_mut().configured =
            core.config.redis_replication.primary.clone();
        core.config.set_primary(None);
        core.features
            .migration
            .set_loading_import(is_partial(&core.group));
    }
}

/// Whether the cluster waits for its initial import, as far as this node knows.
pub(crate) fn awaits_import(group: &RaftGroup) -> bool {
    match &group.keyspace().source {
        Some(source) => *source == Source::AWAITED,
        None => format_level::precedes_initial_import(group),
    }
}

/// What the keyspace holds.
pub(crate) fn contents(group: &RaftGroup) -> Contents {
    let source = group.keyspace().source.as_ref();
    source.map_or(Contents::Own, |source| source.contents)
}

/// The known nodes of the Redis Cluster whose masters are copied, if one is.
pub(crate) fn cluster_nodes(group: &RaftGroup) -> Option<&str> {
    group.keyspace().source.as_ref()?.cluster_nodes()
}

/// Whether the log holds the state of the copy, in place of marker files.
pub(crate) fn is_logged(core: &Core) -> bool {
    !core.config.cluster.is_empty() || cluster_nodes(&core.group).is_some()
}

/// Whether the data came from elsewhere, and has become the group's own.
pub(crate) fn is_promoted(core: &Core) -> bool {
    !core.has_primary() && core.group.keyspace().source == Some(Source::default())
}

fn is_partial(group: &RaftGroup) -> bool {
    contents(group) == Contents::Partial || awaits_import(group)
}

/// Whether a full sync would delete anything.
pub(crate) fn holds_data(keyspace: &Keyspace) -> bool {
    keyspace.has_client_keys() || keyspace.scripts.libraries().len() > 0
}

/// Acts on a change of the users, the replicated state or this node's role.
pub(crate) fn sync(core: &mut Core) {
    // Imported users apply before the data is served.
    users::sync_users(core);
    online::sync(core);
    // A single node acts on the copy of a Redis Cluster and on its end, but not on their replay.
    let applied = core.features.migration.source().applied.as_ref();
    let is_concerned = is_logged(core) || applied.is_some_and(|it| it.link.is_some());
    if core.config.cluster.is_empty() && !(is_concerned && core.group.is_leading()) {
        return;
    }
    core.features
        .migration
        .set_loading_import(is_partial(&core.group));
    let (source, term) = (&core.group.keyspace().source, core.group.leading_term());
    let tracker = core.features.migration.source_mut();
    if (&tracker.applied, tracker.leading_term) == (source, term) {
        return;
    }
    let new = source.clone().unwrap_or_default();
    let old = std::mem::replace(&mut tracker.applied, source.clone()).unwrap_or_default();
    let old_term = std::mem::replace(&mut tracker.leading_term, term);
    if old_term != term || old.primary() != new.primary() {
        let address = new.primary().map(|(host, port)| Address {
            host: host.to_owned(),
            port,
        });
        use_primary(core, address);
    }
    if old_term != term && new.link.is_some() {
        core.features.migration.primary_mut().copy = copy::inherited(core);
    }
    if let (None, Some(link)) = (term, new.link) {
        let primary = core.features.migration.primary_mut();
        (primary.link, primary.offset, primary.error) = (link.state, link.offset, link.error);
        primary.heard_at = Some(clock::now());
    }
    if old.contents == Contents::Partial && new.contents != Contents::Partial {
        // A snapshot spares the next start from replaying the whole import.
        snapshots::request(&mut core.group, Purpose::Save);
    }
}

/// Ends this node's link to a primary. If the node leads, it opens one to `address`.
pub(crate) fn use_primary(core: &mut Core, address: Option<Address>) {
    core.config.set_primary(address);
    role::record(core);
    core.features.migration.primary_mut().restart();
    hiding::update(core);
}

/// Fails the commands that wait for a write, which no client can make on a replica.
pub(crate) fn unblock_clients(core: &mut Core) {
    for id in blocking::waiting_for_data(core) {
        blocking::unblock_with_error(
            core,
            id,
            "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
        );
    }
}

/// On the leader, logs a new state and acts on it.
pub(crate) fn log(core: &mut Core, source: Source) {
    let engine = core.group.engine();
    source::log(engine.keyspace, engine.effects, source);
    core.features.migration.source_mut().logged_at = Some(clock::now());
    sync(core);
    copy::record(core);
    completion::propagate(core);
}

/// On the leader, logs what the keyspace holds from now on.
pub(crate) fn log_contents(core: &mut Core, contents: Contents) {
    let source = core.group.keyspace().source.clone().unwrap_or_default();
    log(core, Source { contents, ..source });
}

/// On the leader, makes the cluster a replica.
pub(crate) fn log_primary(core: &mut Core, address: Address, contents: Contents) {
    let Address { host, port } = address;
    info!(host, port, "this cluster is now a replica");
    unblock_clients(core);
    let link = Some(Link {
        host,
        port,
        ..Link::default()
    });
    log(core, Source { contents, link });
    settings::share_primary_login(core);
}

/// On the leader, logs the nodes through which a later leader finds the Redis Cluster.
pub(crate) fn log_cluster_nodes(core: &mut Core, nodes: &str) {
    let mut source = core.group.keyspace().source.clone().unwrap_or_default();
    if source.cluster_nodes().is_some_and(|known| known != nodes)
        && let (Some(link), Some(primary)) =
            (&mut source.link, &core.config.redis_replication.primary)
    {
        link.host = format!("{},{nodes}", primary.host);
        log(core, source);
    }
}

/// The leader's duties. Called when a node starts to lead, and on each cron tick.
pub(crate) fn lead(core: &mut Core) {
    if !core.may_log(Space::Ordinary) || core.group.replication().is_full() {
        return;
    }
    online::lead(core);
    if !is_logged(core) || core.config.once.export.is_some() && is_partial(&core.group) {
        continue_alone(core);
        copy::record(core);
        return completion::propagate(core);
    }
    apply_option(core);
    if core.has_primary() {
        settings::share_primary_login(core);
        report_link(core);
        copy::record(core);
    } else if awaits_import(&core.group) && !restore::has_source(core, core.group.raft().id()) {
        transfer_to_importer(core);
    }
    completion::propagate(core);
}

/// Clears the copy state that a single node has kept from when it was a cluster member. Its clients may
/// write, so no later cluster may treat the data as a copy.
fn continue_alone(core: &mut Core) {
    match contents(&core.group) {
        Contents::Partial => {
            error!(
                "this directory has only a part of its cluster's import or full sync; start with `cluster` to finish it, \
                 or empty the directory"
            );
            core.features.migration.set_loading_import(true);
            core.process.request_shutdown(1, "the data is incomplete");
        }
        _ if core
            .group
            .keyspace()
            .source
            .as_ref()
            .is_some_and(|it| it.link.is_some()) =>
        {
            warn!("this node has left a cluster that was a replica; that copy has ended");
            core.eviction.protect_copy();
            log(core, Source::default());
        }
        Contents::Own | Contents::Copy => {}
    }
}

/// Starts the copy that `replicaof` asks for, if the cluster still waits for its first data.
fn apply_option(core: &mut Core) {
    let Some(address) = core.features.migration.source_mut().configured.clone() else {
        return;
    };
    if awaits_import(&core.group) {
        log_primary(core, address, Contents::Partial);
    } else if !core.has_primary() {
        warn!(
            "`replicaof` is ignored because this cluster is not new; remove it, or run REPLICAOF"
        );
        core.features.migration.source_mut().configured = None;
    }
}

/// Logs the state of the link if the followers have another one.
fn report_link(core: &mut Core) {
    let logged_at = core.features.migration.source_mut().logged_at;
    let Some(source) = &core.group.keyspace().source else {
        return;
    };
    let (Some(logged), primary) = (&source.link, core.features.migration.primary()) else {
        return;
    };
    let is_offset_due = logged.offset != primary.offset
        && logged_at.is_none_or(|at| clock::elapsed(at) >= OFFSET_INTERVAL);
    if is_offset_due || (logged.state, &logged.error) != (primary.link, &primary.error) {
        let link = Some(Link {
            state: primary.link,
            offset: primary.offset,
            error: primary.error.clone(),
            ..logged.clone()
        });
        let contents = source.contents;
        log(core, Source { contents, link });
    }
}

/// Only the leader can write, so leadership goes to a node that has the source.
fn transfer_to_importer(core: &mut Core) {
    let searched_at = &mut core.features.migration.source_mut().searched_at;
    if searched_at.is_some_and(|at| clock::elapsed(at) < SEARCH_INTERVAL) {
        return;
    }
    let was_searched = searched_at.replace(clock::now()).is_some();
    let mut voters = core.group.replication().successors().into_iter();
    let to = voters.find(|id| restore::has_source(core, *id));
    if to.is_some() {
        info!(to, "transferring leadership to a node that can import");
        let request = TransferRequest {
            to,
            ..TransferRequest::default()
        };
        leadership::request_transfer(&mut core.group, request);
    } else if was_searched {
        warn!(
            "this cluster serves nothing until its import has finished: send HOLDFAST RESTORE to any of its nodes, \
             start one with --import, or empty all data directories to do without; shards need the files of `holdfast-doctor recover`"
        );
    }
}

/// Whether a command is refused while an import or a full sync is being loaded.
#[cold]
pub(crate) fn must_await_import(core: &Core, command: &Registered, needs: Requirements) -> bool {
    if core.features.migration.is_import_interrupted() {
        // A FLUSHALL that has yet to commit may have ended that state.
        return needs.whole_data
            && !command.has(Flags::ALLOW_INTERRUPTED_IMPORT)
            && online::is_interrupted(core);
    }
    // An import would overwrite the change. A full sync would not, and its primary may be gone for good.
    if command.has(Flags::ALLOW_FULL_SYNC) && is_logged(core) {
        return awaits_import(&core.group);
    }
    needs.whole_data
}

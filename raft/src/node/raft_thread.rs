//! The raft thread's main task, from the first election to shutdown.
//!
//! openraft runs on its own runtime, and only the delivery of committed entries waits for the
//! server. A slow command therefore cannot delay a heartbeat.

use std::io;
use std::sync::Arc;

use holdfast_wal::Wal;
use openraft::Config;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{Fatal, RaftError as OpenRaftError};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::node::address_changes::AddressChanges;
use crate::node::change::{Change, Done};
use crate::node::membership::{self, ChangeLock};
use crate::node::outbox::Outbox;
use crate::node::timers::Timers;
use crate::node::watcher::watch;
use crate::node::{campaigning, start_check};
use crate::state::leader_contact::LeaderContact;
use crate::state::leadership::Leadership;
use crate::storage::log_store::{GROUP, LogStore};
use crate::storage::state_machine::{Delivered, OpenRaft, StateMachine};
use crate::transport::LocalNode;
use crate::transport::admission::Admission;
use crate::transport::client::Network;
use crate::transport::forwarding::{self, Connected};
use crate::transport::pending_handshakes::PendingHandshakes;
use crate::transport::probe::{self, Probed, SentinelPorts};
use crate::transport::server::Service;
use crate::transport::shards;
use crate::transport::volumes::{self, Fetched};
use crate::types::error::fatal;
use crate::types::{LogId, TypeConfig};
use crate::{Options, RaftError};

/// Requests to the raft thread other than proposals. The queue is unbounded because they are few:
/// one per snapshot, probe, operator command or forwarded client, and one at shutdown.
pub(crate) enum Control {
    /// Change the cluster.
    Change(Change, Done, Arc<()>),
    /// Open a forwarding connection to a node.
    Connect(forwarding::Request, Connected),
    /// Open a connection to another shard at this address, with this introduction.
    ConnectShard(String, bytes::Bytes, shards::Connected),
    /// Check whether a member is running.
    Probe(u64, Probed),
    /// Fetch this volume from a member.
    FetchVolume(u64, u128, Fetched),
    /// Name these ports in every later handshake.
    Announce(SentinelPorts),
    /// Answer every later probe with this description.
    Describe(bytes::Bytes),
    /// A snapshot ending at `index` was verified. Entries up to `purge_through` may be purged.
    Snapshot {
        index: u64,
        purge_through: Option<u64>,
    },
    /// Purge through the snapshot that ends at this index, even what followers still need.
    Purge(u64),
    /// Shut down cleanly.
    Shutdown,
}

/// The components that the raft thread starts with.
pub(crate) struct Parts {
    /// `None` for a node without peers.
    pub(crate) local: Option<LocalNode>,
    pub(crate) wal: Wal,
    pub(crate) store: LogStore,
    pub(crate) delivered: Delivered,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) leader_contact: LeaderContact,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) change_lock: ChangeLock,
    pub(crate) control: mpsc::UnboundedReceiver<Control>,
}

/// Builds openraft on the current runtime; nothing runs yet.
///
/// # Errors
/// The log cannot be read, or contradicts the snapshot.
pub(crate) async fn build(
    options: &Options,
    config: Arc<Config>,
    parts: &Parts,
    machine: StateMachine,
) -> Result<OpenRaft, RaftError> {
    let store = &parts.store;
    let network = Network {
        local: parts.local.clone(),
        leadership: Arc::clone(&parts.leadership),
        retention: store.retention.clone(),
    };
    store.start_building();
    let raft = OpenRaft::build(options.node_id, config, network, store.clone(), machine).await;
    store.end_building();
    raft.map_err(|error| match error {
        OpenRaftError::APIError(error) => RaftError::Options(error.to_string()),
        OpenRaftError::Fatal(error) => fatal(error),
    })
}

/// Runs the node until shutdown. A failure is reported to the server as an event. The caller closes
/// the log.
pub(crate) async fn run(raft: OpenRaft, options: &Options, mut parts: Parts) {
    raft.run();
    let watching = tokio::spawn(watch(
        raft.clone(),
        Arc::clone(&parts.leadership),
        parts.local.clone(),
    ));
    let submitting = tokio::spawn(Arc::clone(&parts.outbox).submit_periodically(raft.clone()));
    let serving = listen(&raft, options, &parts);
    let announcing = address_changes(&raft, &parts)
        .map(|address_changes| tokio::spawn(address_changes.announce()));
    let timing = timers(&raft, &parts).map(|timers| tokio::spawn(timers.run()));
    let checking = start_check::spawn(&raft, &parts);
    let joining = campaigning::start(&raft, options, &parts).await;
    let joining = (joining.map_err(|error| parts.leadership.failed(error))).unwrap_or_default();
    while let Some(control) = parts.control.recv().await {
        match control {
            Control::Change(change, done, running) => {
                start_change(&raft, &parts, change, done, running);
            }
            Control::Connect(request, done) => {
                tokio::spawn(connect(raft.clone(), parts.local.clone(), request, done));
            }
            Control::ConnectShard(address, introduction, done) => {
                let local = parts.local.clone();
                tokio::spawn(
                    async move { done(shards::call(local, &address, &introduction).await) },
                );
            }
            Control::Probe(to, done) => {
                tokio::spawn(probe_member(raft.clone(), parts.local.clone(), to, done));
            }
            Control::FetchVolume(from, name, done) => start_fetch(&raft, &parts, from, name, done),
            Control::Announce(ports) => {
                if let Some(local) = &parts.local {
                    local.sentinel_ports.get_or_init(|| ports);
                }
            }
            Control::Describe(description) => {
                if let Some(local) = &parts.local {
                    local.description.set(description);
                }
            }
            Control::Snapshot {
                index,
                purge_through,
            } => {
                let needed_from = lagging_from(&raft, options, &parts).unwrap_or(u64::MAX);
                let last_unneeded = needed_from.checked_sub(1);
                let purge_through = purge_through.min(last_unneeded);
                note_snapshot(&raft, &parts, index, purge_through).await;
            }
            Control::Purge(index) => note_snapshot(&raft, &parts, index, Some(index)).await,
            Control::Shutdown => break,
        }
    }
    parts.leadership.end();
    submitting.abort();
    parts.outbox.submit(&raft);
    for task in [joining, checking, serving, announcing, timing]
        .into_iter()
        .flatten()
    {
        task.abort();
    }
    if let Err(error) = raft.shutdown().await {
        tracing::error!("openraft did not shut down cleanly: {error}");
    }
    watching.abort();
}

/// Opens a forwarding connection to a member.
async fn connect(
    raft: OpenRaft,
    local: Option<LocalNode>,
    request: forwarding::Request,
    done: Connected,
) {
    let connected = match membership::member(&raft, request.to) {
        Ok(node) => forwarding::call(local, &node, request).await,
        Err(error) => Err(io::Error::other(error)),
    };
    done(connected);
}

/// Starts a cluster change. Early appends pause, and `running` is held, until it has ended.
fn start_change(raft: &OpenRaft, parts: &Parts, change: Change, done: Done, running: Arc<()>) {
    let changing = membership::change(
        raft.clone(),
        Arc::clone(&parts.leadership),
        parts.local.clone(),
        Arc::clone(&parts.change_lock),
        change,
    );
    let pause = parts.outbox.pause(raft);
    let leadership = Arc::clone(&parts.leadership);
    tokio::spawn(async move {
        membership::run_to_completion(changing, &leadership, done).await;
        drop((pause, running));
    });
}

fn timers(raft: &OpenRaft, parts: &Parts) -> Option<Timers> {
    Some(Timers {
        raft: raft.clone(),
        local: parts.local.clone()?,
        wal: parts.wal.clone(),
        leadership: Arc::clone(&parts.leadership),
        leader_contact: parts.leader_contact.clone(),
    })
}

fn address_changes(raft: &OpenRaft, parts: &Parts) -> Option<AddressChanges> {
    Some(AddressChanges {
        raft: raft.clone(),
        local: parts.local.clone()?,
        outbox: Arc::clone(&parts.outbox),
        leader_contact: parts.leader_contact.clone(),
        change_lock: Arc::clone(&parts.change_lock),
        leadership: Arc::clone(&parts.leadership),
    })
}

/// Starts serving peers, if the node accepts any.
fn listen(raft: &OpenRaft, options: &Options, parts: &Parts) -> Option<JoinHandle<()>> {
    let local = parts.local.clone()?;
    let accept = local.options.accept.clone()?;
    let address_changes = address_changes(raft, parts)?;
    let service = Service {
        admission: Admission::new(local.clone(), raft.clone(), parts.store.clone()),
        local,
        raft: raft.clone(),
        wal: parts.wal.clone(),
        receiving: Arc::default(),
        pending_handshakes: PendingHandshakes::default(),
        clients: options.clients.clone(),
        leader_contact: parts.leader_contact.clone(),
        leadership: Arc::clone(&parts.leadership),
        on_admitted: Arc::new(move |caller| address_changes.note_peer(caller)),
    };
    match accept.incoming() {
        Ok(incoming) => Some(tokio::spawn(service.listen(incoming))),
        Err(error) => {
            parts.leadership.failed(RaftError::Thread(Arc::new(error)));
            None
        }
    }
}

/// The first index that some follower still needs. `None` if the log is too large to keep entries
/// for followers.
fn lagging_from(raft: &OpenRaft, options: &Options, parts: &Parts) -> Option<u64> {
    if parts.wal.live_bytes() > options.lagging_log_bytes_max {
        return None;
    }
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let ends = metrics.replication.iter().flatten();
    ends.map(|(_, matched)| matched.map_or(0, |matched| matched.index.saturating_add(1)))
        .min()
}

/// Registers a verified snapshot with openraft, and purges entries that snapshots cover.
async fn note_snapshot(raft: &OpenRaft, parts: &Parts, index: u64, purge_through: Option<u64>) {
    let (_, purged) = parts.store.ends();
    if (purged.max(parts.delivered.installed())).is_some_and(|it| it.index > index) {
        // The leader sent a newer snapshot while this one was being written.
        tracing::debug!(index, "ignoring a superseded snapshot");
        return;
    }
    // The entry is not read: the snapshot may be replacing a damaged part of the log.
    let logged = || Some(LogId::new(parts.wal.term_at(GROUP, index)?.into(), index));
    let Some(log_id) = parts.delivered.end_of_snapshot(index).or_else(logged) else {
        return;
    };
    parts.delivered.set_snapshot(log_id);
    if let Some(local) = &parts.local {
        local.terms.save(index);
    }
    if let Err(error) = register_snapshot(raft, log_id, purge_through).await {
        // openraft has stopped. The metrics watcher reports why.
        tracing::debug!("cannot purge the log: {error}");
    } else if let Some(index) = purge_through {
        parts.store.retention.give_up_through(index);
    }
}

async fn register_snapshot(
    raft: &OpenRaft,
    log_id: LogId,
    purge_through: Option<u64>,
) -> Result<(), Box<Fatal<TypeConfig>>> {
    assert!(
        purge_through.is_none_or(|through| through <= log_id.index),
        "purging through {purge_through:?}, but the snapshot ends at {log_id}"
    );
    raft.trigger().snapshot().await?;
    // openraft registers the snapshot asynchronously. An earlier purge would be limited to the
    // previous snapshot.
    let mut metrics = raft.metrics();
    while metrics.borrow_watched().snapshot < Some(log_id) {
        metrics.changed().await.map_err(|_| Fatal::Stopped)?;
    }
    match purge_through {
        Some(index) => Ok(raft.trigger().purge_log(index).await?),
        None => Ok(()),
    }
}

async fn probe_member(raft: OpenRaft, local: Option<LocalNode>, to: u64, done: Probed) {
    done(match (local, membership::member(&raft, to)) {
        (Some(local), Ok(node)) => probe::call(&local, to, &node).await,
        _ => Err(probe::ProbeFailure::Down),
    });
}

fn start_fetch(raft: &OpenRaft, parts: &Parts, from: u64, name: u128, done: Fetched) {
    let (local, member) = (parts.local.clone(), membership::member(raft, from));
    tokio::spawn(async move {
        done(match (local, member) {
            (Some(local), Ok(node)) => volumes::call(&local, from, &node, name).await,
            _ => Err(std::io::ErrorKind::NotConnected.into()),
        });
    });
}

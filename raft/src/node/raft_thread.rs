//! The raft thread's main task, from the first election to shutdown.
//!
//! openraft runs on its own runtime, and only the delivery of committed entries waits for the
//! server. A slow command therefore cannot delay a heartbeat.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wal::Wal;
use openraft::Config;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{Fatal, RaftError as OpenRaftError};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::node::address_changes::AddressChanges;
use crate::node::bootstrap;
use crate::node::change::{Change, Done};
use crate::node::membership::{self, ChangeLock};
use crate::node::outbox::Outbox;
use crate::node::timers::Timers;
use crate::node::watcher::watch;
use crate::state::leader_contact::LeaderContact;
use crate::state::leadership::{self, Leadership};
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
use crate::types::error::fatal;
use crate::types::{ElectionTimeout, LogId, TypeConfig};
use crate::{Node, Options, RaftError};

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

impl Parts {
    /// A clone of some state of the transport, or else its default.
    pub(crate) fn shared<T: Clone + Default>(&self, of: impl Fn(&LocalNode) -> &T) -> T {
        self.local.as_ref().map(of).cloned().unwrap_or_default()
    }
}

/// How often a member checks the log's free space.
const SPACE_INTERVAL: Duration = Duration::from_millis(200);

/// How long a node with a full disk leaves the election to others.
const FULL_CAMPAIGNS_AFTER: Duration = Duration::from_secs(3);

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
    let mut joining = None;
    match start_campaigning(&raft, options, &parts).await {
        Ok(task) => joining = task,
        Err(error) => parts.leadership.failed(error),
    }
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
                let kept_for_laggards = lagging_from(&raft, options, &parts);
                let purge_through = purge_through.filter(|_| kept_for_laggards != Some(0));
                let last_unneeded = kept_for_laggards.map(|first| first.saturating_sub(1));
                let purge_through = purge_through
                    .map(|through| last_unneeded.map_or(through, |last| last.min(through)));
                note_snapshot(&raft, &parts, index, purge_through).await;
            }
            Control::Purge(index) => note_snapshot(&raft, &parts, index, Some(index)).await,
            Control::Shutdown => break,
        }
    }
    parts.leadership.end();
    submitting.abort();
    parts.outbox.submit(&raft);
    for task in [joining, serving, announcing, timing].into_iter().flatten() {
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

/// Gives an uninitialized node its first membership, and enables elections. The returned task waits
/// for a cluster or for the vote delay, and then runs until shutdown.
async fn start_campaigning(
    raft: &OpenRaft,
    options: &Options,
    parts: &Parts,
) -> Result<Option<JoinHandle<()>>, RaftError> {
    if parts.store.is_uninitialized() && parts.delivered.end() == 0 {
        if let Some(local) = parts.local.clone() {
            raft.runtime_config().elect(true);
            let (raft, leadership) = (raft.clone(), Arc::clone(&parts.leadership));
            let (wal, leader_contact) = (parts.wal.clone(), parts.leader_contact.clone());
            let grace_period = options.election_timeout_max.saturating_mul(2);
            let forming = async move {
                match bootstrap::run(&local, &raft, grace_period).await {
                    Ok(()) => campaign_while_fit(&raft, &wal, &leader_contact, &leadership).await,
                    Err(error) => leadership.failed(error),
                }
            };
            return Ok(Some(tokio::spawn(forming)));
        }
        let node = Node {
            dir_id: options.wal.log_id,
            ..Node::default()
        };
        let members = BTreeMap::from([(options.node_id, node)]);
        raft.initialize(members)
            .await
            .map_err(|error| RaftError::Fatal(error.to_string()))?;
    }
    if let Some(local) = &parts.local {
        local.own_or_new_cluster()?;
    }
    let stored = raft
        .with_raft_state(|state| state.membership_state.effective().membership().clone())
        .await;
    let members = stored.map_err(fatal)?;
    parts.leadership.members_changed(&members);
    let members_count = members.nodes().count();
    if parts.local.is_none() && members_count > 1 {
        return Err(RaftError::Options(format!(
            "this node is one of {members_count} members of a cluster: start it with --cluster and their addresses"
        )));
    }
    if leadership::is_sole_voter(&members, options.node_id) {
        // No other node can have been the leader, so there is no lease to wait for.
        raft.trigger().elect(false).await.map_err(fatal)?;
        raft.runtime_config().elect(true);
        return Ok(None);
    }
    // After a restart openraft waits for the current election timeout, but an earlier run may have
    // promised a longer one. The transport refuses vote requests for the same period.
    let local = parts.local.as_ref();
    let delay_ends = local.map_or_else(Instant::now, |local| local.vote_gate.restart_delay_ends());
    let (raft, wal, leader_contact) = (
        raft.clone(),
        parts.wal.clone(),
        parts.leader_contact.clone(),
    );
    let leadership = Arc::clone(&parts.leadership);
    Ok(Some(tokio::spawn(async move {
        tokio::time::sleep_until(delay_ends).await;
        campaign_while_fit(&raft, &wal, &leader_contact, &leadership).await;
    })))
}

/// Enables or disables campaigning according to disk space and the server's load of its data.
///
/// A leader with a full disk can serve only reads, so such a node campaigns only if no other does.
/// Once it has used its reserve it never campaigns, because it could win and be unable to lead.
async fn campaign_while_fit(
    raft: &OpenRaft,
    wal: &Wal,
    leader_contact: &LeaderContact,
    leadership: &Leadership,
) {
    let timeout = ElectionTimeout::of(raft.config());
    let silence_min = timeout.scale(FULL_CAMPAIGNS_AFTER);
    // A ready node campaigns within two timeouts.
    let others_turn = timeout.duration() * 5 / 2;
    loop {
        let is_last_resort = !wal.has_drawn_on_reserve() && leader_contact.silence() >= silence_min;
        let defers = leadership.is_loading() && leader_contact.silence() < others_turn;
        raft.runtime_config()
            .elect(!defers && (!wal.is_exhausted() || is_last_resort));
        tokio::time::sleep(SPACE_INTERVAL).await;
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
    if purged.is_some_and(|purged| purged.index > index) {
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
) -> Result<(), Fatal<TypeConfig>> {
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
        Some(index) => raft.trigger().purge_log(index).await,
        None => Ok(()),
    }
}

async fn probe_member(raft: OpenRaft, local: Option<LocalNode>, to: u64, done: Probed) {
    done(match (local, membership::member(&raft, to)) {
        (Some(local), Ok(node)) => probe::call(&local, to, &node).await,
        _ => Err(probe::ProbeFailure::Down),
    });
}

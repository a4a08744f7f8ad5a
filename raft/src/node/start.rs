//! Starts a Raft node.
//!
//! The log is recovered on the caller's thread, so that damage is returned to the caller as an
//! error. Then openraft is built and run on the raft thread.

mod loss;
mod snapshot_boundary;

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use holdfast_wal::mutants::{Mutant, has};
use holdfast_wal::{Cut, Failure, Recovery, Wal, WalError, WalOptions};
use tokio::sync::mpsc;

use crate::node::config::config;
use crate::node::handle::Shared;
use crate::node::outbox::Outbox;
use crate::node::raft_thread::{self, Control, Parts};
use crate::node::restart_delay;
use crate::state::announced_commit::AnnouncedCommit;
use crate::state::leader_contact::LeaderContact;
use crate::state::leadership::Leadership;
use crate::state::lease::Lease;
use crate::state::peer_disks::PeerDisks;
use crate::state::quorum_followers::QuorumFollowers;
use crate::storage::log_store::LogStore;
use crate::storage::state_machine::{Delivered, OpenRaft, StateMachine};
use crate::storage::term_history::TermHistory;
use crate::transport::address_book::AddressBook;
use crate::transport::link_pool::LinkPool;
use crate::transport::refusal_log::RefusalLog;
use crate::transport::repair::RepairQueue;
use crate::transport::standing::Standing;
use crate::transport::starting::StartingPeers;
use crate::transport::vote_gate::VoteGate;
use crate::transport::{LocalNode, MembershipStatus};
use crate::types::error::log_failed;
use crate::types::proposal::Proposals;
use crate::types::queue::{self, EventQueue, Events};
use crate::types::{ElectionTimeout, LogId};
use crate::{Loss, Node, Options, Raft, RaftError};

/// How often [`Options::trim_memory`] is called.
const TRIM_INTERVAL: Duration = Duration::from_millis(200);

/// See [`Raft::start_with`]. `open` is [`Wal::open`], or opens a log on a simulated disk.
pub(crate) fn start(
    options: Options,
    open: impl FnOnce(WalOptions) -> Result<(Wal, Recovery), WalError>,
    consent: impl FnOnce((u64, u64)) -> Result<(), RaftError>,
) -> Result<(Raft, Events), RaftError> {
    let (prepared, handle_parts) = prepare(options, open, consent)?;
    let (built, is_built) = sync_channel(1);
    let thread = std::thread::Builder::new()
        .name("raft".to_owned())
        .spawn(move || run_thread(prepared, &built))
        .map_err(|error| RaftError::Thread(Arc::new(error)))?;
    let raft = is_built.recv().unwrap_or_else(|_| {
        Err(RaftError::Fatal(
            "the raft thread died while starting".to_owned(),
        ))
    })?;
    Ok(handle_parts.into_handle(raft, Some(thread)))
}

/// The inputs for building openraft.
pub(crate) struct Prepared {
    pub(crate) options: Options,
    pub(crate) config: Arc<openraft::Config>,
    pub(crate) machine: StateMachine,
    pub(crate) parts: Parts,
}

/// The parts of the handle that exist before openraft is built.
pub(crate) struct HandleParts {
    node_id: u64,
    wal: Wal,
    store: LogStore,
    delivered: Delivered,
    proposals: Arc<Proposals>,
    outbox: Arc<Outbox>,
    quorum_followers: QuorumFollowers,
    announced_commit: AnnouncedCommit,
    peer_disks: PeerDisks,
    dir_id: [u8; 16],
    local: Option<LocalNode>,
    proposals_count_max: usize,
    lease: Lease,
    leader_contact: LeaderContact,
    control: mpsc::UnboundedSender<Control>,
    events: Events,
}

impl HandleParts {
    /// Returns the handle and the event queue. Without a `thread`, shutdown does not wait.
    pub(crate) fn into_handle(
        self,
        raft: OpenRaft,
        thread: Option<JoinHandle<()>>,
    ) -> (Raft, Events) {
        let local = self.local.as_ref();
        let shared = Shared {
            raft,
            node_id: self.node_id,
            wal: self.wal,
            store: self.store,
            delivered: self.delivered,
            proposals: self.proposals,
            outbox: self.outbox,
            quorum_followers: self.quorum_followers,
            announced_commit: self.announced_commit,
            peer_disks: self.peer_disks,
            dir_id: self.dir_id,
            starting_peers: shared(local, |it| &it.starting_peers),
            repair_queue: shared(local, |it| &it.repair_queue),
            changes: Arc::default(),
            snapshot_suspected: shared(local, |it| &it.snapshot_suspected),
            local: self.local,
            proposals_count_max: self.proposals_count_max,
            lease: self.lease,
            leader_contact: self.leader_contact,
            applied_end: AtomicU64::new(0),
            control: self.control,
            stopped: AtomicBool::new(false),
            thread: Mutex::new(thread),
        };
        (Raft::new(shared), self.events)
    }
}

/// A clone of some state of the transport, or else its default.
fn shared<T: Clone + Default>(local: Option<&LocalNode>, of: impl Fn(&LocalNode) -> &T) -> T {
    local.map(of).cloned().unwrap_or_default()
}

impl Prepared {
    /// Builds openraft on the current runtime. The returned future runs the node until shutdown.
    ///
    /// # Errors
    /// The log cannot be read, or contradicts the snapshot.
    pub(crate) async fn build(self) -> Result<(OpenRaft, impl Future<Output = ()>), RaftError> {
        let Self {
            options,
            config,
            machine,
            parts,
        } = self;
        let raft = raft_thread::build(&options, config, &parts, machine).await?;
        let running = {
            let raft = raft.clone();
            async move { raft_thread::run(raft, &options, parts).await }
        };
        Ok((raft, running))
    }
}

/// Recovers the log and creates everything that needs no runtime.
pub(crate) fn prepare(
    mut options: Options,
    open: impl FnOnce(WalOptions) -> Result<(Wal, Recovery), WalError>,
    consent: impl FnOnce((u64, u64)) -> Result<(), RaftError>,
) -> Result<(Prepared, HandleParts), RaftError> {
    if options.node_id == 0 {
        return Err(RaftError::Options("node ids start at 1".to_owned()));
    }
    let config = config(&options)?;
    let election_timeout = ElectionTimeout::of(&config);
    let (queue, events) = queue::events(options.events_bytes_max);
    let lease = Lease::new();
    let leadership = Leadership::new(
        options.node_id,
        lease.clone(),
        election_timeout,
        queue.clone(),
    );
    loss::prepare(&mut options, &leadership)?;
    options.wal.failure = report_failure(options.wal.failure, &leadership);
    let (wal, recovery) =
        open(options.wal.clone()).map_err(|error| log_failed("opening the log", error))?;
    tracing::info!(
        records = recovery.records_count,
        segments = recovery.segments_count,
        took = ?recovery.took,
        "log recovered"
    );

    let store = LogStore::new(wal.clone(), Arc::clone(&leadership))?;
    snapshot_boundary::catch_up(&store, options.snapshot.as_ref())?;
    check_and_force(&store, &options, recovery.cut.as_ref(), consent)?;
    let delivered = Delivered::from_snapshot(options.snapshot.as_ref())?;
    let machine = StateMachine::new(&store, &delivered, &queue, options.wal.frame_bytes_max);
    let leader_contact = LeaderContact::new();
    let proposals = Proposals::new(queue.clone());
    let outbox = Outbox::new(store.clone(), Arc::clone(&proposals));
    let (control, receiver) = mpsc::unbounded_channel();
    let parts = Parts {
        change_lock: Arc::default(),
        local: local_node_of(&options, election_timeout, &store, &queue)?,
        wal: wal.clone(),
        store: store.clone(),
        delivered: delivered.clone(),
        leadership,
        leader_contact: leader_contact.clone(),
        outbox: Arc::clone(&outbox),
        control: receiver,
    };

    let handle_parts = HandleParts {
        node_id: options.node_id,
        wal,
        store,
        delivered,
        proposals,
        outbox,
        quorum_followers: parts.leadership.quorum_followers.clone(),
        announced_commit: parts.leadership.announced_commit.clone(),
        peer_disks: parts.leadership.peer_disks.clone(),
        dir_id: options.wal.log_id,
        local: parts.local.clone(),
        proposals_count_max: options.proposals_count_max,
        lease,
        leader_contact,
        control,
        events,
    };
    let prepared = Prepared {
        options,
        config,
        machine,
        parts,
    };
    Ok((prepared, handle_parts))
}

/// Applies [`Options::loss`] and [`Options::force_alone`] to the opened log. A log that does not
/// continue the snapshot is refused before it is forced.
fn check_and_force(
    store: &LogStore,
    options: &Options,
    cut: Option<&Cut>,
    consent: impl FnOnce((u64, u64)) -> Result<(), RaftError>,
) -> Result<(), RaftError> {
    let may_lose = options.loss != Loss::Nothing;
    if may_lose {
        accept_loss(store, options, cut)?;
    }
    snapshot_boundary::check(store, options.snapshot.as_ref())?;
    // An empty log cannot be forced.
    if !(options.force_alone && store.is_uninitialized()) {
        let (last, _) = store.ends();
        consent(last.map_or((0, 0), |last| (last.leader_id.term, last.index)))?;
    }
    if options.force_alone || may_lose && !store.is_uninitialized() {
        force_alone(store, options)?;
    }
    Ok(())
}

/// Logs the loss. If the log ends before the snapshot, continues it after the snapshot.
fn accept_loss(store: &LogStore, options: &Options, cut: Option<&Cut>) -> Result<(), RaftError> {
    let discarded = options.wal.directory.parent().map(TermHistory::discard);
    (discarded.transpose()).map_err(|error| RaftError::Directory(Arc::new(error)))?;
    let (last, _) = store.ends();
    tracing::error!(
        last_index = last.map(|last| last.index),
        snapshot_index = options.snapshot.as_ref().map(|snapshot| snapshot.index),
        ?cut,
        "ALARM: data loss was accepted: acknowledged writes after this index are lost"
    );
    match &options.snapshot {
        Some(snapshot) if last.is_none_or(|last| last.index < snapshot.index) => {
            let log_id = LogId::new(snapshot.term.into(), snapshot.index);
            store
                .purge_through(log_id)
                .map_err(|error| log_failed("resetting the log to the snapshot", error))
        }
        _ => Ok(()),
    }
}

fn force_alone(store: &LogStore, options: &Options) -> Result<(), RaftError> {
    if store.is_uninitialized() {
        let reason = "cannot force a new cluster: the log is empty";
        return Err(RaftError::Options(reason.to_owned()));
    }
    let own = |peers: &crate::PeerOptions| {
        peers
            .list
            .iter()
            .find(|one| one.id == options.node_id)
            .cloned()
    };
    let listed = options.peers.as_ref().and_then(own);
    let node = Node {
        address: listed
            .as_ref()
            .map_or_else(String::new, |own| own.peer_address.clone()),
        client_address: listed.map_or_else(String::new, |own| own.client_address),
        dir_id: options.wal.log_id,
    };
    if options.force_alone {
        tracing::warn!("forcing a new cluster: any entries that only other nodes had are lost");
    }
    store.force_alone(options.node_id, node)
}

/// The transport's view of this node, if it has peers.
fn local_node_of(
    options: &Options,
    election_timeout: ElectionTimeout,
    store: &LogStore,
    queue: &EventQueue,
) -> Result<Option<LocalNode>, RaftError> {
    let Some(peers) = options.peers.clone() else {
        return Ok(None);
    };
    let mut delay = restart_delay::record(&peers.dir, election_timeout)
        .map_err(|error| RaftError::Directory(Arc::new(error)))?;
    if store.is_uninitialized() {
        delay = Duration::ZERO;
    }
    if has(Mutant::VotesAtOnce) {
        delay = Duration::ZERO;
    }
    let snapshot_index = options.snapshot.as_ref().map(|it| it.index);
    Ok(Some(LocalNode {
        standing: match store.is_uninitialized() || peers.belonging.process.is_exporting {
            true => Standing::default(),
            false => Standing::checking(),
        },
        terms: TermHistory::open(store, (&peers.dir, options.wal.log_id), snapshot_index),
        is_shard: Arc::default(),
        init_commands_count: Arc::default(),
        address_book: AddressBook::default(),
        id: options.node_id,
        dir_id: options.wal.log_id,
        started_ms: peers.clocks.own_ms(),
        options: peers,
        queue: queue.clone(),
        membership_status: MembershipStatus::default(),
        refusal_log: RefusalLog::default(),
        sentinel_ports: std::sync::Arc::default(),
        description: crate::transport::probe::Description::default(),
        election_timeout,
        vote_gate: VoteGate::new(delay),
        link_pool: LinkPool::default(),
        starting_peers: StartingPeers::default(),
        repair_queue: RepairQueue::default(),
        snapshot_suspected: Arc::default(),
    }))
}

/// Makes a log failure that does not abort the process stop this node. The log's callbacks never
/// run after a failure, so openraft would not notice by itself.
fn report_failure(failure: Failure, leadership: &Arc<Leadership>) -> Failure {
    match failure {
        Failure::Abort => Failure::Abort,
        Failure::Call(call) => {
            let leadership = Arc::clone(leadership);
            Failure::Call(Arc::new(move |error| {
                call(error);
                leadership.failed(log_failed("writing the log", error.clone()));
            }))
        }
    }
}

/// The body of the raft thread.
fn run_thread(prepared: Prepared, built: &SyncSender<Result<OpenRaft, RaftError>>) {
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        // The allocator keeps the pages of what a thread has read from the log until that thread ends.
        .thread_keep_alive(Duration::ZERO)
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return report(built, Err(RaftError::Thread(Arc::new(error)))),
    };
    let leadership = Arc::clone(&prepared.parts.leadership);
    let wal = prepared.parts.wal.clone();
    if let Some(trim) = prepared.options.trim_memory {
        runtime.spawn(async move {
            loop {
                tokio::time::sleep(TRIM_INTERVAL).await;
                trim();
            }
        });
    }
    runtime.block_on(async {
        match prepared.build().await {
            Ok((raft, running)) => {
                report(built, Ok(raft));
                running.await;
            }
            Err(error) => report(built, Err(error)),
        }
    });
    if let Err(error) = wal.close() {
        tracing::error!("cannot seal the log: {error}");
        leadership.failed(log_failed("sealing the log", error));
    }
}

/// Sends the result of the build to the starting thread.
fn report(built: &SyncSender<Result<OpenRaft, RaftError>>, result: Result<OpenRaft, RaftError>) {
    if built.send(result).is_err() {
        tracing::error!("the thread that started raft has exited");
    }
}

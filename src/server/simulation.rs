//! A node for the deterministic simulation in `tests/simulation`.
//!
//! It is the server's own [`Core`], with the server's own tasks and connections. They share one
//! thread with Raft, on a runtime whose clock advances only inside [`Node::run`]. The simulation
//! supplies the disk of the log and all streams; `platform::simulation` has the rest.

mod start;

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use holdfast_config::LastSnapshot;
use holdfast_engine::Keyspace;
use holdfast_engine::repairs::Stage;
use holdfast_ledger::volume::VolumeName;
use holdfast_net::Stream;
use holdfast_raft::simulation::Relay;
use holdfast_raft::{Event, HolderId};
use tokio::runtime::{EnterGuard, Runtime};
use tokio::task::{AbortHandle, LocalSet};

use super::{listeners, shutdown};
use crate::node::core::{Core, Shared};
use crate::node::logins::check;
use crate::node::routing::leased_reads;
use crate::node::settings::access;
use crate::platform::simulation::WallClock;
use crate::raft_group::replication::Phase;
use crate::raft_group::snapshots::{self, Purpose};
use crate::repair::RESTART_CODE;
use crate::shards::{link, moves};
use crate::{monitoring, repair};
pub use holdfast_config::Tuning;
pub use start::{Progress, Setup, Waiting, check_arguments, create_identity, identity_of};

/// One log entry of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The batch's term, incarnation and sequence number.
    pub id: (u64, u32, u64),
    /// The id of the batch that this one was executed on.
    pub before: (u64, u32, u64),
    /// This entry's part number, and the number of parts.
    pub part: (u32, u32),
    /// The effects, as commands.
    pub body: Bytes,
}

/// Decodes an entry's payload.
#[must_use]
pub fn batch_of(payload: &Bytes) -> Option<Batch> {
    let (header, body) = holdfast_engine::batch::BatchHeader::decode(payload).ok()?;
    let plain = |id: holdfast_engine::batch::BatchId| (id.epoch.term, id.epoch.incarnation, id.seq);
    Some(Batch {
        id: plain(header.id),
        before: plain(header.prev),
        part: (header.part, header.parts),
        body,
    })
}

/// How a process has ended by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exit {
    /// It was asked to.
    Clean,
    /// It starts itself again, as a step of its repair.
    Restart,
    /// It cannot start or go on, for this reason.
    Failed(String),
}

/// A simulated server process. Dropping it is a `kill -9`.
pub struct Node {
    tasks: LocalSet,
    shared: Shared,
    relay: Relay,
    wall_clock: WallClock,
    stopping: Option<Stopping>,
    runtime: Runtime,
}

/// A graceful shutdown in progress.
struct Stopping {
    /// A panic ends the task too, but does not set this.
    is_complete: Rc<Cell<bool>>,
    /// Stands for the task that accepts clients, which the shutdown ends.
    acceptor: AbortHandle,
}

impl Node {
    /// Runs the node's tasks until `future` is done. Its clock advances whenever they all wait.
    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.wall_clock.select();
        self.tasks.block_on(&self.runtime, future)
    }

    /// Makes this node's clocks the thread's, until the guard is dropped.
    pub fn enter(&self) -> EnterGuard<'_> {
        self.wall_clock.select();
        self.runtime.enter()
    }

    fn with_core<T>(&self, act: impl FnOnce(&mut Core) -> T) -> T {
        let _entered = self.enter();
        act(&mut self.shared.borrow_mut())
    }

    /// Queues Raft's events for the task that applies them.
    pub fn pass(&self, events: impl IntoIterator<Item = Event>) {
        self.relay.pass(events);
    }

    /// Accepts a client's connection.
    pub fn accept(&self, stream: Stream) {
        let _entered = (self.enter(), self.tasks.enter());
        listeners::open_session(&self.shared, stream);
    }

    /// Asks for a graceful shutdown without a snapshot.
    pub fn shut_down(&self) {
        self.with_core(|core| {
            core.process
                .request_clean_shutdown(LastSnapshot::None, "SIGTERM");
        });
    }

    /// Carries out a shutdown that was asked for, also by the node itself. Returns its result once it is complete.
    pub fn poll_exit(&mut self) -> Option<Exit> {
        let shutdown = self.shared.borrow().process.shutdown()?.clone();
        let Some(stopping) = &self.stopping else {
            self.begin_shutdown();
            return None;
        };
        stopping
            .is_complete
            .get()
            .then_some(match shutdown.exit_code {
                0 => Exit::Clean,
                RESTART_CODE => Exit::Restart,
                _ => Exit::Failed(shutdown.reason),
            })
    }

    fn begin_shutdown(&mut self) {
        let _entered = self.runtime.enter();
        let (shared, accepting) = (Rc::clone(&self.shared), std::future::pending());
        let accepting = self.tasks.spawn_local(accepting);
        let acceptor = accepting.abort_handle();
        let is_complete = Rc::new(Cell::new(false));
        self.stopping = Some(Stopping {
            is_complete: Rc::clone(&is_complete),
            acceptor,
        });
        self.tasks.spawn_local(async move {
            shutdown::run(&shared, Some(accepting)).await;
            is_complete.set(true);
        });
    }

    /// Whether a shutdown has been asked for.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.shared.borrow().process.shutdown().is_some()
    }

    /// Whether clients can still connect.
    #[must_use]
    pub fn is_listening(&self) -> bool {
        let stopping = self.stopping.as_ref();
        stopping.is_none_or(|it| !it.acceptor.is_finished())
    }

    /// Whether another node leads, and was heard from recently.
    pub fn hears_leader(&self) -> bool {
        self.with_core(|core| core.group.hears_leader())
    }

    /// Whether it has given up waiting for an election.
    pub fn lacks_quorum(&self) -> bool {
        self.with_core(|core| check::lacks_quorum(core))
    }

    /// Why `/ready` would fail, if it would.
    pub fn why_not_ready(&self) -> Option<String> {
        self.with_core(|core| monitoring::why_not_ready(core))
    }

    /// Whether it has logged an alarm about a way in without the password, which has not ended.
    #[must_use]
    pub fn reports_bypass(&self) -> bool {
        access::bypasses_count(&self.shared.borrow()) > 0
    }

    /// Sets the wall clock forward, or back if `ms` is negative.
    pub const fn step_wall_clock(&mut self, ms: i64) {
        self.wall_clock.step(ms);
    }

    /// Requests a snapshot, as BGSAVE does.
    pub fn request_save(&self) {
        self.with_core(|core| snapshots::request(&mut core.group, Purpose::Save));
    }

    /// Sends `SHARD PEER` with these arguments to another shard, and ignores the reply.
    pub fn call_shard(&self, shard: u32, arguments: Vec<Vec<u8>>) {
        let shared = Rc::clone(&self.shared);
        self.tasks.spawn_local(async move {
            let arguments: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
            let answer = link::call(&shared, shard, &arguments).await;
            tracing::debug!(shard, ?answer, "a repeated request is answered");
        });
    }

    /// The stage of the slot move that this node takes part in, as in `INFO cluster`.
    #[must_use]
    pub fn move_stage(&self) -> Option<&'static str> {
        self.with_core(|core| moves::stage(core))
    }

    /// This node's role in the group.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.shared.borrow().group.phase()
    }

    /// Whether this node is the leader and holds a valid lease.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.with_core(|core| core.group.may_serve())
    }

    /// The read lease that this node may use now: the node that has granted it, and its id there.
    #[must_use]
    pub fn read_lease(&self) -> Option<(u64, HolderId)> {
        let trunk = self.with_core(|core| leased_reads::leased_trunk(core))?;
        Some((trunk.leader, HolderId(trunk.id.0)))
    }

    /// Whether this node has a read lease on record that it has granted.
    #[must_use]
    pub fn has_granted(&self, holder: HolderId) -> bool {
        self.with_core(|core| core.group.raft().read_leases().is_held_by(holder))
    }

    /// The index of the last applied entry.
    #[must_use]
    pub fn applied_index(&self) -> Option<u64> {
        self.shared.borrow().group.replication().applied_index()
    }

    /// The index of the last snapshot that this process has published.
    #[must_use]
    pub fn saved_index(&self) -> Option<u64> {
        let core = self.shared.borrow();
        let published = core.group.snapshots().facts.last_published.as_ref();
        published.map(|published| published.generation.index)
    }

    /// The nodes whose repair is at this stage.
    #[must_use]
    pub fn repairs_at(&self, stage: Stage) -> Vec<u64> {
        repair::nodes_at(&self.shared.borrow(), stage).collect()
    }

    /// The volumes of its ledgers that it can read only from a file.
    #[must_use]
    pub fn owed_volumes(&self) -> Vec<VolumeName> {
        self.shared.borrow().group.owed_volumes()
    }

    /// The volumes for which it has raised the alarm.
    #[must_use]
    pub fn damaged_volumes(&self) -> Vec<VolumeName> {
        self.shared.borrow().group.volumes().damaged()
    }

    /// Looks at the keyspace, if that holds exactly the applied entries.
    pub fn inspect<T>(&self, look: impl FnOnce(&Keyspace) -> T) -> Option<T> {
        let core = self.shared.borrow();
        let group = &core.group;
        // An exit drops the effects of an unfinished script, and leaves its changes in memory.
        let is_committed = group.replication().uncommitted_bytes() == 0
            && !core.execution.scripts().is_busy()
            && !group.is_reloading()
            && !group.is_loading();
        is_committed.then(|| look(group.keyspace()))
    }
}

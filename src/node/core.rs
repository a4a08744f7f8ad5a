//! [`Core`]: the state of the command thread. Each part is defined by the module that owns it, so
//! this file names modules of every level.
//!
//! Most functions of the node take the whole `Core`. The methods here answer questions that span parts.

use std::cell::RefCell;
use std::rc::Rc;

use holdfast_config::Config;
use holdfast_engine::options::Compatibility;
use holdfast_engine::source::LinkState;

use crate::client::Clients;
use crate::client::acl::users::Users;
use crate::client::session::Session;
use crate::client::stats::Stats;
use crate::node::cluster::Cluster;
use crate::node::effects::changes::Recovery;
use crate::node::exec::memory::eviction::Eviction;
use crate::node::exec::memory::process_memory::ProcessMemory;
use crate::node::exec::state::Execution;
use crate::node::features::{self, Features};
use crate::node::files::Files;
use crate::node::listeners::Listening;
use crate::node::log_space::LogSpace;
use crate::node::maintenance::defrag::Defrag;
use crate::node::maintenance::expiry::Expiry;
use crate::node::maintenance::indexing::Indexing;
use crate::node::process::{DebugSwitches, Process};
use crate::node::settings::Settings;
use crate::node::tasks::disk_check::DiskChecks;
use crate::platform::clock;
use crate::platform::latency::LatencyMonitor;
use crate::platform::lazy_free::LazyFree;
use crate::raft_group::RaftGroup;
use crate::raft_group::role::Space;

/// The core as the tasks of the command thread share it. No borrow is held across an `await`.
pub(crate) type Shared = Rc<RefCell<Core>>;

/// All state of the command thread.
#[derive(Debug)]
pub struct Core {
    pub(crate) config: Config,
    /// The data and its replicated log.
    pub(crate) group: RaftGroup,
    /// Connections, users, subscriptions and everything that they wait for.
    pub(crate) clients: Clients,
    /// The command table and the command that is running.
    pub(crate) execution: Execution,
    /// The other members of the group.
    pub(crate) cluster: Cluster,
    /// The room for the log on this disk.
    pub(crate) log_space: LogSpace,
    pub(crate) disk_checks: DiskChecks,
    pub(crate) recovery: Recovery,
    /// Where the options come from, and their changes.
    pub(crate) settings: Settings,
    pub(crate) stats: Stats,
    pub(crate) latency: LatencyMonitor,
    pub(crate) lazy_free: LazyFree,
    pub(crate) files: Files,
    /// The client sockets, once the node listens.
    pub(crate) listening: Option<Listening>,
    pub(crate) eviction: Eviction,
    pub(crate) process_memory: ProcessMemory,
    pub(crate) expiry: Expiry,
    pub(crate) indexing: Indexing,
    pub(crate) defrag: Defrag,
    pub(crate) debug: DebugSwitches,
    /// The state of the features. In `node`, only the file `features` uses it.
    pub(crate) features: Features,
    pub(crate) process: Process,
}

impl Core {
    /// Whose behaviour applies where Redis 7.0 and Redis 8.8 disagree.
    pub(crate) const fn compatibility(&self) -> Compatibility {
        self.config.engine.compatibility
    }

    /// A node that has applied no log entry yet.
    pub(crate) fn new(config: Config, group: RaftGroup, execution: Execution) -> Self {
        Self {
            clients: Clients::new(Users::new(execution.registry(), &config)),
            cluster: Cluster::default(),
            log_space: LogSpace::default(),
            disk_checks: DiskChecks::default(),
            recovery: Recovery::default(),
            settings: Settings::new(&config),
            stats: Stats::new(&config),
            latency: LatencyMonitor::default(),
            lazy_free: LazyFree::start(),
            files: Files::start(),
            listening: None,
            eviction: Eviction::default(),
            process_memory: ProcessMemory::default(),
            expiry: Expiry::default(),
            indexing: Indexing::default(),
            defrag: Defrag::default(),
            debug: DebugSwitches::default(),
            features: Features::default(),
            // Last, because it measures the memory of an empty node.
            process: Process::start(),
            config,
            group,
            execution,
        }
    }

    pub(crate) fn uptime_seconds(&self) -> u64 {
        clock::now().duration_since(self.stats.since).as_secs()
    }

    /// Advances the time that commands see. As in Redis, it stands still while a script runs.
    pub(crate) fn tick(&mut self) {
        if !self.execution.scripts().is_busy() {
            self.group.update_time();
        }
    }

    /// Runs engine commands whose expiry times are in the log's time already.
    pub(crate) fn in_log_time<R>(&mut self, run: impl FnOnce(&mut Self) -> R) -> R {
        let clock = std::mem::take(&mut self.group.keyspace_mut().wall_clock);
        let result = run(self);
        self.group.keyspace_mut().wall_clock = clock;
        result
    }

    /// Whether this node is a replica of a Redis server (REPLICAOF).
    pub(crate) const fn has_primary(&self) -> bool {
        self.config.redis_replication.primary.is_some()
    }

    /// Whether commands arrive from an import or from a primary. Nothing expires meanwhile,
    /// because a later command may extend the TTL of a key that looks overdue.
    pub(crate) const fn is_receiving_data(&self) -> bool {
        features::is_import_running(self) || self.has_primary()
    }

    /// Whether reads are refused because the link to the primary is down.
    pub(crate) fn hides_stale_data(&self) -> bool {
        self.has_primary()
            && features::primary(self).link != LinkState::Up
            && !self.config.redis_replication.serves_stale_data
    }

    /// Whether the data must not change: a script is suspended between two of its commands,
    /// clients are paused, leadership is being transferred, or the process is exiting.
    pub(crate) fn is_quiesced(&self) -> bool {
        self.execution.scripts().is_busy()
            || self.clients.pause().is_active()
            || self.group.leadership().holds_commands()
            || self.process.is_exiting()
    }

    /// Whether this node leads, and may add an effect that needs such space between two commands.
    pub(crate) fn may_log(&self, space: Space) -> bool {
        self.group.is_leading() && !self.is_quiesced() && self.group.has_space(space)
    }

    /// The same, for a change that is decided by the current state. That needs the lease, and data that
    /// is no part of an import.
    pub(crate) fn may_log_decision(&self, space: Space) -> bool {
        self.may_log(space) && self.group.may_serve() && !features::is_loading_import(self)
    }

    /// The same, for writes that nobody has asked for, such as expiry. They give way to all others.
    pub(crate) fn may_log_in_background(&self, space: Space) -> bool {
        self.may_log_decision(space)
            && !self.group.replication().is_full()
            && !self.is_receiving_data()
    }

    /// Whether this node has had no leader for longer than commands wait.
    pub(crate) fn has_given_up_on_leader(&self) -> bool {
        let wait = self.config.forwarding.leader_wait;
        self.group.has_lacked_leader_for(wait)
    }

    /// Whether a session's further commands stay unread because the process is exiting. A former
    /// leader still reads forwarded commands: it declines them, so that they go to the next leader
    /// instead of ending with an unknown outcome.
    pub(crate) fn is_closed_to(&self, session: &Session) -> bool {
        self.process.is_exiting() && (!session.is_forwarded() || self.group.is_leading())
    }
}

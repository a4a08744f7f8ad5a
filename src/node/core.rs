//! [`Core`]: the state of the command thread, as six parts and the configuration.
//!
//! Each part keeps its fields private, so only its own methods change it. Most functions of the node
//! take the whole `Core`, and call those methods. The methods here answer questions that span parts.

use std::cell::RefCell;
use std::rc::Rc;

use holdfast_config::Config;
use holdfast_engine::options::Compatibility;

use crate::client::Clients;
use crate::client::acl::users::Users;
use crate::client::session::Session;
use crate::migration::state::RunningJobs;
use crate::migration::state::primary_link::LinkState;
use crate::node::exec::state::Execution;
use crate::node::process::Process;
use crate::raft_group::RaftGroup;
use crate::raft_group::role::Space;
use crate::shards::Sharding;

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
    /// Statistics, memory and the life cycle of the process.
    pub(crate) process: Process,
    /// Imports, exports, REPLICAOF and MIGRATE.
    pub(crate) jobs: RunningJobs,
    /// The links to other shards, and what is known about them.
    pub(crate) sharding: Sharding,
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
            jobs: RunningJobs::default(),
            sharding: Sharding::default(),
            // Last, because it measures the memory of an empty node.
            process: Process::start(&config),
            config,
            group,
            execution,
        }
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
        self.jobs.is_import_running() || self.has_primary()
    }

    /// Whether reads are refused because the link to the primary is down.
    pub(crate) fn hides_stale_data(&self) -> bool {
        self.has_primary()
            && self.jobs.primary().link != LinkState::Up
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
        self.may_log(space) && self.group.may_serve() && !self.jobs.is_loading_import()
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

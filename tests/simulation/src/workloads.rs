//! What the clients of a run do. Each workload judges its own replies, and any set of them can run together.

pub(crate) mod canaries;
mod commands;
mod connections;
#[cfg(test)]
mod coverage;
mod keys;
mod ledger;
mod locks;
pub(crate) mod logins;
mod nesting;
mod sessions;
mod tails;

use holdfast_engine::hashing::hash_slot;

use crate::chance::Chance;
use crate::clients::Reply;
use crate::hosts::{Group, group_of};
use crate::machine::Machines;
use crate::oracle::{Excuse, Oracle};
use crate::plan::Plan;
use crate::rules::Violation;
use crate::trace::Trace;
use canaries::Canaries;
pub(crate) use connections::{RARE_STATES, Succession};
use keys::Keys;
pub(crate) use keys::RequestKind;

/// The names under which a report counts results.
pub(crate) const NAMES: [&str; 9] = [
    "canaries",
    "keys",
    "sessions",
    "locks",
    "logins",
    "commands",
    "tails",
    "connections",
    "ledger",
];

/// A workload's name in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Kind {
    Canaries,
    Keys,
    Readers,
    SlowScripts,
    Changes,
    Sessions,
    Locks,
    Logins,
    Commands,
    Tails,
    Resenders,
    Watchers,
    Caches,
    Subscribers,
    Counters,
    Sentinel,
    Ledger,
}

impl Kind {
    const fn loads_script(&self) -> bool {
        use Kind::*;
        matches!(
            self,
            Resenders | Watchers | Caches | Subscribers | Counters | Sentinel
        )
    }

    pub(crate) const fn uses_grammar(&self) -> bool {
        matches!(
            self,
            Self::Keys | Self::Readers | Self::SlowScripts | Self::Changes
        )
    }
}

/// What has been done to the deployment, which decides what its clients may notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Period {
    /// Only transfers and graceful restarts, one at a time.
    Planned { stopping: Option<u64> },
    /// The only fault is that this leader was paused for longer than its lease.
    LeaderPaused { node: u64, since_ms: u64 },
    /// Any faults.
    Faults,
}

/// The state of the world at one tick.
#[derive(Clone, Copy)]
pub(crate) struct Scene<'a> {
    pub(crate) now_ms: u64,
    pub(crate) period: Period,
    pub(crate) oracle: &'a Oracle,
    pub(crate) succession: &'a Succession,
    /// The running nodes that have the id of a member, in the groups that clients may use.
    pub(crate) members: &'a [u64],
    /// The nodes of a database that another has replaced.
    pub(crate) given_up: &'a [u64],
    pub(crate) is_sharded: bool,
    /// Whether clients only read.
    pub(crate) is_quiet: bool,
    /// How often time may have passed that no node could measure.
    pub(crate) gaps_count: u64,
}

pub(crate) trait Workload {
    /// The commands that each group needs before the first client connects.
    fn set_up(&self) -> Vec<String> {
        Vec::new()
    }

    /// Sends what is due.
    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines);

    /// In place of `send`, while the plan is quiet: sends nothing that writes.
    fn read(&mut self, _: Scene<'_>, _: &mut Machines) {}

    /// In place of `send`, once the deployment has recovered: completes what it has begun. Returns what is still open.
    fn finish(&mut self, _: Scene<'_>, _: &mut Machines) -> Option<String> {
        None
    }

    /// Reads and judges what has arrived.
    fn receive(
        &mut self,
        scene: Scene<'_>,
        machines: &Machines,
        trace: &mut Trace,
    ) -> Result<(), Violation>;

    /// A node's process has ended, which a power cut does not show its clients.
    fn disconnect(&mut self, _node: u64) {}

    /// The database has lost its last writes, as the plan allowed. All that was sent or answered before no longer counts.
    fn forget_past(&mut self);

    /// What the server must do unasked, and in how much of the log's time that is due at the latest.
    fn awaited(&self) -> Option<(String, u64)> {
        None
    }

    /// Judges all that has happened so far.
    fn audit(&self, _: &Oracle) -> Result<(), Violation> {
        Ok(())
    }

    /// How many results it has had to judge.
    fn results_count(&self) -> usize;

    /// How often it has reached each of its own rare states.
    fn rare_counts(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }
}

/// The workloads of a run. The first two also make its last reads, so they always exist.
pub(crate) struct Workloads {
    pub(crate) canaries: Canaries,
    pub(crate) keys: Keys,
    others: Vec<(&'static str, Box<dyn Workload>)>,
}

impl Workloads {
    pub(crate) fn new(plan: &Plan) -> Self {
        let pause = |kind| plan.workloads.get(&kind).copied();
        let chance = |name| Chance::named(plan.seed, name);
        let others = [
            named(
                "sessions",
                pause(Kind::Sessions).map(|ms| sessions::Sessions::new(ms, chance("sessions"))),
            ),
            named(
                "locks",
                pause(Kind::Locks).map(|ms| locks::Locks::new(ms, chance("locks"))),
            ),
            named(
                "logins",
                pause(Kind::Logins).map(|ms| logins::Logins::new(plan, ms, chance("logins"))),
            ),
            named(
                "commands",
                pause(Kind::Commands).map(|ms| commands::Commands::new(plan, ms)),
            ),
            named(
                "tails",
                pause(Kind::Tails).map(|ms| tails::Tails::new(ms, chance("tails"))),
            ),
            named("connections", connections::Connections::new(plan)),
            named(
                "ledger",
                pause(Kind::Ledger).map(|ms| ledger::Ledger::new(plan, ms)),
            ),
        ];
        Self {
            canaries: Canaries::new(pause(Kind::Canaries), chance("canaries")),
            keys: Keys::new(plan),
            others: others.into_iter().flatten().collect(),
        }
    }

    pub(crate) fn with_names(&mut self) -> impl Iterator<Item = (&'static str, &mut dyn Workload)> {
        let always: [(_, &mut dyn Workload); 2] =
            [("canaries", &mut self.canaries), ("keys", &mut self.keys)];
        always
            .into_iter()
            .chain(self.others.iter_mut().map(|it| (it.0, it.1.as_mut() as _)))
    }

    pub(crate) fn all(&mut self) -> impl Iterator<Item = &mut dyn Workload> {
        self.with_names().map(|it| it.1)
    }
}

fn named(
    name: &'static str,
    workload: Option<impl Workload + 'static>,
) -> Option<(&'static str, Box<dyn Workload>)> {
    Some((name, Box::new(workload?)))
}

impl Scene<'_> {
    fn member_of(&self, group: Group, chance: &mut Chance) -> Option<u64> {
        let members = self.members.iter().copied();
        chance.one_of(&Vec::from_iter(members.filter(|it| group_of(*it) == group)))
    }

    fn owner_of(&self, key: &str) -> Option<Group> {
        self.oracle.ownership.owner_of(hash_slot(key.as_bytes()))
    }

    /// Any node of the shard that has a key.
    fn reader_of(&self, key: &str, chance: &mut Chance) -> Option<u64> {
        self.member_of(self.owner_of(key)?, chance)
    }

    /// A node that takes writes to a key. With shards, only a leader does.
    fn writer_of(&self, key: &str, chance: &mut Chance) -> Option<u64> {
        match self.is_sharded {
            true => self.leader_of(key.as_bytes()),
            false => chance.one_of(self.members),
        }
    }

    fn leader_of(&self, key: &[u8]) -> Option<u64> {
        self.oracle
            .log_of(self.oracle.ownership.owner_of(hash_slot(key))?)?
            .leader()
    }

    /// Whether the plan has given a cause for an error of a fault, since a write was sent.
    fn has_cause_for(&self, error: &Reply, sent_ms: u64) -> bool {
        let has = |excuse| self.oracle.excuses.has(excuse, sent_ms..=self.now_ms);
        match error.code() {
            "MISCONF" => has(Excuse::FullDisk),
            "OOM" => has(Excuse::MemoryLimit),
            "MOVED" => self.is_sharded,
            _ => error.failure().is_some(),
        }
    }

    /// Whether clients know of a host. A group that has not joined would take any write, and then could not join.
    pub(crate) fn is_deployed(&self, host: u64) -> bool {
        group_of(host) == 0 || self.oracle.ownership.shard_of(group_of(host)).is_some()
    }
}

//! Asks the masters of a Redis Cluster whether its copy is complete.
//!
//! A feed mirrors what one master has in a fixed set of slots. So whatever happened before, the copy
//! is complete if each master now owns exactly that set, moves no slot, and has sent all its writes.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use holdfast_engine::slots::LAST_SLOT;
use holdfast_net::Address;

use super::remote::{Dialer, Remote, field, located, number, unexpected};
use crate::migration::import::POLL_INTERVAL;
use crate::migration::import::cluster_nodes::{self, ClusterNode};
use crate::migration::state::primary_link::{LinkState, SharedFeed};
use crate::migration::state::source;
use crate::node::core::Core;
use crate::node::files::inputs::Input;

pub(super) const SLOTS_MOVE: &str = "slots are moving or have moved at the source; when that has ended, run REPLICAOF with CLUSTER again";

/// For at least this long, no master may take a write. Redis does not show whether it is paused.
const QUIET_PERIOD: Duration = Duration::from_millis(100);

/// The cluster as one node sees it. Every slot has a master.
pub(super) struct View(Vec<ClusterNode>);

impl View {
    pub(super) fn ask(remote: &mut Remote, address: &Address) -> io::Result<Self> {
        let reply = remote.text(&["CLUSTER", "NODES"])?;
        let mut nodes = cluster_nodes::parse(&reply).ok_or_else(|| unexpected(&reply))?;
        // A node learns its own address from the others.
        if let [only] = &mut nodes[..] {
            only.address.get_or_insert_with(|| address.clone());
        }
        let ranges = nodes.iter().flat_map(|it| it.slots.0.iter());
        if ranges.map(ExactSizeIterator::len).sum::<usize>() != usize::from(LAST_SLOT) + 1 {
            return Err(io::Error::other("some slots have no master"));
        }
        Ok(Self(nodes))
    }

    pub(super) fn masters(&self) -> impl Iterator<Item = &ClusterNode> {
        self.0.iter().filter(|it| !it.slots.0.is_empty())
    }

    /// The master that has exactly the slots of a feed, and moves none.
    pub(super) fn master_of(&self, feed: &SharedFeed) -> Option<&ClusterNode> {
        let slots = feed.borrow().slots.clone()?;
        self.masters()
            .find(|it| it.slots == slots && !it.is_migrating)
    }

    /// The addresses of all nodes, as the log holds them.
    pub(super) fn addresses(&self) -> String {
        let known = self.0.iter().filter_map(|it| it.address.as_ref());
        let sorted: BTreeSet<_> = known.map(|it| format!("{}:{}", it.host, it.port)).collect();
        Vec::from_iter(sorted).join(",")
    }
}

/// The input of REPLICAOF NO ONE. It waits for the writes that the masters have taken so far.
#[derive(Debug)]
pub(super) struct Survey {
    dialer: Dialer,
    feeds: Vec<SharedFeed>,
}

impl PartialEq for Survey {
    /// A verdict does not outlast a restart or a failure of the copy.
    fn eq(&self, other: &Self) -> bool {
        let mut pairs = self.feeds.iter().zip(&other.feeds);
        self.feeds.len() == other.feeds.len() && pairs.all(|(a, b)| a.same_channel(b))
    }
}

impl Input for Survey {
    type Value = Result<(), String>;

    const IS_REMOTE: bool = true;

    fn fetch(&self) -> Self::Value {
        let mut opinions = BTreeSet::new();
        let (before, began) = (self.changes_counts()?, Instant::now());
        for feed in &self.feeds {
            let address = feed.borrow().address.clone();
            let masters = self.check(feed, &address);
            opinions.insert(masters.map_err(|error| located(&address, error))?);
        }
        std::thread::sleep(QUIET_PERIOD.saturating_sub(began.elapsed()));
        let mut counts = before.into_iter().zip(self.changes_counts()?);
        if let Some(((address, _), _)) = counts.find(|((_, old), (_, new))| new > old) {
            return Err(located(
                &address,
                "it still takes writes; run CLIENT PAUSE with WRITE at each master",
            ));
        }
        match opinions.len() {
            0 => Err("it is not running; see master_link_error in INFO".to_owned()),
            1 => Ok(()),
            _ => Err("the masters disagree about a failover".to_owned()),
        }
    }
}

impl Survey {
    /// `None` unless a whole Redis Cluster is copied.
    pub(super) fn of(core: &Core) -> Option<Self> {
        source::cluster_nodes(&core.group).map(|_| Self {
            dialer: Dialer::new(&core.config),
            feeds: core.features.migration.primary().feeds.clone(),
        })
    }

    /// Each master's count of changes. Unlike its offset, that does not grow with heartbeats.
    fn changes_counts(&self) -> Result<Vec<(Address, Option<u64>)>, String> {
        let count_of = |feed: &SharedFeed| {
            let address = feed.borrow().address.clone();
            let remote = self.dialer.connect(&address);
            let info = remote.and_then(|mut it| it.text(&["INFO", "persistence"]));
            let info = info.map_err(|error| located(&address, error))?;
            Ok((address, number(&info, "rdb_changes_since_last_save")))
        };
        self.feeds.iter().map(count_of).collect()
    }

    /// Checks the master of one feed. Returns the ids of all masters, as it sees them.
    fn check(&self, feed: &SharedFeed, address: &Address) -> io::Result<BTreeSet<String>> {
        let mut remote = self.dialer.connect(address)?;
        self.await_writes(feed, &remote.text(&["INFO", "replication"])?)?;
        let view = View::ask(&mut remote, address)?;
        match view.master_of(feed) {
            Some(master) if master.is_myself => {
                Ok(view.masters().map(|it| it.id.clone()).collect())
            }
            Some(_) => Err(io::Error::other("it is no longer a master")),
            None => Err(io::Error::other(SLOTS_MOVE)),
        }
    }

    fn await_writes(&self, feed: &SharedFeed, info: &str) -> io::Result<()> {
        let offset = number(info, "master_repl_offset").ok_or_else(|| unexpected(info))?;
        let (id, began) = (field(info, "master_replid"), Instant::now());
        while feed.borrow().link == LinkState::Up && began.elapsed() < self.dialer.timeout {
            let durable = feed.borrow().durable.clone();
            if durable.is_some_and(|at| Some(&*at.id) == id && at.offset >= offset) {
                return Ok(());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(io::Error::other("its last writes have not arrived"))
    }
}

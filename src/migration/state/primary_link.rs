//! The state of the link to the Redis server that this node replicates (REPLICAOF).

use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_engine::copies::{CopyState, Skipping, Stage};
pub(crate) use holdfast_engine::source::LinkState;
use holdfast_net::Address;
use tokio::sync::{Notify, watch};

use crate::client::replicas::position::{Position, Reader};
use crate::client::session::SessionId;

/// What INFO and ROLE report about the primary.
#[derive(Debug, Default)]
pub(crate) struct Primary {
    pub(crate) link: LinkState,
    /// The replication offset up to which the stream is durable on this node.
    pub(crate) offset: u64,
    pub(crate) heard_at: Option<Instant>,
    /// Why the link is down.
    pub(crate) error: Option<String>,
    /// What the links have found. `source::copy` completes it.
    pub(crate) copy: CopyState,
    /// Whether the copy has failed because it would have replaced data of this node's own.
    pub(crate) has_own_data: bool,
    /// Whether a promotion has been refused because the copy has failed.
    pub(crate) is_failure_known: bool,
    /// One for the primary, or one for each master of a Redis Cluster. None unless this node copies.
    pub(crate) feeds: Vec<SharedFeed>,
    /// Notified when REPLICAOF names another primary or none, and when leadership changes.
    pub(crate) changed: Rc<Notify>,
}

impl Primary {
    /// Changes a feed. The link as a whole is only as good as the worst of them.
    pub(crate) fn update(&mut self, feed: &SharedFeed, change: impl FnOnce(&mut Feed)) {
        feed.send_modify(change);
        let feeds = || self.feeds.iter().map(watch::Sender::borrow);
        let is_present = |state: &LinkState| feeds().any(|it| it.link == *state);
        let worst = [LinkState::Down, LinkState::Syncing]
            .into_iter()
            .find(is_present);
        self.link = worst.unwrap_or(LinkState::Up);
        self.error = feeds().find_map(|it| it.error.clone());
        let offsets = feeds().filter_map(|it| Some(it.durable.as_ref()?.offset));
        self.offset = offsets.fold(0, u64::saturating_add);
        if let Some(positions) = feeds().map(|it| it.written.clone()).collect() {
            self.copy.positions = positions;
        }
        if feeds().any(|it| it.has_skipped) {
            self.copy.skipping = Skipping::Done;
        } else if feeds().all(|it| it.durable.is_some()) {
            self.copy.skipping = self.copy.skipping.min(Skipping::Allowed);
        }
    }

    /// Whether a primary is refused because it lacks writes that are here.
    pub(crate) fn has_last_copy(&self) -> bool {
        self.feeds.iter().any(|it| it.borrow().is_last_copy)
    }

    /// Notes that a full sync begins to replace the data. An earlier failure stays reported until it
    /// completes.
    pub(crate) fn begin_load(&mut self) {
        if self.copy.stage != Stage::Failed {
            self.copy.stage = Stage::Copying;
        }
    }

    /// Ends the link. Nothing more from it is executed.
    pub(crate) fn restart(&mut self) {
        self.changed.notify_one();
        let positions = std::mem::take(&mut self.copy.positions);
        *self = Self {
            changed: Rc::clone(&self.changed),
            ..Self::default()
        };
        self.copy.positions = positions;
    }
}

/// A feed, as other tasks and threads see it.
pub(crate) type SharedFeed = watch::Sender<Feed>;

/// One replication stream into this node.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    pub(crate) address: Address,
    /// The slots that it fills, unless it fills the whole keyspace.
    pub(crate) slots: Option<Slots>,
    pub(crate) link: LinkState,
    pub(crate) error: Option<String>,
    /// Whether a full sync has been received and checked.
    pub(crate) is_received: bool,
    /// Whether its last full sync has been loaded to the end.
    pub(crate) is_loaded: bool,
    /// Up to where it is durable on this node.
    pub(crate) durable: Option<Position>,
    /// Up to where a primary must have the stream in order to have all its writes.
    pub(crate) written: Option<Position>,
    /// Whether its primary was last found to lack some of them.
    pub(crate) is_last_copy: bool,
    /// Whether data was left out, in the last full sync or since.
    pub(crate) has_skipped: bool,
    /// What its server reads, if that is Redis.
    pub(crate) reader: Reader,
}

/// The slots of one master of a Redis Cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slots(pub(crate) Arc<[RangeInclusive<u16>]>);

impl Slots {
    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        let slot = holdfast_engine::hashing::hash_slot(key);
        self.0.iter().any(|range| range.contains(&slot))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u16> {
        self.0.iter().cloned().flatten()
    }
}

/// The state of FAILOVER TO a Redis replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Failover {
    #[default]
    None,
    /// The replica is catching up. This can still be aborted.
    Waiting(FailoverRequest),
    /// This node takes no more writes, and the replica is being told to.
    Telling,
    /// Why the last one has failed.
    Failed(String),
}

/// The arguments of that command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailoverRequest {
    pub(crate) replica: SessionId,
    pub(crate) address: Address,
    pub(crate) began: Instant,
    pub(crate) timeout: Duration,
}

impl Failover {
    /// The `master_failover_state` field of INFO, while one is running.
    pub(crate) const fn running_state(&self) -> Option<&'static str> {
        match self {
            Self::Waiting(_) => Some("waiting-for-sync"),
            Self::Telling => Some("failover-in-progress"),
            Self::None | Self::Failed(_) => None,
        }
    }
}

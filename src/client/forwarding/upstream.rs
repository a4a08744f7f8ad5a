//! [`Upstream`]: a follower's link to the leader for one client, and what outlasts that link. The
//! records of the commands on it are among the session's `Requests`. The client's own task drives it.
//!
//! - `link`: the stream and its buffers.
//! - `send`: queues requests.
//! - `relay`: writes them, and relays the leader's frames to the client.
//! - `disconnect`: retries or fails the unanswered ones when the link ends.
//! - `resume`: carries watches, subscriptions and tracking over to the next link.

pub(crate) mod disconnect;
mod link;
pub(crate) mod relay;
mod resume;
mod send;
mod sizes;

use std::time::{Duration, Instant};

use super::handback::{Handback, WatchedKeys};
use super::questions::Ticket;
use crate::client::tracking::options::TrackingOptions;
use crate::platform::clock;

pub(crate) use link::Link;

/// The backoff after a leader has declined a client. It starts short because the node may be about
/// to serve, and doubles with each attempt.
const BACKOFF_MIN: Duration = Duration::from_millis(2);
const BACKOFF_MAX: Duration = Duration::from_millis(50);

/// One client's link to the leader, and what the follower knows of the session there.
#[derive(Debug, Default)]
pub(crate) struct Upstream {
    pub(crate) link: Option<Box<Link>>,
    /// The last node that was unreachable or not the leader.
    backoff: Option<Backoff>,
    /// How much input had arrived when a command last found no leader in time. Until a link opens, the
    /// commands in it share that wait: this node may still hear a leader that serves nobody.
    pub(crate) refused_end: Option<u64>,
    /// The keys that the session watches at the leader.
    pub(crate) watched: WatchedKeys,
    /// The session has subscriptions at the leader, or will have at the next one.
    pub(crate) is_subscribed: bool,
    tracking: Tracking,
    /// Another session may have redirected its invalidations to this one.
    pub(crate) is_redirect_target: bool,
    /// The last command that the leader received was CLIENT CACHING.
    pub(crate) has_caching_choice: bool,
    /// Since when the session has watches, subscriptions or tracking that no leader knows of.
    pub(crate) detached_since: Option<Instant>,
    /// What the last leader handed back, until the next one has accepted it.
    handback: Option<Box<Handback>>,
    /// The session has forwarded a write that this node may not have applied yet.
    pub(crate) has_written: bool,
    /// The round of the reads that end within so many bytes of input. It is dropped when a leader gets a
    /// command of the session, because the reads behind that must see all that it has seen or written.
    pub(crate) round: Option<(Ticket, u64)>,
}

/// CLIENT TRACKING at the leader.
#[derive(Debug, Default)]
enum Tracking {
    #[default]
    Off,
    /// It may be on, and the leader has yet to name its options.
    Unknown,
    /// With these options, as of the last reply.
    On(Box<TrackingOptions>),
}

/// The backoff for a node that was unreachable or not the leader.
#[derive(Clone, Copy, Debug)]
struct Backoff {
    node: u64,
    at: Instant,
    /// How long to wait before the next attempt.
    pause: Duration,
}

impl Upstream {
    /// Whether keys are watched at the leader.
    pub(crate) fn watches(&self) -> bool {
        !self.watched.is_empty()
    }

    /// Forgets the watched keys. Returns whether there were any.
    fn take_watch(&mut self) -> bool {
        !std::mem::take(&mut self.watched).is_empty()
    }

    /// The remaining backoff before `leader` may be tried again.
    pub(crate) fn backoff_for(&self, leader: u64) -> Option<Duration> {
        let backoff = self.backoff.filter(|backoff| backoff.node == leader)?;
        let pause = backoff.pause.saturating_sub(clock::elapsed(backoff.at));
        (!pause.is_zero()).then_some(pause)
    }

    /// Starts or extends the backoff for a node that is unreachable or not the leader.
    fn back_off(&mut self, node: u64) {
        let before = self.backoff.filter(|backoff| backoff.node == node);
        self.backoff = Some(Backoff {
            node,
            at: clock::now(),
            pause: before.map_or(BACKOFF_MIN, |before| (before.pause * 2).min(BACKOFF_MAX)),
        });
    }
}

//! The tasks that keep trunks open. `client::forwarding::trunk` describes the protocol.
//!
//! - `follower`: opens a trunk to each new leader.
//! - `accept`: accepts the connections of other nodes.
//! - `leader`: serves the trunks of followers.
//! - `grants`: answers their requests for read leases.
//! - `silence`: detects a trunk that stays open but carries nothing.

pub(crate) mod accept;
pub(crate) mod follower;
mod grants;
mod leader;
mod silence;

use tokio::time::{Instant, Interval, MissedTickBehavior};

use crate::client::forwarding::trunk::KEEP_ALIVE_INTERVAL;

/// Ticks when a keep-alive is due.
fn keep_alive_timer() -> Interval {
    let first = Instant::now() + KEEP_ALIVE_INTERVAL;
    let mut timer = tokio::time::interval_at(first, KEEP_ALIVE_INTERVAL);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    timer
}

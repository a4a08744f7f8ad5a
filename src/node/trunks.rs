//! The tasks that keep trunks open, and resolve the broken ones. `client::forwarding::trunk`
//! describes the protocol.
//!
//! - `follower`: opens a trunk to each new leader.
//! - `leader`: serves the trunks of followers.
//! - `grants`: answers their requests for read leases.
//! - `resolve`: gets end marks into the log, and reads receipts from it.
//! - `silence`: detects a trunk that stays open but carries nothing.

pub(crate) mod accept;
pub(crate) mod follower;
mod grants;
pub(super) mod leader;
pub(super) mod silence;

use tokio::time::{Instant, Interval, MissedTickBehavior};

use crate::client::forwarding::trunk::KEEP_ALIVE_INTERVAL;

/// Ticks when a keep-alive is due.
fn keep_alive_timer() -> Interval {
    let first = Instant::now() + KEEP_ALIVE_INTERVAL;
    let mut timer = tokio::time::interval_at(first, KEEP_ALIVE_INTERVAL);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    timer
}

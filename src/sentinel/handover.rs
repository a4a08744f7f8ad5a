//! Keeps a leader change from doubling the writes of Sentinel clients.
//!
//! When go-redis or node-redis hears of a new leader, it closes its connections to the old one and
//! resends what is unanswered. So while any node has a subscriber to that news, the old leader
//! *holds* its own clients' writes from before the election until a while after it. To `waiting`,
//! the hold is a part of the leader change, so it drops the writes of clients that leave meanwhile.
//! Nothing is then in flight, whichever node announces first.
//!
//! A *quiet period* precedes the election, in which clients read the replies to their last writes.

use std::time::{Duration, Instant};

use holdfast_config::Config;

use crate::client::calls::Call;
use crate::client::requests::Wait;
use crate::client::session::{ReplyMode, Session};
use crate::node::core::Core;
use crate::node::exec::inspect;
use crate::platform::clock;

/// The quiet period, as a part of `sentinel-switch-hold-ms`.
const QUIET_PERCENT: u32 = 5;
/// Valkey GLIDE has no Sentinel mode, and its default timeout is shorter than a hold. Recognizing it by
/// name only avoids that delay.
const EXEMPT_LIBRARY: &[u8] = b"Glide";

/// The time in which a former leader holds its clients' writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    /// When the election ended.
    elected: Option<Instant>,
}

impl Hold {
    fn remaining(self, length: Duration) -> Duration {
        length.saturating_sub(self.elected.map_or(Duration::ZERO, clock::elapsed))
    }
}

/// How long the election must wait after the last reply.
pub(crate) fn quiet_period(core: &Core) -> Duration {
    match is_needed(core) {
        true => core.config.sentinel.switch_hold * QUIET_PERCENT / 100,
        false => Duration::ZERO,
    }
}

/// Starts the hold, just before the election.
pub(crate) fn begin_if_needed(core: &mut Core) {
    if is_needed(core) {
        core.features.sentinel.hold = Some(Hold { elected: None });
    }
}

fn is_needed(core: &Core) -> bool {
    !core.config.sentinel.switch_hold.is_zero()
        && (core.clients.trunks().may_have_listeners() || super::has_listeners(core))
}

/// Starts the hold after an unplanned change, such as a pause of this node. Its own subscribers hear
/// of the new leader only now, and may still leave.
pub(super) fn on_successor_announced(core: &mut Core) {
    if !core.group.leadership().is_transferring() && super::has_listeners(core) {
        let elected = Some(clock::now());
        core.features.sentinel.hold = Some(Hold { elected });
    }
}

/// Starts the clock of the hold. If this node still leads, nobody has a reason to leave.
pub(crate) fn on_transfer_ended(core: &mut Core) {
    let hold = &mut core.features.sentinel.hold;
    if core.group.is_leading() {
        *hold = None;
    } else if let Some(hold) = hold {
        hold.elected.get_or_insert_with(clock::now);
    }
}

/// Whether any client's writes would still be held.
pub(crate) fn is_holding(core: &Core) -> bool {
    let mut sessions = core.clients.sessions().iter();
    sessions.any(|session| hold_of(core, session).is_some())
}

/// What the command must wait for, if the hold applies to it.
#[inline]
pub(crate) fn wait_of(core: &mut Core, session: &Session, call: &Call<'_>) -> Option<Wait> {
    core.features.sentinel.hold?;
    wait_unless_over(core, session, call)
}

#[cold]
fn wait_unless_over(core: &mut Core, session: &Session, call: &Call<'_>) -> Option<Wait> {
    let length = core.config.sentinel.switch_hold;
    let is_over = |hold: &mut Hold| hold.remaining(length).is_zero();
    core.features.sentinel.hold.take_if(is_over);
    let hold = hold_of(core, session)?;
    let is_held = inspect::is_about_to_write(core, session, call);
    is_held.then(|| match hold.elected {
        Some(_) => Wait::SentinelHold(hold.remaining(length)),
        None => Wait::Transfer,
    })
}

/// The hold, if it applies to this session now.
fn hold_of(core: &Core, session: &Session) -> Option<Hold> {
    let hold = core.features.sentinel.hold?;
    let remaining = hold.remaining(core.config.sentinel.switch_hold);
    // Once no Sentinel names this node, a client that connects has no reason to leave.
    let named_for = core.config.sentinel.switch_hold * QUIET_PERCENT / 100;
    let is_older = hold
        .elected
        .is_none_or(|at| session.since <= at + named_for);
    (!remaining.is_zero() && is_older && applies_to(&core.config, session)).then_some(hold)
}

/// Whether the session may be that of a Sentinel client that wants its replies.
fn applies_to(config: &Config, session: &Session) -> bool {
    // Sentinel never names a port that is only for load balancers.
    let is_for_balancers =
        |port| port == config.balancer_port && ![config.port, config.tls.port].contains(&port);
    !session.is_forwarded()
        && !session.origin.is_internal()
        && session.reply_mode == ReplyMode::On
        && !session.library.0.starts_with(EXEMPT_LIBRARY)
        && !session
            .stream
            .local()
            .is_some_and(|it| is_for_balancers(it.port()))
}

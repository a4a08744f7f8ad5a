//! Keeps a planned transfer from doubling the writes of Sentinel clients.
//!
//! When go-redis or node-redis hears of a new leader, it closes its connections to the old one and
//! resends what is unanswered. So while any node has a subscriber to that news, the old leader
//! *holds* its own clients' writes from before the election until a while after it, and drops those
//! whose clients leave meanwhile. Nothing is then in flight, whichever node announces first.
//!
//! A client that sends a write and closes without waiting must still be served. To tell the two
//! apart, a *quiet period* precedes the election: by its end a client has its earlier replies, and
//! is visibly waiting for the next one.

use std::time::{Duration, Instant};

use holdfast_config::Config;

use crate::client::registry::Registered;
use crate::client::session::{ReplyMode, Session};
use crate::node::core::Core;
use crate::node::exec::inspect;
use crate::platform::clock;
use crate::raft_group::replication::Phase;

/// The hold for clients that are not known to resend, as a part of `sentinel-switch-hold-ms`. Most
/// of them stay, and so wait for all of it.
const SHORT_HOLD_PERCENT: u32 = 25;
/// The quiet period, likewise.
const QUIET_PERCENT: u32 = 5;
/// A client that stays this long after it has sent a write waits for the reply.
const WAITING_PERCENT: u32 = 1;
/// Prefixes of `CLIENT SETINFO LIB-NAME`: these libraries resend, and wait for every reply.
const RESENDING_LIBRARIES: [&[u8]; 2] = [b"go-redis", b"node-redis"];
/// Valkey GLIDE has no Sentinel mode, and its default timeout is shorter than a hold.
const EXEMPT_LIBRARY: &[u8] = b"Glide";

/// The time in which a former leader holds its clients' writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    /// When the successor was told to campaign. No node can have announced it earlier.
    began: Instant,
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
        let began = clock::now();
        core.process.topology_mut().hold = Some(Hold {
            began,
            elected: None,
        });
    }
}

fn is_needed(core: &Core) -> bool {
    !core.config.sentinel.switch_hold.is_zero()
        && (core.clients.trunks().may_have_listeners() || super::has_listeners(core))
}

/// Starts the clock of the hold. If this node still leads, nobody has a reason to leave.
pub(crate) fn on_transfer_ended(core: &mut Core) {
    let hold = &mut core.process.topology_mut().hold;
    if core.group.phase() == Phase::Leading {
        *hold = None;
    } else if let Some(hold) = hold {
        hold.elected.get_or_insert_with(clock::now);
    }
}

/// Whether a connection is read further ahead than usual, so that the end of its input shows.
pub(crate) fn reads_ahead(core: &Core, session: &Session) -> bool {
    core.group.leadership().holds_commands() || hold_of(core, session).is_some()
}

/// Whether the election is still open. What a close means depends on its outcome, so a connection
/// with a held write is not read until then.
pub(crate) fn is_undecided(core: &Core, session: &Session) -> bool {
    hold_of(core, session).is_some_and(|hold| hold.elected.is_none())
}

/// Whether any client's writes would still be held.
pub(crate) fn is_holding(core: &Core) -> bool {
    let mut sessions = core.clients.sessions().iter();
    sessions.any(|session| hold_of(core, session).is_some())
}

/// Whether the command must wait. If so, the session is woken when it can run.
#[inline]
pub(crate) fn holds(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    core.process.topology().hold.is_some() && holds_unless_over(core, session, command, arguments)
}

#[cold]
fn holds_unless_over(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    let Some(hold) = hold_of(core, session) else {
        let is_over = |hold: &mut Hold| hold.remaining(core.config.sentinel.switch_hold).is_zero();
        core.process.topology_mut().hold.take_if(is_over);
        return false;
    };
    let writes =
        |command: &Registered, line: &[&[u8]]| inspect::writes_or_publishes(core, command, line);
    let registry = core.execution.registry();
    let is_held = inspect::any_about_to_run(registry, session, command, arguments, writes);
    if is_held {
        match hold.elected {
            Some(_) => session.wake_in(hold.remaining(length_for(&core.config, session))),
            None => core.clients.park(session.id),
        }
    }
    is_held
}

/// Whether a client that has just closed its connection has left for the new leader, and will send
/// its unanswered commands there.
pub(crate) fn will_resend(core: &Core, session: &Session) -> bool {
    let waiting_min = core.config.sentinel.switch_hold * WAITING_PERCENT / 100;
    hold_of(core, session).is_some_and(|hold| {
        is_known_to_resend(session) || session.active + waiting_min <= hold.began
    })
}

/// The hold, if it applies to this session now.
fn hold_of(core: &Core, session: &Session) -> Option<Hold> {
    let hold = core.process.topology().hold?;
    let remaining = hold.remaining(length_for(&core.config, session));
    (!remaining.is_zero() && applies_to(&core.config, session)).then_some(hold)
}

fn length_for(config: &Config, session: &Session) -> Duration {
    match is_known_to_resend(session) {
        true => config.sentinel.switch_hold,
        false => config.sentinel.switch_hold * SHORT_HOLD_PERCENT / 100,
    }
}

fn is_known_to_resend(session: &Session) -> bool {
    let library = &session.library.0;
    RESENDING_LIBRARIES.iter().any(|it| library.starts_with(it))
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

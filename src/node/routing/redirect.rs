//! CLIENT TRACKING REDIRECT names a second client that receives the invalidations. The leader can
//! only send them to a client that has a session there, so this module creates that session first.

use std::time::{Duration, Instant};

use holdfast_engine::command::Routing;

use super::send::{Connectivity, try_connect};
use crate::client::calls::Call;
use crate::client::requests::Wait;
use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
use crate::node::exec::inspect;

/// How often to check whether the target's session exists at the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The REDIRECT target in the arguments of CLIENT TRACKING.
fn target_of(arguments: &[&[u8]]) -> Option<SessionId> {
    let mut pairs = arguments.windows(2);
    let pair = pairs.find(|pair| {
        pair.first()
            .is_some_and(|it| it.eq_ignore_ascii_case(b"redirect"))
    })?;
    std::str::from_utf8(pair.get(1)?)
        .ok()?
        .parse()
        .ok()
        .map(SessionId)
}

/// Registers the REDIRECT targets of a command, or of the transaction that it executes, with the
/// leader. Returns `None` once the command can be forwarded.
pub(super) fn register_targets(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
) -> Option<Wait> {
    let mut since = session
        .requests
        .current()
        .and_then(|it| it.leaderless_since);
    let wait = inspect::find_about_to_run(session, call, |it, words| {
        (it.rules.routing == Routing::Tracks).then(|| register(core, words, &mut since))?
    });
    wait.inspect(|_| session.requests.current_mut().leaderless_since = since)
}

/// Registers one target, if it is a client of this node.
fn register(core: &mut Core, arguments: &[&[u8]], since: &mut Option<Instant>) -> Option<Wait> {
    let mut target = core.clients.sessions_mut().take(target_of(arguments)?)?;
    let is_known = matches!(
        try_connect(core, &mut target, since),
        Connectivity::NoLeader
    ) || target.link().is_some_and(|link| link.is_served);
    if let Some(upstream) = &mut target.upstream {
        upstream.is_redirect_target |= upstream.link.is_some();
    }
    if !is_known && !target.requests.awaits_replies() {
        target.tell_leader(b"PING");
    }
    target.wake();
    core.clients.sessions_mut().put_back(target);
    if is_known {
        // Also without a leader: the command itself then fails.
        return None;
    }
    Some(Wait::Leader(Some(POLL_INTERVAL)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_is_the_id_after_redirect() {
        let id = |line: &str| {
            let arguments: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            target_of(&arguments)
        };
        assert_eq!(
            id("CLIENT TRACKING ON redirect 7 BCAST"),
            Some(SessionId(7))
        );
        assert_eq!(id("CLIENT TRACKING ON REDIRECT x"), None);
        assert_eq!(id("CLIENT TRACKING ON REDIRECT"), None);
        assert_eq!(id("CLIENT TRACKING ON"), None);
    }
}

//! `CLIENT TRACKING … REDIRECT` names another client, which is to be told what the first one caches. The leader can only tell
//! clients that it knows, and one that has only ever asked this node is none of them.

use std::time::Duration;

use super::send::{Reached, reach_with};
use crate::client::forwarding::upstream::What;
use crate::client::registry::Registered;
use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
use crate::node::exec::dispatch::Flow;

/// How often is looked whether the leader knows the other client.
const LOOK_INTERVAL: Duration = Duration::from_millis(1);

/// The client that the words of `CLIENT TRACKING` name.
fn named(arguments: &[&[u8]]) -> Option<SessionId> {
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

/// Has the leader get to know the clients that a command names, or the transaction that it executes. `None` once it may go there.
pub(crate) fn introduce_named(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<Flow> {
    match command.full_name {
        "client|tracking" => introduce(core, session, arguments),
        "exec" => {
            let queued = session.transaction.iter().flat_map(|open| &open.commands);
            let mut queued = queued.filter(|words| {
                let is = |at: usize, name: &[u8]| {
                    words
                        .get(at)
                        .is_some_and(|word| word.eq_ignore_ascii_case(name))
                };
                is(0, b"client") && is(1, b"tracking")
            });
            queued.find_map(|words| {
                let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
                introduce(core, session, &words)
            })
        }
        _ => None,
    }
}

/// Has the leader get to know the other client, if it is one of this node.
fn introduce(core: &mut Core, session: &Session, arguments: &[&[u8]]) -> Option<Flow> {
    let mut other = core.clients.sessions_mut().take(named(arguments)?)?;
    let mut upstream = other.upstream.take().unwrap_or_default();
    let reached = reach_with(core, &other, &mut upstream);
    let is_known = !matches!(reached, Reached::Yes) || upstream.is_known();
    if !is_known && upstream.has_nothing_owed() {
        upstream.push(&other, What::Silent, &[&[b"PING"]]);
        upstream.is_fed = true;
    }
    other.upstream = Some(upstream);
    other.wake();
    core.clients.sessions_mut().put_back(other);
    if is_known {
        return None; // or no leader is there, which the command will meet itself
    }
    core.clients.park(session.id);
    session.wake_in(LOOK_INTERVAL);
    Some(Flow::Park)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_redirect_names_a_client() {
        let id = |line: &str| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            named(&words)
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

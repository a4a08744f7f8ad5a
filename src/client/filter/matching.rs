//! Matches sessions against a [`ClientFilter`].

use super::{ClientFilter, ClientType, Property};
use crate::client::describe::flags;
use crate::client::session::{Closing, Session};
use crate::platform::clock;

impl ClientFilter {
    /// Whether a session on node `node` matches.
    pub(crate) fn matches(&self, node: u64, session: &Session) -> bool {
        // The leader's copy of a client's name, flags and the like may be out of date, and must not
        // get the wrong client killed. The client's own node judges it.
        let needs_own_node = !self.properties.is_empty() || !self.excluded.is_empty();
        if needs_own_node && session.is_forwarded() {
            return false;
        }
        let is = |wanted: &Option<Vec<u8>>, address: fn(&Session) -> String| {
            let wanted = wanted.as_ref();
            wanted.is_none_or(|wanted| address(session).as_bytes() == wanted)
        };
        let age_seconds = || clock::elapsed(session.since).as_secs();
        session.closing != Closing::Now
            && self.node.is_none_or(|wanted| wanted == node)
            && (self.ids.as_ref()).is_none_or(|ids| ids.contains(&session.id.0))
            && self.kind.is_none_or(|kind| ClientType::of(session) == kind)
            && (self.user.as_deref()).is_none_or(|user| *user == *session.user.name)
            && self.age_seconds_min.is_none_or(|age| age_seconds() >= age)
            && is(&self.address, Session::address)
            && is(&self.local_address, |it| it.local_address().to_owned())
            && self.properties.iter().all(|one| one.holds_for(session))
            && !self.excluded.iter().any(|one| one.matches(node, session))
    }
}

impl ClientType {
    fn of(session: &Session) -> Self {
        if session.is_replica() {
            Self::Replica
        } else if session.subscriptions.is_empty() {
            Self::Normal
        } else {
            Self::PubSub
        }
    }
}

impl Property {
    fn holds_for(&self, session: &Session) -> bool {
        // As in Valkey, a label that was never set equals nothing.
        let is = |label: &[u8], wanted: &[u8]| !label.is_empty() && label == wanted;
        let has_all = |letters: &str, wanted: &str| wanted.chars().all(|it| letters.contains(it));
        match self {
            Self::Name(name) => is(&session.name, name),
            Self::LibraryName(name) => is(&session.library.0, name),
            Self::LibraryVersion(version) => is(&session.library.1, version),
            Self::Ip(ip) => {
                let peer = session.stream.peer();
                peer.is_some_and(|peer| peer.ip().to_string().as_bytes() == ip)
            }
            Self::Database(index) => session.database.0 == *index,
            Self::IdleSecondsMin(idle) => clock::elapsed(session.active).as_secs() >= *idle,
            Self::Flags(wanted) => has_all(&flags(session), wanted),
            Self::Capabilities(wanted) => has_all(session.capabilities.letters(), wanted),
        }
    }
}

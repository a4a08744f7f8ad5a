//! [`ClientFilter`]: which connections CLIENT LIST and CLIENT KILL concern, on any node.

use serde::{Deserialize, Serialize};

use crate::client::describe::local_address;
use crate::client::session::{Closing, Session};
use crate::platform::clock;

/// The connection types of the TYPE filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClientType {
    Normal,
    PubSub,
    /// A Redis server that replicates from this node.
    Replica,
    /// A link to this node's primary. No session has this type.
    Master,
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

/// A connection must match every field that is set. A node of an older release ignores a request
/// with a field that it does not know, instead of matching too much.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClientFilter {
    pub(crate) ids: Option<Vec<u64>>,
    pub(crate) kind: Option<ClientType>,
    pub(crate) user: Option<Vec<u8>>,
    pub(crate) address: Option<Vec<u8>>,
    pub(crate) local_address: Option<Vec<u8>>,
    pub(crate) age_seconds_min: Option<u64>,
    /// The only node whose sessions match.
    pub(crate) node: Option<u64>,
}

impl ClientFilter {
    /// Whether a session on node `node` matches.
    pub(crate) fn matches(&self, node: u64, session: &Session) -> bool {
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
            && is(&self.local_address, local_address)
    }
}

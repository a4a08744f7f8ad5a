//! [`ClientFilter`]: which connections CLIENT LIST and CLIENT KILL concern, on any node.

use std::mem::discriminant;

use serde::{Deserialize, Serialize};

use crate::client::describe::{capabilities, flags, local_address};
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
    /// What a connection must also have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) properties: Vec<Property>,
    /// The `NOT-` filters: a connection must match none of these.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) excluded: Vec<Self>,
}

/// The filters that nodes of format level 2 do not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Property {
    Name(Vec<u8>),
    LibraryName(Vec<u8>),
    LibraryVersion(Vec<u8>),
    Ip(Vec<u8>),
    Database(u32),
    IdleSecondsMin(u64),
    /// Each of these letters of `flags=`.
    Flags(String),
    /// Each of these letters of `capa=`.
    Capabilities(String),
}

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
            && is(&self.local_address, local_address)
            && self.properties.iter().all(|one| one.holds_for(session))
            && !self.excluded.iter().any(|one| one.matches(node, session))
    }

    /// Whether the filter says who the clients are, and not only what state they are in.
    pub(crate) fn names_clients(&self) -> bool {
        let is_state = |property: &Property| {
            matches!(
                property,
                Property::IdleSecondsMin(_) | Property::Flags(_) | Property::Capabilities(_)
            )
        };
        self.ids.is_some()
            || self.user.is_some()
            || self.address.is_some()
            || self.local_address.is_some()
            || !self.properties.iter().all(is_state)
    }

    /// Requires a property, in place of an earlier one of its kind.
    pub(crate) fn require(&mut self, property: Property) {
        self.properties
            .retain(|known| discriminant(known) != discriminant(&property));
        self.properties.push(property);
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
            Self::Capabilities(wanted) => has_all(capabilities(session), wanted),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_of_level_two_has_only_the_fields_of_level_two() {
        let json = r#"{"ids":null,"kind":null,"user":null,"address":null,"local_address":null,"age_seconds_min":null,"node":null}"#;
        let filter = ClientFilter::default();
        assert_eq!(serde_json::to_string(&filter).expect("JSON"), json);
        assert_eq!(
            serde_json::from_str::<ClientFilter>(json).expect("a filter"),
            filter
        );
    }
}

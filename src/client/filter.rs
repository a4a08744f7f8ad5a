//! [`ClientFilter`]: which connections CLIENT LIST and CLIENT KILL concern, on any node.

mod matching;

use std::mem::discriminant;

use serde::{Deserialize, Serialize};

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

/// A connection must match every field that is set. A node ignores a request with a field that it does
/// not know, instead of matching too much.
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

/// Something that a connection must have.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_keeps_its_encoding() {
        let json = r#"{"ids":null,"kind":null,"user":null,"address":null,"local_address":null,"age_seconds_min":null,"node":null}"#;
        let filter = ClientFilter::default();
        assert_eq!(serde_json::to_string(&filter).expect("JSON"), json);
        assert_eq!(
            serde_json::from_str::<ClientFilter>(json).expect("a filter"),
            filter
        );
    }
}

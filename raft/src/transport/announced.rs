//! What a node announces about itself in HELLO and CHALLENGE.
//!
//! Older nodes ignore unknown fields in these two messages, so new fields belong here and need a
//! default. They cannot go in `NodeInfo`, whose proof covers the fields that the receiver knows.

use serde::{Deserialize, Serialize};

use crate::transport::Purpose;
use crate::transport::probe::SentinelPorts;
use crate::types::ElectionTimeout;
use crate::{ImportExpectation, SourceKind};

/// The format level that has connections between shards.
const SHARDS_LEVEL: u32 = 2;

/// A node's announcement. The default is that of release 0.1.0, which announces nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Announced {
    /// The newest format level that the node supports.
    pub(crate) level: u32,
    /// The level of its data directory, which its peers must support.
    pub(crate) required_level: u32,
    /// The node's election timeout. A node that announces none ignores those of its peers.
    pub(crate) election_timeout_ms: Option<u32>,
    /// The node still reads its log, and accepts no connection.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) starting: bool,
    /// Where the node serves Sentinel clients, once the server has said so.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sentinel_ports: Option<SentinelPorts>,
    /// The node's source for an initial import.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<SourceKind>,
    /// Whether its cluster was bootstrapped for an import.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) initial_import: bool,
    /// Why a node that is in no cluster objects to an empty one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expectation: Option<ImportExpectation>,
    /// In HELLO: the caller's wall clock at its start, which tells its processes apart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) started_ms: Option<i64>,
    /// In HELLO: the caller only asks who runs here.
    #[serde(rename = "question", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_question: bool,
}

impl Announced {
    /// How long the node refuses to vote after it has acknowledged a leader's request.
    pub(crate) fn election_timeout(self) -> ElectionTimeout {
        self.election_timeout_ms
            .map_or(ElectionTimeout::DEFAULT, ElectionTimeout::from_millis)
    }

    /// The announcement on a connection for `purpose`. Another shard does not read this node's log,
    /// so it may run an older version.
    pub(super) fn for_purpose(mut self, purpose: Purpose) -> Self {
        if purpose == Purpose::Shard {
            self.required_level = self.required_level.min(SHARDS_LEVEL);
        }
        self
    }

    /// Checks that this node, `id`, and node `peer_id` support each other's format level.
    pub(super) fn check_peer(&self, id: u64, peer_id: u64, peer: &Self) -> Result<(), String> {
        let check = |(old_id, old): (u64, &Self), (new_id, new): (u64, &Self)| {
            if old.level >= new.required_level {
                return Ok(());
            }
            Err(format!(
                "node {new_id} uses format level {}, which is newer than node {old_id} supports \
                 (level {}); upgrade node {old_id}",
                new.required_level, old.level
            ))
        };
        check((peer_id, peer), (id, self))?;
        check((id, self), (peer_id, peer))
    }
}

impl Default for Announced {
    fn default() -> Self {
        Self {
            level: 1,
            election_timeout_ms: None,
            starting: false,
            sentinel_ports: None,
            required_level: 1,
            source: None,
            initial_import: false,
            expectation: None,
            started_ms: None,
            is_question: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_shard_may_support_a_lower_level() {
        let [older, newer] = [2, 3].map(|level| Announced {
            level,
            required_level: level,
            ..Announced::default()
        });
        let accepts = |purpose, peer| newer.for_purpose(purpose).check_peer(0, 0, &peer).is_ok();
        assert!(accepts(Purpose::Shard, older));
        assert!(!accepts(Purpose::Probe, older));
        assert!(!accepts(Purpose::Shard, Announced::default()));
    }

    #[test]
    fn peers_must_support_each_others_level() {
        let at = |level, required_level| -> Announced {
            let text = format!(r#"{{"level":{level},"required_level":{required_level}}}"#);
            serde_json::from_str(&text).expect("an announcement")
        };
        let released: Announced = serde_json::from_str("{}").expect("an announcement");
        assert_eq!(at(2, 1).check_peer(1, 2, &released), Ok(()));
        assert_eq!(at(2, 2).check_peer(1, 2, &at(3, 1)), Ok(()));
        for (peer, advice) in [(released, "upgrade node 2"), (at(3, 3), "upgrade node 1")] {
            let refusal = at(2, 2).check_peer(1, 2, &peer).expect_err("a refusal");
            assert!(
                refusal.contains("newer") && refusal.ends_with(advice),
                "{refusal}"
            );
        }
    }
}

//! What a node announces about itself in HELLO and CHALLENGE.
//!
//! Unknown fields in these two messages are ignored, so new fields belong here and need a default.
//! They cannot go in `NodeInfo`, whose proof covers the fields that the receiver knows.

use serde::{Deserialize, Serialize};

use crate::transport::Purpose;
use crate::transport::handshake::NodeInfo;
use crate::transport::probe::SentinelPorts;
use crate::types::ElectionTimeout;
use crate::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, ImportExpectation, SourceKind};

/// What to do about a node that cannot run beside this version. That node's log shows it too.
pub const UPGRADE_ADVICE: &str = "start that node with 0.9.0 or later; if most nodes are that old, \
    either stop all of them first, or run 0.8.0 on every node and send RAFT UPGRADE (docs/releases.md)";

/// How a node asks for a new, empty cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Init {
    /// It was started with `--init`.
    Flag,
    /// It is running `RAFT INIT`.
    Command,
}

/// A node's announcement. The default describes a node that announces nothing, and is refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Announced {
    /// The newest format level that the node supports.
    pub(crate) level: u32,
    /// The level of its data directory, which its peers must support.
    pub(crate) required_level: u32,
    /// The node's election timeout. It is absent from a handshake that serves no Raft message.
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
    /// Whether a node that is in no cluster asks for one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) init: Option<Init>,
    /// In HELLO: the caller's wall clock at its start, which tells its processes apart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) started_ms: Option<i64>,
    /// In HELLO: the caller only asks who runs here.
    #[serde(rename = "question", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_question: bool,
}

impl Announced {
    /// What this version announces where its data directory does not matter.
    pub(super) fn of_this_version() -> Self {
        Self {
            level: FORMAT_LEVEL_MAX,
            required_level: FORMAT_LEVEL_MIN,
            ..Self::default()
        }
    }

    /// How long the node refuses to vote after it has acknowledged a leader's request.
    pub(crate) fn election_timeout(self) -> ElectionTimeout {
        self.election_timeout_ms
            .map_or(ElectionTimeout::DEFAULT, ElectionTimeout::from_millis)
    }

    /// The announcement on a connection for `purpose`. Another shard does not read this node's log,
    /// so it may run the previous release.
    pub(super) fn for_purpose(mut self, purpose: Purpose) -> Self {
        if purpose == Purpose::Shard {
            self.required_level = FORMAT_LEVEL_MIN;
        }
        self
    }

    /// Whether the node's data directory is below the oldest level that this version writes. The
    /// directory of a node that is in no cluster may be, because it has no level yet.
    pub(super) const fn has_old_directory(self) -> bool {
        self.required_level < FORMAT_LEVEL_MIN
    }

    /// Refuses node `id` if it runs a release before 0.8.0.
    pub(super) fn check_release(self, id: u64) -> Result<(), String> {
        match self.level < FORMAT_LEVEL_MIN {
            true => Err(format!(
                "node {id} runs a release before 0.8.0; {UPGRADE_ADVICE}"
            )),
            false => Ok(()),
        }
    }

    /// Refuses node `id` if it is a member of a group that runs at an old level.
    pub(super) fn check_directory(self, id: u64, info: &NodeInfo) -> Result<(), String> {
        match self.has_old_directory() && info.cluster.is_some() {
            true => Err(format!(
                "node {id} runs below format level {FORMAT_LEVEL_MIN}; {UPGRADE_ADVICE}"
            )),
            false => Ok(()),
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn at(level: u32, required_level: u32) -> Announced {
        let text = format!(r#"{{"level":{level},"required_level":{required_level}}}"#);
        serde_json::from_str(&text).expect("an announcement")
    }

    #[test]
    fn another_shard_may_support_a_lower_level() {
        let accepts = |purpose| at(10, 10).for_purpose(purpose).check_peer(0, 0, &at(9, 8));
        assert_eq!(accepts(Purpose::Shard), Ok(()));
        assert!(accepts(Purpose::Probe).is_err());
    }

    #[test]
    fn peers_must_support_each_others_level() {
        assert_eq!(at(10, 9).check_peer(1, 2, &at(9, 9)), Ok(()));
        assert_eq!(at(10, 10).check_peer(1, 2, &at(11, 9)), Ok(()));
        for (peer, advice) in [(at(9, 9), "upgrade node 2"), (at(11, 11), "upgrade node 1")] {
            let refusal = at(10, 10).check_peer(1, 2, &peer).expect_err("a refusal");
            assert!(
                refusal.contains("newer") && refusal.ends_with(advice),
                "{refusal}"
            );
        }
    }

    #[test]
    fn releases_before_the_previous_one_are_refused_with_the_upgrade_step() {
        let first: Announced = serde_json::from_str("{}").expect("an announcement");
        for old in [first, at(8, 8)] {
            let refusal = old.check_release(2).expect_err("a refusal");
            assert!(refusal.ends_with(UPGRADE_ADVICE), "{refusal}");
        }
        assert_eq!(at(9, 8).check_release(2), Ok(()));
    }
}

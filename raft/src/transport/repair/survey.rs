//! How a node that is about to force a new cluster, or to raise its old directory, finds out which
//! others still run, and how much they have. The question changes nothing on any node.

use std::io;

use futures_util::future::join_all;
use openraft::async_runtime::watch::WatchReceiver as _;
use serde::{Deserialize, Serialize};

use super::{Applicant, Request, receive, send};
use crate::storage::log_store::LogStore;
use crate::storage::state_machine::OpenRaft;
use crate::transport::handshake::Caller;
use crate::transport::{CONNECT_MAX, LocalNode, starting};

/// What runs at a listed address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Survivor {
    /// A node of an older release, which does not show that it has reached the oldest format level
    /// that this version writes.
    Outdated,
    /// A node that still reads its log.
    Starting,
    /// A node of another cluster.
    Foreign,
    /// The leader of another cluster, which a forced start has split from this one.
    RelatedLeader,
    /// A node of this cluster.
    Running {
        /// Whether its membership names the directory of the node that asks.
        knows_caller: bool,
        /// The term and the index of its last entry.
        last_entry: (u64, u64),
    },
}

impl Applicant {
    /// The other listed nodes that run with a cluster's data, by id.
    pub async fn survey(&self) -> Vec<(u64, Survivor)> {
        let ask = |(id, address): (u64, String)| async move {
            match self.survey_one(id, &address).await {
                Ok(found) => Some((id, found?)),
                Err(error) => {
                    (error.kind() == starting::ERROR_KIND).then_some((id, Survivor::Starting))
                }
            }
        };
        let answers = join_all(self.others().map(ask)).await;
        let mut found: Vec<_> = answers.into_iter().flatten().collect();
        found.sort_unstable_by_key(|(id, _)| *id);
        found
    }

    async fn survey_one(&self, id: u64, address: &str) -> io::Result<Option<Survivor>> {
        if self
            .node
            .announcement(id, address)
            .await?
            .has_old_directory()
        {
            return Ok(Some(Survivor::Outdated));
        }
        let (mut link, found) = self.connect(id, address).await?;
        let cluster = found.cluster;
        // A forced start changes the id of a cluster, but not its random seed.
        if cluster.map(|it| it.seed) != self.node.peers.belonging.cluster().map(|it| it.seed) {
            return Ok(cluster.map(|_| Survivor::Foreign));
        }
        send(&mut link, &Request::Survey).await?;
        let limit = self.node.election_timeout.scale(CONNECT_MAX);
        tokio::time::timeout(limit, receive(&mut link)).await?
    }
}

/// This node's answer. It has none while its log is empty.
pub(super) fn answer(
    local: &LocalNode,
    (raft, store): (&OpenRaft, &LogStore),
    caller: &Caller,
) -> Option<Survivor> {
    if caller.info.cluster != local.options.belonging.cluster() {
        // One that does not lead may be a former member that waits for `--rejoin`.
        return Some(match raft.is_leader() {
            true => Survivor::RelatedLeader,
            false => Survivor::Foreign,
        });
    }
    let last = store.ends().0?;
    let metrics = raft.server_metrics();
    let stored = metrics.borrow_watched().membership_config.clone();
    let member = stored.membership().get_node(&caller.id);
    Some(Survivor::Running {
        knows_caller: member.is_some_and(|it| it.dir_id == caller.info.dir_id),
        last_entry: (last.leader_id.term, last.index),
    })
}

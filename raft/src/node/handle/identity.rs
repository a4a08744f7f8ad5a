//! What the server may ask about who is a member. A member is its id and its data directory, and its
//! addresses in the log may be those of the cluster that this directory was copied from.

use openraft::async_runtime::watch::WatchReceiver as _;

use super::Raft;
use crate::transport::LocalNode;
use crate::{FormerLog, Node, PeerCheck};

impl Raft {
    /// Whether the latest membership names this node with its data directory.
    #[must_use]
    pub fn is_member(&self) -> bool {
        let metrics = self.shared.raft.server_metrics();
        let stored = &metrics.borrow_watched().membership_config;
        let own = stored.membership().get_node(&self.shared.node_id);
        own.is_some_and(|it| it.dir_id == self.shared.dir_id)
    }

    /// Whether the entries that this node has committed certainly include all writes of a directory that it had
    /// before. Blocks.
    #[must_use]
    pub fn includes(&self, former: &FormerLog) -> bool {
        let local = self.shared.local.as_ref();
        local.is_some_and(|it| it.terms.includes(former))
    }

    /// The address at which clients may be told to find member `id`: the one in its record if that
    /// is proven, or else the one in the node list.
    #[must_use]
    pub fn client_address_of(&self, id: u64, node: &Node) -> Option<String> {
        let address = match &self.shared.local {
            Some(local) if !local.is_proven(id, node) => &local.listed(id)?.client_address,
            _ => &node.client_address,
        };
        (!address.is_empty()).then(|| address.clone())
    }

    /// For the nodes of other shards. `None` for a node without peers.
    #[must_use]
    pub fn peer_check(&self) -> Option<PeerCheck> {
        self.shared.local.as_ref().map(LocalNode::check)
    }

    /// Why this node takes no part in its cluster until an operator acts.
    #[must_use]
    pub fn why_barred(&self) -> Option<String> {
        self.shared.local.as_ref()?.standing.why_barred()
    }
}

//! Checks whether a member is running, with a handshake on a connection of its own. Followers
//! exchange nothing else with each other. Every release answers such a handshake.

use serde::{Deserialize, Serialize};

use crate::Node;
use crate::transport::{LocalNode, Purpose};

/// The ports on which a node serves Sentinel clients; 0 for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentinelPorts {
    /// Without TLS.
    pub plain: u16,
    /// With TLS.
    pub tls: u16,
}

/// Receives what a member has announced, or `None` if it did not answer.
pub(crate) type Probed = Box<dyn FnOnce(Option<SentinelPorts>) + Send>;

/// Probes member `id` at each of its known addresses.
pub(crate) async fn call(local: &LocalNode, id: u64, node: &Node) -> Option<SentinelPorts> {
    let listed = local.listed(id).map(|listed| listed.peer_address.as_str());
    for address in local.address_book.of(node, listed) {
        // The directory is compared here. A node that is told to have another one concludes that
        // it was wiped, but this node's membership may be out of date.
        if let Ok((link, info)) = local.connect(id, &address, None, Purpose::Probe).await
            && info.dir_id == node.dir_id
        {
            local.address_book.reached(&node.dir_id, &address);
            return Some(link.announced().sentinel_ports.unwrap_or_default());
        }
    }
    None
}

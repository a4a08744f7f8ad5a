//! A member with a `tls-port` uses TLS with its peers by default. Nodes with and without it cannot talk, so
//! that default must never switch one node of a running cluster. A marker says what the node has used.

use holdfast_config::Config;
use tracing::warn;

use super::ServerError;
use crate::storage::identity::Identity;
use crate::storage::marker::Marker;

const WOULD_SWITCH: &str = "`tls-port` turns TLS between nodes on, but this node last ran without that, and could \
    not reach the others; set `tls-replication no` to go on in clear text, or stop all nodes and start them with \
    `tls-replication yes` (docs/security.md#tls)";

/// Refuses a start at which only the default would turn TLS on.
pub(super) fn check(config: &Config) -> Result<(), ServerError> {
    let has_joined = |identity: Identity| identity.cluster_id.is_some();
    let would_switch = config.tls.is_implied_between_nodes
        && !Marker::PEER_TLS.is_set(&config.dir)
        && Identity::load_existing(&config.dir).is_ok_and(has_joined);
    match would_switch {
        true => Err(ServerError::Cluster(WOULD_SWITCH.to_owned())),
        false => Ok(()),
    }
}

/// Records what this start uses, before a new node can join a cluster.
pub(super) fn record(config: &Config) {
    let uses_tls = !config.cluster.is_empty() && config.tls.is_between_nodes();
    let recorded = match (uses_tls, Marker::PEER_TLS.is_set(&config.dir)) {
        (true, false) => Marker::PEER_TLS.set(&config.dir),
        (false, true) => Marker::PEER_TLS.remove(&config.dir),
        _ => Ok(()),
    };
    // A node must start on a full disk. At worst, its next start asks for `tls-replication`.
    if let Err(error) = recorded {
        warn!(%error, "cannot record whether this node uses TLS between nodes");
    }
}

//! Checks whether a member is running, with a handshake on a connection of its own. Followers
//! exchange nothing else with each other.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use holdfast_net::LookupError;
use serde::{Deserialize, Serialize};

use crate::Node;
use crate::transport::frame::Link;
use crate::transport::guards::is_of_guard;
use crate::transport::handshake::is_refusal;
use crate::transport::message::kind;
use crate::transport::{CONNECT_MAX, LocalNode, Purpose};

/// The ports on which a node serves Sentinel clients; 0 for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentinelPorts {
    /// Without TLS.
    pub plain: u16,
    /// With TLS.
    pub tls: u16,
}

/// What a running member says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProbeAnswer {
    /// Where it serves Sentinel clients.
    pub sentinel_ports: SentinelPorts,
    /// What its server passed to [`crate::Raft::describe`]; empty if nothing arrived.
    pub description: Bytes,
}

/// This node's description. It may hold host names, so it is sent only after the handshake.
#[derive(Clone, Debug, Default)]
pub(crate) struct Description(Arc<Mutex<Bytes>>);

impl Description {
    pub(crate) fn set(&self, description: Bytes) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = description;
    }

    fn get(&self) -> Bytes {
        let description = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        description.clone()
    }
}

/// Why a probe got no answer from a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeFailure {
    /// Nothing runs there that has a cluster's data.
    Down,
    /// A node runs there, but not as that member of this node's cluster. With the reason.
    Rejected(String),
    /// A node runs there, but one of the two cannot rule out that the other is a copy. With the reason.
    Unverified(String),
    /// The lookup of its host name has failed, which says nothing about the member. With the cause.
    Unresolved(String),
}

/// Receives what a member has announced.
pub(crate) type Probed = Box<dyn FnOnce(Result<ProbeAnswer, ProbeFailure>) + Send>;

/// Probes member `id` at each of its known addresses.
pub(crate) async fn call(
    local: &LocalNode,
    id: u64,
    node: &Node,
) -> Result<ProbeAnswer, ProbeFailure> {
    let listed = local.listed(id).map(|listed| listed.peer_address.as_str());
    let mut failure = ProbeFailure::Down;
    for (rank, address) in local.address_book.of(node, listed).iter().enumerate() {
        // The directory is compared here. A node that is told to have another one concludes that
        // it was wiped, but this node's membership may be out of date.
        match local.connect(id, address, None, Purpose::Probe).await {
            Ok((mut link, info)) if info.dir_id == node.dir_id => {
                local.address_book.reached(&node.dir_id, address);
                return Ok(ProbeAnswer {
                    sentinel_ports: link.announced().sentinel_ports.unwrap_or_default(),
                    description: read_description(local, &mut link).await.unwrap_or_default(),
                });
            }
            Ok((_, info)) if info.cluster.is_some() => {
                let reason =
                    format!("node {id} has been replaced since this node last heard of it");
                failure = ProbeFailure::Rejected(reason);
            }
            Err(error) if is_refusal(&error) => {
                failure = match error.to_string() {
                    reason if is_of_guard(&reason) => ProbeFailure::Unverified(reason),
                    reason => ProbeFailure::Rejected(reason),
                };
            }
            // The later addresses may be former ones, whose names no longer exist.
            Err(error) if rank == 0 && LookupError::is_cause_of(&error) => {
                failure = ProbeFailure::Unresolved(error.to_string());
            }
            Ok(_) | Err(_) => {}
        }
    }
    Err(failure)
}

async fn read_description(local: &LocalNode, link: &mut Link) -> Option<Bytes> {
    let reading = tokio::time::timeout(local.election_timeout.scale(CONNECT_MAX), link.next());
    let frame = reading.await.ok()?.ok()?;
    (frame.kind == kind::DESCRIPTION).then_some(frame.body)
}

/// Answers a probe whose handshake has succeeded.
pub(super) async fn answer(local: &LocalNode, mut link: Link) -> io::Result<()> {
    let description = local.description.get();
    link.push(kind::DESCRIPTION, 0, |body| {
        body.extend_from_slice(&description);
    })?;
    link.flush().await
}

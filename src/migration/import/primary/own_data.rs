//! Refuses REPLICAOF at a single node with data of its own, which would stop its writes and copy nothing.
//!
//! Two forms pass: an address where nothing listens, which is how a Redis server is made read-only,
//! and a transaction, which may yet flush the data. The link checks the data again before a full sync.

use std::time::Duration;

use holdfast_engine::CommandError;
use holdfast_net::Address;

use super::refusal;
use super::remote::open_socket;
use crate::client::session::Session;
use crate::migration::state::source;
use crate::node::core::Core;
use crate::node::files::inputs::{self, Input, Plan};

/// How long a silent host delays the reply.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Declares the input of REPLICAOF with an address.
pub(super) fn declare(plan: &mut Plan<'_>, address: &Address) {
    if plan.session.transaction.is_none()
        && let Some(probe) = Probe::of(plan.core, address)
    {
        plan.add(probe);
    }
}

pub(super) fn check(core: &Core, session: &Session, address: &Address) -> Result<(), CommandError> {
    match Probe::of(core, address).and_then(|probe| inputs::fetched(core, session, &probe)) {
        Some(true) => Err(refusal(
            "this node has data of its own that a full sync would replace; if the cut-over has happened, it is the primary now; otherwise copy into a new node",
        )),
        Some(false) | None => Ok(()),
    }
}

/// Whether a server listens at an address.
#[derive(Debug, PartialEq, Eq)]
struct Probe {
    address: Address,
    /// The local address to bind.
    source: Option<String>,
}

impl Probe {
    fn of(core: &Core, address: &Address) -> Option<Self> {
        let is_single_primary = core.config.cluster.is_empty() && !core.has_primary();
        (is_single_primary && source::holds_data(core.group.keyspace())).then(|| Self {
            address: address.clone(),
            source: core.config.redis_replication.source.clone(),
        })
    }
}

impl Input for Probe {
    type Value = bool;

    const IS_REMOTE: bool = true;

    fn fetch(&self) -> bool {
        open_socket(&self.address, self.source.as_deref(), PROBE_TIMEOUT).is_ok()
    }
}

//! Refuses the PSYNC of a Redis that may have the last copy of its keys, which a full sync would delete.
//! That is a Redis with a leftover `replicaof` line, when a new group has taken the place of the old one.
//!
//! Its replication id tells only if it still has the old group's. So a group without keys also asks
//! whether the replica has any, and goes on refusing that replica after its own first writes.

use std::time::Duration;

use holdfast_engine::CommandError;
use holdfast_engine::error::ClusterError;
use holdfast_net::Address;

use super::remote::Dialer;
use crate::client::replicas::options::ReplicaOptions;
use crate::client::replicas::position;
use crate::client::replicas::replconf::listening_address;
use crate::client::session::Session;
use crate::migration::state::source;
use crate::node::cluster::predecessors;
use crate::node::core::Core;
use crate::node::files::inputs::{self, Input, Plan};
use crate::shards;

/// How long a silent replica delays the reply.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Beyond this many refused replicas, the oldest is forgotten.
const TURNED_AWAY_MAX: usize = 256;

/// Why a replica's data is at risk.
enum Doubt {
    OtherGroup,
    MayHaveKeys(Probe),
}

/// Declares the input of PSYNC with this replication id.
pub(crate) fn declare(plan: &mut Plan<'_>, id: &[u8]) {
    if let Some(Doubt::MayHaveKeys(probe)) = doubt(plan.core, plan.session, id) {
        plan.add(probe);
    }
}

/// Checks a replica that names this replication id.
///
/// # Errors
/// A full sync could delete keys that only the replica has.
pub(crate) fn check(core: &mut Core, session: &Session, id: &[u8]) -> Result<(), CommandError> {
    let what = match doubt(core, session, id) {
        None => return Ok(()),
        Some(Doubt::OtherGroup) => "has the data of another Holdfast group",
        Some(Doubt::MayHaveKeys(probe)) => {
            let is_empty = inputs::fetched(core, session, &probe) == Some(true);
            let turned_away = &mut core.clients.replicas_mut().turned_away;
            turned_away.retain(|it| *it != probe.name);
            if is_empty {
                return Ok(());
            }
            turned_away.truncate(TURNED_AWAY_MAX - 1);
            turned_away.push_front(probe.name);
            "has met an empty Holdfast, and may have data"
        }
    };
    // After an error with another code, Redis would try SYNC.
    let reason = format!(
        "NOMASTERLINK this replica {what}, which a full sync would delete; run REPLICAOF NO ONE there, \
         and follow again only to discard that data, once Holdfast has keys"
    );
    Err(ClusterError::Refused(reason.into()).into())
}

fn doubt(core: &Core, session: &Session, id: &[u8]) -> Option<Doubt> {
    // Another Holdfast protects its own data.
    let options = session.capabilities.replica_options();
    let holds_data = source::holds_data(core.group.keyspace());
    if options.is_some_and(ReplicaOptions::is_holdfast)
        || holds_data && source::copy::has_outside_data(core)
    {
        return None;
    }
    if let Some(group) = position::group_in(id) {
        let mut own = predecessors::of_group(core);
        own.insert(format!("{:032x}", shards::group_id(&core.group)));
        let is_own = own.iter().any(|it| it.as_bytes().starts_with(group));
        return (!is_own).then_some(Doubt::OtherGroup);
    }
    // A tool names no port.
    let address = listening_address(session).filter(|it| it.port != 0)?;
    // REPLICAOF NO ONE gives a replica a new id, so that ends the refusal.
    let name = match id {
        b"?" => format!("{}:{}", address.host, address.port),
        _ => format!("{:.40}", String::from_utf8_lossy(id)),
    };
    let is_due = !holds_data || core.clients.replicas().turned_away.contains(&name);
    is_due.then(|| {
        Doubt::MayHaveKeys(Probe {
            name,
            address,
            dialer: Dialer::without_login(&core.config, PROBE_TIMEOUT),
        })
    })
}

/// Whether a replica says that it has no keys.
#[derive(Debug)]
struct Probe {
    /// By what the replica is recognized when it asks again.
    name: String,
    address: Address,
    dialer: Dialer,
}

impl PartialEq for Probe {
    fn eq(&self, other: &Self) -> bool {
        self.address == other.address
    }
}

impl Input for Probe {
    type Value = bool;

    const IS_REMOTE: bool = true;

    fn fetch(&self) -> bool {
        let remote = self.dialer.connect(&self.address);
        let info = remote.and_then(|mut it| it.text(&["INFO", "keyspace"]));
        info.is_ok_and(|it| !it.contains(":keys="))
    }
}

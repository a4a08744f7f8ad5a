//! Tells a copy of the archive's server from that server at a new address.
//!
//! A copy of the data directories has all the ids of its original. So a run at a new address asks the
//! old one who leads there. Two leaders of one log are two histories.
//!
//! Anything may listen at the old address by now, so it never gets the login.

use std::time::Duration;

use sha2::{Digest as _, Sha256};

use super::client::{Client, Leader};
use super::error::JournalError;
use crate::base::progress::Interrupt;
use crate::base::stdio::note;
use crate::inputs::journal::owner::Owner;
use crate::ops::live::server::Endpoint;

/// How long the old address may take to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// A failover between the two questions also shows two leaders, so they are repeated.
const COMPARISONS_COUNT: u32 = 3;
const COMPARISON_PAUSE: Duration = Duration::from_millis(500);

/// The old address, if the owner still serves there and the client's server is a copy of it.
pub(super) fn find(
    client: &mut Client<'_>,
    owner: &Owner,
    interrupt: &Interrupt,
) -> Result<Option<String>, JournalError> {
    let now = client.server_address()?;
    let Some(before) = owner.server.as_ref().filter(|it| **it != now) else {
        return Ok(None);
    };
    // A name can mean another server here than in the original's network, and can get a new IP address.
    let is_renamed = (&before.host, before.port) != (&now.host, now.port);
    let is_name = before.host != before.ip.to_string();
    let by_name = (is_renamed && is_name).then_some(None);
    for ip in [Some(before.ip)].into_iter().chain(by_name) {
        let anonymous = client.endpoint().with_login("", "");
        let mut old = anonymous.at(&before.host, before.port, ip);
        old.timeout = old.timeout.min(ANSWER_TIME_MAX);
        if is_copy_of(&old, client, owner, interrupt)? {
            return Ok(Some(before.to_string()));
        }
    }
    Ok(None)
}

fn is_copy_of(
    old: &Endpoint,
    client: &mut Client<'_>,
    owner: &Owner,
    interrupt: &Interrupt,
) -> Result<bool, JournalError> {
    for done_count in 0..COMPARISONS_COUNT {
        if done_count > 0 {
            interrupt.sleep(COMPARISON_PAUSE)?;
        }
        let mut originals = leaders_at(old, interrupt)?;
        originals.retain(|it| owner.shards.values().any(|id| digest(id) == it.group_id));
        if originals.is_empty() {
            return Ok(false);
        }
        let leaders = client.leaders()?;
        // A copy of one shard shares the others with its original, and they know where that is.
        let is_shared = |own: &&Leader| Digests::of(own).is_some_and(|it| originals.contains(&it));
        if let Some(shared) = leaders.iter().find(is_shared).filter(|_| leaders.len() > 1) {
            let known = Client::new(&shared.endpoint, 0, interrupt).leaders()?;
            originals.extend(known.iter().filter_map(Digests::of));
        }
        let is_rival = |own: &Leader| originals.iter().any(|it| rivals(own, it));
        if !leaders.iter().any(is_rival) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A leader as RAFT LEADER names it.
#[derive(PartialEq, Eq)]
struct Digests {
    group_id: Vec<u8>,
    run_id: Vec<u8>,
}

impl Digests {
    fn of(leader: &Leader) -> Option<Self> {
        (!leader.run_id.is_empty()).then(|| Self {
            group_id: digest(&leader.group_id),
            run_id: digest(&leader.run_id),
        })
    }
}

fn digest(id: &str) -> Vec<u8> {
    hex::encode(Sha256::digest(id)).into_bytes()
}

/// The leaders of all shards, or only of its own if the old address wants a login.
fn leaders_at(old: &Endpoint, interrupt: &Interrupt) -> Result<Vec<Digests>, JournalError> {
    let mut client = Client::new(old, 0, interrupt);
    let leaders = match client.leaders() {
        Err(JournalError::Refused(_)) => {
            (client.leader_digests()).map(|[group_id, run_id]| vec![Digests { group_id, run_id }])
        }
        leaders => leaders.map(|all| all.iter().filter_map(Digests::of).collect()),
    };
    leaders.or_else(|error| {
        note(&match error {
            JournalError::Interrupted => return Err(error),
            JournalError::Refused(_) => format!(
                "warning: the server's last address, {}, does not say who it is, so the server is taken to have moved. \
                 If a database serves there, check that this server is not a copy of it",
                old.address().to_string().escape_debug()
            ),
            _ => format!(
                "the server's last address does not serve, so it is taken to have moved: {error}"
            ),
        });
        Ok(Vec::new())
    })
}

/// A restored database has a log of its own, and only an operator's takeover admits it.
fn rivals(own: &Leader, original: &Digests) -> bool {
    let mut ids = own.former_ids.iter().chain([&own.group_id]);
    ids.any(|id| digest(id) == original.group_id) && digest(&own.run_id) != original.run_id
}

//! Tells a copy of the archive's server from that server at a new address.
//!
//! A copy of the data directories has all the ids of its original. So a run at a new address asks the
//! old one who leads there. Two leaders of one log are two histories.

use std::time::Duration;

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
        let mut old = client.endpoint().at(&before.host, before.port, ip);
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
    let mut old_client = Client::new(old, 0, interrupt);
    for done_count in 0..COMPARISONS_COUNT {
        if done_count > 0 {
            interrupt.sleep(COMPARISON_PAUSE)?;
        }
        let mut originals = match old_client.leaders() {
            Err(JournalError::Interrupted) => return Err(JournalError::Interrupted),
            Err(error) => {
                note(&format!(
                    "the server's last address does not serve, so it is taken to have moved: {error}"
                ));
                return Ok(false);
            }
            Ok(leaders) => leaders,
        };
        originals.retain(|it| !it.run_id.is_empty() && owner.has_group(&it.group_id));
        let is_rival = |own: &Leader| originals.iter().any(|it| rivals(own, it));
        if originals.is_empty() || !client.leaders()?.iter().any(is_rival) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A restored database has a log of its own, and only an operator's takeover admits it.
fn rivals(own: &Leader, original: &Leader) -> bool {
    let has_its_log =
        own.group_id == original.group_id || own.former_ids.contains(&original.group_id);
    has_its_log && own.run_id != original.run_id
}

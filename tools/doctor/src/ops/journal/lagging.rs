//! Names the consumer groups that keep archived entries in a stream.

use super::client::Client;
use super::error::JournalError;
use super::mark::GROUP;
use super::reply::Nested;
use super::state::State;
use crate::base::report::printable;
use crate::base::stdio::note;

/// Warns of each such group. `state` is from after the trim.
pub(super) fn warn(client: &mut Client<'_>, key: &[u8], state: &State) -> Result<(), JournalError> {
    if state.first_id.is_none_or(|first| first > state.mark.id) {
        return Ok(());
    }
    let warn = |what: &str| {
        note(&format!(
            "warning: {}: archived entries stay in memory, because {what}. If nobody needs that group, remove it with XGROUP DESTROY",
            printable(key)
        ));
    };
    let mut is_explained = false;
    for (group, id) in &state.groups {
        if *id < state.mark.id && group != GROUP.as_bytes() {
            let group = printable(group);
            warn(&format!(
                "the group {group} has read and acknowledged them only up to {id}"
            ));
            is_explained = true;
        }
    }
    if is_explained {
        return Ok(());
    }
    match client.ask(key, &[&[b"CHANGES", b"LIST"]], usize::MAX) {
        // The archiver's user does not need this permission.
        Err(JournalError::Refused(_)) => {
            warn("its change stream may await a group; see CHANGES LIST");
        }
        rules => {
            for group in awaited(Nested(&rules?), client.database, key).unwrap_or_default() {
                warn(&format!("its change stream awaits the group {group}"));
            }
        }
    }
    Ok(())
}

fn awaited(rules: Nested<'_>, database: u64, key: &[u8]) -> Option<Vec<String>> {
    let rule = rules.items()?.find(|rule| {
        rule.field("key").and_then(Nested::bytes) == Some(key)
            && rule.field("db").and_then(Nested::count) == Some(database)
    })?;
    let groups = rule.field("awaited-groups")?.items()?;
    groups.map(|it| it.bytes().map(printable)).collect()
}

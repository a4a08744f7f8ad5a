//! Names the consumer groups that keep archived entries in a stream, or that have lost them to a trim.

use holdfast_engine::ledger::guard::ARCHIVER_GROUP;
use holdfast_formats::rdb::StreamId;

use super::client::Client;
use super::error::JournalError;
use super::mark::Moved;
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
        if *id < state.mark.id && group != ARCHIVER_GROUP.as_bytes() {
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
    match awaited_groups(client, key)? {
        None => warn("its change stream may await a group; see CHANGES LIST"),
        Some(groups) => {
            for group in groups {
                warn(&format!("its change stream awaits the group {group}"));
            }
        }
    }
    Ok(())
}

/// The groups that have lost entries to a trim, in words, each with the id to resume after.
pub(super) fn overtaken(
    client: &mut Client<'_>,
    key: &[u8],
    moved: &Moved,
) -> Result<Vec<(String, StreamId)>, JournalError> {
    let named = |(group, after): &(Vec<u8>, _)| (format!("the group {}", printable(group)), *after);
    let mut groups: Vec<_> = moved.overtaken.iter().map(named).collect();
    let Some(first) = moved.first_needed else {
        return Ok(groups);
    };
    let after = first.previous().unwrap_or(StreamId::MIN);
    let awaited = awaited_groups(client, key)?.into_iter().flatten();
    groups.extend(awaited.map(|group| (format!("the awaited group {group}"), after)));
    if groups.is_empty() {
        groups.push(("an awaited group (see CHANGES LIST)".to_owned(), after));
    }
    Ok(groups)
}

/// `None` if the server does not tell. The archiver's user does not need this permission.
fn awaited_groups(
    client: &mut Client<'_>,
    key: &[u8],
) -> Result<Option<Vec<String>>, JournalError> {
    match client.ask(key, &[&[b"CHANGES", b"LIST"]], usize::MAX) {
        Err(JournalError::Refused(_)) => Ok(None),
        rules => Ok(Some(
            awaited(Nested(&rules?), client.database, key).unwrap_or_default(),
        )),
    }
}

/// The rule that fills a key, from the reply to CHANGES LIST.
pub(super) fn rule_of<'r>(rules: Nested<'r>, database: u64, key: &[u8]) -> Option<Nested<'r>> {
    rules.items()?.find(|rule| {
        rule.field("key").and_then(Nested::bytes) == Some(key)
            && rule.field("db").and_then(Nested::count) == Some(database)
    })
}

fn awaited(rules: Nested<'_>, database: u64, key: &[u8]) -> Option<Vec<String>> {
    let rule = rule_of(rules, database, key)?;
    let groups = rule.field("awaited-groups")?.items()?;
    groups.map(|it| it.bytes().map(printable)).collect()
}

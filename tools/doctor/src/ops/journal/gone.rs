//! Streams that the archive knows, but that were deleted from the server. No scan finds those.

use holdfast_engine::{ledger, pattern};
use holdfast_formats::rdb::StreamId;

use super::archive::{OnMismatch, Options};
use super::client::Client;
use super::cursor::Cursor;
use super::error::JournalError;
use super::lagging;
use super::listing::Listed;
use super::reply::Nested;
use super::state::State;
use crate::base::report::printable;
use crate::base::shell::quoted_word;
use crate::base::stdio::note;
use crate::inputs::backup::error::BackupError;
use crate::inputs::journal::chain::Chain;
use crate::inputs::journal::seen::Seen;

/// The bytes that have a meaning in a pattern.
const WILDCARDS: &[u8] = br"*?[\";

const CHANGE_STREAM_REMEDY: &str = "A change stream cannot be brought back after a flush: save its entries with \
     `holdfast-doctor restore DIRECTORY --before-flush --output FILE`, and use --accept-gap";

/// What to do about a stream that was deleted, and exists again.
pub(super) fn remedy(client: &mut Client<'_>, key: &[u8]) -> String {
    let Ok(rules) = client.ask(key, &[&[b"CHANGES", b"LIST"]], usize::MAX) else {
        return remedy_of_any(key);
    };
    match lagging::rule_of(Nested(&rules), client.database, key) {
        Some(_) => CHANGE_STREAM_REMEDY.to_owned(),
        None => format!("After DEL or a flush, {}", repair(key)),
    }
}

/// For a stream that may have been a change stream.
fn remedy_of_any(key: &[u8]) -> String {
    format!(
        "{CHANGE_STREAM_REMEDY}. For any other stream, or after DEL, {}",
        repair(key)
    )
}

fn repair(key: &[u8]) -> String {
    if ledger::owner_of(key).is_some() {
        return "restore its whole ledger to the moment before that, with `holdfast-doctor restore --replace`".to_owned();
    }
    format!(
        "bring it back with `holdfast-doctor restore DIRECTORY --skip-flush --pattern {} --into URL` \
         while the node's history has it. Repair first, because --accept-gap and --rewind can make that impossible. \
         To give the unarchived entries up, use --accept-gap",
        quoted_word(pattern_for(key).into_bytes())
    )
}

/// A pattern that matches `key`. An option is text, so `?` stands for each byte that is not.
fn pattern_for(key: &[u8]) -> String {
    let literal = |character: char| match u8::try_from(character) {
        Ok(0) => "?".to_owned(),
        Ok(byte) if WILDCARDS.contains(&byte) => format!("\\{character}"),
        _ => character.to_string(),
    };
    let text = |chunk: std::str::Utf8Chunk<'_>| {
        chunk.valid().chars().map(literal).collect::<String>() + &"?".repeat(chunk.invalid().len())
    };
    // A leading dash would be parsed as an option.
    let start = if key.starts_with(b"-") { "\\" } else { "" };
    start.to_owned() + &key.utf8_chunks().map(text).collect::<String>()
}

pub(super) fn text(key: &[u8]) -> String {
    format!(
        "{}: the stream is gone, with any entries that were not archived. If a restore to a moment before \
         its creation has removed it, use --rewind with its exact name as the pattern, and nothing else. {}",
        printable(key),
        remedy_of_any(key)
    )
}

/// Whether the run sets all files of a stream aside if that is gone. A wildcard could also select
/// one that was deleted by mistake.
pub(super) fn is_rewound(chain: &Chain<'_>, options: &Options) -> bool {
    options.on_mismatch == OnMismatch::Rewind && options.patterns.iter().any(|it| chain.is_of(it))
}

/// The key of a stream that the scan has not found, if the run selects it.
pub(super) fn selected_key(
    chain: &Chain<'_>,
    listed: Listed,
    options: &Options,
) -> Result<Option<Vec<u8>>, JournalError> {
    if !listed.is_seen && chain.numbers()?.is_empty() {
        return Ok(None);
    }
    let patterns = &options.patterns;
    if let Some(key) = patterns.iter().find(|it| chain.is_of(it)) {
        return Ok(Some(key.clone()));
    }
    if !patterns.iter().flatten().any(|it| WILDCARDS.contains(it)) {
        return Ok(None);
    }
    let error = match stored_key(chain) {
        Ok(key) => {
            let is_selected = patterns.iter().any(|it| pattern::matches(it, &key));
            return Ok(is_selected.then_some(key));
        }
        Err(error) if error.is_unreadable() => error,
        Err(error) => return Err(error.into()),
    };
    let text = format!(
        "a stream is gone from the server, and its name cannot be read: {error}. \
         If it was deleted on purpose, run once with --accept-gap and its exact name as the pattern"
    );
    if listed.is_seen {
        return Err(JournalError::Refused(text));
    }
    // No run has selected it since release 0.4.0.
    note(&format!("warning: {text}"));
    Ok(None)
}

fn stored_key(chain: &Chain<'_>) -> Result<Vec<u8>, BackupError> {
    Seen::load(chain)
        .map(|seen| seen.key)
        .or_else(|error| match chain.numbers()?.pop() {
            Some(last) => Ok(chain.load(last)?.summary.key),
            None => Err(error),
        })
}

/// Asks the key's owner. A scan misses a stream whose slot is between two shards.
pub(super) fn is_confirmed(client: &mut Client<'_>, key: &[u8]) -> Result<bool, JournalError> {
    match client.ask(key, &[&State::command(key)], usize::MAX) {
        Err(JournalError::Refused(reply))
            if reply.starts_with("ERR no such key") || reply.starts_with("WRONGTYPE") =>
        {
            Ok(true)
        }
        reply => reply.map(|_| false),
    }
}

/// Fails with the remedy if a stream without files is not the one that a run has seen.
pub(super) fn verify_seen(
    client: &mut Client<'_>,
    chain: &Chain<'_>,
    key: &[u8],
) -> Result<(), JournalError> {
    match is_replaced(client, chain, key)? {
        false => Ok(()),
        true => Err(JournalError::Refused(format!(
            "the stream that an earlier run has seen is gone, and none of its entries was archived. {}. \
             After a restore from before that run, use --rewind",
            remedy(client, key)
        ))),
    }
}

/// Whether a stream without files is not the one that a run has seen.
pub(super) fn is_replaced(
    client: &mut Client<'_>,
    chain: &Chain<'_>,
    key: &[u8],
) -> Result<bool, JournalError> {
    let recorded = match Seen::load(chain) {
        Err(BackupError::Missing { .. }) => return Ok(false),
        Err(error) if error.is_unreadable() => None,
        loaded => loaded?.first,
    };
    let (now, state) = look(client, key)?;
    if state.mark.number > 0 || (recorded.is_some() && recorded == now.first) {
        return Ok(false);
    }
    // A script that sets the stream up may have created the group again.
    Ok(!state.has_mark_group() || (recorded.is_some() && state.removed_count == 0))
}

/// The record of a stream without files as it is now, and a state that is no older.
pub(super) fn look(client: &mut Client<'_>, key: &[u8]) -> Result<(Seen, State), JournalError> {
    let page = Cursor::new(key, StreamId::MIN, StreamId::MAX).next_page(client)?;
    let line = page.entries.first().map(|first| {
        let mut line = Vec::new();
        first.write_line(key, &mut line);
        line
    });
    Ok((Seen::new(key, line.as_deref()), page.state))
}

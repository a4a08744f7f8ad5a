//! Control effects: the effects in the Raft log that are not data commands.
//!
//! Replay applies them here. Anything that treats effects as Redis commands, such as the stream to
//! a Redis replica, must skip those that [`is_control`] accepts.

use crate::comparison;
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::level::{FormatLevel, NewerFormat};
use crate::replay::ReplayError;
use crate::slots::moves;
use crate::state::{Kind, Route, Update};

/// Raises the format level. Its argument is the new level.
pub const LEVEL: &[u8] = b"HOLDFAST.LEVEL";
/// Holds replies for a follower's clients. It changes no data.
pub const RECEIPT: &[u8] = b"HOLDFAST.RECEIPT";
/// Ends the receipts of a forwarding connection. It changes no data.
pub const RESOLVED: &[u8] = b"HOLDFAST.RESOLVED";
/// Changes the replicated settings.
pub const CONFIG: &[u8] = b"HOLDFAST.CONFIG";
/// Replaces what the members' configurations have said about one user or option.
pub const CONFIGURED: &[u8] = b"HOLDFAST.CONFIGURED";
/// Replaces the state of an import or of REPLICAOF.
pub const SOURCE: &[u8] = b"HOLDFAST.SOURCE";
/// Makes every node purge its history. Its argument is a [`crate::purge::Purge`].
pub const PURGE: &[u8] = b"HOLDFAST.PURGE";
/// Replaces the state of cluster mode.
pub const SLOTS: &[u8] = b"HOLDFAST.SLOTS";
/// A step of a slot move. Unlike the others, it may change keys.
pub const MOVE: &[u8] = b"HOLDFAST.MOVE";
/// Creates or drops a search index.
pub const INDEX: &[u8] = b"HOLDFAST.INDEX";
/// Adds a clock record.
pub const CLOCK: &[u8] = b"HOLDFAST.CLOCK";
/// Replaces the rules of change streams.
pub const CHANGES: &[u8] = b"HOLDFAST.CHANGES";
/// Replaces the record of a node's self-repairs.
pub const REPAIR: &[u8] = b"HOLDFAST.REPAIR";
/// Replaces the stage of an import into a running group.
pub(crate) const IMPORT: &[u8] = b"HOLDFAST.IMPORT";
/// Replaces the state of the copy of another server.
pub(crate) const COPY: &[u8] = b"HOLDFAST.COPY";
/// Says who has sent an administrative command. It changes no data.
pub const AUDIT: &[u8] = b"HOLDFAST.AUDIT";
/// Records whether a new search index fits in memory.
pub(crate) const BUILD: &[u8] = b"HOLDFAST.BUILD";

/// The control effects that no [`Kind`] of state declares.
const OTHERS: &[&[u8]] = &[comparison::EFFECT, LEVEL, RECEIPT, RESOLVED, MOVE, AUDIT];

/// Whether an effect, given as its name and arguments, is a control effect.
#[must_use]
pub fn is_control(words: &[&[u8]]) -> bool {
    let name = words.first().filter(|name| name.starts_with(b"HOLDFAST."));
    name.is_some_and(|name| OTHERS.contains(name) || Kind::of_effect(name).is_some())
}

/// Whether this names a control effect that may change keys or other data.
#[must_use]
pub fn changes_data(name: &[u8]) -> bool {
    name == MOVE || Kind::of_effect(name).is_some_and(Kind::is_data)
}

/// Whether this names a control effect that a restore must replay.
#[must_use]
pub fn is_restored(name: &[u8]) -> bool {
    let is_recovered = |kind: Kind| kind.takes(Route::Recovery);
    is_control(&[name]) && (name == MOVE || Kind::of_effect(name).is_some_and(is_recovered))
}

/// On the leader, raises the format level and logs that. A level that is not higher changes nothing.
pub fn log_level(keyspace: &mut Keyspace, effects: &mut Effects, level: FormatLevel) {
    if level > keyspace.format_level() {
        keyspace.raise_format_level(level);
        keyspace.dirty.mark_batch();
        effects.push(DatabaseIndex(0), &[LEVEL, level.to_string().as_bytes()]);
    }
}

/// Checks a control effect without applying it.
pub(crate) fn check(words: &[&[u8]]) -> Result<(), ReplayError> {
    parse(words).map(drop)
}

/// Applies a control effect from the log.
pub(crate) fn apply(
    keyspace: &mut Keyspace,
    database: DatabaseIndex,
    words: &[&[u8]],
) -> Result<(), ReplayError> {
    match words {
        [comparison::EFFECT, ..] => comparison::check(keyspace, database, words)?,
        _ => parse(words)?(keyspace),
    }
    Ok(())
}

fn parse<'a>(words: &[&'a [u8]]) -> Result<Update<'a>, ReplayError> {
    let malformed = |name| ReplayError::Unknown {
        name: String::from_utf8_lossy(name).into_owned(),
    };
    Ok(match words {
        [LEVEL, arguments @ ..] => {
            let level = level_of(arguments)?;
            Box::new(move |keyspace| keyspace.raise_format_level(level))
        }
        [MOVE, arguments @ ..] => {
            let (step, open) = moves::parse_effect(arguments).ok_or_else(|| malformed(MOVE))?;
            Box::new(move |keyspace| moves::apply(keyspace, step, open))
        }
        [name, arguments @ ..] if let Some(kind) = Kind::of_effect(name) => kind
            .parse_effect(arguments)
            .ok_or_else(|| malformed(name))?,
        _ => Box::new(|_| {}),
    })
}

fn level_of(arguments: &[&[u8]]) -> Result<FormatLevel, ReplayError> {
    let level = match arguments {
        [text] => FormatLevel::parse(text),
        _ => None,
    };
    let level = level.ok_or_else(|| ReplayError::Unknown {
        name: String::from_utf8_lossy(&[&[LEVEL], arguments].concat().join(&b' ')).into_owned(),
    })?;
    NewerFormat::of_level(level).map_or(Ok(level), |newer| Err(newer.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::CommandTable;
    use crate::replay::replay;
    use crate::values::encodings::Encodings;

    fn keyspace() -> Keyspace {
        Keyspace::new(1, Encodings::default(), 1)
    }

    fn replayed(keyspace: &mut Keyspace, line: &str) -> Result<usize, ReplayError> {
        let mut effects = Effects::default();
        let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        effects.push(DatabaseIndex(0), &words);
        replay(keyspace, &CommandTable::default(), &effects.take(), 1)
    }

    #[test]
    fn the_level_is_logged_once_and_never_falls() {
        let (mut leader, mut follower, mut effects) = (keyspace(), keyspace(), Effects::default());
        for _ in 0..2 {
            log_level(&mut leader, &mut effects, FormatLevel::NEWEST);
        }
        let count = replay(&mut follower, &CommandTable::default(), &effects.take(), 1);
        assert_eq!(count.expect("a known level"), 1);
        replayed(&mut follower, "HOLDFAST.LEVEL 1").expect("a known level");
        assert_eq!(leader.format_level(), FormatLevel::NEWEST);
        assert_eq!(follower.format_level(), FormatLevel::NEWEST);
        follower.reset();
        assert_eq!(follower.format_level(), FormatLevel::default());
    }

    #[test]
    fn receipts_change_nothing() {
        let mut keyspace = keyspace();
        for line in ["HOLDFAST.RECEIPT a 1 2 bytes", "HOLDFAST.RESOLVED a"] {
            assert_eq!(replayed(&mut keyspace, line).expect("skipped"), 1);
        }
        assert_eq!((keyspace.keys_count(), keyspace.changes_count), (0, 0));
    }

    #[test]
    fn an_unknown_level_stops_replay() {
        for arguments in ["", " 0", " x", " 2 2", " 99"] {
            let line = format!("HOLDFAST.LEVEL{arguments}");
            assert!(replayed(&mut keyspace(), &line).is_err(), "{line}");
        }
    }
}

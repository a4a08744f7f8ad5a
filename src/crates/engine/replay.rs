//! Applies effects from the Raft log: on followers, at startup and after a rollback.
//!
//! Replay uses the same handlers as clients do, without ACL checks, memory limits, expiry or the
//! recording of effects. If an effect fails, this node has diverged and must stop.

use bytes::Bytes;
use holdfast_resp::{Protocol, Reply};
use thiserror::Error;

use crate::batch::{BatchError, BatchHeader};
use crate::commands::CommandTable;
use crate::comparison::ComparisonError;
use crate::context::Caller;
use crate::control::{self, is_control};
use crate::effects::{Effects, Piece, next_piece};
use crate::error::CommandError;
use crate::execute::Engine;
use crate::keyspace::{DatabaseIndex, KEYS_WARMED_AT_ONCE, Keyspace, Mode};
use crate::level::NewerFormat;

/// Why effects could not be replayed. The keyspace must not be used any more.
#[derive(Debug, Error)]
pub enum ReplayError {
    /// The batch body is malformed.
    #[error("the effects are malformed at byte {at}")]
    Malformed {
        /// Position in the body of the batch.
        at: usize,
    },
    /// This version does not know the command.
    #[error("the effect `{name}` is not known to this version")]
    Unknown {
        /// Its name.
        name: String,
    },
    /// The effect raises the format level beyond this version.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// The database does not exist here.
    #[error(
        "the effect is for database {0}, and this node has fewer: raise `databases`, at least until a snapshot was taken without its keys"
    )]
    Database(u32),
    /// The consistency check failed.
    #[error("this node's keys differ from the leader's: {0}")]
    Differs(#[from] ComparisonError),
    /// The command failed, so this node's state differs from the one that the leader had.
    #[error("the effect `{name}` failed: {source}")]
    Failed {
        /// Its name.
        name: String,
        /// Its error.
        source: CommandError,
    },
}

/// Why a log entry is invalid, whatever the state of the keyspace.
#[derive(Debug, Error)]
pub enum EntryError {
    /// The entry is not a batch.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The batch does not hold valid effects.
    #[error(transparent)]
    Effects(#[from] ReplayError),
}

/// Parses a log entry as [`replay`] would, but executes nothing. For a batch in several parts it
/// checks only the header.
///
/// # Errors
/// See [`EntryError`].
pub fn check_entry(table: &CommandTable, entry: &Bytes) -> Result<(), EntryError> {
    let (header, body) = BatchHeader::decode(entry)?;
    let mut group = Group::default();
    let mut at = 0;
    while header.parts == 1 && at < body.len() {
        at = group.read(&body, at, |_| true)?;
        for words in group.commands() {
            if is_control(words) {
                control::check(words)?;
            } else if table.find(words).is_none() {
                return Err(unknown(words).into());
            }
        }
    }
    Ok(())
}

/// Executes the effects in `body`, made at the leader's time `now_ms`. Returns how many there were.
///
/// # Errors
/// See [`ReplayError`]; some of the effects may have been executed by then.
pub fn replay(
    keyspace: &mut Keyspace,
    table: &CommandTable,
    body: &[u8],
    now_ms: i64,
) -> Result<usize, ReplayError> {
    let before_ms = keyspace.go_to_ms(now_ms);
    keyspace.set_mode(Mode::Replay);
    // Hits and misses count where the command ran, and on its client's node.
    let lookups = keyspace.observed.lookups();
    let result = replay_all(keyspace, table, body);
    keyspace.observed.forget_lookups(lookups);
    keyspace.set_mode(Mode::Execute);
    keyspace.set_now_ms(before_ms);
    keyspace.notices.clear();
    keyspace.observed.take_need();
    result
}

fn replay_all(
    keyspace: &mut Keyspace,
    table: &CommandTable,
    body: &[u8],
) -> Result<usize, ReplayError> {
    let mut effects = Effects::default();
    let mut reply = Reply::new(Protocol::Resp2);
    let mut group = Group::default();
    let (mut at, mut count) = (0, 0);
    while at < body.len() {
        at = group.read(body, at, |database| keyspace.provide_database(database))?;
        if group.ends.len() > 1 {
            let keys = group.commands().filter_map(|words| words.get(1).copied());
            keyspace.warm(group.database, keys);
            crate::ledger::warm(keyspace, group.database, group.commands());
        }
        count += group.ends.len();
        for arguments in group.commands() {
            if is_control(arguments) {
                control::apply(keyspace, group.database, arguments)?;
                continue;
            }
            reply.truncate(0);
            let (handler, skip) = table.find(arguments).ok_or_else(|| unknown(arguments))?;
            let mut engine = Engine {
                keyspace,
                effects: &mut effects,
            };
            let caller = Caller::default();
            let outcome =
                engine.execute(handler, arguments, skip, group.database, caller, &mut reply);
            if let Some(source) = outcome.error {
                return Err(ReplayError::Failed {
                    name: name_of(arguments),
                    source,
                });
            }
        }
    }
    Ok(count)
}

/// Consecutive effects on one database. Their keys are prefetched together.
#[derive(Default)]
struct Group<'a> {
    database: DatabaseIndex,
    /// The arguments of all effects, concatenated.
    arguments: Vec<&'a [u8]>,
    /// The end of each effect in `arguments`.
    ends: Vec<usize>,
}

impl<'a> Group<'a> {
    /// Replaces the group by the effects that start at byte `at`. Returns the offset after them.
    /// `exists` is asked about a database only once all earlier effects have run.
    fn read(
        &mut self,
        body: &'a [u8],
        mut at: usize,
        mut exists: impl FnMut(DatabaseIndex) -> bool,
    ) -> Result<usize, ReplayError> {
        self.arguments.clear();
        self.ends.clear();
        while self.ends.len() < KEYS_WARMED_AT_ONCE {
            let Some(rest) = body.get(at..).filter(|rest| !rest.is_empty()) else {
                break;
            };
            let (piece, consumed) =
                next_piece(rest, &mut self.arguments).map_err(|_| ReplayError::Malformed { at })?;
            match piece {
                Piece::Command => self.ends.push(self.arguments.len()),
                Piece::Database(index) if index != self.database && !self.ends.is_empty() => break,
                Piece::Database(index) if !exists(index) => {
                    return Err(ReplayError::Database(index.0));
                }
                Piece::Database(index) => self.database = index,
            }
            at += consumed;
        }
        Ok(at)
    }

    fn commands(&self) -> impl Iterator<Item = &[&'a [u8]]> {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts
            .zip(&self.ends)
            .map(|(start, &end)| self.arguments.get(start..end).unwrap_or_default())
    }
}

fn unknown(arguments: &[&[u8]]) -> ReplayError {
    ReplayError::Unknown {
        name: name_of(arguments),
    }
}

fn name_of(arguments: &[&[u8]]) -> String {
    String::from_utf8_lossy(arguments.first().copied().unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::batch::BatchId;

    fn checked(body: &[u8]) -> Result<(), String> {
        let header = BatchHeader {
            id: BatchId::default(),
            prev: BatchId::default(),
            time_ms: 0,
            part: 0,
            parts: 1,
        };
        let entry = header.entries(body.into()).remove(0);
        check_entry(&CommandTable::default(), &entry).map_err(|error| error.to_string())
    }

    #[test]
    fn an_entry_is_a_batch_of_effects_that_are_known() {
        let effect = b"*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n";
        assert_eq!(checked(&effect.repeat(100)), Ok(()));
        let behind_many = |last: &[u8]| checked(&[&effect.repeat(100), last].concat());
        assert_eq!(
            behind_many(b"junk"),
            Err("the effects are malformed at byte 2000".to_owned())
        );
        assert_eq!(
            behind_many(b"*1\r\n$4\r\nJUNK\r\n"),
            Err("the effect `JUNK` is not known to this version".to_owned())
        );
        let no_batch = check_entry(&CommandTable::default(), &Bytes::from_static(b"junk"));
        assert_matches!(no_batch, Err(EntryError::Batch(_)));
    }
}

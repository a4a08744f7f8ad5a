//! Carries a large collection in bounded pieces, for imports, restores and slot moves.
//!
//! A piece is the DUMP payload of some elements. An [`Upload`] stages them outside the databases, and
//! its last step stores the value. Each step is a RESTORE of the key, so permissions, redirects and
//! readers of the log need no rules of their own. See "Uploads" in `docs/internals/invariants.md`.
//!
//! | module | job |
//! |---|---|
//! | `cut` | cuts a value in memory into pieces |
//! | `split` | decodes a value from a file as fragments, without holding all of it |
//! | `join` | adds a piece to a staged value |
//! | `staged` | the unfinished uploads of a keyspace, and their form in snapshots |
//! | `checksum` | compares a value with its fragments |

mod checksum;
mod cut;
mod join;
mod split;
mod staged;
#[cfg(test)]
mod tests;

pub use checksum::Checksum;
pub use cut::SharedValue;
pub(crate) use cut::cut_items;
pub use split::Splitter;
pub use staged::{CapturedUploads, FIELD, Owner, Uploads, is_valid_field, parse_field};

use crate::keyspace::DatabaseIndex;
use crate::value::ValueRef;

/// The payload version of a set's piece with TTLs. It needs format level 10.
pub const VERSION_OF_MEMBER_TTLS: u16 = 17;
/// A larger collection goes in pieces. It is half of the lowest `proto-max-bulk-len`.
const WHOLE_BYTES_MAX: usize = 512 << 10;
/// A piece ends at this size, unless it has only one element.
const PIECE_BYTES_MAX: usize = 256 << 10;
/// What each element adds to these sizes, so that they bound the work too.
const ELEMENT_BYTES: usize = 48;

/// The option of RESTORE that precedes the step and the upload's id.
const OPTION: &[u8] = b"PIECES";

/// Whether a value is to go in pieces.
#[must_use]
pub fn is_large(value: ValueRef<'_>) -> bool {
    exceeds(value, WHOLE_BYTES_MAX)
}

fn exceeds(value: ValueRef<'_>, bytes: usize) -> bool {
    // Measuring a table takes time in proportion to its size.
    length(value).is_some_and(|length| {
        length > (bytes / ELEMENT_BYTES) as u64 || value.allocated_bytes() > bytes
    })
}

/// The number of elements, including a stream's pending entries. `None` if the type has no pieces.
pub(crate) fn length(value: ValueRef<'_>) -> Option<u64> {
    Some(match value {
        ValueRef::List(list) => list.len() as u64,
        ValueRef::Set(set) => set.len() as u64,
        ValueRef::Hash(hash) => hash.len() as u64,
        ValueRef::SortedSet(set) => set.len() as u64,
        ValueRef::Stream(stream) => {
            let pending = stream.groups().map(|(_, it)| it.pending_count() as u64);
            stream.len() + pending.sum::<u64>()
        }
        _ => return None,
    })
}

/// Names one attempt to store a key in pieces.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Upload {
    /// The database of the key.
    pub database: DatabaseIndex,
    /// The name of the key.
    pub key: Vec<u8>,
    id: Vec<u8>,
}

/// A step of an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Stages the first piece.
    Begin,
    /// Stages a further piece.
    Add,
    /// Stores the value as RESTORE does. In place of a payload it has the value's length.
    End,
    /// Discards what is staged.
    Drop,
}

impl Upload {
    /// `id` tells concurrent uploads of one key apart.
    #[must_use]
    pub fn new(database: DatabaseIndex, key: &[u8], id: &[u8]) -> Self {
        let (key, id) = (key.to_vec(), id.to_vec());
        Self { database, key, id }
    }

    /// The upload and the step of a command, if it is one.
    #[must_use]
    pub fn of(database: DatabaseIndex, words: &[&[u8]]) -> Option<(Self, Step)> {
        let step = Step::of(words)?;
        Some((Self::new(database, words.get(1)?, words.get(6)?), step))
    }

    /// The command of any step but the end.
    #[must_use]
    pub fn command<'a>(&'a self, step: Step, payload: &'a [u8]) -> [&'a [u8]; 7] {
        let Self { key, id, .. } = self;
        [b"RESTORE", key, b"0", payload, OPTION, step.name(), id]
    }

    /// Calls `run` with the command that stores the value. `options` are those of RESTORE.
    pub fn end<R>(
        &self,
        length: u64,
        expires_at_ms: Option<i64>,
        options: &[&[u8]],
        run: impl FnOnce(&[&[u8]]) -> R,
    ) -> R {
        let (length, ttl) = (length.to_string(), expires_at_ms.unwrap_or(0).to_string());
        let mut command = self.command(Step::End, length.as_bytes());
        command[2] = ttl.as_bytes();
        run(&[&command[..], &[b"ABSTTL"], options].concat())
    }

    /// Calls `each` with the commands that stage a value.
    ///
    /// # Errors
    /// `each` fails.
    pub fn stage<E>(
        &self,
        value: &SharedValue,
        mut each: impl FnMut(&[&[u8]]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut step = Step::Begin;
        value.cut(&mut |piece| each(&self.command(step.advance(), &piece)))
    }
}

impl Step {
    /// The step that a command is, if any.
    #[must_use]
    pub fn of(words: &[&[u8]]) -> Option<Self> {
        let [name, _, _, _, option, step, _, ..] = words else {
            return None;
        };
        if !option.eq_ignore_ascii_case(OPTION) || !name.eq_ignore_ascii_case(b"RESTORE") {
            return None;
        }
        let mut steps = [Self::Begin, Self::Add, Self::End, Self::Drop].into_iter();
        steps.find(|known| step.eq_ignore_ascii_case(known.name()))
    }

    /// Whether a command is a step that leaves its key as it is.
    #[must_use]
    pub fn is_invisible(words: &[&[u8]]) -> bool {
        Self::of(words).is_some_and(|step| step != Self::End)
    }

    /// Returns this step, and becomes that of the next piece.
    #[must_use]
    pub const fn advance(&mut self) -> Self {
        std::mem::replace(self, Self::Add)
    }

    const fn name(self) -> &'static [u8] {
        match self {
            Self::Begin => b"BEGIN",
            Self::Add => b"ADD",
            Self::End => b"END",
            Self::Drop => b"DROP",
        }
    }
}

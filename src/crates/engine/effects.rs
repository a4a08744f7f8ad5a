//! Effects: the deterministic Redis commands that reproduce a write on other nodes, encoded in RESP
//! and concatenated.
//!
//! The write context appends them, the server takes the bytes as the body of a batch, and
//! [`crate::replay`] reads them back. A database marker (`@` and a little-endian u32) precedes the
//! first effect and each change of database, so the effects need no SELECT. One that repeats the
//! current database separates two transactions, which only the doctor needs to know.

pub mod tap;

use std::ops::Range;

use bytes::BytesMut;
use holdfast_resp::{MalformedCommand, encode_command, read_command};

use crate::batch::PART_BYTES_MAX;
use crate::control::is_control;
use crate::keyspace::DatabaseIndex;
use tap::Tap;

/// The first byte of a database marker.
const DATABASE_MARK: u8 = b'@';
/// The size of a database marker, in bytes.
const DATABASE_MARK_BYTES: usize = 5;

/// The buffer of a larger batch is not reused.
const KEPT_BYTES_MAX: usize = 256 << 10;

/// The effects of one batch while it is being filled.
#[derive(Debug, Default)]
pub struct Effects {
    body: BytesMut,
    /// The size to allocate with the first effect, if the last batch was large. Growing to it would
    /// copy the body again.
    expected_bytes: usize,
    database: Option<DatabaseIndex>,
    count: usize,
    /// The offset of the first effect that `take_unit` has not returned yet.
    unit_at: usize,
    /// The current database at `unit_at`.
    unit_database: Option<DatabaseIndex>,
    /// The effects after `unit_at` that Redis does not know, and what its replicas get for each.
    substitutes: Vec<(Range<usize>, BytesMut)>,
    skips_substitutes: bool,
    /// The last unit, if it had substitutes.
    substituted: Vec<u8>,
    /// The offset at which the last transaction ended.
    boundary_at: usize,
    /// Set while slots move away.
    tap: Option<Box<Tap>>,
}

/// A position in the open batch.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    bytes: usize,
    count: usize,
    database: Option<DatabaseIndex>,
}

impl Effects {
    /// Appends one command.
    pub fn push(&mut self, database: DatabaseIndex, command: &[&[u8]]) {
        self.select(database);
        encode_command(command, &mut self.body);
        self.count += 1;
    }

    /// Appends a command that Redis does not know. [`Self::take_unit`] has other encoded commands in its place.
    pub(crate) fn push_with_substitutes(
        &mut self,
        database: DatabaseIndex,
        command: &[&[u8]],
        substitutes: impl FnOnce() -> BytesMut,
    ) {
        self.select(database);
        let start = self.body.len();
        self.push(database, command);
        if !self.skips_substitutes {
            self.substitutes
                .push((start..self.body.len(), substitutes()));
        }
    }

    /// Says whether [`Self::take_unit`] will be called for the next effects. If not, they need no substitutes.
    pub const fn set_has_replicas(&mut self, has_replicas: bool) {
        self.skips_substitutes = !has_replicas;
    }

    fn select(&mut self, database: DatabaseIndex) {
        if let Some(current) = self.database
            && self.boundary_at == self.body.len()
        {
            self.push_marker(current);
        }
        if self.database != Some(database) {
            if self.body.is_empty() {
                self.body.reserve(self.expected_bytes);
            }
            self.push_marker(database);
        }
    }

    fn push_marker(&mut self, database: DatabaseIndex) {
        self.database = Some(database);
        let [a, b, c, d] = database.0.to_le_bytes();
        self.body.extend_from_slice(&[DATABASE_MARK, a, b, c, d]);
    }

    /// Ends a command or an atomic block, so that a marker separates it from the next effect.
    pub fn end_transaction(&mut self) {
        self.boundary_at = self.body.len();
    }

    /// How many commands it holds.
    pub const fn count(&self) -> usize {
        self.count
    }

    /// How many bytes it holds.
    pub fn bytes(&self) -> usize {
        self.body.len()
    }

    /// The memory that is freed once the batch is sealed and the tap is emptied.
    pub fn transient_bytes(&self) -> usize {
        let body = match self.is_large() {
            true => self.body.capacity(),
            false => self.body.len(),
        };
        body + self.tap.as_deref().map_or(0, Tap::allocated_bytes)
    }

    /// Whether the buffer serves only this batch.
    fn is_large(&self) -> bool {
        self.body.len().max(self.expected_bytes) > KEPT_BYTES_MAX
    }

    /// An estimate of the bytes that recording `command` would allocate. A full buffer doubles.
    pub fn growth_for(&self, command: &[&[u8]]) -> usize {
        const FRAMING_BYTES_MAX: usize = 32;
        let words = command.iter().map(|word| word.len() + FRAMING_BYTES_MAX);
        let (bytes, capacity) = (words.sum::<usize>(), self.body.capacity());
        if bytes <= capacity - self.body.len() {
            return 0;
        }
        bytes.max(capacity)
    }

    /// Whether nothing has been recorded.
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The batch body so far.
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// The end of the effects so far. It is valid until [`Self::take`].
    pub fn mark(&self) -> Mark {
        Mark {
            bytes: self.body.len(),
            count: self.count,
            database: self.database,
        }
    }

    /// Whether an effect follows `mark`.
    pub const fn has_grown_since(&self, mark: Mark) -> bool {
        self.count > mark.count
    }

    /// Drops the data effects after `mark`. Control effects stay: they are not part of a rollback.
    /// Call [`Self::fault_tap_past`] first.
    pub fn truncate(&mut self, mark: Mark) {
        let controls = self.controls_after(mark);
        let dropped_bytes = self.body.len() - mark.bytes;
        self.body.truncate(mark.bytes);
        let kept_count = self
            .substitutes
            .partition_point(|it| it.0.end <= mark.bytes);
        self.substitutes.truncate(kept_count);
        if dropped_bytes > KEPT_BYTES_MAX {
            // The remainder would keep the whole allocation alive.
            self.body = BytesMut::from(&self.body[..]);
        }
        (self.count, self.database) = (mark.count, mark.database);
        self.boundary_at = self.boundary_at.min(mark.bytes);
        if self.unit_at > mark.bytes {
            (self.unit_at, self.unit_database) = (mark.bytes, mark.database);
        }
        if !controls.is_empty() {
            self.body.extend_from_slice(&controls.body);
            (self.count, self.database) = (self.count + controls.count, controls.database);
        }
    }

    fn controls_after(&self, mark: Mark) -> Self {
        let (mut controls, mut words) = (Self::default(), Vec::new());
        let (mut rest, mut database) = (&self.body[mark.bytes..], mark.database);
        while !rest.is_empty() {
            words.clear();
            let (piece, length) = next_piece(rest, &mut words).expect("this process encoded it");
            rest = &rest[length..];
            match piece {
                Piece::Database(index) => database = Some(index),
                Piece::Command if is_control(&words) => {
                    controls.push(database.unwrap_or_default(), &words);
                }
                Piece::Command => {}
            }
        }
        controls
    }

    /// Returns the batch body and starts an empty one.
    pub fn take(&mut self) -> BytesMut {
        if let Some(tap) = &mut self.tap {
            tap.end_batch(&self.body);
        }
        self.database = None;
        self.count = 0;
        self.unit_at = 0;
        self.boundary_at = 0;
        self.unit_database = None;
        (self.substitutes, self.substituted) = (Vec::new(), Vec::new());
        if self.is_large() {
            self.expected_bytes = match self.body.len() {
                ..=KEPT_BYTES_MAX => 0,
                _ => PART_BYTES_MAX,
            };
            // After a split, the small remainder would keep the whole allocation alive.
            return std::mem::take(&mut self.body);
        }
        self.body.split()
    }

    /// Returns the effects recorded in this batch since the last call: those of one command or
    /// atomic block, as Redis replicas get them. Also returns the database that applies until their
    /// first marker.
    pub fn take_unit(&mut self) -> (Option<DatabaseIndex>, &[u8]) {
        let mut from = std::mem::replace(&mut self.unit_at, self.body.len());
        let database = std::mem::replace(&mut self.unit_database, self.database);
        if self.substitutes.is_empty() {
            return (database, self.body.get(from..).unwrap_or_default());
        }
        self.substituted.clear();
        for (logged, substitute) in self.substitutes.drain(..) {
            self.substituted
                .extend_from_slice(&self.body[from..logged.start]);
            self.substituted.extend_from_slice(&substitute);
            from = logged.end;
        }
        self.substituted.extend_from_slice(&self.body[from..]);
        (database, &self.substituted)
    }

    /// Discards what [`Self::take_unit`] would return. The effects stay in the batch.
    pub fn skip_unit(&mut self) {
        self.substitutes.clear();
        self.unit_at = self.body.len();
        self.unit_database = self.database;
    }
}

/// One item in the body of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece {
    /// The effects that follow are for this database.
    Database(DatabaseIndex),
    /// One effect.
    Command,
}

/// Parses the first item of a non-empty `body` and returns it with its length in bytes. Appends a
/// command's words to `arguments`.
///
/// # Errors
/// The body is malformed.
pub fn next_piece<'a>(
    body: &'a [u8],
    arguments: &mut Vec<&'a [u8]>,
) -> Result<(Piece, usize), MalformedCommand> {
    if let [DATABASE_MARK, a, b, c, d, ..] = *body {
        let number = u32::from_le_bytes([a, b, c, d]);
        let piece = Piece::Database(DatabaseIndex(number));
        return Ok((piece, DATABASE_MARK_BYTES));
    }
    read_command(body, arguments).map(|len| (Piece::Command, len))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::RESOLVED;

    fn effects_of(commands: &[(u32, &[&[u8]])]) -> Effects {
        let mut effects = Effects::default();
        for (database, command) in commands {
            effects.push(DatabaseIndex(*database), command);
        }
        effects
    }

    #[test]
    fn transient_memory_includes_the_unused_buffer_and_the_tap() {
        let (mut effects, value) = (Effects::default(), vec![b'x'; 1 << 20]);
        effects.start_tap(0..=16_383, usize::MAX);
        effects.push(DatabaseIndex(0), &[b"SET", b"large", &value]);
        effects.push(DatabaseIndex(0), &[b"SET", b"small", &value[..100_000]]);
        let transient = effects.transient_bytes();
        let body = effects.take();
        assert!(body.capacity() > body.len() * 3 / 2);
        assert_eq!(transient, body.capacity());
        assert!(effects.transient_bytes() > value.len());
        effects.end_tap();
        assert_eq!(effects.transient_bytes(), 0);
    }

    #[test]
    fn the_buffer_after_a_large_batch_does_not_grow_and_is_not_kept() {
        let mut effects = effects_of(&[(0, &[b"SET", b"large", &[0; KEPT_BYTES_MAX]])]);
        effects.take();
        effects.push(DatabaseIndex(0), &[b"INCR", b"a"]);
        assert_eq!(effects.transient_bytes(), PART_BYTES_MAX);
        effects.take();
        effects.push(DatabaseIndex(0), &[b"INCR", b"a"]);
        assert!(effects.body.capacity() < KEPT_BYTES_MAX);
    }

    #[test]
    fn truncation_drops_data_effects_and_keeps_control_effects() {
        let (before, after): (&[&[u8]], &[&[u8]]) = (&[b"INCR", b"a"], &[b"INCR", b"b"]);
        let large: &[&[u8]] = &[b"SET", b"c", &[0; KEPT_BYTES_MAX]];
        for controls in [&[][..], &[(0, &[RESOLVED, b"7"][..])]] {
            let mut effects = effects_of(&[(1, before)]);
            let mark = effects.mark();
            effects.push(DatabaseIndex(2), large);
            for (database, control) in controls {
                effects.push(DatabaseIndex(*database), control);
            }
            effects.push(DatabaseIndex(2), after);
            effects.skip_unit();
            effects.truncate(mark);
            effects.push(DatabaseIndex(2), after);

            let mut wanted = effects_of(&[&[(1, before)], controls, &[(2, after)]].concat());
            assert_eq!(effects.count(), wanted.count());
            let unit = &wanted.body[mark.bytes..];
            assert_eq!(effects.take_unit(), (Some(DatabaseIndex(1)), unit));
            assert_eq!(effects.take(), wanted.take());
        }
    }
}

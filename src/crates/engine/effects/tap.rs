//! Collects the effects on a range of slots while these move to another shard.
//!
//! The tap reads each batch once, when it is sealed or when the move asks. Recording an effect
//! costs nothing extra.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use holdfast_resp::encode_command;

use super::{Effects, Mark, Piece, next_piece};
use crate::commands::CommandTable;
use crate::control::is_control;
use crate::error::MoveError;
use crate::hashing::hash_slot;
use crate::keyspace::DatabaseIndex;
use crate::ledger::is_volume_list;
use crate::pieces::{Step, Upload};

/// A piece of a move ends when it has this size. The target executes it in one step.
pub(crate) const PIECE_BYTES_TARGET: usize = 256 << 10;

/// The collected effects.
#[derive(Debug)]
pub struct Tap {
    slots: RangeInclusive<u16>,
    table: CommandTable,
    /// How much of the open batch has been read, and the database at that offset.
    at: usize,
    database: Option<DatabaseIndex>,
    bodies: Vec<BytesMut>,
    bytes: usize,
    bytes_max: usize,
    skips_expiry: bool,
    /// The uploads that have begun since the start.
    uploads: BTreeSet<Upload>,
    /// Why the collected effects no longer reproduce the range.
    fault: Option<MoveError>,
}

impl Effects {
    /// Collects the effects on `slots` of database 0 from now on, up to `bytes_max` at a time.
    pub fn start_tap(&mut self, slots: RangeInclusive<u16>, bytes_max: usize) {
        self.tap = Some(Box::new(Tap {
            slots,
            table: CommandTable::default(),
            at: self.body.len(),
            database: self.database,
            bodies: Vec::new(),
            bytes: 0,
            bytes_max,
            skips_expiry: false,
            uploads: BTreeSet::new(),
            fault: None,
        }));
    }

    /// Stops collecting.
    pub fn end_tap(&mut self) {
        self.tap = None;
    }

    /// The tap, with every effect so far.
    ///
    /// # Errors
    /// There is none, or it has missed a change.
    pub fn tap(&mut self) -> Result<&mut Tap, MoveError> {
        let tap = self.tap.as_deref_mut().ok_or(MoveError::LeaderChanged)?;
        tap.read(&self.body);
        tap.fault.clone().map_or(Ok(tap), Err)
    }

    /// Faults the tap if it has read effects after `mark`, which are about to be dropped.
    pub fn fault_tap_past(&mut self, mark: Mark) {
        if let Some(tap) = self.tap.as_mut().filter(|tap| tap.at > mark.bytes) {
            tap.fault.get_or_insert(MoveError::Changed);
        }
    }

    /// Fails the slot move that reads these effects, if there is one.
    pub fn fault_tap(&mut self) {
        if let Some(tap) = &mut self.tap {
            tap.fault.get_or_insert(MoveError::Changed);
        }
    }

    /// Appends the removal of something that has expired.
    pub(crate) fn push_expiry(&mut self, database: DatabaseIndex, command: &[&[u8]]) {
        let Some(mut tap) = self.tap.take_if(|tap| tap.skips_expiry) else {
            return self.push(database, command);
        };
        tap.read(&self.body);
        self.push(database, command);
        (tap.at, tap.database) = (self.body.len(), self.database);
        self.tap = Some(tap);
    }
}

impl Tap {
    /// The size of the collected effects.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.bodies.iter().map(BytesMut::capacity).sum()
    }

    /// Leaves expiry out from now on. After the last piece, the target finds the same keys expired
    /// by itself.
    pub const fn skip_expiry(&mut self) {
        self.skips_expiry = true;
    }

    pub(crate) fn take(&mut self) -> Vec<Bytes> {
        self.bytes = 0;
        self.bodies.drain(..).map(BytesMut::freeze).collect()
    }

    /// Reads the rest of a batch that is being sealed.
    pub(super) fn end_batch(&mut self, body: &[u8]) {
        self.read(body);
        (self.at, self.database) = (0, None);
    }

    fn read(&mut self, body: &[u8]) {
        let mut words = Vec::new();
        while let Some(rest @ [_, ..]) = body.get(self.at..)
            && self.fault.is_none()
        {
            words.clear();
            let (piece, length) = next_piece(rest, &mut words).expect("this process encoded it");
            self.at += length;
            match piece {
                Piece::Database(database) => self.database = Some(database),
                Piece::Command => self.fault = self.note(&words).err(),
            }
        }
    }

    fn note(&mut self, words: &[&[u8]]) -> Result<(), MoveError> {
        let is = |name: &str| {
            let first = words.first().copied().unwrap_or_default();
            first.eq_ignore_ascii_case(name.as_bytes())
        };
        if is("flushall") || is("flushdb") || is("swapdb") {
            return Err(MoveError::Changed);
        }
        if self.database != Some(DatabaseIndex(0)) || is_control(words) {
            return Ok(());
        }
        let keys = keys_of(&self.table, words);
        let is_in_range = |key: &&[u8]| self.slots.contains(&hash_slot(key));
        if !keys.iter().any(is_in_range) {
            return Ok(());
        }
        // The target would list volumes that it has not got. A fact names only its ledger's head.
        if !keys.iter().all(is_in_range) || keys.iter().any(|key| is_volume_list(key)) {
            return Err(MoveError::Changed);
        }
        match Upload::of(DatabaseIndex(0), words) {
            Some((upload, Step::Begin)) => self.uploads.extend([upload]),
            // The target lacks the first pieces.
            Some((upload, step)) if !self.uploads.contains(&upload) => {
                return (step != Step::End).ok_or(MoveError::Changed);
            }
            _ => {}
        }
        match words {
            // `DB 0` would leave the target's staging database.
            [name, from, to, _, _, ..] if is("copy") => self.add(&[name, from, to, b"REPLACE"]),
            _ => self.add(words),
        }
    }

    fn add(&mut self, words: &[&[u8]]) -> Result<(), MoveError> {
        let open = self.bodies.pop_if(|body| body.len() < PIECE_BYTES_TARGET);
        let mut body = open.unwrap_or_default();
        let before = body.len();
        encode_command(words, &mut body);
        self.bytes += body.len() - before;
        self.bodies.push(body);
        if self.bytes > self.bytes_max {
            self.bodies.clear();
            return Err(MoveError::Backlog);
        }
        Ok(())
    }
}

/// The keys that an effect names. An unknown or malformed one has none.
pub(crate) fn keys_of<'a>(table: &CommandTable, words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let command = table.resolve(words).map(|(command, _)| command);
    let command = command.filter(|command| command.spec.arity.accepts(words.len()));
    let accesses = command.map(|command| command.spec.key_accesses(words));
    let positions = accesses.into_iter().flatten();
    positions
        .filter_map(|(at, _)| words.get(at).copied())
        .collect()
}

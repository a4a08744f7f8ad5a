//! Decides which ranges of one append-only file to keep, and which keys the dropped ranges affect.
//! `check` reports the plan and `repair` carries it out.
//!
//! Only two things are dropped: what no server can execute, and unfinished transactions as a whole.
//! Commands of an unknown name stay in a newer server's file. In others, the caller decides about them.
//! Everything else is kept byte for byte and in order. An EXEC lost in damage is restored when the
//! commands after it show that it was written.

use std::collections::BTreeSet;
use std::ops::Range;

use holdfast_files::NewerServer;

use super::checksums::{Chain, Mismatch};
use super::command_names;
use super::item::{Fault, FaultKind, Item, word_header_at};
use super::scan::{Damage, Piece, Scan};
use super::suspect_keys::SuspectKeys;
use super::torn::Restart;
use crate::base::error::DoctorError;
use crate::base::report::KeyName;
use crate::inputs::rdb::Patch;

/// The RESP encoding of EXEC.
pub const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// Indicates a zeroed range: names and numbers do not contain such a run.
const WIPED: &[u8] = &[0; 4];

/// How far to search in each direction for a second use of an unknown command name.
const NEARBY_BYTES: usize = 1 << 20;

/// How to treat intact commands that no known server has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnknownCommands {
    /// They stay in the file, unless they look like a known one with a changed byte.
    Kept,
    /// They are left out.
    Dropped,
    /// They stay, because this server has written the file.
    Newer(NewerServer),
}

impl UnknownCommands {
    pub(super) const fn newer_server(self) -> Option<NewerServer> {
        match self {
            Self::Newer(server) => Some(server),
            Self::Kept | Self::Dropped => None,
        }
    }
}

/// The database of a file's first commands. It is inferred if their SELECT is lost, and otherwise zero.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FirstDatabase {
    pub(super) number: u64,
    /// Whether later commands leave no doubt about an inferred one.
    pub(super) is_confirmed: bool,
}

/// Why a range is dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// It is damaged.
    Damaged(Fault),
    /// The file ends within a command.
    Cut(Fault),
    /// No server has such a command.
    Unknown(Vec<u8>),
    /// A transaction without its EXEC.
    HalfTransaction,
    /// An EXEC without its MULTI.
    LoneExec,
    /// A checksum that does not match. The commands that it covers stay, and their keys are suspect.
    Checksum,
}

impl Reason {
    /// Describes what was expected in the range.
    #[must_use]
    pub const fn expected(&self) -> &'static str {
        match self {
            Self::Damaged(fault) | Self::Cut(fault) => fault.kind.expected(),
            Self::Unknown(_) => "a known command",
            Self::HalfTransaction => "the EXEC of this transaction",
            Self::LoneExec => "the MULTI of this EXEC",
            Self::Checksum => "commands that match this checksum",
        }
    }

    /// The name of a dropped command that a newer server may have.
    pub(super) fn unknown_name(&self) -> Option<&[u8]> {
        match self {
            Self::Unknown(name) if command_names::is_like_a_name(name) => Some(name),
            _ => None,
        }
    }

    /// Whether a crash alone can cause this at the end of a file.
    #[must_use]
    pub const fn is_of_crash(&self) -> bool {
        matches!(self, Self::Cut(_) | Self::HalfTransaction)
    }
}

/// A dropped range of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dropped {
    /// The byte range.
    pub range: Range<usize>,
    /// Why the range is dropped.
    pub reason: Reason,
    /// The keys that its commands name, as far as they can be read.
    pub keys: Vec<KeyName>,
    /// Whether the repair writes an EXEC in place of the range.
    pub is_exec: bool,
}

impl Dropped {
    /// What a repair writes in its place.
    pub(super) const fn replacement(&self) -> &'static [u8] {
        if self.is_exec { EXEC } else { &[] }
    }
}

/// The repair plan for one file.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The dropped ranges, in file order.
    pub dropped: Vec<Dropped>,
    /// The suspect keys at the end of the file.
    pub doubt: SuspectKeys,
    /// How many commands are kept.
    pub commands: u64,
    /// The offset of each FLUSHALL and FLUSHDB.
    pub flushes: Vec<usize>,
    /// Each timestamp annotation, with its offset.
    pub timestamps: Vec<(i64, usize)>,
    /// Whether commands may run in the wrong database because damage removed a SELECT.
    pub is_database_in_doubt: bool,
    /// The name of the unknown command at which the last dropped range cuts the file, if it does.
    pub(super) cut_at_unknown: Option<Vec<u8>>,
    /// The checksums up to the end of the file.
    pub(super) chain: Chain,
    /// The changed bytes that they have located.
    pub(super) corrections: Patch,
}

impl Plan {
    /// Plans the commands from offset `at` on. `doubt` holds the suspect keys from earlier files
    /// and this file's RDB preamble. `step` is called with the offset reached.
    ///
    /// # Errors
    /// If `step` fails.
    #[cfg(test)]
    pub(crate) fn of(
        bytes: &[u8],
        at: usize,
        doubt: SuspectKeys,
        step: &mut dyn FnMut(usize) -> Result<(), DoctorError>,
    ) -> Result<Self, DoctorError> {
        Self::with(
            UnknownCommands::Dropped,
            bytes,
            at..bytes.len(),
            FirstDatabase::default(),
            Chain::default(),
            doubt,
            step,
        )
    }

    /// Like `of`, with a policy for unknown commands, and as if the file ended with `range`.
    /// The commands before the first SELECT are in `database`.
    pub(super) fn with(
        unknown: UnknownCommands,
        file: &[u8],
        range: Range<usize>,
        database: FirstDatabase,
        chain: Chain,
        doubt: SuspectKeys,
        step: &mut dyn FnMut(usize) -> Result<(), DoctorError>,
    ) -> Result<Self, DoctorError> {
        let bytes = file.get(..range.end).unwrap_or_default();
        let mut planner = Planner {
            file,
            bytes,
            unknown,
            plan: Self {
                doubt,
                chain,
                ..Self::default()
            },
            selected: (database.number > 0).then_some(database.number),
            doubtful_until: 0,
            in_doubt: false,
            is_block_torn: false,
            open: None,
        };
        let mut scan = Scan::new(bytes, range.start).written_by(unknown.newer_server());
        while let Some(piece) = scan.next_piece() {
            match piece {
                Piece::Damage(damage) => {
                    planner.damage(&damage);
                    planner.in_doubt &=
                        !(database.is_confirmed && damage.range.start == range.start);
                }
                Piece::Item(Item::Command, range) => {
                    let words: Vec<&[u8]> = scan.words().collect();
                    let end = range.end;
                    planner.command(&words, range);
                    step(end)?;
                }
                Piece::Item(Item::Timestamp(seconds), range) => {
                    planner.plan.timestamps.push((seconds, range.start));
                }
                Piece::Item(Item::Annotation, range) => planner.annotation(range),
            }
        }
        Ok(planner.end())
    }

    /// The kept bytes from `at` on, including any restored EXEC.
    #[cfg(test)]
    pub(crate) fn kept<'a>(&'a self, bytes: &'a [u8], at: usize) -> impl Iterator<Item = &'a [u8]> {
        self.kept_except(bytes, at, Vec::new())
    }

    /// Like `kept`, without the commands in the `withheld` ranges.
    pub(super) fn kept_except<'a>(
        &'a self,
        bytes: &'a [u8],
        mut at: usize,
        withheld: Vec<Range<usize>>,
    ) -> impl Iterator<Item = &'a [u8]> {
        let dropped = self.dropped.iter();
        let mut cuts = Vec::from_iter(dropped.map(|one| (one.range.clone(), one.replacement())));
        let others = withheld
            .into_iter()
            .chain(std::iter::once(bytes.len()..bytes.len()));
        cuts.extend(others.map(|range| (range, &[][..])));
        cuts.sort_by_key(|(range, _)| range.start);
        cuts.into_iter().flat_map(move |(range, replacement)| {
            let start = std::mem::replace(&mut at, range.end);
            [
                bytes.get(start..range.start).unwrap_or_default(),
                replacement,
            ]
        })
    }

    /// Whether the last dropped range is a torn command or transaction, so an unknown amount may be
    /// missing.
    #[must_use]
    pub fn is_cut(&self) -> bool {
        let last = self.dropped.last();
        last.is_some_and(|one| one.reason.is_of_crash())
    }

    /// The keys of a dropped range that ends the file. They may have an earlier value.
    pub(super) fn keys_at_end(&self, bytes: &[u8]) -> &[KeyName] {
        let last = self.dropped.last().filter(|it| it.range.end == bytes.len());
        last.map_or(&[], |it| &it.keys)
    }

    /// Drops everything from `at` on. The offset must not be inside a transaction.
    pub fn cut_at(&mut self, at: usize, bytes: &[u8], reason: Reason) {
        self.dropped.retain(|one| one.range.end <= at);
        self.dropped.push(Dropped {
            range: at..bytes.len(),
            reason,
            keys: Vec::new(),
            is_exec: false,
        });
    }
}

/// A transaction whose EXEC has not come.
struct OpenTransaction {
    start: usize,
    keys: BTreeSet<KeyName>,
    /// The index in `Plan::dropped` of the last dropped range inside the transaction.
    damage: Option<usize>,
    commands: u64,
    /// Where it ends, if a crash has torn it and later writes follow.
    restart: Option<Restart>,
}

struct Planner<'a> {
    /// The whole file, and the part of it that is planned.
    file: &'a [u8],
    bytes: &'a [u8],
    unknown: UnknownCommands,
    plan: Plan,
    selected: Option<u64>,
    /// Commands before this offset may belong to a torn transaction, or do not match their checksum.
    doubtful_until: usize,
    /// Whether a SELECT may have been lost since the last one.
    in_doubt: bool,
    /// Whether a header has announced more bytes than the file has.
    is_block_torn: bool,
    open: Option<OpenTransaction>,
}

impl Planner<'_> {
    fn command(&mut self, words: &[&[u8]], range: Range<usize>) {
        let name = words.first().copied().unwrap_or_default();
        let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
        if let Some(restart) = self.open.as_ref().and_then(|open| open.restart)
            && restart.at <= range.start
        {
            self.drop_transaction(range.start);
            self.doubtful_until = self.doubtful_until.max(restart.doubtful_until);
        }
        if is(b"multi") {
            // Transactions do not nest, so one that is still open must have lost its EXEC.
            self.close_by_damage();
            self.drop_transaction(range.start);
            self.open = Some(OpenTransaction {
                start: range.start,
                keys: BTreeSet::new(),
                damage: None,
                commands: 0,
                restart: Restart::of(
                    self.file,
                    range.end,
                    self.selected.filter(|_| !self.in_doubt),
                ),
            });
        } else if is(b"exec") {
            match self.open.take() {
                None => {
                    self.drop_one(range, Reason::LoneExec, Vec::new());
                    return;
                }
                Some(open) if open.damage.is_some() => self.plan.doubt.suspects.extend(open.keys),
                Some(_) => {}
            }
        } else if !self.keeps(words, &range) {
            let mut likely = words.to_vec();
            if let (Some(first), Some(name)) = (likely.first_mut(), command_names::undamaged(name))
            {
                *first = name.as_bytes();
            }
            let keys = self.named(&likely);
            self.drop_one(range, Reason::Unknown(name.to_vec()), keys);
            return;
        } else {
            self.note(words, range.start);
        }
        self.plan.commands += 1;
        if let Some(open) = &mut self.open {
            open.commands += 1;
        }
    }

    /// Whether to keep a command. Unless a newer server has written it, an unknown name is taken for
    /// corruption if it differs from a known one in one byte and does not recur nearby.
    fn keeps(&self, words: &[&[u8]], range: &Range<usize>) -> bool {
        let name = words.first().copied().unwrap_or_default();
        if command_names::is_known(name) || command_names::is_of_module(name) {
            return true;
        }
        if self.unknown == UnknownCommands::Dropped || !command_names::is_like_a_name(name) {
            return false;
        }
        if self.unknown.newer_server().is_some() {
            return !command_names::resembles_framing(words);
        }
        let is_repeated = || {
            let line = [b"\r\n", name, b"\r\n"].concat();
            let end = range.end.saturating_add(NEARBY_BYTES).min(self.bytes.len());
            let before = self
                .bytes
                .get(range.start.saturating_sub(NEARBY_BYTES)..range.start);
            let behind = self.bytes.get(range.end..end);
            memchr::memmem::find(behind.unwrap_or_default(), &line).is_some()
                || memchr::memmem::rfind(before.unwrap_or_default(), &line).is_some()
        };
        command_names::one_byte_from(name).next().is_none() || is_repeated()
    }

    /// Updates the selected database and the suspect keys for a kept command.
    fn note(&mut self, words: &[&[u8]], at: usize) {
        let name = words.first().copied().unwrap_or_default();
        if name.eq_ignore_ascii_case(b"select") {
            self.selected = command_names::selected(words).or(self.selected);
            self.in_doubt = false;
            return;
        }
        if command_names::is_flush(name) {
            self.plan.flushes.push(at);
            let is_all = name.eq_ignore_ascii_case(b"flushall");
            self.plan
                .doubt
                .empty((!is_all).then_some(self.selected.unwrap_or(0)));
            return;
        }
        if let Some((one, other)) = command_names::swapped(words) {
            self.plan.doubt.swap(one, other);
            return;
        }
        let keys = self.named(words);
        if self.in_doubt || at < self.doubtful_until {
            self.plan.is_database_in_doubt |= self.in_doubt;
            self.plan.doubt.suspects.extend(keys.iter().cloned());
        } else if command_names::replaces(words) {
            self.plan.doubt.set_anew(&keys);
        } else {
            let written = self.written(words);
            self.plan.doubt.build_on(&keys, written);
            if command_names::renames(name) {
                self.plan.doubt.set_anew(keys.get(..1).unwrap_or_default());
            }
        }
        if let Some(open) = &mut self.open {
            open.keys.extend(keys);
        }
    }

    fn annotation(&mut self, line: Range<usize>) {
        match self.plan.chain.check(self.file, &line) {
            None => {}
            Some(Mismatch::Torn) => self.is_block_torn = true,
            Some(Mismatch::Changed { end, patch }) => {
                self.doubtful_until = self.doubtful_until.max(end);
                self.plan.corrections.extend(patch);
                self.drop_one(line, Reason::Checksum, Vec::new());
            }
        }
    }

    fn damage(&mut self, damage: &Damage) {
        self.plan.chain.note_damage();
        let text = self.bytes.get(damage.range.clone()).unwrap_or_default();
        let is_cut = damage.is_cut_tail(self.bytes);
        let commands = match is_cut {
            true => words_before_cut(self.bytes, damage),
            false => commands_in(text),
        };
        let mut keys = Vec::new();
        let mut is_exec = false;
        for words in &commands {
            let name = words.first().copied().unwrap_or_default();
            is_exec |= name.eq_ignore_ascii_case(b"exec");
            let is_readable =
                command_names::is_known(name) && !name.eq_ignore_ascii_case(b"select");
            if is_readable {
                keys.extend(self.named(words));
            } else {
                self.in_doubt = true;
            }
        }
        self.in_doubt |= commands.is_empty() && !is_cut;
        let reason = match is_cut {
            true => Reason::Cut(damage.fault),
            false => Reason::Damaged(damage.fault),
        };
        self.drop_one(damage.range.clone(), reason, keys);
        if is_exec {
            self.close_by_damage();
        }
    }

    fn drop_one(&mut self, range: Range<usize>, reason: Reason, keys: Vec<KeyName>) {
        let suspects = &mut self.plan.doubt.suspects;
        let is_last = range.end == self.bytes.len();
        let is_zeros = |at| self.bytes.iter().skip(at).all(|byte| *byte == 0);
        match (&mut self.open, &reason) {
            (Some(open), Reason::Cut(_)) => open.keys.extend(keys.iter().cloned()),
            (Some(open), _) => {
                open.damage = Some(self.plan.dropped.len());
                suspects.extend(open.keys.iter().chain(&keys).cloned());
            }
            // A lost end leaves an earlier state.
            (None, Reason::Cut(_)) => {}
            (None, Reason::Damaged(fault)) if is_last && is_zeros(fault.at) => {}
            (None, _) => suspects.extend(keys.iter().cloned()),
        }
        self.plan.dropped.push(Dropped {
            range,
            reason,
            keys,
            is_exec: false,
        });
    }

    /// Closes the open transaction by restoring its EXEC at its last damaged range, if any.
    fn close_by_damage(&mut self) {
        let damage = self.open.as_ref().and_then(|open| open.damage);
        if let Some(dropped) = damage.and_then(|number| self.plan.dropped.get_mut(number)) {
            dropped.is_exec = true;
            self.open = None;
        }
    }

    fn end(mut self) -> Plan {
        self.close_by_damage();
        let end = self.bytes.len();
        self.drop_transaction(end);
        let is_told = self
            .plan
            .dropped
            .last()
            .is_some_and(|it| it.range.end == end);
        if self.is_block_torn && !is_told {
            self.drop_one(end..end, Reason::Cut(cut_fault(end)), Vec::new());
        }
        self.plan
    }

    /// Drops the open transaction as one range up to `end`, because it never ran.
    fn drop_transaction(&mut self, end: usize) {
        if let Some(open) = self.open.take() {
            self.plan.flushes.retain(|at| *at < open.start);
            self.plan.commands = self.plan.commands.saturating_sub(open.commands);
            self.plan.dropped.retain(|one| one.range.start < open.start);
            self.plan.dropped.push(Dropped {
                range: open.start..end,
                reason: Reason::HalfTransaction,
                keys: open.keys.into_iter().collect(),
                is_exec: false,
            });
        }
    }

    fn named(&self, words: &[&[u8]]) -> Vec<KeyName> {
        self.with_database(command_names::keys(words), words)
    }

    fn written(&self, words: &[&[u8]]) -> Vec<KeyName> {
        self.with_database(command_names::written_keys(words), words)
    }

    /// Pairs a command's keys with their databases. The destination of MOVE or COPY may be in
    /// another database.
    fn with_database(&self, keys: Vec<&[u8]>, words: &[&[u8]]) -> Vec<KeyName> {
        let name = |key: &[u8]| KeyName {
            database: self.selected.unwrap_or(0),
            key: key.to_vec(),
        };
        let mut keys: Vec<KeyName> = keys.into_iter().map(name).collect();
        if let Some((database, is_move)) = command_names::other_database(words)
            && let Some(mut last) = keys.pop()
        {
            if is_move {
                keys.push(last.clone());
            }
            last.database = database;
            keys.push(last);
        }
        keys
    }
}

/// The complete arguments of a truncated last command. A partial argument is omitted, because it
/// would name a different key.
fn words_before_cut<'b>(bytes: &'b [u8], damage: &Damage) -> Vec<Vec<&'b [u8]>> {
    let next = damage.words.last().map(|word| word.end.saturating_add(2));
    let unterminated = next.and_then(|at| word_header_at(bytes, at).ok());
    let ranges = damage.words.iter().cloned().chain(unterminated);
    let words: Vec<&[u8]> = ranges.map_while(|range| bytes.get(range)).collect();
    Vec::from_iter((!words.is_empty()).then_some(words))
}

/// Extracts the readable arguments of each command in a damaged range. Lines alternate between
/// length headers and arguments. Zeroed bytes end a command.
fn commands_in(text: &[u8]) -> Vec<Vec<&[u8]>> {
    let mut commands: Vec<Vec<&[u8]>> = vec![Vec::new()];
    let (mut from, mut is_word, mut is_wiped) = (0, false, false);
    let line_end = b"\r\n";
    let ends = memchr::memmem::find_iter(text, line_end).chain(std::iter::once(text.len()));
    for end in ends {
        let line = text.get(from..end).unwrap_or_default();
        // The range starts with a command header, however damaged.
        let is_start = from == 0;
        from = end.saturating_add(line_end.len());
        if is_start && !line.iter().all(u8::is_ascii_alphabetic) {
            continue;
        }
        match line.split_first() {
            Some((b'*', digits)) if is_number(digits) => {
                commands.push(Vec::new());
                (is_word, is_wiped) = (false, false);
            }
            _ if !is_word && !is_start => is_word = true,
            _ => {
                is_word = false;
                is_wiped |= line.is_empty() || memchr::memmem::find(line, WIPED).is_some();
                if let Some(words) = commands.last_mut().filter(|_| !is_wiped) {
                    words.push(line);
                }
            }
        }
    }
    commands.retain(|words| !words.is_empty());
    commands
}

fn is_number(digits: &[u8]) -> bool {
    !digits.is_empty() && digits.iter().all(u8::is_ascii_digit)
}

/// The fault that represents a deliberate truncation at `at`.
#[must_use]
pub const fn cut_fault(at: usize) -> Fault {
    Fault {
        at,
        kind: FaultKind::Cut,
    }
}

#[cfg(test)]
mod tests;

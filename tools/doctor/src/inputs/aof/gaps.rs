//! Infers from the other commands what those in a gap may have done.
//!
//! A gap is damage that may hide whole commands. They can have written any key, but applications have
//! habits: keys of a family that is never written twice are taken to be untouched.

use std::collections::BTreeMap;

use super::command_names;
use super::file::{Kept, Salvaged};
use super::item::{Item, item_at};
use super::layout::Role;
use super::plan::{Dropped, FirstDatabase, Reason};
use super::scan::{Piece, Scan};
use super::suspect_keys::SuspectKeys;
use crate::base::error::DoctorError;
use crate::base::report::KeyName;
use crate::inputs::rdb::{self, Hashes, hash_of};

/// How far before the first wrong byte a changed one may lie: within the line of a length.
const LINE_BYTES_MAX: usize = 24;
/// A longer damaged range counts as a gap without a test.
const COMMAND_BYTES_MAX: usize = 1 << 20;
/// How many keys after a lost SELECT are compared with those of each database.
const COMPARED_KEYS_MAX: usize = 100_000;

/// What the commands around the gaps of a data set show.
#[derive(Debug, Default)]
pub(super) struct Habits {
    seen: Hashes,
    /// The families in which a key is written more than once.
    updated: Hashes,
    /// The keys that were overwritten since the last gap.
    overwritten: Hashes,
}

impl Habits {
    /// `None` if no gap affects the final state.
    pub(super) fn of(files: &[Salvaged]) -> Result<Option<Self>, DoctorError> {
        if !has_gap(files) {
            return Ok(None);
        }
        let (mut habits, mut is_affected) = (Self::default(), false);
        for (number, file) in files.iter().enumerate() {
            rdb::for_each_name(file.image(), &mut |name| {
                habits.note(name.database, &name.key);
            });
            file.for_each_kept(&mut |kept| {
                match kept {
                    Kept::Dropped(dropped) if is_gap(files, number, dropped) => {
                        is_affected = true;
                        habits.overwritten.clear();
                    }
                    Kept::Dropped(_) => {}
                    Kept::Command {
                        database, words, ..
                    } => {
                        is_affected &= !words[0].eq_ignore_ascii_case(b"flushall");
                        for key in command_names::written_keys(words) {
                            habits.note(database, key);
                            if command_names::replaces(words) {
                                habits.overwritten.insert(hash_of(&(database, key)));
                            }
                        }
                    }
                }
                Ok(())
            })?;
        }
        Ok(is_affected.then_some(habits))
    }

    fn note(&mut self, database: u64, key: &[u8]) {
        if !self.seen.insert(hash_of(&(database, key))) {
            self.updated.insert(family(key));
        }
    }

    /// Whether a gap may have held a write to the key.
    pub(super) fn doubts(&self, database: u64, key: &[u8]) -> bool {
        let hash = hash_of(&(database, key));
        self.updated.contains(&family(key)) && !self.overwritten.contains(&hash)
    }
}

/// Whether whole commands may be missing before others that are kept.
pub(super) fn has_gap(files: &[Salvaged]) -> bool {
    let mut numbered = files.iter().enumerate();
    numbered.any(|(number, file)| file.plan.dropped.iter().any(|it| is_gap(files, number, it)))
}

/// Whether a dropped range of file `number` is a gap, or a SELECT with a changed byte.
pub(super) fn may_hide_select(files: &[Salvaged], number: usize, dropped: &Dropped) -> bool {
    let file = &files[number];
    if file.database.is_confirmed && dropped.range.start == file.at {
        return false;
    }
    let is_select = match &dropped.reason {
        Reason::Unknown(name) => command_names::one_byte_from(name).any(|it| it == "select"),
        Reason::Damaged(_) => {
            let words = file.bytes[dropped.range.clone()].windows(b"select".len());
            let mut words = words.take(LINE_BYTES_MAX);
            words.any(|it| it.eq_ignore_ascii_case(b"select"))
        }
        Reason::Cut(_) | Reason::HalfTransaction | Reason::LoneExec | Reason::Checksum => false,
    };
    is_select
        || is_gap(files, number, dropped)
        || file.is_rewritten() && hides_commands(file, dropped)
}

/// What is lost at the very end leaves an earlier state, in which nothing is wrong. So does what is
/// lost in a rewritten base or at the end of any base, except that keys are missing.
fn is_gap(files: &[Salvaged], number: usize, dropped: &Dropped) -> bool {
    let (file, later) = (&files[number], &files[number + 1..]);
    let is_followed = file.part.role != Role::Base && later.iter().any(|it| it.plan.commands > 0);
    !file.is_rewritten()
        && (dropped.range.end < file.bytes.len() || is_followed)
        && hides_commands(file, dropped)
}

/// Records what a base of commands has lost: unknown keys, and parts of those beside each gap.
pub(super) fn doubt_base(file: &Salvaged, doubt: &mut SuspectKeys) -> Result<(), DoctorError> {
    let is_gap = |it: &Dropped| {
        file.is_rewritten() && it.range.end < file.bytes.len() && hides_commands(file, it)
    };
    let has_lost_end = |it: &Dropped| it.range.end == file.bytes.len();
    if !file
        .plan
        .dropped
        .iter()
        .any(|it| is_gap(it) || has_lost_end(it))
    {
        return Ok(());
    }
    let mut known = Hashes::default();
    file.for_each_name(&mut |name| {
        known.insert(hash_of(&(name.database, &name.key)));
    })?;
    doubt.lose_unnamed(known);
    let (mut last, mut follows_gap) = (None, false);
    file.for_each_kept(&mut |kept| {
        match kept {
            Kept::Dropped(dropped) if is_gap(dropped) => {
                doubt.suspects.extend(last.take());
                follows_gap = true;
            }
            Kept::Dropped(_) => {}
            Kept::Command {
                database, words, ..
            } => {
                let key = command_names::keys(words).first().map(|key| key.to_vec());
                last = key.map(|key| KeyName { database, key });
                if std::mem::take(&mut follows_gap) && !command_names::replaces(words) {
                    doubt.suspects.extend(last.clone());
                }
            }
        }
        Ok(())
    })
}

/// Whether a dropped range may be more than one command with one changed byte.
fn hides_commands(file: &Salvaged, dropped: &Dropped) -> bool {
    let fault = match dropped.reason {
        Reason::Damaged(fault) if dropped.range.len() <= COMMAND_BYTES_MAX => fault,
        Reason::Damaged(_) | Reason::Cut(_) => return true,
        Reason::Unknown(_) | Reason::HalfTransaction | Reason::LoneExec | Reason::Checksum => {
            return false;
        }
    };
    let (mut text, mut words) = (file.bytes[dropped.range.clone()].to_vec(), Vec::new());
    // A wrong length shows only at the end of its argument, and a wrong count after the last one.
    let _ = item_at(&text, 0, &mut words);
    let header = words.last().map_or(0, |word| word.end);
    let wrong = fault.at - dropped.range.start;
    let places = [0, header, wrong].map(|at| at..text.len().min(at + LINE_BYTES_MAX));
    !places.into_iter().flatten().any(|at| {
        let found = text[at];
        let is_explained = b"*$\r\n0123456789".iter().any(|byte| {
            text[at] = *byte;
            item_at(&text, 0, &mut words).is_ok_and(|(_, end)| end == text.len())
        });
        text[at] = found;
        is_explained
    })
}

/// The keys of the commands from `at` to the first SELECT, if damage at `at` has taken theirs.
/// Also returns the database of that SELECT.
pub(super) fn keys_without_select(bytes: &[u8], at: usize) -> (Vec<&[u8]>, Option<u64>) {
    let (mut scan, mut keys, mut is_lost) = (Scan::new(bytes, at), Vec::new(), false);
    while let Some(piece) = scan.next_piece() {
        let words: Vec<&[u8]> = scan.words().collect();
        match piece {
            Piece::Damage(_) => is_lost = true,
            Piece::Item(Item::Command, _)
                if is_lost && command_names::selected(&words).is_none() =>
            {
                keys.extend(command_names::keys(&words));
                keys.truncate(COMPARED_KEYS_MAX);
            }
            Piece::Item(Item::Command, _) => return (keys, command_names::selected(&words)),
            Piece::Item(..) => {}
        }
    }
    (keys, None)
}

/// Finds the database that some keys belong to, from the keys whose databases are known.
#[derive(Debug, Default)]
pub(super) struct Likeness {
    names: Hashes,
    families: Hashes,
    /// For each database, its keys with one of the names, of one of the families, and in all.
    counts: BTreeMap<u64, [u64; 3]>,
}

impl Likeness {
    pub(super) fn to(keys: &[&[u8]]) -> Self {
        Self {
            names: keys.iter().map(hash_of).collect(),
            families: keys.iter().map(|key| family(key)).collect(),
            counts: BTreeMap::new(),
        }
    }

    pub(super) fn note(&mut self, KeyName { database, key }: &KeyName) {
        let counts = self.counts.entry(*database).or_default();
        counts[0] += u64::from(self.names.contains(&hash_of(&key.as_slice())));
        counts[1] += u64::from(self.families.contains(&family(key)));
        counts[2] += 1;
    }

    /// The likeliest database `below` some number. It is confirmed if no other one has such names.
    pub(super) fn confirmed(mut self, below: Option<u64>) -> FirstDatabase {
        let is_alone = self.counts.len() == 1 && below.is_none();
        self.counts
            .retain(|database, _| below.is_none_or(|it| *database < it));
        let sharing = self.counts.values().filter(|[names, ..]| *names > 0);
        FirstDatabase {
            number: self.database(),
            is_confirmed: is_alone || below == Some(1) || sharing.count() == 1,
        }
    }

    pub(super) fn database(&self) -> u64 {
        let best = self.counts.iter().rev().max_by_key(|(_, counts)| **counts);
        best.map_or(0, |(database, _)| *database)
    }
}

/// Hashes the word that a key starts with. Ids and digests start with none, and are one family.
fn family(key: &[u8]) -> u64 {
    let word = key.split(|byte| !byte.is_ascii_alphabetic()).next();
    let is_word = |word: &&[u8]| !word.iter().all(u8::is_ascii_hexdigit);
    hash_of(&word.filter(is_word))
}

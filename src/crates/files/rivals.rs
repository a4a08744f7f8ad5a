//! Finds the data sets of a directory that may hold data which the chosen one lacks.
//!
//! This is evidence, and no proof: keys are counted from their names, without a replay. The
//! data sets are read once each, in bounded memory, and only if the directory has several.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::fmt;
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use holdfast_formats::aof::{self, AofReader, AofStart, AofStep};
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::Record;

use crate::locate::{RDB_LATER_MAX, locate, name_of};
use crate::open::open;
use crate::scan::{APPEND_DIR_NAME, DataSet, Names, scan, without_compression};

/// Only this many other data sets are read, the largest first.
const COMPARED_MAX: usize = 3;
/// More names than this are counted from a sample.
const NAMES_MAX: usize = 1 << 16;
/// Headers and auxiliary fields explain a difference of this size.
const HEADER_BYTES_MAX: u64 = 4096;

/// A data set that is not read, although it may be the better one. `Display` says why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rival {
    path: PathBuf,
    chosen: PathBuf,
    lead: Lead,
}

/// What speaks for a rival. The pairs are its number and that of the chosen data set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lead {
    Keys(u64, u64),
    Bytes(u64, u64),
    Seconds(u64),
    /// It has this many keys that the append-only files never name.
    Unknown(u64),
}

impl Rival {
    /// The rivals of the data set that [`locate`] chooses in `dir`. Errors are left to its reader.
    #[must_use]
    pub fn all_in(dir: &Path, names: &Names) -> Vec<Self> {
        let (Ok(found), Ok(located)) = (scan(dir, names), locate(dir, names)) else {
            return Vec::new();
        };
        let sets = found.append_only.into_iter().chain(found.rdb);
        let mut others: Vec<_> = sets.chain(unfinished_saves(dir)).collect();
        others.retain(|other| *other != located.data);
        if others.is_empty() {
            return Vec::new();
        }
        others.sort_by_cached_key(|other| (Reverse(bytes_of(other)), other.path()));
        let chosen = Census::of(&located.data);
        let rival = |other: &DataSet| {
            Some(Self {
                lead: Census::of(other).lead_over(&chosen)?,
                path: other.path(),
                chosen: located.data.path(),
            })
        };
        others.iter().take(COMPARED_MAX).filter_map(rival).collect()
    }

    /// The path by which a user can name it.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl fmt::Display for Rival {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, chosen) = (self.path.display(), self.chosen.display());
        write!(out, "{path} is not used, but ")?;
        match self.lead {
            Lead::Keys(own, its) => write!(out, "has about {own} keys, and {chosen} only {its}"),
            Lead::Bytes(own, its) => write!(out, "has {own} bytes, and {chosen} only {its}"),
            Lead::Seconds(later) => write!(out, "was saved {later} s after the data of {chosen}"),
            Lead::Unknown(keys) => write!(
                out,
                "was saved later, with about {keys} keys that {chosen} lacks"
            ),
        }?;
        out.write_str("; if it has the data that you want, give its path instead of the directory")
    }
}

/// The files of saves that a server has not renamed, as after a crash.
fn unfinished_saves(dir: &Path) -> impl Iterator<Item = DataSet> {
    temporary_files(dir.to_owned(), b".rdb").map(DataSet::File)
}

/// The files with the writes of a server that has not finished turning `appendonly` on.
pub fn unfinished_logs(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let folders = [dir.to_owned(), dir.join(APPEND_DIR_NAME)].into_iter();
    folders.flat_map(|folder| temporary_files(folder, b".incr"))
}

fn temporary_files(dir: PathBuf, ending: &[u8]) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(move |path| {
        let has_bytes = || path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0);
        name_of(path).starts_with(b"temp-") && name_of(path).ends_with(ending) && has_bytes()
    })
}

fn bytes_of(data: &DataSet) -> u64 {
    match data {
        DataSet::File(path) => path.metadata().map_or(0, |metadata| metadata.len()),
        DataSet::MultiPart(files) => files.parts.iter().filter_map(|part| part.bytes).sum(),
    }
}

/// How much a data set holds.
#[derive(Default)]
struct Census {
    bytes: u64,
    is_compressed: bool,
    /// Whether the count includes all of it. Otherwise it ends at damage.
    is_complete: bool,
    has_commands: bool,
    /// Whether it is a multi-part AOF, or has commands.
    is_append_only: bool,
    /// When its RDB data was written, in Unix seconds.
    created: Option<i64>,
    names: Sample,
    /// Each key of its RDB data and each argument of its commands, all as of database 0.
    words: Sample,
}

/// The database and the hash of each name whose hash ends in `bits` zeros.
#[derive(Default)]
struct Sample {
    hashes: HashSet<(u64, u64)>,
    bits: u32,
}

impl Sample {
    fn add(&mut self, database: u64, name: &[u8]) {
        let hash = hash_of(name);
        if hash.trailing_zeros() >= self.bits {
            self.hashes.insert((database, hash));
        }
        if self.hashes.len() > NAMES_MAX && self.bits < u32::BITS {
            self.bits += 1;
            let bits = self.bits;
            self.hashes
                .retain(|(_, hash)| hash.trailing_zeros() >= bits);
        }
    }

    /// About how many of these names `other` lacks.
    fn count_missing_from(&self, other: &Self) -> u64 {
        let bits = self.bits.max(other.bits);
        let missing = self.hashes.difference(&other.hashes);
        (missing.filter(|it| it.1.trailing_zeros() >= bits).count() as u64) << bits
    }
}

impl Census {
    fn of(data: &DataSet) -> Self {
        let mut census = Self {
            bytes: bytes_of(data),
            ..Self::default()
        };
        let mut files = data.files();
        files.retain(|path| !path.metadata().is_ok_and(|metadata| metadata.len() == 0));
        let is_compressed = |path: &PathBuf| without_compression(name_of(path)) != name_of(path);
        census.is_compressed = files.iter().any(is_compressed);
        census.is_complete = files.iter().all(|path| census.read(path).is_some())
            && !matches!(data, DataSet::MultiPart(files) if files.defect().is_some());
        census.is_append_only = census.has_commands || matches!(data, DataSet::MultiPart(_));
        census
    }

    fn lead_over(&self, chosen: &Self) -> Option<Lead> {
        let (own, its) = (self.keys(), chosen.keys());
        // A repair also recovers the keys after damage, which are not counted.
        if chosen.is_complete && own > its + its / 2 {
            return Some(Lead::Keys(own, its));
        }
        // A log's size and time say nothing about its final state.
        if self.has_commands || own == 0 {
            return None;
        }
        if !chosen.is_compressed && self.bytes / 2 > chosen.bytes + HEADER_BYTES_MAX {
            return Some(Lead::Bytes(self.bytes, chosen.bytes));
        }
        // Unlike the times of the files, these survive a copy.
        let later = u64::try_from(self.created?.checked_sub(chosen.created?)?).ok()?;
        if !self.is_complete || !chosen.is_complete {
            return None;
        }
        if !chosen.has_commands && later > RDB_LATER_MAX.as_secs() {
            return Some(Lead::Seconds(later));
        }
        // Append-only files that were in use at the save name each of its keys.
        let unknown = self.words.count_missing_from(&chosen.words);
        (chosen.is_append_only && later > 0 && unknown > 0).then_some(Lead::Unknown(unknown))
    }

    fn keys(&self) -> u64 {
        (self.names.hashes.len() as u64) << self.names.bits
    }

    /// `None` at damage.
    fn read(&mut self, path: &Path) -> Option<()> {
        let size = path.metadata().ok()?.len();
        let file = open(path).ok()?;
        let size = file.decodings.is_empty().then_some(size);
        let mut database = 0;
        let mut commands = match aof::open(file, size).ok()? {
            AofStart::Commands(commands) => commands,
            AofStart::Preamble(mut rdb) => {
                while let Some(record) = rdb.next_record().ok()? {
                    match record {
                        Record::Aux { name, value } if name == b"ctime" => {
                            self.created = parse_i64(&value);
                        }
                        Record::SelectDb(number) => database = number,
                        Record::Key(key) => {
                            self.names.add(database, &key.key);
                            self.words.add(0, &key.key);
                        }
                        _ => {}
                    }
                }
                AofReader::after_preamble(rdb)
            }
        };
        database = 0;
        loop {
            match commands.next_step().ok()? {
                AofStep::Command => {
                    commands
                        .arguments()
                        .for_each(|word| self.words.add(0, word));
                    self.command(&mut database, commands.arguments());
                }
                AofStep::End(_) => return Some(()),
                AofStep::Timestamp(_) | AofStep::Annotation => {}
            }
        }
    }

    /// Takes the first argument of most commands for a key.
    fn command<'w>(&mut self, database: &mut u64, mut words: impl Iterator<Item = &'w [u8]>) {
        self.has_commands = true;
        let name = words.next().unwrap_or_default();
        let is = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
        if is("select") {
            let number = words.next().and_then(parse_i64);
            *database = number.map_or(*database, i64::unsigned_abs);
        } else if is("flushall") || is("flushdb") {
            let is_one = is("flushdb");
            self.names.hashes.retain(|(of, _)| is_one && of != database);
        } else if is("del") || is("unlink") {
            for key in words {
                self.names.hashes.remove(&(*database, hash_of(key)));
            }
        } else if is("mset") || is("msetnx") {
            words
                .step_by(2)
                .for_each(|key| self.names.add(*database, key));
        } else if let Some(key) = words.next() {
            self.names.add(*database, key);
        }
    }
}

fn hash_of(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

//! `Spill`: stores commands in temporary files when their keys do not fit in memory, and splits
//! them into partitions that can be replayed one at a time.
//!
//! Commands on the same keys stay in order and in one partition. A transaction without its EXEC
//! leaves nothing. The files are anonymous, so they vanish after an error or a signal too.

use std::fs::File;
use std::io::{self, BufWriter, Seek as _, SeekFrom, Write as _};

use holdfast_engine::control::{is_control, is_restored};
use holdfast_engine::effects::{self, next_piece};
use holdfast_engine::replay::ReplayError;
use holdfast_formats::{DecimalBuffer, parse_i64};

use super::key_groups::KeyGroups;
use super::replay::{DATABASES, Replay};
use super::scan::{Piece, Scan};
use super::{command_names, item};
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::os_memory::FileBytes;
use crate::base::progress::{Interrupt, Progress};
use crate::model::Item;

/// The number of partitions per pass. Each has its own write buffer.
const PARTS_COUNT: usize = 64;
const BUFFER_BYTES: usize = 32 * 1024;
/// A pseudo-key joined with every time series, so that they all share a partition.
const ALL_SERIES: &[u8] = b"(time series)";

/// Commands in a temporary file, each with the number of its database before its name.
#[derive(Debug)]
pub(super) struct SpillFile {
    writer: BufWriter<File>,
    bytes: u64,
}

/// The spill file offset and selected database at MULTI, for rollback.
#[derive(Clone, Copy, Debug)]
struct OpenTransaction {
    bytes: u64,
    database: u64,
}

#[derive(Debug)]
pub(super) struct Spill {
    log: SpillFile,
    groups: KeyGroups,
    database: u64,
    transaction: Option<OpenTransaction>,
    /// Scripts and users, which every partition needs.
    everywhere: Vec<Item>,
    bound: MemoryBound,
}

/// Partitions that can be replayed independently.
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) files: Vec<SpillFile>,
    pub(super) everywhere: Vec<Item>,
}

impl Spill {
    /// Starts a spill with the contents of `replay`, including its open transaction.
    pub(super) fn of(
        replay: &mut Replay,
        bound: MemoryBound,
        times_sorted: u64,
    ) -> Result<Self, DoctorError> {
        let mut spill = Self {
            log: SpillFile::create()?,
            groups: KeyGroups::new(bound.bytes_max.0, times_sorted),
            database: replay.database(),
            transaction: None,
            everywhere: replay.fields().into_iter().map(Item::Beside).collect(),
            bound,
        };
        for source in replay.functions() {
            spill.log.command(0, &load_function(source))?;
        }
        replay.for_each_restore(&mut |database, words| spill.add(database, words))?;
        if let Some(queued) = replay.take_transaction() {
            spill.execute(&[b"MULTI"])?;
            for command in queued {
                let words: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
                spill.execute(&words)?;
            }
        }
        Ok(spill)
    }

    pub(super) const fn in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    pub(super) fn begin_file(&mut self) -> Result<(), DoctorError> {
        self.abandon_transaction()?;
        self.database = 0;
        Ok(())
    }

    pub(super) fn put_item(&mut self, item: Item) -> Result<(), DoctorError> {
        match item {
            Item::Key(key) => {
                let each = &mut |database, words: &[&[u8]]| self.add(database, words);
                Replay::restore_of(&key, each)
            }
            Item::Function(source) => self.log.command(0, &load_function(&source)),
            Item::Beside(_) => {
                self.everywhere.push(item);
                Ok(())
            }
            Item::Note(_) => Ok(()),
        }
    }

    /// Appends a command from an append-only file.
    pub(super) fn execute(&mut self, words: &[&[u8]]) -> Result<(), DoctorError> {
        let name = words.first().copied().unwrap_or_default();
        let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
        if is(b"multi") {
            self.abandon_transaction()?;
            self.transaction = Some(OpenTransaction {
                bytes: self.log.bytes,
                database: self.database,
            });
        } else if is(b"exec") {
            self.transaction = None;
        } else if is(b"select") {
            let number = words.get(1).and_then(|number| parse_i64(number));
            let number = number.and_then(|number| u64::try_from(number).ok());
            let number = number.filter(|number| *number < DATABASES.into());
            self.database = number.unwrap_or(self.database);
        } else if !command_names::changes_nothing(words) {
            return self.execute_in(self.database, words);
        }
        Ok(())
    }

    /// Appends a command for `database`. DEL, UNLINK and MSET are split per key, so that fewer keys
    /// must share a partition.
    pub(super) fn execute_in(&mut self, database: u64, words: &[&[u8]]) -> Result<(), DoctorError> {
        let Some(name) = words.first() else {
            return Ok(());
        };
        if command_names::reads_any_key(name) {
            let name = crate::base::report::printable(name);
            return Err(self.bound.exceeded(format!(
                "`{name}` may access any key, so all keys must fit in memory"
            )));
        }
        command_names::for_each_independent(words, &mut |words| {
            self.groups.join(&command_names::keys(words));
            self.add(database, words)
        })
    }

    /// Appends the effects of a Raft log batch and returns their count.
    pub(super) fn execute_batch(&mut self, body: &[u8]) -> Result<usize, DoctorError> {
        let (mut at, mut count, mut database) = (0, 0, 0);
        let malformed = |at| DoctorError::Diverged(ReplayError::Malformed { at });
        let mut words = Vec::new();
        while let Some(rest) = body.get(at..).filter(|rest| !rest.is_empty()) {
            words.clear();
            let (piece, length) = next_piece(rest, &mut words).map_err(|_| malformed(at))?;
            at = at.saturating_add(length);
            match piece {
                effects::Piece::Database(index) => database = index.0.into(),
                // These change no key, and no partition has all the keys that a digest covers.
                effects::Piece::Command if is_control(&words) && !is_restored(words[0]) => {
                    count += 1;
                }
                effects::Piece::Command => {
                    self.execute_in(database, &words)?;
                    count += 1;
                }
            }
        }
        Ok(count)
    }

    fn add(&mut self, database: u64, words: &[&[u8]]) -> Result<(), DoctorError> {
        if let Some(key) = command_names::keys(words)
            .first()
            .filter(|_| command_names::is_of_series(words))
        {
            self.groups.join(&[ALL_SERIES, key]);
        }
        self.log.command(database, words)
    }

    /// Drops a transaction whose EXEC never came.
    fn abandon_transaction(&mut self) -> Result<(), DoctorError> {
        if let Some(open) = self.transaction.take() {
            self.log.cut(open.bytes)?;
            self.database = open.database;
        }
        Ok(())
    }

    /// Splits the commands into partitions that share no keys.
    pub(super) fn sort(mut self, interrupt: &Interrupt) -> Result<Parts, DoctorError> {
        self.abandon_transaction()?;
        self.log.flush()?;
        let mut files = (0..PARTS_COUNT)
            .map(|_| SpillFile::create())
            .collect::<Result<Vec<_>, _>>()?;
        let progress = Progress::new("Sorting", self.log.bytes, interrupt);
        let groups = &mut self.groups;
        self.log.for_each(&progress, &mut |record, _, words| {
            let name = words.first().copied().unwrap_or_default();
            let part = match command_names::keys(words).first() {
                Some(key) => groups.part_of(key, PARTS_COUNT),
                None if command_names::is_for_all(name) => {
                    return files.iter_mut().try_for_each(|file| file.write(record));
                }
                None => 0,
            };
            files[part].write(record)
        })?;
        files.retain(|file| file.bytes > 0);
        files.iter_mut().try_for_each(SpillFile::flush)?;
        Ok(Parts {
            files,
            everywhere: self.everywhere,
        })
    }
}

fn load_function(source: &[u8]) -> [&[u8]; 4] {
    [b"FUNCTION", b"LOAD", b"REPLACE", source]
}

/// A callback that receives a spilled record's raw bytes, database and words.
type RecordVisitor<'e> = &'e mut dyn FnMut(&[u8], u64, &[&[u8]]) -> Result<(), DoctorError>;

impl SpillFile {
    fn create() -> Result<Self, DoctorError> {
        let file = tempfile::tempfile().map_err(failed("create a temporary file in"))?;
        Ok(Self {
            writer: BufWriter::with_capacity(BUFFER_BYTES, file),
            bytes: 0,
        })
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), DoctorError> {
        self.bytes = self.bytes.saturating_add(bytes.len() as u64);
        self.writer
            .write_all(bytes)
            .map_err(failed("write a temporary file in"))
    }

    fn command(&mut self, database: u64, words: &[&[u8]]) -> Result<(), DoctorError> {
        let mut number = DecimalBuffer::new();
        let mut header = |file: &mut Self, mark: &[u8], count: usize| {
            file.write(mark)?;
            file.write(number.format(i64::try_from(count).unwrap_or(i64::MAX)))?;
            file.write(b"\r\n")
        };
        header(self, b"*", words.len() + 1)?;
        let database = database.to_string();
        for word in std::iter::once(&database.as_bytes()).chain(words) {
            header(self, b"$", word.len())?;
            self.write(word)?;
            self.write(b"\r\n")?;
        }
        Ok(())
    }

    fn cut(&mut self, bytes: u64) -> Result<(), DoctorError> {
        self.bytes = bytes;
        let cut = |writer: &mut BufWriter<File>| -> io::Result<()> {
            writer.seek(SeekFrom::Start(bytes))?;
            writer.get_ref().set_len(bytes)
        };
        cut(&mut self.writer).map_err(failed("truncate a temporary file in"))
    }

    fn flush(&mut self) -> Result<(), DoctorError> {
        self.writer
            .flush()
            .map_err(failed("write a temporary file in"))
    }

    /// Calls `each` for every record in order. The file must have been flushed.
    pub(super) fn for_each(
        &self,
        progress: &Progress,
        each: RecordVisitor<'_>,
    ) -> Result<(), DoctorError> {
        let bytes = FileBytes::of(self.writer.get_ref(), &std::env::temp_dir())?;
        let mut scan = Scan::new(&bytes, 0);
        while let Some(piece) = scan.next_piece() {
            let words: Vec<&[u8]> = scan.words().collect();
            let (Piece::Item(item::Item::Command, range), Some((database, words))) =
                (piece, words.split_first())
            else {
                return Err(failed("read a temporary file in")(
                    io::ErrorKind::InvalidData.into(),
                ));
            };
            let database = parse_i64(database).and_then(|number| u64::try_from(number).ok());
            let record = bytes.get(range.clone()).unwrap_or_default();
            each(record, database.unwrap_or(u64::MAX), words)?;
            progress.at(range.end as u64)?;
            bytes.passed(range.end);
        }
        Ok(())
    }
}

fn failed(doing: &'static str) -> impl FnOnce(io::Error) -> DoctorError {
    // Look up the temporary directory only on failure.
    move |error| DoctorError::io(doing, &std::env::temp_dir())(error)
}

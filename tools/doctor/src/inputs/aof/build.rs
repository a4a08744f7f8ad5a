//! `Build`: replays commands within the memory limit, for both append-only files and logs.
//!
//! One `Replay` holds the keys while they fit. After that, the keys and all further commands spill
//! to temporary files. These are split into partitions with no key in common, and each partition is
//! built in the same way. Only one `Replay` holds keys at a time.

use holdfast_engine::hashing::HashSeed;
use holdfast_engine::origin::Origin;
use holdfast_formats::rdb::{RdbReader, Record};

use super::command_names;
use super::replay::{Replay, configured_origin};
use super::spill::{Parts, Spill};
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::os_memory::used_bytes;
use crate::base::progress::{Interrupt, Progress};
use crate::model::{Item, Key};

/// Parts are sorted into parts of their own so many times. What does not fit then must be together.
const SORTED_TIMES_MAX: u64 = 3;
/// A value is there so many times at once: as a key, as a record, and on its way into a part.
const TIMES_HELD: u64 = 3;

/// A state in the making.
#[derive(Debug)]
pub struct Build {
    bound: MemoryBound,
    interrupt: Interrupt,
    times_sorted: u64,
    seed: HashSeed,
    /// What was in use before there was any key.
    used_before: u64,
    held: Storage,
    /// Who wrote the append-only files. `None` for a Raft log.
    origin: Option<Origin>,
}

#[derive(Debug)]
enum Storage {
    Keys(Box<Replay>),
    Commands(Box<Spill>),
}

/// A state that commands have built up.
#[derive(Debug)]
pub struct Built {
    bound: MemoryBound,
    interrupt: Interrupt,
    times_sorted: u64,
    seed: HashSeed,
    state: State,
    origin: Option<Origin>,
}

#[derive(Debug)]
enum State {
    Keys(Box<Replay>),
    Parts(Parts),
}

impl Build {
    /// Begins with no key.
    #[must_use]
    pub fn new(bound: MemoryBound, interrupt: &Interrupt) -> Self {
        Self::with_seed(HashSeed::default(), bound, interrupt)
    }

    /// The same with tables of this seed, which is part of what a log was written for.
    #[must_use]
    pub fn with_seed(seed: HashSeed, bound: MemoryBound, interrupt: &Interrupt) -> Self {
        Self::sorted(seed, bound, interrupt, 0)
    }

    fn sorted(
        seed: HashSeed,
        bound: MemoryBound,
        interrupt: &Interrupt,
        times_sorted: u64,
    ) -> Self {
        let replay = Box::new(Replay::with_seed(seed));
        Self {
            bound,
            interrupt: interrupt.clone(),
            times_sorted,
            seed,
            used_before: used_bytes(),
            held: Storage::Keys(replay),
            origin: None,
        }
    }

    /// Begins a new file: see `Replay::begin_file`.
    ///
    /// # Errors
    /// Here and in every method: if temporary files cannot be written, or keys that must be together do
    /// not fit.
    pub fn begin_file(&mut self) -> Result<(), DoctorError> {
        self.set_origin(self.origin.map_or_else(configured_origin, Ok)?);
        match &mut self.held {
            Storage::Keys(replay) => replay.begin_file(),
            Storage::Commands(spill) => spill.begin_file()?,
        }
        Ok(())
    }

    /// Takes what the RDB data at the start of the current file says about its writer.
    pub(crate) fn note_writer(&mut self, image: &[u8]) {
        let reader = RdbReader::new(image, u64::try_from(image.len()).ok());
        if let (Ok(mut reader), Some(mut origin)) = (reader, self.origin) {
            while let Ok(Some(Record::Aux { name, value })) = reader.next_record() {
                origin.note_field(&name, &value);
            }
            self.set_origin(origin);
        }
    }

    fn set_origin(&mut self, origin: Origin) {
        self.origin = Some(origin);
        if let Storage::Keys(replay) = &mut self.held {
            replay.origin = origin;
        }
    }

    /// Whether a transaction waits for its EXEC.
    #[must_use]
    pub const fn in_transaction(&self) -> bool {
        match &self.held {
            Storage::Keys(replay) => replay.in_transaction(),
            Storage::Commands(spill) => spill.in_transaction(),
        }
    }

    /// Puts what an RDB image holds.
    ///
    /// # Errors
    /// As `begin_file`.
    pub fn put_item(&mut self, item: Item) -> Result<(), DoctorError> {
        match &mut self.held {
            Storage::Keys(replay) => replay.put_item(item),
            Storage::Commands(spill) => return spill.put_item(item),
        }
        self.make_room()
    }

    /// Executes one command of a file. What it answers is no matter: servers ignore it while they load.
    ///
    /// # Errors
    /// As `begin_file`.
    pub fn execute(&mut self, words: &[&[u8]]) -> Result<(), DoctorError> {
        self.refuse_reach(words)?;
        match &mut self.held {
            Storage::Keys(replay) => drop(replay.execute(words)),
            Storage::Commands(spill) => return spill.execute(words),
        }
        self.make_room()
    }

    /// Executes the effects of a batch of Holdfast's log, made at this time. Returns how many there were.
    ///
    /// # Errors
    /// As `begin_file`; and if the effects are not those of this state. In parts, their `Replay::first_failure`
    /// tells that.
    pub fn execute_batch(&mut self, body: &[u8], time_ms: i64) -> Result<usize, DoctorError> {
        let count = match &mut self.held {
            Storage::Keys(replay) => replay
                .execute_batch(body, time_ms)
                .map_err(DoctorError::Diverged)?,
            Storage::Commands(spill) => return spill.execute_batch(body),
        };
        self.make_room()?;
        Ok(count)
    }

    /// All that there is, unless it went to temporary files.
    #[must_use]
    pub fn in_memory(&self) -> Option<&Replay> {
        match &self.held {
            Storage::Keys(replay) => Some(replay),
            Storage::Commands(_) => None,
        }
    }

    fn execute_in(&mut self, database: u64, words: &[&[u8]]) -> Result<(), DoctorError> {
        match &mut self.held {
            Storage::Keys(replay) => replay.execute_in(database, words),
            Storage::Commands(spill) => return spill.execute_in(database, words),
        }
        self.make_room()
    }

    /// Refuses a few bytes that make a string too long to be held several times, as happens on its way to a file.
    fn refuse_reach(&self, words: &[&[u8]]) -> Result<(), DoctorError> {
        let reach = command_names::reach_bytes(words);
        if reach.saturating_mul(TIMES_HELD) <= self.bound.keys_bytes_max() {
            return Ok(());
        }
        let name = String::from_utf8_lossy(words.first().copied().unwrap_or_default()).into_owned();
        Err(self
            .bound
            .exceeded(format!("{name} makes a string of {reach} bytes")))
    }

    /// Has all keys leave memory if they take too much of it.
    fn make_room(&mut self) -> Result<(), DoctorError> {
        let keys_bytes = used_bytes().saturating_sub(self.used_before);
        if keys_bytes <= self.bound.keys_bytes_max() {
            return Ok(());
        }
        if self.times_sorted == SORTED_TIMES_MAX {
            let what = "one key, or all keys that commands use together, must fit in addition to the database tables";
            return Err(self.bound.exceeded(what.to_owned()));
        }
        if let Storage::Keys(replay) = &mut self.held {
            let spill = Spill::of(replay, self.bound, self.times_sorted)?;
            self.held = Storage::Commands(Box::new(spill));
        }
        Ok(())
    }

    /// Ends the last file.
    ///
    /// # Errors
    /// As `begin_file`.
    pub fn finish(self) -> Result<Built, DoctorError> {
        let state = match self.held {
            Storage::Keys(replay) => State::Keys(replay),
            Storage::Commands(spill) => State::Parts(spill.sort(&self.interrupt)?),
        };
        Ok(Built {
            bound: self.bound,
            interrupt: self.interrupt,
            times_sorted: self.times_sorted,
            seed: self.seed,
            state,
            origin: self.origin,
        })
    }
}

impl Built {
    /// Hands over every key.
    ///
    /// # Errors
    /// As `for_each_part`.
    pub fn for_each_key(
        &self,
        each: &mut dyn FnMut(Key) -> Result<(), DoctorError>,
    ) -> Result<(), DoctorError> {
        self.for_each_part(&mut |part| part.for_each_key(each))
    }

    /// Hands over the state in parts without common keys: one, if it fits into memory. Scripts, functions
    /// and users are in each of them.
    ///
    /// # Errors
    /// As `Build::begin_file`, and what `each` says.
    pub fn for_each_part(
        &self,
        each: &mut dyn FnMut(&Replay) -> Result<(), DoctorError>,
    ) -> Result<(), DoctorError> {
        let parts = match &self.state {
            State::Keys(replay) => return each(replay),
            State::Parts(parts) => parts,
        };
        for file in &parts.files {
            let times_sorted = self.times_sorted + 1;
            let mut build = Build::sorted(self.seed, self.bound, &self.interrupt, times_sorted);
            build.set_origin(self.origin.unwrap_or(Origin::NATIVE));
            for item in &parts.everywhere {
                build.put_item(item.clone())?;
            }
            let progress = Progress::new("Replaying a partition", file.bytes(), &self.interrupt);
            file.for_each(&progress, &mut |_, database, words| {
                build.execute_in(database, words)
            })?;
            drop(progress);
            build.finish()?.for_each_part(each)?;
        }
        Ok(())
    }
}

//! `Build`: replays commands within the memory limit, for both append-only files and logs.
//!
//! One `Replay` holds the keys while they fit. After that, the keys and all further commands spill
//! to temporary files. These are split into partitions with no key in common, and each partition is
//! built in the same way. Only one `Replay` holds keys at a time. The volumes that ledgers close go to
//! temporary files at once.

use std::collections::BTreeMap;

use holdfast_engine::hashing::HashSeed;
use holdfast_engine::origin::Origin;
use holdfast_formats::rdb::{RdbReader, Record};

use super::command_names;
use super::defrag::Defrag;
use super::replay::{Replay, configured_origin};
use super::spill::{Parts, Spill};
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::os_memory::used_bytes;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::printable;
use crate::inputs::volumes::Scratch;
use crate::model::{Item, Key};

/// Maximum partitioning depth. Keys that still do not fit are treated as inseparable.
const SORTED_TIMES_MAX: u64 = 3;
/// Copies of a value held at once while spilling: in the keyspace, as a record, and on its way to a
/// partition file.
const TIMES_HELD: u64 = 3;

/// A replay in progress, in memory or spilled to disk.
#[derive(Debug)]
pub struct Build {
    bound: MemoryBound,
    interrupt: Interrupt,
    times_sorted: u64,
    seed: HashSeed,
    /// Memory in use before the first key was added, in bytes.
    used_before: u64,
    /// The size of the largest key when it was last measured, if that does not count.
    exempt_bytes: u64,
    /// The one key that a number may make too large to spill, if the largest key does not count.
    oversize_key: Option<Vec<u8>>,
    /// What the current command or transaction is about to allocate from numbers, by key and in all.
    reaches: (BTreeMap<Vec<u8>, u64>, u64),
    held: Storage,
    defrag: Defrag,
    /// The server that wrote the append-only files. `None` for a Raft log.
    origin: Option<Origin>,
    volumes: Scratch,
}

#[derive(Debug)]
enum Storage {
    Keys(Box<Replay>),
    Commands(Box<Spill>),
}

/// The result of a `Build`: keys in memory, or partition files to replay on demand.
#[derive(Debug)]
pub struct Built {
    bound: MemoryBound,
    interrupt: Interrupt,
    times_sorted: u64,
    seed: HashSeed,
    state: State,
    origin: Option<Origin>,
    volumes: Scratch,
}

#[derive(Debug)]
enum State {
    Keys(Box<Replay>),
    Parts(Parts),
}

impl Build {
    /// Starts with an empty keyspace.
    #[must_use]
    pub fn new(bound: MemoryBound, interrupt: &Interrupt) -> Self {
        Self::with_seed(HashSeed::default(), bound, interrupt)
    }

    /// Like `new`, with a hash seed. A Raft log must be replayed with the seed it was written with.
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
            exempt_bytes: 0,
            oversize_key: None,
            reaches: Default::default(),
            held: Storage::Keys(replay),
            defrag: Defrag::new(),
            origin: None,
            volumes: Scratch::default(),
        }
    }

    /// Begins a new file: see `Replay::begin_file`.
    ///
    /// # Errors
    /// If temporary files cannot be written, or keys that must share a partition exceed the memory
    /// limit. The other methods fail in the same cases.
    pub fn begin_file(&mut self) -> Result<(), DoctorError> {
        self.set_origin(self.origin.map_or_else(configured_origin, Ok)?);
        match &mut self.held {
            Storage::Keys(replay) => replay.begin_file(),
            Storage::Commands(spill) => spill.begin_file()?,
        }
        Ok(())
    }

    /// Identifies the writing server from the auxiliary fields of the file's RDB preamble.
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
            replay.set_origin(origin);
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

    /// Adds an item from an RDB image.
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

    /// Executes one command from a file. The reply is ignored, as servers ignore it while loading.
    ///
    /// # Errors
    /// As `begin_file`.
    pub fn execute(&mut self, words: &[&[u8]]) -> Result<(), DoctorError> {
        self.make_room_for(words)?;
        match &mut self.held {
            Storage::Keys(replay) => drop(replay.execute(words)),
            Storage::Commands(spill) => return spill.execute(words),
        }
        if !self.in_transaction() {
            self.reaches = Default::default();
        }
        self.make_room()
    }

    /// Executes a Raft log batch written at `time_ms`. Returns the number of effects.
    ///
    /// # Errors
    /// As `begin_file`, or if the effects do not apply to this state. After a spill, each partition
    /// reports such divergence through `Replay::first_failure` instead.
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

    /// The complete state, or `None` if it has spilled to temporary files.
    #[must_use]
    pub fn in_memory(&self) -> Option<&Replay> {
        match &self.held {
            Storage::Keys(replay) => Some(replay),
            Storage::Commands(_) => None,
        }
    }

    /// Executes a command that must succeed; see `Replay::first_failure`.
    pub(crate) fn execute_in(&mut self, database: u64, words: &[&[u8]]) -> Result<(), DoctorError> {
        match &mut self.held {
            Storage::Keys(replay) => replay.execute_in(database, words),
            Storage::Commands(spill) => return spill.execute_in(database, words),
        }
        self.make_room()
    }

    /// Spills before a short command, such as SETRANGE or BF.RESERVE, would allocate past the limit. Rejects
    /// it if its value is too large to hold `TIMES_HELD` times while spilling.
    fn make_room_for(&mut self, words: &[&[u8]]) -> Result<(), DoctorError> {
        let (reach @ 1.., &[name, key, ..]) = (command_names::reach_bytes(words), words) else {
            return Ok(());
        };
        if reach.saturating_mul(TIMES_HELD) > self.bound.keys_bytes_max() {
            let is_exempt = self.bound.exempts_largest_key()
                && self.oversize_key.get_or_insert_with(|| key.to_vec()) == key;
            let what = || format!("{} makes a value of {reach} bytes", printable(name));
            return is_exempt.ok_or_else(|| self.bound.exceeded(what()));
        }
        if self.in_memory().is_none() {
            return Ok(());
        }
        let known = self.reaches.0.entry(key.to_vec()).or_default();
        self.reaches.1 += reach.saturating_sub(*known);
        *known = reach.max(*known);
        self.make_room()
    }

    /// Defragments the keys, and spills all of them to disk if they exceed the memory limit.
    fn make_room(&mut self) -> Result<(), DoctorError> {
        if let Storage::Keys(replay) = &mut self.held {
            self.volumes.take_from(&mut replay.keyspace_mut().volumes)?;
            self.defrag.run_if_due(replay.keyspace_mut());
        }
        let keys_bytes = used_bytes().saturating_sub(self.used_before) + self.reaches.1;
        let bytes_max = self.bound.keys_bytes_max();
        if keys_bytes.saturating_sub(self.exempt_bytes) <= bytes_max {
            return Ok(());
        }
        if let Some(replay) = self
            .in_memory()
            .filter(|_| self.bound.exempts_largest_key())
        {
            self.exempt_bytes = replay.largest_key_bytes();
            // The margin keeps these walks over all keys rare.
            if keys_bytes.saturating_sub(self.exempt_bytes) <= bytes_max / 8 * 7 {
                return Ok(());
            }
        }
        if self.times_sorted == SORTED_TIMES_MAX {
            let what = "a single key, or a group of keys that commands use together, does not fit";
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
            volumes: self.volumes,
        })
    }
}

impl Built {
    /// The volumes that the replay has made. Those of a partition are there once it is visited.
    pub(crate) fn volumes(&self) -> Scratch {
        self.volumes.clone()
    }

    /// Calls `each` for every key.
    ///
    /// # Errors
    /// As `for_each_part`.
    pub fn for_each_key(
        &self,
        each: &mut dyn FnMut(Key) -> Result<(), DoctorError>,
    ) -> Result<(), DoctorError> {
        self.for_each_part(&mut |part| part.for_each_key(each))
    }

    /// Calls `each` for every partition; there is only one if the state fits in memory. Partitions
    /// share no keys, but each has all scripts, functions and users.
    ///
    /// # Errors
    /// As `Build::begin_file`, or if `each` fails.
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
            build.volumes = self.volumes.clone();
            if let Some(origin) = self.origin {
                build.set_origin(origin);
            }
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

//! What a ledger reads of the program that keeps it.

use std::cell::RefCell;
use std::fmt::Debug;

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;

use crate::books::entries::{JournalIndex, Recall, VolumeList};
use crate::books::unwritten::UnwrittenVolumes;
use crate::format::journal::Stored;
use crate::format::occasion::Occasion;
use crate::format::part::Part;

/// The stored parts of one ledger. They need not belong together.
pub trait Source {
    /// The ledger's name.
    fn name(&self) -> &[u8];
    /// The string that should be its head.
    fn head(&self) -> Result<&[u8], Unfit>;
    /// Its journal.
    fn journal(&self) -> Result<&dyn Journal, Unfit>;
    /// One of its other parts.
    fn table(&self, part: Part) -> Result<&dyn Table, Unfit>;
    /// The index that this node keeps of its journal, or else a new one.
    fn journal_index(&self) -> JournalIndex;
    /// A copy of its list of volumes.
    fn volume_list(&self) -> VolumeList;
    /// Whether anything is in the place of a part. It is asked of any name, however long, so it should keep nothing.
    fn has(&self, part: Part) -> bool;
    /// What else a call depends on.
    fn environment(&self) -> Environment<'_>;
    /// The end of a lifetime that begins now, in the log's time and by the wall clock. `None` on overflow.
    fn deadline_in(&self, lifetime_ms: i64) -> Option<(i64, i64)>;
    /// The jumps of the wall clock from a log time on, oldest first.
    fn clock_steps(&self, from_log_ms: i64) -> Vec<ClockStep>;
    /// Whether a glob pattern matches a name.
    fn matches(&self, pattern: &[u8], name: &[u8]) -> bool;
}

/// Why a part cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// Nothing is in its place.
    Missing,
    /// It has a TTL.
    Expiring,
    /// Something else is in its place.
    OtherType,
}

/// Fields with values, or else with scores.
pub trait Table {
    /// How many fields it has.
    fn fields_count(&self) -> usize;
    /// The value of a field.
    fn get(&self, field: &[u8]) -> Option<Element<'_>>;
    /// Loads some fields into the CPU caches, or the places that they would get.
    fn warm(&self, fields: &[&[u8]]);
    /// Visits about `count` fields with their values, from a cursor that begins at 0. Returns the next one.
    fn scan(
        &self,
        from: u64,
        count: usize,
        visit: &mut dyn FnMut(Element<'_>, Element<'_>),
    ) -> Option<u64>;
    /// The field that so many precede by their scores, and its own.
    fn at_rank(&self, rank: usize) -> Option<(Element<'_>, f64)>;
}

/// The order in which entries are read.
#[derive(Clone, Copy, Debug)]
pub enum ReadOrder {
    /// By rising ids.
    OldestFirst,
    /// By falling ids.
    NewestFirst,
}

/// Entries in memory.
pub trait Journal: Debug + Send + Sync {
    /// How many it has.
    fn entries_count(&self) -> u64;
    /// The id of the last entry that was added, and how many were.
    fn end(&self) -> (StreamId, u64);
    /// The entry with this id.
    fn entry(&self, id: StreamId) -> Option<Stored<'_>>;
    /// The id of the entry that so many precede.
    fn id_at(&self, position: u64) -> Option<StreamId>;
    /// The entries from one id to another.
    fn entries(
        &self,
        from: StreamId,
        to: StreamId,
        order: ReadOrder,
    ) -> Box<dyn Iterator<Item = Stored<'_>> + '_>;
    /// The consumer that is furthest behind, and the id from which it may need entries.
    fn first_unacknowledged(&self) -> Option<(&[u8], StreamId)>;
    /// A copy that shares the entries.
    fn share(&self) -> Box<dyn Journal>;
    /// What it takes in memory.
    fn memory_bytes(&self) -> usize;
}

/// The state of the node during a call.
#[derive(Clone, Copy, Debug)]
pub struct Environment<'a> {
    /// The time, and the sender.
    pub now: Occasion<'a>,
    /// The options.
    pub limits: &'a Limits,
    /// The sender may not add to the memory in use.
    pub is_out_of_memory: bool,
    /// The sender may not run LEDGER.SET, so routes bind it.
    pub needs_routes: bool,
    /// The node's policy evicts keys that have no TTL.
    pub evicts_any_key: bool,
    /// What was read from volumes for this call.
    pub recall: &'a RefCell<Recall>,
    /// The volumes that the node has in memory.
    pub unwritten: &'a UnwrittenVolumes,
}

/// A jump of the wall clock.
#[derive(Clone, Copy, Debug)]
pub struct ClockStep {
    /// When the leader has seen it.
    pub log_ms: i64,
    /// The wall clock before it.
    pub before_ms: i64,
    /// The wall clock after it.
    pub after_ms: i64,
}

/// The `holdfast-ledger-*` options. They apply to what is new, so lowering one fails no repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How long a UUIDv7 is remembered.
    pub id_ms: i64,
    /// What a journal keeps in memory.
    pub journal_bytes: u64,
    /// The legs of one transfer.
    pub legs_max: usize,
    /// The name of a ledger, an account or an asset, an id, and a reference.
    pub name_bytes_max: usize,
    /// A memo.
    pub memo_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            id_ms: 7 * 24 * 3_600_000,
            journal_bytes: 32 << 20,
            legs_max: 64,
            name_bytes_max: 256,
            memo_bytes_max: 1024,
        }
    }
}

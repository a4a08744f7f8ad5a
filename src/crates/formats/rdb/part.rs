//! The parts in which a reader delivers a value to a `ValueSink`.
//!
//! The engine implements `ValueSink`; the readers of files (`reader`) and payloads (`dump`) call
//! it. A value arrives as one packed block or as a sequence of small parts, never as a whole large
//! collection, so memory is bounded by the largest single block or string that the file holds.
//!
//! The reader validates each part first. Packed blocks are well formed, with complete pairs, unique
//! members and numeric scores, and a stream's parts are consistent. The sink must reject duplicates
//! among members that arrive one by one, because the reader does not track them.

use crate::intset::Intset;
use crate::listpack::Listpack;

/// The id of a stream entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// Unix time in milliseconds.
    pub ms: u64,
    /// Number within that millisecond.
    pub sequence: u64,
}

/// A stream's metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamMeta {
    /// How many entries there are that are not deleted.
    pub length: u64,
    /// The last generated id.
    pub last_id: StreamId,
    /// Absent in files before version 10; the receiver estimates, as Redis does.
    pub counters: Option<StreamCounters>,
}

/// The stream counters that Redis 7.0 added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamCounters {
    /// The id of the first entry, 0-0 if there is none.
    pub first_id: StreamId,
    /// The largest id that was ever deleted.
    pub max_deleted_id: StreamId,
    /// How many entries were ever added.
    pub entries_added: u64,
}

/// One piece of a value.
///
/// The first part determines the type. `count_hint` is safe to preallocate: it is capped by the
/// remaining file size, or by a small constant if the size is unknown.
#[derive(Clone, Debug, PartialEq)]
pub enum Part<'a> {
    /// A whole string value.
    String(&'a [u8]),
    /// The next element of a list.
    ListElement(&'a [u8]),
    /// The next elements of a list; at least one.
    ListPacked(Listpack),
    /// A set whose members follow one by one.
    SetStart {
        /// The approximate count, for preallocation.
        count_hint: usize,
    },
    /// The next member of a set. The sink must reject a duplicate.
    SetMember {
        /// The member.
        member: &'a [u8],
        /// When it expires, in Unix milliseconds.
        expires_at_ms: Option<u64>,
    },
    /// A whole set of integers; at least one.
    SetIntset(Intset),
    /// A whole set; at least one member, none twice.
    SetPacked(Listpack),
    /// A hash whose fields follow one by one.
    HashStart {
        /// The approximate count, for preallocation.
        count_hint: usize,
    },
    /// The next field of a hash. The sink must reject a duplicate.
    HashField {
        /// Its name.
        field: &'a [u8],
        /// Its value.
        value: &'a [u8],
        /// When it expires, in Unix milliseconds.
        expires_at_ms: Option<u64>,
    },
    /// A whole hash as field, value, …; at least one pair, no field twice.
    HashPacked(Listpack),
    /// A sorted set whose members follow one by one, in any order.
    ZsetStart {
        /// The approximate count, for preallocation.
        count_hint: usize,
    },
    /// The next member of a sorted set. The sink must reject a duplicate.
    ZsetMember {
        /// The member.
        member: &'a [u8],
        /// Its score; never NaN.
        score: f64,
    },
    /// A whole sorted set as member, score, … in ascending order; at least one pair, no member twice.
    ZsetPacked(Listpack),
    /// The next node of a stream. Ids increase within and across nodes.
    StreamNode {
        /// The id that the entries' ids are relative to.
        master_id: StreamId,
        /// The entries, in the stream listpack form.
        entries: Listpack,
    },
    /// A stream's metadata. Sent exactly once, after all nodes.
    StreamMeta(StreamMeta),
    /// A consumer group of a stream; its consumers and then its pending entries follow.
    StreamGroup {
        /// Its name.
        name: &'a [u8],
        /// The last id that it delivered.
        last_id: StreamId,
        /// How many entries it has read, where that is known.
        entries_read: Option<u64>,
    },
    /// The next consumer of the last group.
    StreamConsumer {
        /// Its name.
        name: &'a [u8],
        /// When it last tried to read, in Unix milliseconds.
        seen_ms: i64,
        /// When it last read or claimed something; absent in files before version 11.
        active_ms: Option<i64>,
    },
    /// The next pending entry of the last group, in ascending id order.
    StreamPending {
        /// The entry's id.
        id: StreamId,
        /// When it was delivered last, in Unix milliseconds.
        delivered_ms: i64,
        /// How often it was delivered.
        deliveries: u64,
        /// The zero-based index of the owner among the group's `StreamConsumer` parts.
        consumer: usize,
    },
    /// A stream's encoded idempotent producer state, if it has any. Sent after all groups.
    /// `ProducerState::parse` decodes it.
    StreamProducers(&'a [u8]),
    /// A whole value of a module, or of a type for which [`super::is_built_in`] holds.
    Module {
        /// The module type's id: nine characters of six bits and ten bits of version.
        id: u64,
        /// The module's tagged values, including the end marker.
        payload: &'a [u8],
    },
    /// Describes data that the reader dropped, for logging.
    NotKept(&'static str),
}

/// A pending entry that XNACK has taken from its consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleasedEntry {
    /// The entry's id.
    pub id: StreamId,
    /// How often it was delivered.
    pub deliveries: u64,
}

/// A sink's reason for rejecting a part. Reading stops with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused(pub &'static str);

/// Builds a value from its parts.
pub trait ValueSink {
    /// Takes the next part.
    ///
    /// # Errors
    /// If the sink rejects the part. Reading stops, and the sink must discard the partial value.
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused>;

    /// Announces the number of nodes of a quicklist or a stream, before its first part. An empty
    /// node of a list, which no server writes, yields no part.
    fn nodes(&mut self, _count: u64) {}

    /// Announces that a listpack of the value was stored with a back length in the withdrawn,
    /// short form.
    fn short_back_length(&mut self) {}

    /// Offers the released entries of the last group, in the order of their release, after its
    /// consumers. Returns whether it takes them. If not, see [`super::RELEASED_ENTRIES`].
    fn released(&mut self, _entries: &[ReleasedEntry]) -> bool {
        false
    }
}

impl<F: FnMut(Part<'_>) -> Result<(), Refused>> ValueSink for F {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        self(part)
    }
}

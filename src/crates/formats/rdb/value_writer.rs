//! `ValueWriter`: one value, written straight from the structures that hold it.
//!
//! Returned by `RdbWriter::key` and `DumpWriter::value`. The first call declares the value's type
//! and item count. Then write each item, and call `finish`. Assertions check the number and type of
//! the items, because a mismatch would make the file unreadable.

use std::io::{self, Write};

use super::codes::{NODE_PACKED, NODE_PLAIN, type_code as code};
use super::module::built_in_type;
use super::output::Output;
use super::packed;
use super::stream::StreamLayout;
use super::stream_writer::StreamWriter;
use crate::integer::DecimalBuffer;
use crate::intset::Intset;
use crate::listpack::{Listpack, ListpackRef};

/// What Valkey writes for a field that does not expire.
const NO_DEADLINE: i64 = -1;

/// The declared type of the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Nothing,
    Whole,
    List,
    ListPlain,
    Set,
    /// A set with member TTLs, stored relative to this minimum expiry time.
    ExpiringSet(u64),
    Hash,
    /// A hash with field TTLs, stored relative to this minimum expiry time.
    ExpiringHash(u64),
    /// A hash with field TTLs, stored as absolute times.
    ExpiringHashOfValkey,
    Zset,
}

/// Writes one value.
#[derive(Debug)]
#[must_use = "a value that is not finished leaves a file that cannot be read"]
pub struct ValueWriter<'w, W> {
    output: &'w mut Output<W>,
    /// Written after the type code. `None` in a DUMP payload.
    key: Option<&'w [u8]>,
    kind: Kind,
    pieces_left: u64,
}

impl<'w, W: Write> ValueWriter<'w, W> {
    pub(super) fn new(output: &'w mut Output<W>, key: Option<&'w [u8]>) -> Self {
        Self {
            output,
            key,
            kind: Kind::Nothing,
            pieces_left: 0,
        }
    }

    /// Writes a string value.
    ///
    /// # Errors
    /// If writing to the underlying stream fails.
    pub fn string(&mut self, value: &[u8]) -> io::Result<()> {
        self.start(code::STRING, Kind::Whole)?;
        self.output.string(value)
    }

    /// Starts a quicklist. Call `packed_node` or `plain_node` for each node.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn list_nodes(&mut self, nodes: usize) -> io::Result<()> {
        self.start_counted(code::QUICKLIST, Kind::List, nodes)
    }

    /// Writes a list node that holds a listpack. See [`Listpack::isolate_disputed`].
    ///
    /// # Errors
    /// Same as `string`.
    pub fn packed_node(&mut self, elements: &Listpack) -> io::Result<()> {
        if elements.view().is_disputed()
            && let (1, Some(only)) = (elements.len(), elements.get(0))
        {
            return self.plain_node(only.to_bytes(&mut DecimalBuffer::new()));
        }
        self.piece(Kind::List);
        self.output.length(NODE_PACKED)?;
        self.output.string(elements.view().bytes())
    }

    /// Writes a list node that holds one large element.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn plain_node(&mut self, element: &[u8]) -> io::Result<()> {
        self.piece(Kind::List);
        self.output.length(NODE_PLAIN)?;
        self.output.string(element)
    }

    /// Starts a list in the plain encoding, which all versions read. Call `element` for each
    /// element.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn list_elements(&mut self, elements: usize) -> io::Result<()> {
        self.start_counted(code::LIST, Kind::ListPlain, elements)
    }

    /// Writes the next element of a list that was begun by `list_elements`.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn element(&mut self, element: &[u8]) -> io::Result<()> {
        self.piece(Kind::ListPlain);
        self.output.string(element)
    }

    /// Starts a set. Call `member` for each member.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn set_members(&mut self, members: usize) -> io::Result<()> {
        self.start_counted(code::SET, Kind::Set, members)
    }

    /// Writes the next member of a set.
    ///
    /// # Errors
    /// Same as `string`.
    #[inline]
    pub fn member(&mut self, member: &[u8]) -> io::Result<()> {
        self.piece(Kind::Set);
        self.output.string(member)
    }

    /// Starts a set with member TTLs, whose earliest expiry time is `first_ms`. Call
    /// `expiring_member` for each member. This encoding needs version 17 of Redis.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn expiring_members(&mut self, members: usize, first_ms: i64) -> io::Result<()> {
        self.start_expiring(code::SET_EXPIRING, Kind::ExpiringSet, members, first_ms)
    }

    /// Writes the next member and expiry time of a set with member TTLs.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn expiring_member(&mut self, member: &[u8], at_ms: Option<i64>) -> io::Result<()> {
        let Kind::ExpiringSet(first_ms) = self.kind else {
            panic!("a piece of another kind of value");
        };
        self.piece(self.kind);
        self.output.length(above(first_ms, at_ms))?;
        self.output.string(member)
    }

    /// Writes a complete set of integers.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn intset(&mut self, set: &Intset<impl AsRef<[u8]>>) -> io::Result<()> {
        self.start(code::SET_INTSET, Kind::Whole)?;
        self.output.string(set.bytes())
    }

    /// Starts a hash. Call `pair` for each field.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn hash_pairs(&mut self, pairs: usize) -> io::Result<()> {
        self.start_counted(code::HASH, Kind::Hash, pairs)
    }

    /// Writes the next field of a hash and its value.
    ///
    /// # Errors
    /// Same as `string`.
    #[inline]
    pub fn pair(&mut self, field: &[u8], value: &[u8]) -> io::Result<()> {
        self.piece(Kind::Hash);
        self.output.string(field)?;
        self.output.string(value)
    }

    /// Starts a hash with field TTLs, whose earliest expiry time is `first_ms`. Call
    /// `expiring_pair` for each field. This encoding needs Redis 7.4, so it must not be used in a
    /// version 10 file.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn expiring_pairs(&mut self, pairs: usize, first_ms: i64) -> io::Result<()> {
        self.start_expiring(code::HASH_EXPIRING, Kind::ExpiringHash, pairs, first_ms)
    }

    /// Like `expiring_pairs`, in the encoding of Valkey 9.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn expiring_pairs_of_valkey(&mut self, pairs: usize) -> io::Result<()> {
        self.start_counted(code::HASH_EXPIRING_22, Kind::ExpiringHashOfValkey, pairs)
    }

    /// Writes the next field, value and expiry time of a hash with field TTLs.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn expiring_pair(
        &mut self,
        field: &[u8],
        value: &[u8],
        at_ms: Option<i64>,
    ) -> io::Result<()> {
        self.piece(self.kind);
        if let Kind::ExpiringHash(first_ms) = self.kind {
            self.output.length(above(first_ms, at_ms))?;
        }
        self.output.string(field)?;
        self.output.string(value)?;
        match self.kind {
            Kind::ExpiringHash(_) => Ok(()),
            Kind::ExpiringHashOfValkey => self.output.i64_le(at_ms.unwrap_or(NO_DEADLINE)),
            _ => panic!("a piece of another kind of value"),
        }
    }

    /// Writes a complete packed hash: field, value, ….
    ///
    /// # Errors
    /// Same as `string`.
    pub fn hash_packed(&mut self, hash: ListpackRef<'_>) -> io::Result<()> {
        if hash.is_disputed() {
            self.hash_pairs(hash.len() / 2)?;
            return packed::pairs(&hash.to_listpack())
                .try_for_each(|(field, value)| self.pair(&field.to_vec(), &value.to_vec()));
        }
        self.start(code::HASH_LISTPACK, Kind::Whole)?;
        self.output.string(hash.bytes())
    }

    /// Starts a sorted set. Call `scored` for each member, preferably in descending score order,
    /// which Redis loads fastest.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn zset_pairs(&mut self, members: usize) -> io::Result<()> {
        self.start_counted(code::ZSET, Kind::Zset, members)
    }

    /// Writes the next member of a sorted set and its score.
    ///
    /// # Errors
    /// Same as `string`.
    #[inline]
    pub fn scored(&mut self, member: &[u8], score: f64) -> io::Result<()> {
        assert!(!score.is_nan(), "a score is a number");
        self.piece(Kind::Zset);
        self.output.string(member)?;
        self.output.bytes(&score.to_le_bytes())
    }

    /// Writes a complete packed sorted set: member, score, … in ascending order.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn zset_packed(&mut self, zset: ListpackRef<'_>) -> io::Result<()> {
        if zset.is_disputed() {
            self.zset_pairs(zset.len() / 2)?;
            return packed::pairs(&zset.to_listpack()).try_for_each(|(member, score)| {
                let score = packed::score_of(score).ok_or(io::ErrorKind::InvalidInput)?;
                self.scored(&member.to_vec(), score)
            });
        }
        self.start(code::ZSET_LISTPACK, Kind::Whole)?;
        self.output.string(zset.bytes())
    }

    /// Writes a value as received in `Part::Module`. A built-in type needs a version that has it.
    ///
    /// # Errors
    /// Same as `string`.
    pub fn module(&mut self, id: u64, payload: &[u8]) -> io::Result<()> {
        if let Some(code) = built_in_type(id) {
            self.start(code, Kind::Whole)?;
        } else {
            self.start(code::MODULE, Kind::Whole)?;
            self.output.length(id)?;
        }
        self.output.bytes(payload)
    }

    /// Starts a stream of `nodes` nodes, and returns its writer.
    ///
    /// # Errors
    /// Same as `string`.
    #[cfg(test)]
    pub(crate) fn stream(self, nodes: usize) -> io::Result<StreamWriter<'w, W>> {
        self.stream_as(StreamLayout::Two, nodes)
    }

    /// Like `stream`, in the given layout. The fourth is written as type 27 (Redis 8.8).
    ///
    /// # Errors
    /// Same as `string`.
    pub fn stream_as(
        mut self,
        layout: StreamLayout,
        nodes: usize,
    ) -> io::Result<StreamWriter<'w, W>> {
        let code = match layout {
            StreamLayout::One => code::STREAM,
            StreamLayout::Two => code::STREAM_2,
            StreamLayout::Three => code::STREAM_3,
            StreamLayout::Four => code::STREAM_5,
        };
        self.start(code, Kind::Whole)?;
        StreamWriter::new(self.output, layout, nodes)
    }

    /// Ends the value.
    ///
    /// # Panics
    /// If no value was written, or declared items are missing.
    pub fn finish(self) {
        assert!(self.kind != Kind::Nothing, "no value was written");
        assert!(
            self.pieces_left == 0,
            "{} announced pieces of a value are missing",
            self.pieces_left
        );
    }

    fn start(&mut self, code: u8, kind: Kind) -> io::Result<()> {
        assert!(self.kind == Kind::Nothing, "a second value for one key");
        self.kind = kind;
        self.output.byte(code)?;
        match self.key {
            Some(key) => self.output.string(key),
            None => Ok(()),
        }
    }

    fn start_counted(&mut self, code: u8, kind: Kind, pieces: usize) -> io::Result<()> {
        // Servers reject empty collections in payloads, and drop them when loading files.
        assert!(pieces > 0, "an empty collection is no value");
        self.start(code, kind)?;
        self.announce(pieces)
    }

    fn start_expiring(
        &mut self,
        code: u8,
        kind: fn(u64) -> Kind,
        pieces: usize,
        first_ms: i64,
    ) -> io::Result<()> {
        assert!(pieces > 0, "an empty collection is no value");
        let first_ms = u64::try_from(first_ms).unwrap_or(0);
        self.start(code, kind(first_ms))?;
        self.output.bytes(&first_ms.to_le_bytes())?;
        self.announce(pieces)
    }

    fn announce(&mut self, pieces: usize) -> io::Result<()> {
        self.pieces_left = u64::try_from(pieces).unwrap_or(u64::MAX);
        self.output.length(self.pieces_left)
    }

    #[inline]
    fn piece(&mut self, kind: Kind) {
        assert!(self.kind == kind, "a piece of another kind of value");
        assert!(self.pieces_left > 0, "more pieces than announced");
        self.pieces_left = self.pieces_left.saturating_sub(1);
    }
}

/// Expiry times are stored relative to `first_ms - 1`, so that 0 can mean no TTL.
fn above(first_ms: u64, at_ms: Option<i64>) -> u64 {
    at_ms.map_or(0, |at_ms| {
        let at_ms = u64::try_from(at_ms).unwrap_or(0);
        at_ms.saturating_sub(first_ms).saturating_add(1)
    })
}

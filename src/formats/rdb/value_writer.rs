//! `ValueWriter`: one value, written straight from the structures that hold it.
//!
//! Given out by `RdbWriter::key` and `DumpWriter::value`. One call says what the value is and how
//! many pieces it has, then each piece is given, then `finish`. Always holds, asserted: exactly the
//! announced number of pieces, of the announced kind; a file with another count could not be read.

use std::io::{self, Write};

use super::array::ARRAY_ID;
use super::codes::{NODE_PACKED, NODE_PLAIN, type_code as code};
use super::output::Output;
use super::stream::StreamLayout;
use super::stream_writer::StreamWriter;
use crate::integer::DecimalBuffer;
use crate::intset::Intset;
use crate::listpack::{Listpack, ListpackRef};

/// What Valkey writes for a field that does not expire.
const NO_DEADLINE: i64 = -1;

/// What a value was announced to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Nothing,
    Whole,
    List,
    ListPlain,
    Set,
    Hash,
    /// A hash with deadlines above one less than this.
    ExpiringHash(u64),
    /// The same with whole deadlines.
    ExpiringHashOfValkey,
    Zset,
}

/// Writes one value.
#[derive(Debug)]
#[must_use = "a value that is not finished leaves a file that cannot be read"]
pub struct ValueWriter<'w, W> {
    output: &'w mut Output<W>,
    /// Written behind the type code; a payload has none.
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

    /// A whole string.
    ///
    /// # Errors
    /// Here and in every method: what the underlying stream says.
    pub fn string(&mut self, value: &[u8]) -> io::Result<()> {
        self.start(code::STRING, Kind::Whole)?;
        self.output.string(value)
    }

    /// A list of so many nodes; `packed_node` or `plain_node` for each.
    ///
    /// # Errors
    /// As `string`.
    pub fn list_nodes(&mut self, nodes: usize) -> io::Result<()> {
        self.start_counted(code::QUICKLIST, Kind::List, nodes)
    }

    /// The next elements of a list.
    ///
    /// # Errors
    /// As `string`.
    pub fn packed_node(&mut self, elements: &Listpack) -> io::Result<()> {
        self.piece(Kind::List);
        self.output.length(NODE_PACKED)?;
        self.output.string(elements.bytes())
    }

    /// The next element of a list, on its own because it is large.
    ///
    /// # Errors
    /// As `string`.
    pub fn plain_node(&mut self, element: &[u8]) -> io::Result<()> {
        self.piece(Kind::List);
        self.output.length(NODE_PLAIN)?;
        self.output.string(element)
    }

    /// A list of so many elements, as every version has it; `element` for each.
    ///
    /// # Errors
    /// As `string`.
    pub fn list_elements(&mut self, elements: usize) -> io::Result<()> {
        self.start_counted(code::LIST, Kind::ListPlain, elements)
    }

    /// The next element of a list that was begun by `list_elements`.
    ///
    /// # Errors
    /// As `string`.
    pub fn element(&mut self, element: &[u8]) -> io::Result<()> {
        self.piece(Kind::ListPlain);
        self.output.string(element)
    }

    /// A set of so many members; `member` for each.
    ///
    /// # Errors
    /// As `string`.
    pub fn set_members(&mut self, members: usize) -> io::Result<()> {
        self.start_counted(code::SET, Kind::Set, members)
    }

    /// The next member of a set.
    ///
    /// # Errors
    /// As `string`.
    #[inline]
    pub fn member(&mut self, member: &[u8]) -> io::Result<()> {
        self.piece(Kind::Set);
        self.output.string(member)
    }

    /// A whole set of integers.
    ///
    /// # Errors
    /// As `string`.
    pub fn intset(&mut self, set: &Intset) -> io::Result<()> {
        self.start(code::SET_INTSET, Kind::Whole)?;
        self.output.string(set.bytes())
    }

    /// A whole packed set. Redis 7.0 knows no packed sets, so it is written member by member.
    ///
    /// # Errors
    /// As `string`.
    pub fn set_packed(&mut self, set: &Listpack) -> io::Result<()> {
        self.set_members(set.len())?;
        let mut buffer = DecimalBuffer::new();
        for member in set {
            self.member(member.to_bytes(&mut buffer))?;
        }
        Ok(())
    }

    /// A hash of so many fields; `pair` for each.
    ///
    /// # Errors
    /// As `string`.
    pub fn hash_pairs(&mut self, pairs: usize) -> io::Result<()> {
        self.start_counted(code::HASH, Kind::Hash, pairs)
    }

    /// The next field of a hash and its value.
    ///
    /// # Errors
    /// As `string`.
    #[inline]
    pub fn pair(&mut self, field: &[u8], value: &[u8]) -> io::Result<()> {
        self.piece(Kind::Hash);
        self.output.string(field)?;
        self.output.string(value)
    }

    /// A hash of so many fields, some of which expire, the first one at `first_ms`; `expiring_pair`
    /// for each. Redis reads this since 7.4: not for files, but for payloads of that version.
    ///
    /// # Errors
    /// As `string`.
    pub fn expiring_pairs(&mut self, pairs: usize, first_ms: i64) -> io::Result<()> {
        assert!(pairs > 0, "an empty collection is no value");
        // Deadlines count from one less than the first, so that 0 can stand for none.
        let first_ms = u64::try_from(first_ms).unwrap_or(0);
        self.start(code::HASH_EXPIRING, Kind::ExpiringHash(first_ms))?;
        self.output.bytes(&first_ms.to_le_bytes())?;
        self.announce(pairs)
    }

    /// The same as Valkey 9 has it.
    ///
    /// # Errors
    /// As `string`.
    pub fn expiring_pairs_of_valkey(&mut self, pairs: usize) -> io::Result<()> {
        self.start_counted(code::HASH_EXPIRING_22, Kind::ExpiringHashOfValkey, pairs)
    }

    /// The next field of such a hash, its value and its deadline.
    ///
    /// # Errors
    /// As `string`.
    pub fn expiring_pair(
        &mut self,
        field: &[u8],
        value: &[u8],
        at_ms: Option<i64>,
    ) -> io::Result<()> {
        self.piece(self.kind);
        if let Kind::ExpiringHash(first_ms) = self.kind {
            let above = at_ms.map_or(0, |at_ms| {
                let at_ms = u64::try_from(at_ms).unwrap_or(0);
                at_ms.saturating_sub(first_ms).saturating_add(1)
            });
            self.output.length(above)?;
        }
        self.output.string(field)?;
        self.output.string(value)?;
        match self.kind {
            Kind::ExpiringHash(_) => Ok(()),
            Kind::ExpiringHashOfValkey => self.output.i64_le(at_ms.unwrap_or(NO_DEADLINE)),
            _ => panic!("a piece of another kind of value"),
        }
    }

    /// A whole packed hash: field, value, ….
    ///
    /// # Errors
    /// As `string`.
    pub fn hash_packed(&mut self, hash: ListpackRef<'_>) -> io::Result<()> {
        self.start(code::HASH_LISTPACK, Kind::Whole)?;
        self.output.string(hash.bytes())
    }

    /// A sorted set of so many members; `scored` for each, best from the highest score down: Redis
    /// then loads it fastest.
    ///
    /// # Errors
    /// As `string`.
    pub fn zset_pairs(&mut self, members: usize) -> io::Result<()> {
        self.start_counted(code::ZSET, Kind::Zset, members)
    }

    /// The next member of a sorted set and its score.
    ///
    /// # Errors
    /// As `string`.
    #[inline]
    pub fn scored(&mut self, member: &[u8], score: f64) -> io::Result<()> {
        assert!(!score.is_nan(), "a score is a number");
        self.piece(Kind::Zset);
        self.output.string(member)?;
        self.output.bytes(&score.to_le_bytes())
    }

    /// A whole packed sorted set: member, score, … in ascending order.
    ///
    /// # Errors
    /// As `string`.
    pub fn zset_packed(&mut self, zset: ListpackRef<'_>) -> io::Result<()> {
        self.start(code::ZSET_LISTPACK, Kind::Whole)?;
        self.output.string(zset.bytes())
    }

    /// A whole value of a module, or an array, as `Part::Module` gave it.
    ///
    /// # Errors
    /// As `string`.
    pub fn module(&mut self, id: u64, payload: &[u8]) -> io::Result<()> {
        if id == ARRAY_ID {
            self.start(code::ARRAY, Kind::Whole)?;
        } else {
            self.start(code::MODULE, Kind::Whole)?;
            self.output.length(id)?;
        }
        self.output.bytes(payload)
    }

    /// A stream of so many nodes, through a writer of its own.
    ///
    /// # Errors
    /// As `string`.
    pub fn stream(self, nodes: usize) -> io::Result<StreamWriter<'w, W>> {
        self.stream_as(StreamLayout::Two, nodes)
    }

    /// The same in the layout of other versions. The fourth is written as Redis 8.8 does (type 27).
    ///
    /// # Errors
    /// As `string`.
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
    /// If it is not whole.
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
        // Servers refuse payloads of empty collections, and drop such keys of files.
        assert!(pieces > 0, "an empty collection is no value");
        self.start(code, kind)?;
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

//! `Collection`: a value that is stored as a count and that many items, each an element or a node.
//!
//! `value` reads all items in turn. The doctor reads single ones at any offset, to find those behind
//! damage.

use std::io::Read;

use super::codes::type_code as code;
use super::expiring::Deadline;
use super::input::Input;
use super::part::{Part, StreamId, StreamMeta, ValueSink};
use super::stream::{self, NodeSummary, Released, StreamLayout};
use super::stream_producers::ProducerState;
use super::value::{self, Content, Dialect, Receiver};
use crate::error::FormatError;

/// What precedes the items of a collection.
#[derive(Clone, Copy, Debug)]
pub struct Collection {
    /// The stated number of items.
    pub count: u64,
    /// The offset of that number.
    pub count_at: u64,
    pub(super) encoding: Encoding,
}

/// How the items are encoded. A number is the type code.
#[derive(Clone, Copy, Debug)]
pub(super) enum Encoding {
    List,
    Quicklist(u8),
    Set,
    ExpiringSet(Deadline),
    Zset(u8),
    Hash,
    ExpiringHash(Deadline),
    Stream(StreamLayout, Released),
}

impl Collection {
    pub(super) fn read<R: Read>(
        input: &mut Input<R>,
        dialect: Dialect,
        code: u8,
    ) -> Result<Self, FormatError> {
        let encoding = match code {
            code::LIST => Encoding::List,
            code::QUICKLIST_ZIPLIST | code::QUICKLIST => Encoding::Quicklist(code),
            code::SET => Encoding::Set,
            code::SET_EXPIRING => Encoding::ExpiringSet(Deadline::Above(input.u64_le()?)),
            code::ZSET | code::ZSET_TEXT => Encoding::Zset(code),
            code::HASH => Encoding::Hash,
            code::HASH_EXPIRING_22 => Encoding::ExpiringHash(match dialect {
                Dialect::Redis => Deadline::Absolute,
                Dialect::Valkey => Deadline::AfterValue,
            }),
            code::HASH_EXPIRING => Encoding::ExpiringHash(Deadline::Above(input.u64_le()?)),
            code::STREAM => Encoding::Stream(StreamLayout::One, Released::Absent),
            code::STREAM_2 => Encoding::Stream(StreamLayout::Two, Released::Absent),
            code::STREAM_3 => Encoding::Stream(StreamLayout::Three, Released::Absent),
            code::STREAM_4 => Encoding::Stream(StreamLayout::Four, Released::Absent),
            code::STREAM_5 => Encoding::Stream(StreamLayout::Four, Released::Listed),
            _ => {
                let (at, what) = (input.position(), "type");
                return Err(FormatError::Unsupported { at, what, code });
            }
        };
        Ok(Self {
            count_at: input.position(),
            count: input.length()?,
            encoding,
        })
    }

    /// The layout, if it is a stream.
    #[must_use]
    pub const fn stream_layout(&self) -> Option<StreamLayout> {
        match self.encoding {
            Encoding::Stream(layout, _) => Some(layout),
            _ => None,
        }
    }
}

/// Reads single items of a collection. Each method returns `None` if the bytes are not such an item.
#[derive(Debug)]
pub struct ItemReader<'r, R> {
    pub(super) input: &'r mut Input<R>,
    pub(super) collection: Collection,
}

impl<R: Read> ItemReader<'_, R> {
    /// The offset of the next byte.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.input.position()
    }

    /// Reads an element, or a node of a list.
    pub fn item(&mut self, sink: &mut dyn ValueSink) -> Option<()> {
        let read = value::read_items(self.input, self.collection.encoding, 1, &mut Receiver(sink));
        (read.ok()? == Content::Some).then_some(())
    }

    /// Reads a stream node whose ids are above `last`.
    pub fn stream_node(&mut self, last: Option<StreamId>) -> Option<NodeSummary> {
        stream::read_node(self.input, last, &mut Receiver(&mut |_: Part<'_>| Ok(()))).ok()
    }

    /// Reads what follows a stream's nodes: its metadata as stated, and the number of its groups.
    pub fn stream_meta(&mut self) -> Option<(StreamMeta, u64)> {
        let meta = stream::read_meta(self.input, self.collection.stream_layout()?).ok()?;
        Some((meta, self.input.length().ok()?))
    }

    /// Reads a consumer group.
    pub fn stream_group(&mut self, sink: &mut dyn ValueSink) -> Option<()> {
        let Encoding::Stream(layout, released) = self.collection.encoding else {
            return None;
        };
        stream::read_group(self.input, layout, released, &mut Receiver(sink)).ok()
    }

    /// Reads what follows the groups in the fourth layout.
    pub fn stream_producers(&mut self) -> Option<ProducerState> {
        ProducerState::read(self.input).ok()
    }
}

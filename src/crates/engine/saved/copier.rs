//! `ValueCopier`: copies a collection from a snapshot into another RDB file, part by part.

use std::io::{self, Write};

use holdfast_formats::rdb::{
    Dialect, Part, Refused, StreamId, StreamLayout, StreamWriter, ValueSink, ValueWriter,
};

use super::{ArrivingDeadlines, KeyPrefix, streams};
use crate::digest::Digest;
use crate::digest::streamed::{self, StreamedDigest};
use crate::values::encodings::Encodings;

/// Writes the parts of a value for which `KeyRecord::is_unpacked_collection` holds. The reader must
/// know the size of its file, so that its counts are exact.
#[derive(Debug)]
pub struct ValueCopier<'a, W> {
    /// The first error ends the output, and [`Self::finish`] returns it.
    output: io::Result<Output<'a, W>>,
    digest: StreamedDigest<'a>,
    layout: StreamLayout,
    /// The TTLs of fields or members, ordered by name, and whose encoding they get.
    deadlines: Vec<(i64, &'a [u8])>,
    dialect: Dialect,
    /// How many nodes were announced, and how many have come.
    nodes_count: usize,
    nodes_copied: usize,
}

#[derive(Debug)]
enum Output<'a, W> {
    Value(ValueWriter<'a, W>),
    /// With the stream's length and first id, once they are known.
    Stream(StreamWriter<'a, W>, u64, StreamId),
}

impl<'a, W: Write> ValueCopier<'a, W> {
    /// Starts the value that follows `prefix`. A stream loses what `layout` cannot hold.
    pub fn new(
        writer: ValueWriter<'a, W>,
        prefix: KeyPrefix,
        layout: StreamLayout,
        encodings: &'a Encodings,
    ) -> Self {
        Self {
            output: Ok(Output::Value(writer)),
            digest: StreamedDigest::after(prefix, encodings),
            layout,
            deadlines: Vec::new(),
            dialect: Dialect::Redis,
            nodes_count: 0,
            nodes_copied: 0,
        }
    }

    /// Gives a hash or set these TTLs. `None` if they are malformed.
    pub fn with_deadlines(
        mut self,
        deadlines: &'a ArrivingDeadlines,
        dialect: Dialect,
    ) -> Option<Self> {
        (self.deadlines, self.dialect) = (deadlines.by_name()?, dialect);
        Some(self)
    }

    /// Ends the value. Returns the streamed digest of what it has written, or `None` if the parts
    /// do not form a value.
    ///
    /// # Errors
    /// Writing to the underlying stream has failed.
    pub fn finish(self) -> io::Result<Option<Digest>> {
        match self.output? {
            _ if self.nodes_copied != self.nodes_count => Ok(None),
            Output::Value(writer) => Ok(self.digest.finish().inspect(|_| writer.finish())),
            Output::Stream(writer, length, first_id) => {
                let Some((entries, mut rest)) = self.digest.into_stream() else {
                    return Ok(None);
                };
                if self.layout < StreamLayout::Four {
                    rest.forget_newest_state();
                }
                streams::write_after_nodes(&rest, length, first_id, self.layout, writer)?;
                Ok(Some(streamed::of_stream(entries, &rest)))
            }
        }
    }

    fn write(&mut self, output: Output<'a, W>, part: &Part<'_>) -> io::Result<Output<'a, W>> {
        let mut output = match (output, part) {
            (Output::Value(writer), Part::StreamNode { .. } | Part::StreamMeta(_)) => {
                Output::Stream(
                    writer.stream_as(self.layout, self.nodes_count)?,
                    0,
                    StreamId::MIN,
                )
            }
            (output, _) => output,
        };
        match (&mut output, part) {
            (Output::Value(writer), _) => self.write_element(writer, part)?,
            (Output::Stream(writer, ..), Part::StreamNode { master_id, entries }) => {
                self.nodes_copied += 1;
                writer.node(*master_id, entries)?;
            }
            (Output::Stream(_, length, first_id), Part::StreamMeta(meta)) => {
                *length = meta.length;
                *first_id = meta.counters.map_or(StreamId::MIN, |it| it.first_id);
            }
            (Output::Stream(..), _) => {}
        }
        Ok(output)
    }

    fn first_deadline(&self) -> Option<i64> {
        self.deadlines.iter().map(|it| it.0).min()
    }

    fn write_element(
        &mut self,
        writer: &mut ValueWriter<'a, W>,
        part: &Part<'_>,
    ) -> io::Result<()> {
        if matches!(part, Part::ListElement(_) | Part::ListPacked(_)) {
            if self.nodes_copied == 0 {
                writer.list_nodes(self.nodes_count)?;
            }
            self.nodes_copied += 1;
        }
        // The hint is 0 only in a truncated file, and then the reader fails.
        match *part {
            Part::ListElement(element) => writer.plain_node(element),
            Part::ListPacked(ref block) => writer.packed_node(block),
            Part::HashStart { count_hint } => match (self.first_deadline(), self.dialect) {
                (None, _) => writer.hash_pairs(count_hint.max(1)),
                (Some(first_ms), Dialect::Redis) => {
                    writer.expiring_pairs(count_hint.max(1), first_ms)
                }
                (Some(_), Dialect::Valkey) => writer.expiring_pairs_of_valkey(count_hint.max(1)),
            },
            Part::HashField { field, value, .. } if self.deadlines.is_empty() => {
                writer.pair(field, value)
            }
            Part::HashField {
                field,
                value,
                expires_at_ms,
            } => writer.expiring_pair(field, value, expires_at_ms.map(u64::cast_signed)),
            Part::SetStart { count_hint } => match self.first_deadline() {
                Some(first_ms) => writer.expiring_members(count_hint.max(1), first_ms),
                None => writer.set_members(count_hint.max(1)),
            },
            Part::SetMember { member, .. } if self.deadlines.is_empty() => writer.member(member),
            Part::SetMember {
                member,
                expires_at_ms,
            } => writer.expiring_member(member, expires_at_ms.map(u64::cast_signed)),
            Part::ZsetStart { count_hint } => writer.zset_pairs(count_hint.max(1)),
            Part::ZsetMember { member, score } => writer.scored(member, score),
            _ => Ok(()),
        }
    }
}

impl<W: Write> ValueSink for ValueCopier<'_, W> {
    fn part(&mut self, mut part: Part<'_>) -> Result<(), Refused> {
        if let Part::HashField {
            field: name,
            expires_at_ms,
            ..
        }
        | Part::SetMember {
            member: name,
            expires_at_ms,
        } = &mut part
            && let Ok(at) = self.deadlines.binary_search_by(|it| it.1.cmp(*name))
        {
            *expires_at_ms = Some(self.deadlines[at].0.cast_unsigned());
        }
        let output = std::mem::replace(&mut self.output, Err(io::ErrorKind::Other.into()));
        self.output = output.and_then(|output| self.write(output, &part));
        self.digest.part(part)
    }

    fn nodes(&mut self, count: u64) {
        self.nodes_count = usize::try_from(count).unwrap_or(usize::MAX);
    }
}

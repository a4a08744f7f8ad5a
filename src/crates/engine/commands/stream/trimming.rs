//! `MAXLEN|MINID [=|~] threshold [LIMIT count] [KEEPREF|DELREF|ACKED]`, as XADD and XTRIM take it,
//! and the effects of a trim.

use holdfast_formats::DecimalBuffer;
use holdfast_formats::rdb::StreamId;

use crate::args::Args;
use crate::command::Argument;
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::keyspace::Key;
use crate::values::direction::Direction;
use crate::values::encodings::Encodings;
use crate::values::stream::{Bound, StreamValue, Trim};

use super::references::{self, Dropped, References};
use super::{counter, effects, ids};

/// How the options are documented.
pub(super) const ARGUMENTS: &[Argument] = ARGUMENTS_OF_XTRIM.split_at(4).0;
/// XTRIM's options, including the reference condition that XADD documents separately.
pub(super) const ARGUMENTS_OF_XTRIM: &[Argument] = &[
    Argument::one_of(
        "strategy",
        &[
            Argument::word("maxlen", "MAXLEN"),
            Argument::word("minid", "MINID"),
        ],
    ),
    Argument::one_of(
        "operator",
        &[
            Argument::word("equal", "="),
            Argument::word("approximately", "~"),
        ],
    )
    .optional(),
    Argument::string("threshold"),
    Argument::integer("count").token("LIMIT").optional(),
    references::ARGUMENT,
];

/// The bound in a line of XTRIM. `None` if the line is malformed.
pub(crate) fn bound_of(words: &[&[u8]]) -> Option<Bound> {
    let (mut options, mut args) = (TrimOptions::default(), Args::new(words, 2));
    while options.read_next(&mut args).ok()? {}
    options.bound
}

/// The trim options parsed so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TrimOptions {
    bound: Option<Bound>,
    is_approximate: bool,
    limit: Option<u64>,
    references: Option<References>,
}

impl TrimOptions {
    /// Parses one trim option. Returns whether one was next.
    pub(super) fn read_next(&mut self, args: &mut Args<'_>) -> Result<bool, CommandError> {
        if References::read(&mut self.references, args) {
            return Ok(true);
        }
        // A keyword without a value is not an option. XADD parses it as an id, and XTRIM refuses
        // it.
        if args.remaining() < 2 {
            return Ok(false);
        }
        if args.accept("MAXLEN") {
            self.read_threshold(args, |text| {
                let length = crate::number::parse_i64(text).ok_or(CommandError::NotAnInteger)?;
                let length = u64::try_from(length).map_err(|_| CommandError::TrimLengthNegative)?;
                Ok(Bound::Length(length))
            })?;
        } else if args.accept("MINID") {
            self.read_threshold(args, |text| ids::parse(text, 0).map(Bound::Id))?;
        } else if args.accept("LIMIT") {
            let limit = u64::try_from(args.next_i64()?);
            self.limit = Some(limit.map_err(|_| CommandError::TrimLimitNegative)?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn read_threshold(
        &mut self,
        args: &mut Args<'_>,
        parse: impl Fn(&[u8]) -> Result<Bound, CommandError>,
    ) -> Result<(), CommandError> {
        if self.bound.is_some() {
            return Err(CommandError::TrimTwice);
        }
        let has_operator = args.remaining() >= 2;
        self.is_approximate = has_operator && args.peek() == Some(b"~");
        if self.is_approximate || (has_operator && args.peek() == Some(b"=")) {
            args.next()?;
        }
        self.bound = Some(parse(args.next()?)?);
        Ok(())
    }

    pub(super) const fn has_limit(self) -> bool {
        self.limit.is_some()
    }

    /// Validates the options and returns the requested trim, if any.
    pub(super) fn finish(self, encodings: &Encodings) -> Result<Option<Trimming>, CommandError> {
        let Some(bound) = self.bound else {
            let is_limited = self.limit.is_some_and(|limit| limit > 0);
            return if is_limited {
                Err(CommandError::TrimLimitAlone)
            } else {
                Ok(None)
            };
        };
        if self.limit.is_some() && !self.is_approximate {
            return Err(CommandError::TrimLimitExact);
        }
        let removed_max = match self.limit {
            Some(limit) => limit,
            None if self.is_approximate => limit_unsaid(encodings),
            None => 0,
        };
        let trim = Trim {
            bound,
            only_whole_nodes: self.is_approximate,
            removed_max: (removed_max > 0).then_some(removed_max),
        };
        let references = self.references.unwrap_or_default();
        Ok(Some(Trimming { trim, references }))
    }
}

/// A validated trim request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trimming {
    trim: Trim,
    references: References,
}

impl Trimming {
    /// Whether it removes only what every group has acknowledged.
    pub(super) fn heeds_groups(&self) -> bool {
        self.references == References::Acknowledged
    }

    pub(super) fn apply(&self, stream: &mut StreamValue) -> Trimmed {
        let mut trimmed = Trimmed::default();
        let mut ids = match self.references {
            References::Kept => {
                trimmed.front_count = stream.trim(&self.trim);
                trimmed.length = stream.len();
                return trimmed;
            }
            References::Deleted => stream.to_trim(&self.trim),
            References::Acknowledged => stream.acknowledged_to_trim(&self.trim),
        };
        if self.references == References::Deleted {
            trimmed.dropped = Dropped::from_all_groups(stream, &ids);
        }
        let entries = stream.range(StreamId::MIN, StreamId::MAX, Direction::Forward);
        let pairs = ids.iter().zip(entries);
        let front_count = pairs.take_while(|(id, entry)| **id == entry.id).count();
        trimmed.length = stream.len() - front_count as u64;
        trimmed.front_count = stream.trim(&Trim {
            bound: Bound::Length(trimmed.length),
            only_whole_nodes: false,
            removed_max: None,
        });
        trimmed.others = ids.split_off(front_count);
        for &id in &trimmed.others {
            stream.trim_entry(id);
        }
        trimmed
    }
}

/// What a trim has removed.
#[derive(Debug, Default)]
pub(super) struct Trimmed {
    /// The number of entries removed from the front. `length` is the length after that.
    front_count: u64,
    length: u64,
    /// The removed entries that followed a retained entry.
    others: Vec<StreamId>,
    dropped: Dropped,
}

impl Trimmed {
    pub(super) const fn count(&self) -> u64 {
        self.front_count + self.others.len() as u64
    }

    /// The length to which the front was trimmed, for a caller that logs this part itself.
    pub(super) fn take_front(&mut self) -> Option<u64> {
        (std::mem::take(&mut self.front_count) > 0).then_some(self.length)
    }

    pub(super) fn log(mut self, context: &mut WriteContext<'_>, key: Key<'_>) {
        if let Some(length) = self.take_front() {
            let mut text = DecimalBuffer::new();
            let length = text.format(counter(length));
            context.log(&[b"XTRIM", key.bytes, b"MAXLEN", b"=", length]);
        }
        effects::log_trimmed(context, key, &self.others);
        self.dropped.log(context, key);
    }
}

/// The default LIMIT of an approximate trim: a hundred nodes' worth of entries, to bound latency.
fn limit_unsaid(encodings: &Encodings) -> u64 {
    const NODES: u64 = 100;
    const WITHOUT_NODE_LIMIT: u64 = 10_000;
    const MAX: u64 = 1_000_000;
    match encodings.stream_node_max_entries as u64 {
        0 => WITHOUT_NODE_LIMIT,
        entries => entries.saturating_mul(NODES).min(MAX),
    }
}

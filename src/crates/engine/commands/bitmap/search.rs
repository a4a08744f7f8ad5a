//! BITCOUNT and BITPOS: count the set bits, or find the first 0 or 1.
//!
//! Redis 7.0 looks at the key before the range, so a missing key hides a bad range. Redis 8 checks
//! the range first. `holdfast-compatibility` selects the order.

use std::ops::RangeInclusive;

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Group, KeySpec};
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::options::Compatibility;
use crate::values::bits;
use crate::values::string::{IntegerText, StringRef};

pub(super) const BITCOUNT: Command<Handler> = Command::read("bitcount", Group::Bitmap, bitcount)
    .arity(AtLeast(2))
    .keys(&[KeySpec::READ])
    .doc(
        "2.6.0",
        "O(N) where N is the number of bytes looked at",
        "Counts the bits that are set in a string, or in a range of its bytes or bits.",
        &[
            Argument::key("key"),
            Argument::block(
                "index",
                &[
                    Argument::integer("start"),
                    Argument::block("end_index", &[Argument::integer("end"), INDEX_UNIT])
                        .optional(),
                ],
            )
            .optional(),
        ],
    );

pub(super) const BITPOS: Command<Handler> = Command::read("bitpos", Group::Bitmap, bitpos)
    .arity(AtLeast(3))
    .keys(&[KeySpec::READ])
    .doc(
        "2.8.7",
        "O(N) where N is the number of bytes looked at",
        "Returns the position of the first bit that is set, or of the first that is not.",
        &[
            Argument::key("key"),
            Argument::integer("bit"),
            Argument::block(
                "index",
                &[
                    Argument::integer("start"),
                    Argument::block("end_index", &[Argument::integer("end"), INDEX_UNIT])
                        .optional(),
                ],
            )
            .optional(),
        ],
    );

const INDEX_UNIT: Argument = Argument::one_of(
    "index_unit",
    &[Argument::word("byte", "BYTE"), Argument::word("bit", "BIT")],
)
.optional();

/// The unit of a range's bounds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Byte,
    Bit,
}

impl Unit {
    /// Parses the optional final BYTE or BIT.
    fn read(args: &mut Args<'_>) -> Result<Self, CommandError> {
        let unit = if args.accept("BIT") {
            Self::Bit
        } else {
            // BYTE is the default.
            if !args.is_done() && !args.accept("BYTE") {
                return Err(CommandError::Syntax);
            }
            Self::Byte
        };
        args.finish()?;
        Ok(unit)
    }

    /// Converts inclusive bounds to bit offsets. Negative bounds count from the end.
    fn bits_between(self, start: i64, end: i64, bytes_len: usize) -> RangeInclusive<u64> {
        let bits_per_unit = match self {
            Self::Byte => 8,
            Self::Bit => 1,
        };
        let bits_len = i64::try_from(bytes_len).unwrap_or(i64::MAX) * 8;
        let len = bits_len / bits_per_unit;
        let from_front = |at: i64| {
            if at < 0 {
                len.saturating_add(at).max(0)
            } else {
                at
            }
        };
        let first = from_front(start);
        let last = from_front(end).min(len - 1);
        if first > last {
            return EMPTY;
        }
        let bit = |at: i64| u64::try_from(at).expect("an end inside the string is not negative");
        bit(first * bits_per_unit)..=bit(last * bits_per_unit + bits_per_unit - 1)
    }
}

#[expect(
    clippy::reversed_empty_ranges,
    reason = "an inclusive range that is empty"
)]
const EMPTY: RangeInclusive<u64> = 1..=0;

/// A range as the client gave it.
#[derive(Clone, Copy)]
struct Range {
    start: i64,
    end: Option<i64>,
    unit: Unit,
}

impl Range {
    /// Reads the range of BITCOUNT.
    fn read_to_count(mut args: Args<'_>, mode: Compatibility) -> Result<Self, CommandError> {
        let (start, end) = match args.remaining() {
            0 => (0, None),
            // Valkey's form. Redis refuses it, and a program for 7.0 may rely on that.
            1 if mode.is_eight() => (args.next_i64().map_err(|_| CommandError::Syntax)?, None),
            2 | 3 => (args.next_i64()?, Some(args.next_i64()?)),
            _ => return Err(CommandError::Syntax),
        };
        let unit = Unit::Byte;
        let mut range = Self { start, end, unit };
        if mode.is_eight() || !range.is_reversed() {
            range.unit = Unit::read(&mut args)?;
        }
        Ok(range)
    }

    /// Reads the range of BITPOS.
    fn read_to_find(mut args: Args<'_>, mode: Compatibility) -> Result<Self, CommandError> {
        if args.remaining() > 3 {
            return Err(CommandError::Syntax);
        }
        let start = if args.is_done() { 0 } else { args.next_i64()? };
        let end = (!args.is_done()).then(|| args.next_i64()).transpose();
        let unit = Unit::read(&mut args);
        if mode.is_eight() && unit.is_err() {
            return Err(CommandError::Syntax);
        }
        let (end, unit) = (end?, unit?);
        Ok(Self { start, end, unit })
    }

    /// Whether both ends are negative and in the wrong order. BITCOUNT then counts nothing, even if
    /// both are clamped to the first byte.
    fn is_reversed(self) -> bool {
        self.start < 0 && self.end.is_some_and(|end| self.start > end)
    }

    fn bits(self, bytes: &[u8]) -> RangeInclusive<u64> {
        let end = self.end.unwrap_or(-1);
        self.unit.bits_between(self.start, end, bytes.len())
    }
}

/// Reads the range with `read` and looks the string up, in the order of the compatibility mode.
fn string_and_range<'a>(
    context: &ReadContext<'a>,
    key: Key<'_>,
    args: Args<'_>,
    read: fn(Args<'_>, Compatibility) -> Result<Range, CommandError>,
) -> Result<Option<(StringRef<'a>, Range)>, CommandError> {
    let mode = context.keyspace.compatibility();
    match read(args, mode) {
        Err(error) if mode.is_eight() => Err(error),
        range => context.string(key)?.map(|it| Ok((it, range?))).transpose(),
    }
}

fn bitcount(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let Some((string, range)) = string_and_range(context, key, *args, Range::read_to_count)? else {
        reply.integer(0);
        return Ok(());
    };
    let mut text = IntegerText::default();
    let bytes = string.bytes(&mut text);
    let count = if args.is_done() {
        bits::count(bytes)
    } else if range.is_reversed() {
        0
    } else {
        bits::count_between(bytes, &range.bits(bytes))
    };
    reply.integer(count.cast_signed());
    Ok(())
}

fn bitpos(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let bit = match args.next_i64()? {
        0 => false,
        1 => true,
        _ => return Err(CommandError::BitNeitherOneNorZero),
    };
    let Some((string, given)) = string_and_range(context, key, *args, Range::read_to_find)? else {
        // A missing key counts as an infinite run of zeros.
        reply.integer(if bit { -1 } else { 0 });
        return Ok(());
    };
    let mut text = IntegerText::default();
    let bytes = string.bytes(&mut text);
    let range = given.bits(bytes);
    let found = bits::position(bytes, &range, bit).map(u64::cast_signed);
    // Without an explicit end, the string counts as padded with zeros.
    let behind =
        (!bit && given.end.is_none() && !range.is_empty()).then(|| range.end().cast_signed() + 1);
    reply.integer(found.or(behind).unwrap_or(-1));
    Ok(())
}

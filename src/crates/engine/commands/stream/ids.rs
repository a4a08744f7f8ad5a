//! Parses stream ids: complete ids, ids without a sequence number, and range bounds.

use holdfast_formats::rdb::StreamId;
use holdfast_resp::Reply;

use crate::command::Argument;
use crate::error::CommandError;

/// How `IDS count id ...` is documented.
pub(super) const COUNTED: Argument = Argument::block(
    "ids",
    &[
        Argument::integer("numids"),
        Argument::string("id").multiple(),
    ],
)
.token("IDS");

/// The maximum length of an id in bytes, as in Redis.
const TEXT_BYTES_MAX: usize = 127;

/// A parsed id whose sequence number may be missing.
struct Halves {
    ms: u64,
    sequence: Sequence,
}

enum Sequence {
    Missing,
    /// `*`
    Next,
    Given(u64),
}

fn halves(text: &[u8]) -> Option<Halves> {
    if text.len() > TEXT_BYTES_MAX {
        return None;
    }
    let Some(dash) = text.iter().position(|&byte| byte == b'-') else {
        return Some(Halves {
            ms: parse_u64(text)?,
            sequence: Sequence::Missing,
        });
    };
    let sequence = match text.get(dash + 1..)? {
        b"*" => Sequence::Next,
        digits => Sequence::Given(parse_u64(digits)?),
    };
    Some(Halves {
        ms: parse_u64(text.get(..dash)?)?,
        sequence,
    })
}

/// Parses a number as Redis does: as a strict decimal, or else like C's `strtoull`, which allows
/// leading whitespace, a sign and leading zeros.
fn parse_u64(text: &[u8]) -> Option<u64> {
    if let Some(number) = crate::number::parse_i64(text) {
        return u64::try_from(number).ok();
    }
    let blanks = text
        .iter()
        .take_while(|byte| byte.is_ascii_whitespace() || **byte == 0x0b);
    let text = text.get(blanks.count()..)?;
    let (is_negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let number: u64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(if is_negative {
        number.wrapping_neg()
    } else {
        number
    })
}

/// Parses an id. `sequence` is the default sequence number.
pub(crate) fn parse(text: &[u8], sequence: u64) -> Result<StreamId, CommandError> {
    let halves = halves(text).ok_or(CommandError::InvalidStreamId)?;
    let sequence = match halves.sequence {
        Sequence::Missing => sequence,
        Sequence::Given(sequence) => sequence,
        Sequence::Next => return Err(CommandError::InvalidStreamId),
    };
    Ok(StreamId {
        ms: halves.ms,
        sequence,
    })
}

/// Parses ids whose sequence numbers default to 0.
pub(super) fn parse_all(texts: &[&[u8]]) -> Result<Vec<StreamId>, CommandError> {
    texts.iter().map(|text| parse(text, 0)).collect()
}

/// The id of an entry that is to be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AddedId {
    /// `*`: generated from the clock.
    Made,
    /// `ms-*`: the next sequence number in this millisecond.
    In(u64),
    /// An explicit id.
    Given(StreamId),
}

impl AddedId {
    pub(super) fn parse(text: &[u8]) -> Result<Self, CommandError> {
        if text == b"*" {
            return Ok(Self::Made);
        }
        let halves = halves(text).ok_or(CommandError::InvalidStreamId)?;
        let sequence = match halves.sequence {
            Sequence::Missing => 0,
            Sequence::Given(sequence) => sequence,
            Sequence::Next => return Ok(Self::In(halves.ms)),
        };
        Ok(Self::Given(StreamId {
            ms: halves.ms,
            sequence,
        }))
    }
}

/// Parses the start of a range into an inclusive bound.
pub(super) fn parse_start(text: &[u8]) -> Result<StreamId, CommandError> {
    match text {
        [b'(', rest @ ..] if !rest.is_empty() => {
            parse(rest, 0)?.next().ok_or(CommandError::IntervalStart)
        }
        text => parse_or_edge(text, 0),
    }
}

/// Parses the end of a range into an inclusive bound.
pub(super) fn parse_end(text: &[u8]) -> Result<StreamId, CommandError> {
    match text {
        [b'(', rest @ ..] if !rest.is_empty() => parse(rest, u64::MAX)?
            .previous()
            .ok_or(CommandError::IntervalEnd),
        text => parse_or_edge(text, u64::MAX),
    }
}

/// Parses an id, or `-` and `+` for the minimum and maximum ids.
pub(super) fn parse_or_edge(text: &[u8], sequence: u64) -> Result<StreamId, CommandError> {
    match text {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        text => parse(text, sequence),
    }
}

/// Writes an id.
pub(crate) fn write(reply: &mut Reply, id: StreamId) {
    reply.bulk(&id.text());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_redis_reads_them() {
        for (text, want) in [
            ("0", Some(0)),
            ("18446744073709551615", Some(u64::MAX)),
            ("18446744073709551616", None),
            ("007", Some(7)),
            (" 7", Some(7)),
            ("+7", Some(7)),
            ("-7", None),
            ("-07", Some(7u64.wrapping_neg())),
            ("7 ", None),
            ("", None),
            ("+", None),
        ] {
            assert_eq!(parse_u64(text.as_bytes()), want, "{text:?}");
        }
    }

    #[test]
    fn the_sequence_number_is_optional() {
        let id = |ms, sequence| Ok(StreamId { ms, sequence });
        let wrong = Err(CommandError::InvalidStreamId);
        for (text, want) in [
            ("5-3", id(5, 3)),
            ("5", id(5, 9)),
            ("5-*", wrong.clone()),
            ("-", wrong.clone()),
            ("+", wrong.clone()),
            ("", wrong.clone()),
            ("5-3-1", wrong),
        ] {
            assert_eq!(parse(text.as_bytes(), 9), want, "{text:?}");
        }
        assert_eq!(parse_start(b"(5"), id(5, 1));
        assert_eq!(parse_end(b"(5"), id(5, u64::MAX - 1));
        assert_eq!(parse_start(b"(+"), Err(CommandError::InvalidStreamId));
        assert_eq!(parse_end(b"(0-0"), Err(CommandError::IntervalEnd));
        assert_eq!(AddedId::parse(b"5-*"), Ok(AddedId::In(5)));
    }

    #[test]
    fn ids_are_written_as_they_are_displayed() {
        let powers = (0..20).map(|exponent| 10u64.pow(exponent));
        let edges = powers.chain([1 << 63]).flat_map(|it| [it - 1, it]);
        let parts: Vec<u64> = edges.chain([u64::MAX]).collect();
        for &ms in &parts {
            for &sequence in &parts {
                let id = StreamId { ms, sequence };
                assert_eq!(&id.text()[..], id.to_string().as_bytes());
            }
        }
    }
}

//! Decides whether an effect that was logged on the flushed state keeps its meaning on the old value.
//!
//! It does if its command declares that it accumulates, or under a condition that is listed here. The
//! log has resolved results, so a SET may stand for an INCRBYFLOAT or a SETNX, and an HSET for an
//! HINCRBYFLOAT.

use std::ops::RangeInclusive;

use holdfast_formats::parse_i64;

use crate::inputs::aof::command_names::accumulates;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Rule<'w> {
    /// It adds to whatever is there.
    Always,
    /// It sets or removes named elements. This read of them must give the same on both values.
    IfSameRead(Vec<&'w [u8]>),
    /// It takes elements by position or value, and must take the same from both values. Otherwise
    /// one job would be lost and another one done twice.
    IfSameReply,
    /// It sets this expiry time, which must not end the old value sooner. Clients often set a TTL only
    /// because a key is new.
    IfExpiresBy(i64),
    Never,
}

/// The rule for an effect on one key.
pub(super) fn rule<'w>(words: &[&'w [u8]]) -> Rule<'w> {
    let [name, key, arguments @ ..] = words else {
        return Rule::Never;
    };
    let read = |command: &'w [u8], elements: &[&'w [u8]], step| {
        let elements = elements.iter().copied().step_by(step);
        Rule::IfSameRead([command, key].into_iter().chain(elements).collect())
    };
    match (name.to_ascii_lowercase().as_slice(), arguments) {
        // The log has the length that a trim left, not the rule that the client gave.
        (b"xadd", [b"MAXLEN", ..]) => Rule::Never,
        _ if accumulates(name) => Rule::Always,
        (b"zadd", [option, _, _]) if option.eq_ignore_ascii_case(b"incr") => Rule::Always,
        (b"pexpireat", [time]) => parse_i64(time).map_or(Rule::Never, Rule::IfExpiresBy),
        (b"ltrim", [start, stop]) if is_length_limit(start, stop) => Rule::Always,
        (b"hset" | b"hmset" | b"hsetnx", _) => read(b"HMGET", arguments, 2),
        (b"hdel", _) => read(b"HMGET", arguments, 1),
        // Each member ends a pair, after any number of options.
        (b"zadd", [_, rest @ ..]) if arguments.len().is_multiple_of(2) => read(b"ZMSCORE", rest, 2),
        (b"zadd", [_, _, rest @ ..]) => read(b"ZMSCORE", rest, 2),
        (b"zrem", _) => read(b"ZMSCORE", arguments, 1),
        (b"lpop" | b"rpop" | b"lrem" | b"zpopmin" | b"zpopmax", _) => Rule::IfSameReply,
        _ => Rule::Never,
    }
}

/// A read that tells whether a key, or an element of it, exists.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Probe {
    name: &'static [u8],
    element: Option<Box<[u8]>>,
}

impl Probe {
    /// For each thing that an effect sets in its key. A stream id from the time `since_flush` is new.
    pub(super) fn all_of(words: &[&[u8]], since_flush: &RangeInclusive<i64>) -> Vec<Self> {
        let [name, _, arguments @ ..] = words else {
            return Vec::new();
        };
        let is_chosen = |id: &[u8]| {
            let time_ms = id.split(|byte| *byte == b'-').next().and_then(parse_i64);
            time_ms.is_some_and(|it| !since_flush.contains(&it))
        };
        let after = |keyword: &[u8], skipped: usize| {
            let at = arguments
                .iter()
                .position(|word| word.eq_ignore_ascii_case(keyword));
            at.and_then(|at| arguments.get(at + 1 + skipped..))
                .unwrap_or_default()
        };
        let (name, elements, step): (&[u8], _, _) =
            match (name.to_ascii_lowercase().as_slice(), arguments) {
                (b"set" | b"msetnx", _) | (b"json.set", [b"$" | b".", ..]) => {
                    return vec![Self {
                        name: b"EXISTS",
                        element: None,
                    }];
                }
                (b"json.set", [_, ..]) => (b"JSON.TYPE", &arguments[..1], 1),
                (b"xadd", [b"MAXLEN", _, _, id, ..] | [id, ..]) if is_chosen(id) => {
                    (b"XRANGE", std::slice::from_ref(id), 1)
                }
                (b"sadd", _) => (b"SISMEMBER", arguments, 1),
                (b"saddex", _) => (b"SISMEMBER", after(b"members", 1), 1),
                (b"hset" | b"hmset" | b"hsetnx", _) => (b"HEXISTS", arguments, 2),
                (b"hsetex", _) => (b"HEXISTS", after(b"fields", 1), 2),
                (b"zadd", [_, _, ..]) if rule(words) != Rule::Always => {
                    (b"ZSCORE", &arguments[1 + arguments.len() % 2..], 2)
                }
                (b"setbit", _) => (b"GETBIT", arguments, 2),
                (b"bf.add" | b"bf.madd", _) => (b"BF.EXISTS", arguments, 1),
                (b"bf.insert", _) => (b"BF.EXISTS", after(b"items", 0), 1),
                _ => return Vec::new(),
            };
        let probe = |element: &&[u8]| Self {
            name,
            element: Some((*element).into()),
        };
        elements.iter().step_by(step).map(probe).collect()
    }

    pub(super) fn command<'p>(&'p self, key: &'p [u8]) -> Vec<&'p [u8]> {
        [self.name, key]
            .into_iter()
            .chain(self.element.as_deref())
            .chain(self.element.as_deref().filter(|_| self.name == b"XRANGE"))
            .collect()
    }

    pub(super) fn means_absent(reply: &[u8]) -> bool {
        matches!(reply, b":0\r\n" | b"$-1\r\n" | b"*0\r\n")
    }
}

/// Whether an effect that has run twice leaves the same value as one run.
pub(super) fn is_idempotent(name: &[u8]) -> bool {
    matches!(
        name.to_ascii_lowercase().as_slice(),
        b"sadd" | b"setbit" | b"pfadd" | b"pexpireat" | b"persist"
    )
}

/// Whether an effect changes only the consumer groups of a stream.
pub(super) fn is_of_consumer(name: &[u8]) -> bool {
    matches!(
        name.to_ascii_lowercase().as_slice(),
        b"xgroup" | b"xclaim" | b"xack" | b"xnack"
    )
}

/// Whether LTRIM keeps a number of elements at one end, as opposed to dropping a number.
fn is_length_limit(start: &[u8], stop: &[u8]) -> bool {
    matches!(
        (parse_i64(start), parse_i64(stop)),
        (Some(0), Some(0..)) | (Some(..0), Some(-1))
    )
}

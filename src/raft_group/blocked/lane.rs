//! [`Lane`]: which blocked commands compete for the same data.

use std::sync::Arc;

use holdfast_engine::number::parse_i64;

/// What a blocked command waits for at a key. The commands of one lane compete: when the first
/// finds nothing, neither would those behind it, so a write costs no more than the commands that it
/// serves.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Each command has a condition of its own, like XREAD with its id.
    Independent,
    /// An element of a list.
    List,
    /// A member of a sorted set.
    SortedSet,
    /// An entry that a consumer group has not delivered yet, or one that has been pending for the
    /// time given with CLAIM.
    Group {
        name: Arc<[u8]>,
        claim_idle_ms: Option<i64>,
    },
}

impl Lane {
    /// The lane of a command that has blocked.
    pub(crate) fn of(command: &[&[u8]]) -> Self {
        let Some((name, arguments)) = command.split_first() else {
            return Self::Independent;
        };
        match name.to_ascii_lowercase().as_slice() {
            b"blpop" | b"brpop" | b"brpoplpush" | b"blmove" | b"blmpop" => Self::List,
            // With EXACTLY, it may wait while the list has enough for those behind it.
            b"blmovem"
                if arguments
                    .get(5)
                    .is_none_or(|it| it.eq_ignore_ascii_case(b"count")) =>
            {
                Self::List
            }
            b"bzpopmin" | b"bzpopmax" | b"bzmpop" | b"bzmove" => Self::SortedSet,
            b"xreadgroup" => Self::of_group_read(arguments),
            _ => Self::Independent,
        }
    }

    /// Options come in any order, and a group or consumer may be named like one.
    fn of_group_read(mut arguments: &[&[u8]]) -> Self {
        let (mut group, mut claim_idle_ms) = (&b""[..], None);
        while let [option, rest @ ..] = arguments {
            arguments = match (option.to_ascii_lowercase().as_slice(), rest) {
                (b"streams", _) => break,
                (b"claim", [idle_ms, rest @ ..]) => {
                    claim_idle_ms = parse_i64(idle_ms);
                    rest
                }
                (b"group", [name, _consumer, rest @ ..]) => {
                    group = name;
                    rest
                }
                (b"count" | b"block", [_value, rest @ ..]) => rest,
                _ => rest,
            };
        }
        Self::Group {
            name: group.into(),
            claim_idle_ms,
        }
    }

    /// Whether a command that finds nothing shows that the rest of the lane would not either.
    pub(crate) const fn is_competing(&self) -> bool {
        !matches!(self, Self::Independent)
    }

    /// Whether the key's deletion ends the wait. XREADGROUP reports that its group is gone.
    pub(crate) const fn wakes_on_removal(&self) -> bool {
        matches!(self, Self::Group { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lane(line: &str) -> Lane {
        Lane::of(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    #[test]
    fn consumers_compete_within_their_group_whatever_it_is_called() {
        let group = |name: &str, claim_idle_ms| Lane::Group {
            name: name.as_bytes().into(),
            claim_idle_ms,
        };
        assert_eq!(
            lane("XREADGROUP GROUP g c BLOCK 0 STREAMS s >"),
            group("g", None)
        );
        assert_eq!(
            lane("xreadgroup block 0 noack group claim streams streams claim >"),
            group("claim", None)
        );
        assert_eq!(
            lane("XREADGROUP GROUP g c BLOCK 0 CLAIM 5 STREAMS s >"),
            group("g", Some(5))
        );
        assert_eq!(lane("XREAD BLOCK 0 STREAMS s $"), Lane::Independent);
    }
}

//! Limits the output of short commands that can produce an unbounded result from little data: SORT
//! with patterns, random picks with repetition, and any command that can name one value many times.
//! They hit the limit before they change anything.

use std::collections::BTreeMap;

use holdfast_resp::Reply;

use crate::error::CommandError;
use crate::keyspace::Keyspace;

/// The size of the smallest reply element, an empty string.
const ELEMENT_BYTES_MIN: usize = b"$0\r\n\r\n".len();

/// After this many random picks, nearly all others are at least as large as the smallest of them.
const SAMPLED_COUNT: usize = 64;

/// What is left of `holdfast-command-output-max`. Every method fails once that is used up.
#[derive(Debug)]
pub(super) struct OutputBudget {
    left_bytes: usize,
}

impl OutputBudget {
    /// A full budget.
    pub(super) const fn of(keyspace: &Keyspace) -> Self {
        Self {
            left_bytes: keyspace.output_bytes_max,
        }
    }

    /// Lets `write` add to the reply `count` times. A count that is far too large is refused early.
    pub(super) fn repeat(
        mut self,
        count: usize,
        reply: &mut Reply,
        mut write: impl FnMut(&mut Reply),
    ) -> Result<(), CommandError> {
        if count > self.left_bytes / ELEMENT_BYTES_MIN {
            return Err(CommandError::OutputTooLarge);
        }
        let mut smallest = usize::MAX;
        for written in 1..=count {
            let before = reply.len();
            write(reply);
            self.spend(reply.len() - before)?;
            smallest = smallest.min(reply.len() - before);
            if written == SAMPLED_COUNT
                && (count - written).saturating_mul(smallest) / 2 > self.left_bytes
            {
                return Err(CommandError::OutputTooLarge);
            }
            if reply.has_overflowed() {
                // The reply is discarded, and dropped strings would never use up the budget.
                break;
            }
        }
        Ok(())
    }

    /// Charges for a retained item and its vector element, which is larger than the item's framing
    /// in an effect.
    pub(super) fn keep(&mut self, item: Option<Vec<u8>>) -> Result<Option<Vec<u8>>, CommandError> {
        self.spend(size_of_val(&item) + item.as_ref().map_or(0, Vec::len))?;
        Ok(item)
    }

    pub(super) fn spend(&mut self, bytes: usize) -> Result<(), CommandError> {
        let left_bytes = self.left_bytes.checked_sub(bytes);
        self.left_bytes = left_bytes.ok_or(CommandError::OutputTooLarge)?;
        Ok(())
    }
}

/// Refuses a reply that repeats large values beyond the limit, as soon as the size of each is known.
#[derive(Debug)]
pub(super) struct Repeats<'n, N> {
    names: &'n [N],
    /// Values up to this size fit even if every name is a repeat.
    harmless_bytes: usize,
    /// How often each name is repeated, and its largest size so far. It is filled at the first larger value.
    seen: BTreeMap<&'n N, (usize, usize)>,
    budget: OutputBudget,
}

impl<'n, N: Ord> Repeats<'n, N> {
    /// For a command that replies with a value for each of these names.
    pub(super) fn among(keyspace: &Keyspace, names: &'n [N]) -> Self {
        Self {
            names,
            harmless_bytes: keyspace.output_bytes_max / names.len().max(1),
            seen: BTreeMap::new(),
            budget: OutputBudget::of(keyspace),
        }
    }

    /// Charges for all repeats of a name whose value has this size.
    #[inline]
    pub(super) fn note(&mut self, name: &N, bytes: usize) -> Result<(), CommandError> {
        match bytes <= self.harmless_bytes {
            true => Ok(()),
            false => self.note_large(name, bytes),
        }
    }

    #[cold]
    fn note_large(&mut self, name: &N, bytes: usize) -> Result<(), CommandError> {
        if self.seen.is_empty() {
            for name in self.names {
                self.seen
                    .entry(name)
                    .and_modify(|it| it.0 += 1)
                    .or_default();
            }
        }
        let (count, charged) = self.seen.get_mut(name).expect("it is one of the names");
        let more = bytes.saturating_sub(*charged);
        *charged += more;
        self.budget.spend(more.saturating_mul(*count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::testing::Harness;

    #[test]
    fn repeats_are_refused_before_they_are_written() {
        let mut harness = Harness::new();
        harness.keyspace.output_bytes_max = 1 << 20;
        let names = ["a"; 10_000];
        assert_eq!(
            Repeats::among(&harness.keyspace, &names).note(&"a", 100),
            Ok(())
        );
        let noted = Repeats::among(&harness.keyspace, &names).note(&"a", 200);
        assert_eq!(noted, Err(CommandError::OutputTooLarge));

        let mut reply = Reply::default();
        let drawn = OutputBudget::of(&harness.keyspace)
            .repeat(100_000, &mut reply, |it| it.bulk(&[0; 100]));
        assert_eq!(drawn, Err(CommandError::OutputTooLarge));
        assert!(reply.len() < 10_000, "{}", reply.len());
    }

    #[test]
    fn output_over_the_limit_is_refused_and_changes_nothing() {
        let mut harness = Harness::new();
        harness.keyspace.output_bytes_max = 1000;
        for line in [
            "SADD s V",
            "HSET h f V",
            "ZADD z 1 V",
            "SET w_1 V",
            "RPUSH l 1 1 1",
            "RPUSH wide V V V",
            "JSON.SET j $ '{\"V\":1}'",
            "XADD x 1 f V",
            "XGROUP CREATE x g 0",
            "XREADGROUP GROUP g c STREAMS x >",
            "TS.CREATE t LABELS a 1 l V",
        ] {
            harness.run(&line.replace('V', &"v".repeat(400)));
        }
        for (fits, too_large) in [
            (
                "SRANDMEMBER none -4000000000000",
                "SRANDMEMBER s -4000000000000",
            ),
            ("SRANDMEMBER s -2", "SRANDMEMBER s -3"),
            ("HRANDFIELD h -3", "HRANDFIELD h -3 WITHVALUES"),
            ("ZRANDMEMBER z -2", "ZRANDMEMBER z -3"),
            ("SORT_RO l GET w_* LIMIT 0 2", "SORT_RO l GET w_*"),
            ("SORT l GET # STORE d", "SORT l GET w_* STORE d"),
            ("MGET w_1 w_1 w_1 none", "MGET w_1 w_1 w_1 w_1"),
            ("HMGET h f f f none", "HMGET h f f f f"),
            ("HGETEX h FIELDS 3 f f f", "HGETEX h EX 9 FIELDS 4 f f f f"),
            ("JSON.MGET j j $", "JSON.MGET j j j j $"),
            ("XREAD STREAMS x x 0 0", "XREAD STREAMS x x x x 0 0 0 0"),
            ("XCLAIM x g c 0 1 1 1 1 JUSTID", "XCLAIM x g c 0 1 1 1-0 01"),
            (
                "XREADGROUP GROUP g c STREAMS x 0",
                "XREADGROUP GROUP g c STREAMS x x x x 0 0 0 0",
            ),
            (
                "TS.MGET SELECTED_LABELS l l FILTER a=1",
                "TS.MGET SELECTED_LABELS l l l l FILTER a=1",
            ),
            (
                "TS.MRANGE - + SELECTED_LABELS l l FILTER a=1",
                "TS.MRANGE - + SELECTED_LABELS l l l l FILTER a=1",
            ),
            ("SORT l ALPHA", "SORT l BY w_* ALPHA"),
            ("SORT wide ALPHA", "SORT wide ALPHA STORE d"),
        ] {
            harness.run(fits);
            assert_eq!(harness.outcome.error, None, "{fits}");
            harness.expect(&[(too_large, &format!("-{}", CommandError::OutputTooLarge))]);
            assert_eq!(harness.logged, "", "{too_large}");
        }
    }
}

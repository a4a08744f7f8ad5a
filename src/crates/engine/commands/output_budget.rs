//! Limits the output of short commands that can produce an unbounded result from little data: SORT
//! with patterns, and random picks with repetition. They hit the limit before they change anything.

use holdfast_resp::Reply;

use crate::error::CommandError;
use crate::keyspace::Keyspace;

/// The size of the smallest reply element, an empty string.
const ELEMENT_BYTES_MIN: usize = b"$0\r\n\r\n".len();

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

    /// Lets `write` add to the reply `count` times. A count that cannot fit is refused at once.
    pub(super) fn repeat(
        mut self,
        count: usize,
        reply: &mut Reply,
        mut write: impl FnMut(&mut Reply),
    ) -> Result<(), CommandError> {
        if count > self.left_bytes / ELEMENT_BYTES_MIN {
            return Err(CommandError::OutputTooLarge);
        }
        for _ in 0..count {
            let before = reply.len();
            write(reply);
            self.spend(reply.len() - before)?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::testing::Harness;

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

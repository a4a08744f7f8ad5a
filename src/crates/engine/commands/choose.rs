//! Random choices for SRANDMEMBER, SPOP, HRANDFIELD and ZRANDMEMBER.

use crate::error::CommandError;

/// How many elements a client asks for: distinct ones, or with repetition when negative.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// Up to this many distinct elements.
    Distinct(usize),
    /// Exactly this many elements, sampled with replacement.
    Draws(usize),
}

impl Wanted {
    /// Interprets a `count` argument.
    ///
    /// # Errors
    /// Fails if the magnitude exceeds `i64::MAX / 2`. `i64::MIN` has a separate error.
    pub(crate) fn from_count(count: i64) -> Result<Self, CommandError> {
        if count == i64::MIN {
            return Err(CommandError::BeyondRange);
        }
        let magnitude =
            usize::try_from(count.unsigned_abs()).map_err(|_| CommandError::OutOfRange)?;
        if count.unsigned_abs() > i64::MAX.unsigned_abs() / 2 {
            return Err(CommandError::OutOfRange);
        }
        Ok(if count < 0 {
            Self::Draws(magnitude)
        } else {
            Self::Distinct(magnitude)
        })
    }
}

/// Samples up to `count` items uniformly without replacement, in random order.
pub(crate) fn distinct<T>(
    mut items: Vec<T>,
    count: usize,
    random: &mut dyn FnMut() -> u64,
) -> Vec<T> {
    let count = count.min(items.len());
    for at in 0..count {
        let left = (items.len() - at) as u64;
        let other = at + usize::try_from(random() % left).unwrap_or(0);
        items.swap(at, other);
    }
    items.truncate(count);
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_item_is_chosen_about_as_often() {
        let mut state = 1_u64;
        let mut random = || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state
        };
        let mut counts = [0; 10];
        for _ in 0..10_000 {
            let chosen = distinct((0..10).collect(), 3, &mut random);
            assert_eq!(chosen.len(), 3);
            for item in chosen {
                counts[item] += 1;
            }
        }
        assert!(
            counts.iter().all(|count| (2_700..3_300).contains(count)),
            "{counts:?}"
        );
    }

    #[test]
    fn counts_beyond_half_the_range_are_refused() {
        assert_eq!(Wanted::from_count(-3), Ok(Wanted::Draws(3)));
        assert_eq!(Wanted::from_count(i64::MIN), Err(CommandError::BeyondRange));
        assert_eq!(Wanted::from_count(i64::MAX), Err(CommandError::OutOfRange));
    }
}

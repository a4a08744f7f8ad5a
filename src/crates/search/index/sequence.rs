//! The words of one document in a TEXT field, as the numbers of their terms. Phrases and scores are
//! computed from it.

use crate::error::SearchError;
use crate::limits::Budget;

/// The bit that is set in the number of a stopword.
pub(super) const STOPWORD: u32 = 1 << 31;
/// Stands between the strings of a JSON array, so that no phrase spans two. No term has this number.
pub(super) const GAP: u32 = STOPWORD - 1;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Sequence {
    numbers: Box<[u32]>,
    /// Its length without the stopwords.
    pub(crate) scored_len: usize,
}

impl Sequence {
    pub(super) fn new(numbers: Vec<u32>) -> Self {
        let scored = numbers.iter().filter(|&&it| !is_stopword(it));
        Self {
            scored_len: scored.skip_while(|&&it| it == GAP).count(),
            numbers: numbers.into(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }

    pub(crate) fn count(&self, word: u32) -> usize {
        self.numbers.iter().filter(|&&it| it == word).count()
    }

    /// Whether it has all of these words in order, with only stopwords between them.
    pub(crate) fn has_phrase(
        &self,
        phrase: &[u32],
        budget: &mut Budget,
    ) -> Result<bool, SearchError> {
        budget.spend(4 + self.len() / 4)?;
        let mut starts = self.numbers.iter();
        while starts.any(|&it| it == phrase[0]) {
            let mut rest = starts.clone();
            let is_match = phrase[1..]
                .iter()
                .all(|word| rest.find(|&it| it == word || !is_stopword(*it)) == Some(word));
            budget.spend((starts.len() - rest.len()) / 4)?;
            if is_match {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

pub(super) const fn is_stopword(number: u32) -> bool {
    number & STOPWORD != 0
}

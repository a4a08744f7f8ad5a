//! A command's arguments in one reusable buffer, and the formatting of numbers as arguments.

use holdfast_engine::options::Compatibility;
use holdfast_resp::{DecimalText, DoubleText};

/// The capacity that `clear` keeps.
const KEPT_BYTES_MAX: usize = 1 << 16;
const KEPT_WORDS_MAX: usize = 1 << 10;
/// A double holds every integer up to this one.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// A command's arguments, stored back to back.
#[derive(Debug, Default)]
pub struct Argv {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Argv {
    /// Removes all arguments.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        self.bytes.shrink_to(KEPT_BYTES_MAX);
        self.ends.shrink_to(KEPT_WORDS_MAX);
    }

    /// Adds an argument.
    pub fn push(&mut self, word: &[u8]) {
        self.bytes.extend_from_slice(word);
        self.ends.push(self.bytes.len());
    }

    /// Adds an argument, unless all of them together would exceed `bytes_max`.
    pub(crate) fn try_push(&mut self, word: &[u8], bytes_max: usize) -> bool {
        let fits = self.bytes.len().saturating_add(word.len()) <= bytes_max;
        if fits {
            self.push(word);
        }
        fits
    }

    /// The number of arguments.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether there are no arguments.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The arguments, in order.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut from = 0;
        self.ends.iter().map(move |&end| {
            let word = self.bytes.get(from..end).unwrap_or_default();
            from = end;
            word
        })
    }
}

/// Calls `push` with a number formatted as Redis 7 formats it for a command: as an integer up to
/// 2^53, otherwise with 17 significant digits.
pub fn number_text(number: f64, push: impl FnOnce(&[u8])) {
    let is_negative_zero = number == 0.0 && number.is_sign_negative();
    if number.abs() <= EXACT_MAX && number.trunc() == number && !is_negative_zero {
        push(DecimalText::new().format(number as i64));
    } else if number.is_nan() && number.is_sign_negative() {
        // C prints the sign of a NaN, and 0/0 is negative.
        push(b"-nan");
    } else {
        push(DoubleText::new().format(number));
    }
}

/// Calls `push` with a number as a command argument. It may become a key or a member, so mode 7
/// keeps the text of [`number_text`]. Mode 8 formats it like a score, without the sign of a zero.
pub(crate) fn number_argument(number: f64, mode: Compatibility, push: impl FnOnce(&[u8])) {
    if !mode.is_eight() || number.is_nan() {
        number_text(number, push);
    } else if number == 0.0 {
        push(b"0");
    } else if number.abs() <= EXACT_MAX && number.trunc() == number {
        push(DecimalText::new().format(number as i64));
    } else {
        push(DoubleText::new().shortest(number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(number: f64) -> String {
        let mut text = String::new();
        number_text(number, |bytes| {
            text = String::from_utf8_lossy(bytes).into_owned();
        });
        text
    }

    #[test]
    fn whole_numbers_have_no_point_and_others_have_17_digits() {
        assert_eq!(text(0.0), "0");
        assert_eq!(text(-0.0), "-0");
        assert_eq!(text(-12.0), "-12");
        assert_eq!(text(9_007_199_254_740_992.0), "9007199254740992");
        assert_eq!(text(1e17), "1e+17");
        assert_eq!(text(0.1), "0.10000000000000001");
        assert_eq!(text(-f64::NAN), "-nan");
        assert_eq!(text(f64::INFINITY), "inf");
    }

    #[test]
    fn arguments_round_trip() {
        let mut words = Argv::default();
        assert!(words.is_empty());
        for word in [&b"set"[..], b"", b"value"] {
            words.push(word);
        }
        assert_eq!(words.len(), 3);
        assert!(words.iter().eq([&b"set"[..], b"", b"value"]));
        words.clear();
        assert_eq!(words.iter().count(), 0);
    }
}

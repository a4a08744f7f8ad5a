//! Exact decimal numbers of any length: parsing, comparison, addition, means and printing. It
//! depends on nothing else in this crate.

use std::cmp::Ordering;
use std::fmt::{self, Write};
use std::num::NonZeroUsize;
use std::ops::Add;

use smallvec::SmallVec;

type Digits = SmallVec<u8, 16>;

/// An exact number. Each has one representation: there is no zero at either end of the digits, and
/// 0 is the default value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decimal {
    is_negative: bool,
    /// The least significant comes first.
    digits: Digits,
    /// The power of ten of that digit.
    exponent: isize,
}

impl Decimal {
    /// Parses text such as `-12.50` or `1e-8`. The exponent must fit in 16 bits.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok()?;
        let unsigned = text.trim_prefix(['+', '-']);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = whole.bytes().chain(fraction.bytes()).rev();
        let digits: Option<Digits> = digits
            .map(|it| it.is_ascii_digit().then(|| it - b'0'))
            .collect();
        let number = Self {
            is_negative: text.starts_with('-'),
            digits: digits.filter(|it| !it.is_empty())?,
            exponent: isize::from(exponent.parse::<i16>().ok()?) - fraction.len().cast_signed(),
        };
        Some(number.normalized())
    }

    /// The number of digits that it prints. Every operation is linear in that.
    pub(crate) fn width(&self) -> usize {
        self.end().max(1).abs_diff(self.exponent.min(0))
    }

    /// The number of its significant digits, which bounds the work of a comparison.
    pub(crate) fn digits_count(&self) -> usize {
        self.digits.len()
    }

    /// The quotient, rounded half to even to `precision` significant digits.
    pub(crate) fn divided(&self, divisor: NonZeroUsize, precision: usize) -> Self {
        if self.digits.is_empty() {
            return Self::default();
        }
        let (divisor, mut remainder) = (divisor.get() as u128, 0);
        let (mut digits, mut power) = (Digits::new(), self.end());
        while digits.len() <= precision {
            power -= 1;
            remainder = 10 * remainder + u128::from(self.digit(power));
            if remainder >= divisor || !digits.is_empty() {
                digits.insert(0, (remainder / divisor) as u8);
            }
            remainder %= divisor;
        }
        let dropped = digits.remove(0);
        let is_tie = dropped == 5 && remainder == 0 && power <= self.exponent;
        let rounds_up = dropped >= 5 && !(is_tie && digits[0].is_multiple_of(2));
        let with = |digits| {
            let number = Self {
                is_negative: self.is_negative,
                digits,
                exponent: power + 1,
            };
            number.normalized()
        };
        &with(digits) + &with(Digits::from(&[rounds_up.into()]))
    }

    /// The power of ten above its first digit.
    fn end(&self) -> isize {
        self.exponent + self.digits.len().cast_signed()
    }

    fn digit(&self, power: isize) -> u8 {
        let at = usize::try_from(power - self.exponent).ok();
        at.and_then(|it| self.digits.get(it)).map_or(0, |it| *it)
    }

    fn normalized(mut self) -> Self {
        let Some(last) = self.digits.iter().rposition(|&it| it != 0) else {
            return Self::default();
        };
        self.digits.truncate(last + 1);
        let zeros_count = self.digits.iter().take_while(|&&it| it == 0).count();
        self.digits.drain(..zeros_count);
        self.exponent += zeros_count.cast_signed();
        self
    }

    fn cmp_magnitude(&self, other: &Self) -> Ordering {
        let size = |it: &Self| (!it.digits.is_empty(), it.end());
        size(self)
            .cmp(&size(other))
            .then_with(|| self.digits.iter().rev().cmp(other.digits.iter().rev()))
    }
}

impl Add for &Decimal {
    type Output = Decimal;

    fn add(self, other: Self) -> Decimal {
        let (large, small) = match self.cmp_magnitude(other) {
            Ordering::Less => (other, self),
            _ => (self, other),
        };
        let sign = if large.is_negative == small.is_negative {
            1
        } else {
            -1
        };
        let (exponent, mut carry) = (large.exponent.min(small.exponent), 0);
        let digits = (exponent..=large.end()).map(|power| {
            let sum =
                large.digit(power).cast_signed() + sign * small.digit(power).cast_signed() + carry;
            carry = i8::div_euclid(sum, 10);
            i8::rem_euclid(sum, 10).cast_unsigned()
        });
        let sum = Decimal {
            is_negative: large.is_negative,
            digits: digits.collect(),
            exponent,
        };
        sum.normalized()
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.is_negative, other.is_negative) {
            (false, false) => self.cmp_magnitude(other),
            (true, true) => other.cmp_magnitude(self),
            (own, others) => others.cmp(&own),
        }
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Without an exponent. A precision pads the fraction with zeros, and never rounds it.
impl fmt::Display for Decimal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_negative {
            out.write_char('-')?;
        }
        let scale = out.precision().unwrap_or(0).cast_signed();
        for power in (self.exponent.min(-scale)..self.end().max(1)).rev() {
            if power == -1 {
                out.write_char('.')?;
            }
            out.write_char(char::from(b'0' + self.digit(power)))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn number(text: &str) -> Decimal {
        Decimal::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn sums_are_exact() {
        for (one, other, sum) in [
            ("0.1", ".2", "0.3"),
            ("+099.990", "1E-2", "100"),
            ("-5.", "5.00", "0"),
            ("-0", "-1e-3", "-0.001"),
            (
                "1e21",
                "-1e-21",
                "999999999999999999999.999999999999999999999",
            ),
        ] {
            assert_eq!((&number(one) + &number(other)).to_string(), sum);
        }
    }

    #[test]
    fn a_quotient_is_rounded_once_at_any_magnitude() {
        for (dividend, divisor, quotient) in [
            ("2e308", 2, "1e308"),
            ("1e-400", 8, "1.25e-401"),
            ("0", 3, "0"),
            ("-2", 3, "-0.667"),
            ("1", 7000, "0.000143"),
            ("9995", 1, "10000"),
            ("1225", 1, "1220"),
            ("2450.0001", 2, "1230"),
            ("3676", 3, "1230"),
        ] {
            let found = number(dividend).divided(NonZeroUsize::new(divisor).unwrap(), 3);
            assert_eq!(found, number(quotient), "{dividend} / {divisor}");
        }
    }

    #[test]
    fn other_text_is_refused() {
        for text in [
            "", ".", "-", "--1", "1,5", " 1", "1.2.3", "e1", "1e", "1e99999", "inf",
        ] {
            assert_eq!(Decimal::parse(text.as_bytes()), None, "{text}");
        }
    }

    fn integer() -> impl Strategy<Value = i128> {
        let digits = prop_oneof![-11..11_i64, any::<i64>()];
        (digits, 0..12_u32).prop_map(|(it, zeros)| i128::from(it) * 10_i128.pow(zeros))
    }

    proptest! {
        #[test]
        fn it_agrees_with_scaled_integers(one in integer(), other in integer(), scale in -30..9) {
            let [a, b, sum] = [one, other, one + other].map(|it| number(&format!("{it}e{scale}")));
            assert_eq!(&a + &b, sum);
            assert_eq!(a.cmp(&b), one.cmp(&other));
            assert_eq!(number(&a.to_string()), a);
        }
    }
}

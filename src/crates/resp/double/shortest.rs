//! The layout in which Redis 8 prints a double: short digits, with an exponent only where that saves
//! several zeros.

use std::fmt::Write as _;

use super::{Digits, DoubleText, Room, grisu, write_fixed};

/// Whole numbers up to this magnitude are printed with all of their digits.
const INTEGER_MAX: f64 = 4_611_686_018_427_387_904.0;
/// An integer is padded with up to this many trailing zeros before an exponent is used.
const ADDED_ZEROS_MAX: i32 = 7;
/// A number with at most this many fractional digits is printed without an exponent.
const FRACTION_DIGITS_MAX: i32 = 6;
/// A non-integer is also printed without an exponent if that would be at most this in magnitude.
const PLAIN_EXPONENT_MAX: u32 = 3;

impl DoubleText {
    /// Writes `value` as Redis 8 does, and returns its text: `0.1`, not `0.10000000000000001`.
    pub fn shortest(&mut self, value: f64) -> &[u8] {
        let is_small_integer = value.trunc() == value && value.abs() < 1e17;
        if is_small_integer || !value.is_finite() {
            return self.format(value);
        }
        self.0.len = 0;
        // The buffer fits any double, and writing to it cannot fail.
        if value.trunc() == value && value.abs() <= INTEGER_MAX {
            let _ = write!(self.0, "{value:.0}");
        } else {
            write_short(value, &mut self.0);
        }
        self.0.filled()
    }
}

fn write_short(value: f64, out: &mut Room) {
    let decimal = grisu::decimal(value.abs());
    let mut digits = Room::default();
    let _ = write!(digits, "{}", decimal.digits);
    let digits = Digits(digits);
    let exponent = decimal
        .exponent
        .saturating_add_unsigned(decimal.digits.ilog10());
    let is_plain = (-FRACTION_DIGITS_MAX..=ADDED_ZEROS_MAX).contains(&decimal.exponent)
        || (decimal.exponent < 0 && exponent.unsigned_abs() <= PLAIN_EXPONENT_MAX);
    if value.is_sign_negative() {
        out.push(b"-");
    }
    if is_plain {
        write_fixed(digits, exponent, out);
    } else {
        write_fixed(digits, 0, out);
        let _ = write!(out, "e{exponent:+}");
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn text_of(value: f64) -> String {
        String::from_utf8(DoubleText::new().shortest(value).to_vec()).expect("the text is ASCII")
    }

    /// Each text is what Redis 8.8 prints for the number that it denotes.
    #[test]
    fn output_matches_redis_8() {
        let texts = "0 -0 1 -17 0.1 0.5 -2.25 0.30000000000000004 0.00001 1e-7 1.23456e-4 \
            1.23456789e-7 2.682209014892578e-6 13.361389338970184 100000000000000000 \
            4611686018427387904 5e+18 9223372036854776000 1e+21 123456789012345690000000 \
            99999999999999990000000 1.5e+300 5e-324 1.7976931348623157e+308 inf -inf nan";
        for want in texts.split(' ') {
            assert_eq!(text_of(want.parse().expect("it is a number")), want);
        }
    }

    proptest! {
        #[test]
        fn doubles_round_trip(bits: u64, shift in 0..64) {
            for value in [f64::from_bits(bits), f64::from_bits(bits >> shift), bits as f64 / 1e15] {
                let text = text_of(value);
                let read: f64 = text.parse().expect("it is a number");
                prop_assert!(read.to_bits() == value.to_bits() || (read.is_nan() && value.is_nan()), "{}", text);
            }
        }
    }
}

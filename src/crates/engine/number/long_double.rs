//! The 80-bit floating point numbers (`long double` on x86) that Redis uses for INCRBYFLOAT and
//! HINCRBYFLOAT, so that 0.1 + 0.2 prints as 0.3 here too. Only the results are replicated.
//!
//! Invariant: the magnitude is `mantissa * 2^exponent`, and the mantissa's top bit is set unless
//! the number is zero or subnormal.

use std::cmp::Ordering;

use holdfast_resp::DecimalText;

use super::decimal::Natural;

/// Redis rejects numbers whose text has at least this many bytes.
const TEXT_BYTES_END: usize = 5 * 1024;
/// The exponent of the largest numbers, whose mantissa has 64 bits.
const EXPONENT_MAX: i64 = 16_383 - 63;
/// The exponent of the smallest numbers.
const EXPONENT_MIN: i64 = -16_382 - 63;
/// Decimal exponents of a larger magnitude overflow or underflow for any accepted mantissa.
const DECIMAL_EXPONENT_MAX: i64 = 20_000;
/// How many digits Redis prints after the point.
const FRACTION_DIGITS: u32 = 17;
/// So many decimal digits fit into 128 bits.
const SHORT_DIGITS_MAX: usize = 38;
/// A number of 128 bits, divided by this power of ten, keeps 64 bits and three more for rounding.
const SHORT_FRACTION_DIGITS_MAX: u32 = 18;

/// A number with a mantissa of 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LongDouble {
    is_negative: bool,
    magnitude: Magnitude,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Magnitude {
    Finite { mantissa: u64, exponent: i64 },
    Infinite,
}

impl LongDouble {
    /// Zero.
    pub const ZERO: Self = Self {
        is_negative: false,
        magnitude: Magnitude::Finite {
            mantissa: 0,
            exponent: 0,
        },
    };

    /// The largest finite number.
    pub(crate) const LARGEST: Self = Self {
        is_negative: false,
        magnitude: Magnitude::Finite {
            mantissa: u64::MAX,
            exponent: EXPONENT_MAX,
        },
    };

    /// Parses the whole text as C's `strtold` would. Accepts infinity. Rejects NaN, overflow and
    /// underflow to zero.
    pub fn parse(text: &[u8]) -> Option<Self> {
        if text.len() >= TEXT_BYTES_END {
            return None;
        }
        let (is_negative, unsigned) = match text {
            [b'-', rest @ ..] => (true, rest),
            [b'+', rest @ ..] => (false, rest),
            _ => (false, text),
        };
        let is_infinite = [&b"inf"[..], b"infinity"]
            .iter()
            .any(|word| unsigned.eq_ignore_ascii_case(word));
        let magnitude = if is_infinite {
            Some(Magnitude::Infinite)
        } else if let [b'0', b'x' | b'X', digits @ ..] = unsigned {
            parse_hexadecimal(digits)
        } else {
            parse_short_decimal(unsigned).or_else(|| parse_decimal(unsigned))
        };
        magnitude.map(|magnitude| Self {
            is_negative,
            magnitude,
        })
    }

    /// Whether the number is finite.
    pub fn is_finite(self) -> bool {
        self.magnitude != Magnitude::Infinite
    }

    /// The sum, or `None` where it is not a finite number.
    pub fn plus(self, other: Self) -> Option<Self> {
        let (Magnitude::Finite { .. }, Magnitude::Finite { .. }) =
            (self.magnitude, other.magnitude)
        else {
            return None;
        };
        let (large, small) = if self.exponent_and_mantissa() >= other.exponent_and_mantissa() {
            (self, other)
        } else {
            (other, self)
        };
        let (large_exponent, large_mantissa) = large.exponent_and_mantissa();
        let (small_exponent, small_mantissa) = small.exponent_and_mantissa();
        if small_mantissa == 0 {
            return Some(large.or_positive_zero());
        }
        // Keep enough guard bits for the whole smaller operand, or at least for rounding.
        let room = (large_exponent - small_exponent).min(62);
        let exponent = large_exponent - room;
        let aligned_large = u128::from(large_mantissa) << room;
        let aligned_small =
            shifted_right_sticky(u128::from(small_mantissa), exponent - small_exponent);
        let (is_negative, sum) = if large.is_negative == small.is_negative {
            (large.is_negative, aligned_large + aligned_small)
        } else if aligned_large >= aligned_small {
            (large.is_negative, aligned_large - aligned_small)
        } else {
            (small.is_negative, aligned_small - aligned_large)
        };
        let sum = Self {
            is_negative,
            magnitude: rounded(sum, exponent)?,
        };
        Some(sum.or_positive_zero())
    }

    /// The same number with the other sign.
    pub(crate) const fn negated(self) -> Self {
        Self {
            is_negative: !self.is_negative,
            ..self
        }
    }

    /// Compares by value, so both zeros are equal.
    pub(crate) fn order(self, other: Self) -> Ordering {
        let (one, two) = (self.or_positive_zero(), other.or_positive_zero());
        let by_magnitude = one
            .exponent_and_mantissa()
            .cmp(&two.exponent_and_mantissa());
        match (one.is_negative, two.is_negative) {
            (false, false) => by_magnitude,
            (true, true) => by_magnitude.reverse(),
            (false, true) => Ordering::Greater,
            (true, false) => Ordering::Less,
        }
    }

    fn or_positive_zero(self) -> Self {
        match self.magnitude {
            Magnitude::Finite { mantissa: 0, .. } => Self::ZERO,
            _ => self,
        }
    }

    /// A sort key that orders numbers by magnitude.
    const fn exponent_and_mantissa(self) -> (i64, u64) {
        match self.magnitude {
            Magnitude::Finite { mantissa: 0, .. } => (EXPONENT_MIN, 0),
            Magnitude::Finite { mantissa, exponent } => (exponent, mantissa),
            Magnitude::Infinite => (i64::MAX, 0),
        }
    }

    /// The text that Redis stores: up to 17 digits after the point, no zeros at the end.
    pub fn to_text(self) -> Vec<u8> {
        let mut text = match self.magnitude {
            Magnitude::Infinite => b"inf".to_vec(),
            Magnitude::Finite { mantissa, exponent } if exponent >= 0 => {
                let shift = usize::try_from(exponent).unwrap_or(0);
                let whole = Natural::from_u64(mantissa).shifted_left(shift);
                whole.to_text().into_bytes()
            }
            Magnitude::Finite { mantissa, exponent } => fixed(mantissa, exponent),
        };
        if self.is_negative && text != b"0" {
            text.insert(0, b'-');
        }
        text
    }
}

/// Formats a number with a negative binary exponent in fixed-point notation.
fn fixed(mantissa: u64, exponent: i64) -> Vec<u8> {
    let scale = 10u128.pow(FRACTION_DIGITS);
    // 64 bits times 57 bits: exact. The shift then rounds to the nearest, half to even.
    let scaled = u128::from(mantissa) * scale;
    let rounded = shifted_right_to_even(scaled, -exponent);
    // The leading 1 of `scale` keeps the fraction's leading zeros.
    let [whole, fraction] = [rounded / scale, scale + rounded % scale]
        .map(|part| i64::try_from(part).expect("a negative exponent leaves at most 63 bits"));
    let (mut whole_text, mut fraction_text) = (DecimalText::new(), DecimalText::new());
    let (whole, fraction) = (
        whole_text.format(whole),
        &fraction_text.format(fraction)[1..],
    );
    match fraction.iter().rposition(|&digit| digit != b'0') {
        None => whole.to_vec(),
        Some(last) => [whole, b".", &fraction[..=last]].concat(),
    }
}

fn shifted_right_sticky(value: u128, bits: i64) -> u128 {
    match bits {
        ..=0 => value,
        1..=127 => value >> bits | u128::from(value & ((1 << bits) - 1) != 0),
        _ => u128::from(value != 0),
    }
}

fn shifted_right_to_even(value: u128, bits: i64) -> u128 {
    match bits {
        ..=0 => value,
        1..=127 => {
            let (kept, rest, half) = (value >> bits, value & ((1 << bits) - 1), 1 << (bits - 1));
            let goes_up = rest > half || (rest == half && kept & 1 == 1);
            kept + u128::from(goes_up)
        }
        _ => 0,
    }
}

/// Rounds to a 64-bit mantissa. Returns `None` on overflow.
fn rounded(value: u128, exponent: i64) -> Option<Magnitude> {
    if value == 0 {
        return Some(LongDouble::ZERO.magnitude);
    }
    let width = i64::from(128 - value.leading_zeros());
    let surplus = (width - 64).max(EXPONENT_MIN - exponent);
    let (mut mantissa, mut exponent) = if surplus <= 0 {
        // Normalize by shifting left, as far as the minimum exponent allows.
        (value << -surplus, exponent + surplus)
    } else {
        (shifted_right_to_even(value, surplus), exponent + surplus)
    };
    if mantissa >> 64 != 0 {
        (mantissa, exponent) = (mantissa >> 1, exponent + 1);
    }
    let mantissa = u64::try_from(mantissa).ok()?;
    (exponent <= EXPONENT_MAX).then_some(Magnitude::Finite { mantissa, exponent })
}

/// Rejects a nonzero input that underflowed to zero.
fn not_lost(magnitude: Magnitude) -> Option<Magnitude> {
    (!matches!(magnitude, Magnitude::Finite { mantissa: 0, .. })).then_some(magnitude)
}

/// Returns the digits without the point, and the number of fractional digits.
fn split_digits(text: &[u8]) -> Option<(Vec<u8>, i64)> {
    let (whole, fraction) = match text.iter().position(|&byte| byte == b'.') {
        Some(at) => (&text[..at], &text[at + 1..]),
        None => (text, &[][..]),
    };
    let digits = [whole, fraction].concat();
    (!digits.is_empty()).then_some((digits, i64::try_from(fraction.len()).ok()?))
}

/// Splits off and parses the exponent. Clamping it to `i32` does not affect the result.
fn split_exponent(text: &[u8], letter: u8) -> Option<(&[u8], i64)> {
    let Some(at) = text
        .iter()
        .position(|byte| byte.eq_ignore_ascii_case(&letter))
    else {
        return Some((text, 0));
    };
    let exponent = std::str::from_utf8(&text[at + 1..]).ok()?;
    let digits = exponent.trim_prefix(['+', '-']);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let magnitude = digits
        .parse()
        .unwrap_or(i64::from(i32::MAX))
        .min(i64::from(i32::MAX));
    let exponent = if exponent.starts_with('-') {
        -magnitude
    } else {
        magnitude
    };
    Some((&text[..at], exponent))
}

/// Like [`parse_decimal`] in 128 bits, which suffice for what INCRBYFLOAT stores below 10^21. Returns
/// `None` for more digits, and for anything but digits and a point.
fn parse_short_decimal(text: &[u8]) -> Option<Magnitude> {
    let mut parts = text.splitn(2, |&byte| byte == b'.');
    let (whole, fraction) = (parts.next()?, parts.next().unwrap_or_default());
    let power = u32::try_from(fraction.len()).ok()?;
    let digits_count = whole.len() + fraction.len();
    if !(1..=SHORT_DIGITS_MAX).contains(&digits_count) || power > SHORT_FRACTION_DIGITS_MAX {
        return None;
    }
    let value = whole
        .iter()
        .chain(fraction)
        .try_fold(0u128, |value, &digit| {
            Some(value * 10 + u128::from(char::from(digit).to_digit(10)?))
        })?;
    if value == 0 {
        return Some(LongDouble::ZERO.magnitude);
    }
    let shift = value.leading_zeros();
    let (dividend, divisor) = (value << shift, u128::from(10u64.pow(power)));
    let sticky = u128::from(!dividend.is_multiple_of(divisor));
    rounded((dividend / divisor) | sticky, -i64::from(shift))
}

fn parse_decimal(text: &[u8]) -> Option<Magnitude> {
    let (mantissa, exponent) = split_exponent(text, b'e')?;
    let (digits, fraction_count) = split_digits(mantissa)?;
    let mut value = Natural::from_u64(0);
    for &digit in &digits {
        if !digit.is_ascii_digit() {
            return None;
        }
        value.multiply_add(10, u32::from(digit - b'0'));
    }
    if value.is_zero() {
        return Some(LongDouble::ZERO.magnitude);
    }
    let exponent = exponent - fraction_count;
    if exponent.abs() > DECIMAL_EXPONENT_MAX {
        return None;
    }
    let power = usize::try_from(exponent.unsigned_abs()).ok()?;
    let mut divisor = Natural::from_u64(1);
    if exponent >= 0 {
        value.multiply_power_of_ten(power);
    } else {
        divisor.multiply_power_of_ten(power);
    }
    // Scale an operand so that the quotient has more bits than the mantissa, for rounding.
    let shift = i64::try_from(divisor.bits()).ok()? + 80 - i64::try_from(value.bits()).ok()?;
    let distance = usize::try_from(shift.unsigned_abs()).ok()?;
    if shift >= 0 {
        value = value.shifted_left(distance);
    } else {
        divisor = divisor.shifted_left(distance);
    }
    rounded(value.quotient_and_sticky(&divisor), -shift - 1).and_then(not_lost)
}

fn parse_hexadecimal(text: &[u8]) -> Option<Magnitude> {
    let (mantissa, exponent) = split_exponent(text, b'p')?;
    let (digits, fraction_count) = split_digits(mantissa)?;
    let (mut value, mut exponent) = (0u128, exponent - 4 * fraction_count);
    for &digit in &digits {
        let digit = char::from(digit).to_digit(16)?;
        if value >> 120 == 0 {
            value = value << 4 | u128::from(digit);
        } else {
            value |= u128::from(digit != 0);
            exponent += 4;
        }
    }
    let is_zero = value == 0;
    let magnitude = rounded(value, exponent)?;
    if is_zero {
        Some(magnitude)
    } else {
        not_lost(magnitude)
    }
}

#[cfg(test)]
mod tests;

//! Exact amounts. Nothing here rounds.

use std::fmt;

use smallvec::SmallVec;

/// The most decimals of an asset.
pub const DECIMALS_MAX: u8 = 18;
/// The most digits before the point of an amount in a call.
const WHOLE_DIGITS_MAX: usize = 19;
/// The largest balance, in an asset's smallest unit: 38 digits.
pub(crate) const UNITS_MAX: i128 = 10_i128.pow(38) - 1;

/// An amount as a call gives it, before its asset is known. 10 and 10.00 are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Amount(pub(crate) i128);

impl Amount {
    /// No money.
    pub const ZERO: Self = Self(0);

    /// Parses decimal text without a sign. It may have an exponent, as in `4.3E-7`.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut halves = text.splitn(2, |&byte| byte == b'e' || byte == b'E');
        let (digits, exponent) = (halves.next()?, halves.next());
        let whole = digits.split(|&byte| byte == b'.').next()?;
        if whole.len() > WHOLE_DIGITS_MAX || text.starts_with(b"-") {
            return None;
        }
        let money = Money::parse(digits)?;
        let plain = Self(money.units * unit_of(money.decimals));
        match exponent {
            None => Some(plain),
            Some(text) => plain.shifted(str::from_utf8(text).ok()?.parse().ok()?),
        }
    }

    /// `None` if a digit would be lost, or the result is too large.
    fn shifted(self, exponent: i8) -> Option<Self> {
        let factor = 10_i128.checked_pow(exponent.unsigned_abs().into())?;
        let number = match exponent {
            0.. => self.0.checked_mul(factor)?,
            _ => Some(self.0 / factor).filter(|it| it * factor == self.0)?,
        };
        (number <= UNITS_MAX / 10).then_some(Self(number))
    }

    /// `None` for a number that no payment can have.
    pub(crate) fn stored(number: i128) -> Option<Self> {
        (1..=UNITS_MAX / 10)
            .contains(&number)
            .then_some(Self(number))
    }

    /// The inverse of [`Self::in_units`]. `None` if it is negative or too large.
    pub(crate) fn of(money: Money) -> Option<Self> {
        let number = money.units.checked_mul(unit_of(money.decimals))?;
        (0..=UNITS_MAX / 10)
            .contains(&number)
            .then_some(Self(number))
    }

    /// In the smallest unit of an asset. `None` if it has more decimals than that.
    pub(crate) fn in_units(self, decimals: u8) -> Option<i128> {
        let unit = unit_of(decimals);
        let units = self.0 / unit;
        (units * unit == self.0).then_some(units)
    }
}

fn unit_of(decimals: u8) -> i128 {
    10_i64.pow(u32::from(DECIMALS_MAX - decimals)).into()
}

/// An amount of an asset, as replies and the journal show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Money {
    /// In the asset's smallest unit.
    pub units: i128,
    /// The asset's decimals, at most 18.
    pub decimals: u8,
}

impl Money {
    /// Parses text such as `-12.50`, whose decimals are taken as the asset's.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let digits = text.trim_prefix(b"-");
        let mut halves = digits.splitn(2, |&byte| byte == b'.');
        let (whole, fraction) = (halves.next()?, halves.next());
        if whole.is_empty() || fraction.is_some_and(<[u8]>::is_empty) {
            return None;
        }
        let fraction = fraction.unwrap_or_default();
        let units = whole.iter().chain(fraction).try_fold(0_i128, |sum, byte| {
            let digit = char::from(*byte).to_digit(10)?;
            (sum <= UNITS_MAX / 10).then(|| sum * 10 + i128::from(digit))
        })?;
        Some(Self {
            units: if digits.len() < text.len() {
                -units
            } else {
                units
            },
            decimals: u8::try_from(fraction.len())
                .ok()
                .filter(|&it| it <= DECIMALS_MAX)?,
        })
    }

    /// With all decimals of its asset.
    #[must_use]
    pub fn text(self) -> SmallVec<u8, 48> {
        let (mut text, mut rest) = (SmallVec::new(), self.units.unsigned_abs());
        let decimals = usize::from(self.decimals);
        while rest > 0 || text.len() <= decimals {
            if decimals > 0 && text.len() == decimals {
                text.push(b'.');
            }
            text.push(b'0' + (rest % 10) as u8);
            rest /= 10;
        }
        if self.units < 0 {
            text.push(b'-');
        }
        text.reverse();
        text
    }
}

impl fmt::Display for Money {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        String::from_utf8_lossy(&self.text()).fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_amount_is_exact_decimal_text() {
        let units = |text: &str| Amount::parse(text.as_bytes()).map(|it| it.in_units(2));
        for (text, wanted) in [("10", 1000), ("10.000", 1000), ("007.5", 750), ("0", 0)] {
            assert_eq!(units(text), Some(Some(wanted)), "{text}");
        }
        for (text, wanted) in [
            ("1e2", 10_000),
            ("1E+2", 10_000),
            ("4.3E-1", 43),
            ("0E-8", 0),
        ] {
            assert_eq!(units(text), Some(Some(wanted)), "{text}");
        }
        for text in [
            "1e", "e1", "1e19", "1e-19", "1e1.5", "1e1e1", "1e99", "1e999",
        ] {
            assert_eq!(units(text), None, "{text}");
        }
        assert_eq!(units("1E-3"), Some(None));
        assert_eq!(units("0.001"), Some(None));
        let largest = format!("{}.{}", "9".repeat(19), "9".repeat(18));
        assert_eq!(units(&largest), Some(None));
        let (longer, finer) = (format!("9{largest}"), format!("{largest}9"));
        for text in [
            "", "-1", "+1", "1,00", " 1", ".5", "5.", "1.2.3", "٣", &longer, &finer,
        ] {
            assert_eq!(units(text), None, "{text}");
        }
    }

    #[test]
    fn money_shows_all_decimals_of_its_asset() {
        for (units, decimals, text) in [
            (0, 2, "0.00"),
            (-5, 2, "-0.05"),
            (0, 0, "0"),
            (120, 1, "12.0"),
        ] {
            assert_eq!(Money { units, decimals }.to_string(), text);
        }
    }

    proptest! {
        #[test]
        fn money_survives_its_text(units in -UNITS_MAX..=UNITS_MAX, shift in 0..127, decimals in 0..=DECIMALS_MAX) {
            let money = Money { units: units >> shift, decimals };
            prop_assert_eq!(Money::parse(&money.text()), Some(money));
        }
    }
}

//! The value date of a payment.

use std::fmt;

/// A day of the Gregorian calendar, in the years 1 to 9999.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Date(u32);

impl Date {
    /// Parses `yyyy-mm-dd`.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let &[a, b, c, d, b'-', e, f, b'-', g, h] = text else {
            return None;
        };
        let add = |sum: u32, byte: u8| Some(sum * 10 + char::from(byte).to_digit(10)?);
        Self::of_number([a, b, c, d, e, f, g, h].into_iter().try_fold(0, add)?)
    }

    /// Its year, month and day.
    #[must_use]
    pub const fn parts(self) -> (u32, u32, u32) {
        (self.0 / 10_000, self.0 / 100 % 100, self.0 % 100)
    }

    /// Its eight digits.
    pub(crate) const fn number(self) -> u32 {
        self.0
    }

    pub(crate) fn of_number(number: u32) -> Option<Self> {
        let (year, month, day) = Self(number).parts();
        let days_count = match month {
            2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
            2 => 28,
            4 | 6 | 9 | 11 => 30,
            1..=12 => 31,
            _ => 0,
        };
        ((1..=9999).contains(&year) && (1..=days_count).contains(&day)).then_some(Self(number))
    }
}

impl fmt::Display for Date {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (year, month, day) = self.parts();
        write!(formatter, "{year:04}-{month:02}-{day:02}")
    }
}

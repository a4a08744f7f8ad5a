//! The value date of a payment.

use std::fmt;

const DAY_MS: i64 = 86_400_000;
/// How far the easternmost time zone is ahead of UTC.
const ZONE_MS_MAX: i64 = 14 * 3_600_000;

/// A day of the Gregorian calendar, in the years 1 to 9999.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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

    /// When it ends in the first time zone, in Unix milliseconds.
    pub(crate) fn first_end_ms(self) -> i64 {
        const DAYS_BEFORE_1970: i64 = 719_468;
        // Years begin in March here, so that a leap day comes last.
        let (year, month, day) = self.parts();
        let (year, month) = (year - u32::from(month < 3), (month + 9) % 12);
        let leap_days = year / 4 - year / 100 + year / 400;
        let days = 365 * year + leap_days + (153 * month + 2) / 5 + day;
        (i64::from(days) - DAYS_BEFORE_1970) * DAY_MS - ZONE_MS_MAX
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_day_ends_a_day_after_the_one_before() {
        let days = (19_700_101..=24_001_231).filter_map(Date::of_number);
        for (day, count) in days.zip(1..) {
            assert_eq!(day.first_end_ms(), count * DAY_MS - ZONE_MS_MAX, "{day}");
        }
    }
}

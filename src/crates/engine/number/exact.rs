//! Numbers that are never rounded. [`Decimal`] does the arithmetic.

use holdfast_search::Decimal;

use super::parse_f64;
use crate::error::{AmountError, CommandError};

/// Enough for any 256-bit integer. Followers repeat each addition, so this is part of the log's format.
const AMOUNT_DIGITS_MAX: usize = 80;
/// Every double is a decimal number with at most this many digits after the point.
const DOUBLE_SCALE_MAX: usize = 1074;

/// A decimal number that remembers how many digits follow its point.
#[derive(Debug)]
pub(crate) struct Amount {
    number: Decimal,
    scale: usize,
}

impl Amount {
    /// Parses the argument of a command that will be logged as it is.
    pub(crate) fn increment(text: &[u8]) -> Result<Self, CommandError> {
        Ok(Self::parse(text).ok_or(AmountError::Increment)?)
    }

    /// The sum with a stored value, at the larger of the two scales. A missing value counts as zero.
    pub(crate) fn added_to(&self, value: Option<&[u8]>) -> Result<Vec<u8>, AmountError> {
        let value = Self::parse(value.unwrap_or(b"0")).ok_or(AmountError::Value)?;
        let scale = self.scale.max(value.scale);
        let sum = format!("{:.scale$}", &self.number + &value.number).into_bytes();
        is_short(&sum).then_some(sum).ok_or(AmountError::TooLong)
    }

    fn parse(text: &[u8]) -> Option<Self> {
        if !is_short(text) || text.iter().any(u8::is_ascii_alphabetic) {
            return None;
        }
        Some(Self {
            number: Decimal::parse(text)?,
            scale: text.iter().rev().position(|it| *it == b'.').unwrap_or(0),
        })
    }
}

fn is_short(text: &[u8]) -> bool {
    text.len() <= AMOUNT_DIGITS_MAX + "-.".len()
        && text.iter().filter(|it| it.is_ascii_digit()).count() <= AMOUNT_DIGITS_MAX
}

/// A number in any form that Redis reads, ordered by its exact value.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Exact(Extended);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Extended {
    NegativeInfinity,
    Finite(Decimal),
    Infinity,
}

impl Exact {
    /// A hexadecimal number with a point or an exponent stands for a double.
    pub fn parse(text: &[u8]) -> Option<Self> {
        if let Some(number) = Decimal::parse(text) {
            return Some(Self(Extended::Finite(number)));
        }
        Some(Self(match parse_f64(text)? {
            f64::NEG_INFINITY => Extended::NegativeInfinity,
            f64::INFINITY => Extended::Infinity,
            double => {
                Extended::Finite(hexadecimal_integer(text).or_else(|| {
                    Decimal::parse(format!("{double:.DOUBLE_SCALE_MAX$}").as_bytes())
                })?)
            }
        }))
    }
}

fn hexadecimal_integer(text: &[u8]) -> Option<Decimal> {
    let (start, digits) = std::str::from_utf8(text).ok()?.split_once(['x', 'X'])?;
    let mut digits = digits.trim_start_matches('0').chars();
    digits.try_fold(Decimal::default(), |number, digit| {
        // `start` has the sign.
        let digit = Decimal::parse(format!("{start}{}", digit.to_digit(16)?).as_bytes())?;
        Some(&(0..4).fold(number, |it, _| &it + &it) + &digit)
    })
}

#[cfg(test)]
mod tests {
    use crate::commands::testing::Harness;

    #[test]
    fn a_sum_is_exact_or_changes_nothing() {
        let (nines, fraction) = ("9".repeat(80), format!("-0.{}", "1".repeat(79)));
        let mut harness = Harness::new();
        for (value, amount, sum) in [
            ("100.50", "-0.5", Some("100.00")),
            ("100000000000000000000", "-3", Some("99999999999999999997")),
            ("-0.10", "+.1", Some("0.00")),
            ("007", "3.", Some("10")),
            (&nines, "0", Some(&*nines)),
            ("0", &fraction, Some(&*fraction)),
            (&nines, "1", None),
            (&nines, "0.0", None),
            ("1e2", "1", None),
            ("1", "1E0", None),
            ("1", "1,5", None),
        ] {
            harness.run(&format!("SET k {value} EX 9"));
            harness.run(&format!("HSETEX h EX 9 FIELDS 1 f {value}"));
            for (add, get) in [
                ("INCRBYDECIMAL k", "GET k"),
                ("HINCRBYDECIMAL h f", "HGET h f"),
            ] {
                let line = format!("{add} {amount}");
                let reply = harness.run(&line);
                assert_eq!(reply.split('|').nth(1), sum, "{line}");
                assert_eq!(harness.logged, sum.map_or("", |_| &line));
                assert_eq!(harness.run(get).split('|').nth(1), sum.or(Some(value)));
            }
            assert_eq!(harness.run("TTL k"), ":9");
            assert_eq!(harness.run("HTTL h FIELDS 1 f"), "*1|:9");
        }
    }
}

//! Says how the times of a command line were understood, and declares a period of stream entries.
//!
//! Each time is repeated on standard error, in UTC and in local time.

use chrono::{DateTime, Local, NaiveDate, TimeZone as _};
use clap::{ArgMatches, Args};
use holdfast_formats::rdb::StreamId;

use crate::base::clock::{local_text, utc_text};
use crate::base::error::DoctorError;
use crate::inputs::journal::line::parse_id;
use crate::ops::restore::parse_moment;

/// The id and the name of each flag that takes a time, and its unit in milliseconds.
const TIME_FLAGS: [(&str, &str, i64); 6] = [
    ("at", "--at", 1),
    ("since", "--since", 1),
    ("after", "--after", 1),
    ("until", "--until", 1),
    ("until_second", "--until", 1000),
    ("to_time", "--to-time", 1),
];

/// A line for each time on the command line.
pub(super) fn explain(matches: &ArgMatches) -> Vec<String> {
    if let Some((_, matches)) = matches.subcommand() {
        return explain(matches);
    }
    let lines = TIME_FLAGS.iter().filter_map(|(id, flag, unit_ms)| {
        matches.try_get_raw(id).ok()??.next()?;
        let time_ms = match matches.try_get_one::<StreamId>(id) {
            // With a sequence number, it names an entry.
            Ok(bound) => bound
                .filter(|it| it.sequence == u64::MAX)?
                .ms
                .try_into()
                .ok()?,
            Err(_) => matches.get_one::<i64>(id)?.saturating_mul(*unit_ms),
        };
        explain_one(flag, time_ms)
    });
    lines.collect()
}

fn explain_one(flag: &str, time_ms: i64) -> Option<String> {
    let time = DateTime::from_timestamp_millis(time_ms)?.naive_utc();
    let mut line = format!("time: {flag} is {}", utc_text(time_ms));
    if Local.offset_from_utc_datetime(&time).local_minus_utc() != 0 {
        line += &format!(", or {} in local time", local_text(time_ms));
    }
    Some(line)
}

/// Which entries of a stream are wanted.
#[derive(Args, Debug)]
pub(super) struct Period {
    /// Start after this entry or time. Write a stream id, Unix milliseconds, "10m ago",
    /// 2026-11-25T04:30:00+01:00 or 2026-11-25T03:30:00Z. A time needs its offset
    #[arg(long, value_name = "ID|TIME", value_parser = bound)]
    after: Option<StreamId>,
    /// End with this entry or time. It has the forms of --after, and a time covers its whole millisecond
    #[arg(long, value_name = "ID|TIME", value_parser = bound)]
    until: Option<StreamId>,
}

impl Period {
    /// The id before the period, and its last id.
    pub(super) fn ids(&self) -> Result<(StreamId, StreamId), DoctorError> {
        let after = self.after.unwrap_or(StreamId::MIN);
        let until = self.until.unwrap_or(StreamId::MAX);
        match after > until {
            true => Err(DoctorError::Usage("--after is above --until".to_owned())),
            false => Ok((after, until)),
        }
    }
}

/// The last id that a bound covers, so that equal bounds split a stream without an overlap.
fn bound(text: &str) -> Result<StreamId, String> {
    let text = text.trim();
    let whole = |ms| StreamId {
        ms,
        sequence: u64::MAX,
    };
    if let Some(id) = text
        .parse()
        .ok()
        .map(whole)
        .or_else(|| parse_id(text.as_bytes()))
    {
        return match looks_like_time(text) {
            true => Err(format!(
                "this may be a time or a stream id, which counts milliseconds since 1970; \
                 write a time as in 2026-11-25T00:00:00Z, or the id as 0{text}"
            )),
            false => Ok(id),
        };
    }
    let time_ms = parse_moment(text)
        .map_err(|why| format!("{why}; a stream id such as 1798000000123-0 works too"))?;
    Ok(whole(time_ms.unsigned_abs()))
}

/// Whether a valid id may be meant as a year, as a month, as a date without hyphens or as Unix seconds.
fn looks_like_time(id: &str) -> bool {
    let is_date = |text: &str, format| NaiveDate::parse_from_str(text, format).is_ok();
    match id.len() {
        4 => id.starts_with("20") && is_date(&format!("{id}-01-01"), "%Y-%m-%d"),
        7 => is_date(&format!("{id}-01"), "%Y-%m-%d"),
        8 => id.starts_with("20") && is_date(id, "%Y%m%d"),
        10 => !id.starts_with('0') && id.bytes().all(|byte| byte.is_ascii_digit()),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_covers_an_id_or_a_whole_millisecond() {
        let midnight = Some((1_700_006_400_000, u64::MAX));
        for (text, want) in [
            ("1700006400000-2", Some((1_700_006_400_000, 2))),
            ("7", Some((7, u64::MAX))),
            ("1700006400000", midnight),
            ("2023-11-15", None),
            ("2023-11-15 00:00:00", None),
            ("2023-11", None),
            ("02023-11", Some((2023, 11))),
            (" 2023-11-15 00:00:00Z\r\n", midnight),
            ("2023-11-15T01:00:00+01:00", midnight),
            ("2023-02-30", None),
            ("01/02/2023", None),
            ("1969-12-31T00:00Z", None),
            ("", None),
        ] {
            let found = bound(text).ok().map(|id| (id.ms, id.sequence));
            assert_eq!(found, want, "{text}");
        }
    }

    #[test]
    fn ids_that_resemble_times_are_noticed() {
        let texts = [
            "2023",
            "2023-11",
            "20231115",
            "1700006400",
            "1700006400000",
            "12345-0",
            "7",
        ];
        assert_eq!(
            texts.map(looks_like_time),
            [true, true, true, true, false, false, false]
        );
    }
}

//! Says how the times of a command line were understood, and declares a period of stream entries or of value dates.
//!
//! Each time is repeated on standard error, in UTC and in local time.

use chrono::{DateTime, Local, NaiveDate, TimeZone as _};
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, ValueEnum};
use holdfast_formats::rdb::StreamId;
use jiff::civil::Date;
use jiff::tz::{Offset, TimeZone};

use crate::base::clock::{local_text, utc_text};
use crate::base::error::DoctorError;
use crate::inputs::journal::line::parse_id;
use crate::ops::ledger::days::{Days, day_of, parse_day, parse_zone};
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

const REVERSED: &str = "--after is above --until";

/// A line for each time on the command line.
pub(super) fn explain(matches: &ArgMatches) -> Vec<String> {
    if let Some((_, matches)) = matches.subcommand() {
        return explain(matches);
    }
    let lines = TIME_FLAGS.iter().filter_map(|(id, flag, unit_ms)| {
        matches.try_get_raw(id).ok()??.next()?;
        let time_ms = match matches.try_get_one::<Bound>(id) {
            Ok(bound) => bound?.time_ms()?.try_into().ok()?,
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
    #[arg(long, value_name = "ID|TIME", value_parser = Bound::parse)]
    pub(super) after: Option<Bound>,
    /// End with this entry or time. It has the forms of --after, and a time covers its whole millisecond
    #[arg(long, value_name = "ID|TIME", value_parser = Bound::parse)]
    pub(super) until: Option<Bound>,
}

impl Period {
    /// The id before the period, and its last id.
    pub(super) fn ids(&self) -> Result<(StreamId, StreamId), DoctorError> {
        let after = self.after.as_ref().map_or(StreamId::MIN, Bound::id);
        let until = self.until.as_ref().map_or(StreamId::MAX, Bound::id);
        match after > until {
            true => Err(DoctorError::Usage(REVERSED.to_owned())),
            false => Ok((after, until)),
        }
    }
}

/// An end of a period: an entry, a time, or a day.
#[derive(Clone, Debug)]
pub(super) struct Bound {
    text: String,
    /// For a day, why it is no time.
    id: Result<StreamId, String>,
}

impl Bound {
    fn parse(text: &str) -> Result<Self, String> {
        Self::new(text, bound(text))
    }

    /// Takes no entry.
    pub(super) fn parse_time(text: &str) -> Result<Self, String> {
        Self::new(text, parse_moment(text).map(|ms| whole(ms.unsigned_abs())))
    }

    fn new(text: &str, id: Result<StreamId, String>) -> Result<Self, String> {
        let text = text.trim().to_owned();
        match id {
            Err(why) if parse_day(&text).is_err() => Err(why),
            id => Ok(Self { text, id }),
        }
    }

    pub(super) fn id(&self) -> StreamId {
        self.id_or_exit("")
    }

    /// Only `--by date` takes a day, which its parser cannot see. So this ends the program as the parser would.
    fn id_or_exit(&self, advice: &str) -> StreamId {
        self.id.clone().unwrap_or_else(|why| {
            let message = format!("invalid value '{}': {why}{advice}\n", self.text);
            clap::Error::raw(ErrorKind::ValueValidation, message).exit()
        })
    }

    /// With a sequence number, it names an entry.
    fn time_ms(&self) -> Option<u64> {
        let id = self.id.as_ref().ok()?;
        (id.sequence == u64::MAX).then_some(id.ms)
    }

    fn offset(&self) -> Option<TimeZone> {
        let seconds = DateTime::parse_from_rfc3339(&self.text)
            .ok()?
            .offset()
            .local_minus_utc();
        Offset::from_seconds(seconds).ok().map(TimeZone::fixed)
    }

    /// A time in the last second of a day stands for that day.
    fn day(&self, zone: &TimeZone) -> Result<Date, DoctorError> {
        let days = self
            .time_ms()
            .map(|ms| [ms, ms.saturating_add(1000)].map(|it| day_of(it, zone)));
        let ended = days.and_then(|[day, next]| (day < next).then_some(day));
        ended.or(parse_day(&self.text).ok()).ok_or_else(|| {
            DoctorError::Usage(format!(
                "{} is not the end of a day in the report's zone; with --by date, give a day such as 2026-12-31, and --zone",
                self.text
            ))
        })
    }
}

/// What places a ledger's entry in a period.
#[derive(Args, Debug)]
pub(super) struct Dating {
    /// What places an entry in the period. With `date`, its ends are days, such as 2026-12-31
    #[arg(long, value_enum, default_value = "time")]
    by: By,
    /// The time zone of the days, such as Europe/Berlin [default: the offset of a time, or UTC]
    #[arg(long, value_parser = parse_zone)]
    zone: Option<TimeZone>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum By {
    /// When it was booked
    Time,
    /// Its value date
    Date,
}

impl Dating {
    /// `None` if the period goes by time.
    pub(super) fn days(
        &self,
        after: Option<&Bound>,
        until: Option<&Bound>,
    ) -> Result<Option<Days>, DoctorError> {
        if self.by == By::Time {
            for bound in after.into_iter().chain(until) {
                bound.id_or_exit("; to go by value dates, add --by date");
            }
            let usage = DoctorError::Usage("--zone needs --by date".to_owned());
            return self.zone.is_none().ok_or(usage).map(|()| None);
        }
        let zone = self.zone.clone().or_else(|| until.or(after)?.offset());
        let zone = zone.unwrap_or(TimeZone::UTC);
        let [after, through] =
            [after, until].map(|bound| bound.map(|it| it.day(&zone)).transpose());
        let (after, through) = (after?, through?);
        match through.is_some() && after > through {
            true => Err(DoctorError::Usage(REVERSED.to_owned())),
            false => Ok(Some(Days {
                zone,
                after,
                through,
            })),
        }
    }
}

/// The id that stands for a millisecond.
const fn whole(ms: u64) -> StreamId {
    let sequence = u64::MAX;
    StreamId { ms, sequence }
}

/// The last id that a bound covers, so that equal bounds split a stream without an overlap.
fn bound(text: &str) -> Result<StreamId, String> {
    let text = text.trim();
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

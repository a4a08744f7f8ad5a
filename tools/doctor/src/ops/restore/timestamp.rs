//! Parses a point in time: Unix seconds, Unix milliseconds as reports print them, a date and time,
//! or a time span before now.
//!
//! A time without an offset is refused on every machine, because its writer may be in another zone.

use chrono::{FixedOffset, Local, NaiveDate, NaiveDateTime, NaiveTime, SecondsFormat};

use crate::base::clock::now_ms;
use crate::base::duration;

const MS_PER_SECOND: i64 = 1000;
/// Integers from this value up are milliseconds. It is in the year 5138 as seconds, and in 1973 as
/// milliseconds.
const MS_MIN: i64 = 100_000_000_000;

const EXPECTED: &str = "expected a time such as \"10m ago\", 2026-11-25T03:30:00Z or \
                        2026-11-25T04:30:00+01:00, or Unix seconds";

/// Reads `1764027000`, `1764027000123`, `1764027000.250`, `2026-11-25T03:30:00Z`, `2026-11-25 04:30+01:00`, `1h 10m ago`
/// or `now`, as Unix milliseconds.
///
/// # Errors
/// It is none of these.
pub fn parse(text: &str) -> Result<i64, String> {
    let text = text.trim();
    parse_at(text, now_ms()).ok_or_else(|| advice(text).unwrap_or_else(|| EXPECTED.to_owned()))
}

/// What is wrong with an age, or the spellings to choose from for a day or a time without an offset.
fn advice(text: &str) -> Option<String> {
    if let Some(age) = age_in(text) {
        return duration::parse(age)
            .err()
            .map(|why| format!("{why}; {EXPECTED}"));
    }
    if let Some(day) = day(text) {
        let (first, last) = (
            day.and_time(NaiveTime::MIN),
            day.and_hms_milli_opt(23, 59, 59, 999)?,
        );
        return Some(format!(
            "a date is a whole day; for its start write {}, and for its end {}",
            spellings(first),
            spellings(last)
        ));
    }
    if let Ok(time) = NaiveDateTime::parse_from_str(text, "%d %b %Y %H:%M:%S%.f") {
        return Some(format!(
            "Redis's log has local time without an offset; write {}",
            spellings(time)
        ));
    }
    let text = text.to_ascii_uppercase();
    let (time, _) = date_and_zone(&text).filter(|(_, zone)| zone.is_empty())?;
    Some(format!(
        "this time has no offset; write {}",
        spellings(time)
    ))
}

fn spellings(time: NaiveDateTime) -> String {
    let utc = time.and_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true);
    match time.and_local_timezone(Local).earliest() {
        Some(local) if local.naive_utc() != time => {
            format!(
                "{} (this machine's time zone) or {utc} (UTC)",
                local.to_rfc3339()
            )
        }
        _ => format!("{utc} (UTC), or that with your offset, such as +01:00, for the Z"),
    }
}

/// A bare date. Without hyphens, it would otherwise pass for a second in 1970.
fn day(text: &str) -> Option<NaiveDate> {
    let is_compact = text.len() == 8 && text.starts_with("20") && number(text).is_some();
    NaiveDate::parse_from_str(text, if is_compact { "%Y%m%d" } else { "%Y-%m-%d" }).ok()
}

fn parse_at(text: &str, now_ms: i64) -> Option<i64> {
    let ms = number(text).filter(|number| *number >= MS_MIN);
    ms.or_else(|| seconds(text))
        .or_else(|| date(&text.to_ascii_uppercase()))
        .or_else(|| now_ms.checked_sub(age_ms(text)?))
        .filter(|ms| *ms >= 0 && day(text).is_none())
}

/// Parses Unix seconds with up to three decimals into milliseconds.
fn seconds(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if fraction.len() > 3 {
        return None;
    }
    let ms = number(&format!("{fraction:0<3}"))?;
    number(whole)?.checked_mul(MS_PER_SECOND)?.checked_add(ms)
}

fn number(digits: &str) -> Option<i64> {
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().ok())?
}

fn age_ms(text: &str) -> Option<i64> {
    if text.eq_ignore_ascii_case("now") {
        return Some(0);
    }
    duration::parse(age_in(text)?)
        .ok()?
        .as_millis()
        .try_into()
        .ok()
}

/// The text before `ago`.
fn age_in(text: &str) -> Option<&str> {
    let (age, word) = text.split_at_checked(text.len().checked_sub("ago".len())?)?;
    word.eq_ignore_ascii_case("ago").then(|| age.trim_end())
}

fn date(text: &str) -> Option<i64> {
    let (time, zone) = date_and_zone(text)?;
    let moment = time.and_local_timezone(offset(zone)?);
    Some(moment.single()?.timestamp_millis())
}

fn date_and_zone(text: &str) -> Option<(NaiveDateTime, &str)> {
    let (day, rest) = NaiveDate::parse_and_remainder(text, "%Y-%m-%d").ok()?;
    let clock = rest.strip_prefix(['T', ' '])?;
    let read = |format| NaiveTime::parse_and_remainder(clock, format).ok();
    let (time, zone) = read("%H:%M:%S%.f").or_else(|| read("%H:%M"))?;
    Some((day.and_time(time), zone.trim()))
}

fn offset(zone: &str) -> Option<FixedOffset> {
    // chrono ignores whatever follows an offset.
    match (zone, zone.replacen(':', "", 1).len()) {
        ("Z" | "UTC", _) => FixedOffset::east_opt(0),
        (_, 3) => format!("{zone}:00").parse().ok(),
        (_, 5) => zone.parse().ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::parse_at;

    /// 2026-11-25T03:30:00Z.
    const NOW_MS: i64 = 1_795_577_400_000;

    #[test]
    fn times_are_read_in_each_form() {
        for (text, want) in [
            ("0", 0),
            ("1764027000", 1_764_027_000_000),
            ("1764027000.25", 1_764_027_000_250),
            ("1764027000250", 1_764_027_000_250),
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T12:00Z", 951_825_600_000),
            ("2024-12-31 23:59:59.999Z", 1_735_689_599_999),
            ("2026-11-25T03:30:00Z", NOW_MS),
            ("2026-11-25t03:30:00.123456789z", NOW_MS + 123),
            ("2026-11-25 03:30:00 UTC", NOW_MS),
            ("2026-11-25T04:30:00+01:00", NOW_MS),
            ("2026-11-25 09:00 +0530", NOW_MS),
            ("2026-11-24 19:30:00-08", NOW_MS),
            ("now", NOW_MS),
            ("10m ago", NOW_MS - 600_000),
            ("10 Minutes ago", NOW_MS - 600_000),
            ("1 Month AGO", NOW_MS - 2_630_016_000),
            ("1h 30m ago", NOW_MS - 5_400_000),
            ("2d ago", NOW_MS - 172_800_000),
            ("250ms ago", NOW_MS - 250),
        ] {
            assert_eq!(parse_at(text, NOW_MS), Some(want), "{text}");
        }
    }

    #[test]
    fn invalid_times_are_rejected() {
        for text in [
            "",
            "-5",
            "1.2345",
            "yesterday",
            "2026-11-25",
            "20261125",
            "2026-11-25 03:30",
            "2026-11-25T03:30:00.250",
            "10m",
            "10 ago",
            "1M ago",
            "1H 30M AGO",
            "1 30m ago",
            "ago",
            "100years ago",
            "2026-02-29T00:00:00Z",
            "2026-13-01T00:00:00Z",
            "2026-11-25T24:00:00Z",
            "2026-11-25T03:30:61Z",
            "2026-11-25T03:30:00 CET",
            "2026-11-25T03:30:00+25:00",
            "2026-11-25T03:30:00+01:00 tomorrow",
        ] {
            assert_eq!(parse_at(text, NOW_MS), None, "{text}");
        }
    }
}

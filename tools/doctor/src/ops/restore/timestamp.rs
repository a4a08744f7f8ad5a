//! Parses a point in time: Unix seconds, Unix milliseconds as reports print them, or a UTC date and
//! time.

const MS_PER_SECOND: i64 = 1000;
const SECONDS_PER_DAY: i64 = 86_400;
const MONTHS: i64 = 12;
/// Days before each month of a year that begins in March.
const DAYS_BEFORE_MONTH: [i64; 12] = [0, 31, 61, 92, 122, 153, 184, 214, 245, 275, 306, 337];

/// Whole numbers from here on are milliseconds: seconds of the year 5138, or milliseconds of 1973.
const MS_MIN: i64 = 100_000_000_000;

/// Reads `1764027000`, `1764027000123`, `1764027000.250`, `2026-11-25T03:30:00Z` or `2026-11-25 03:30:00.250`: Unix milliseconds.
///
/// # Errors
/// It is none of these.
pub fn parse(text: &str) -> Result<i64, String> {
    let wrong = || "expected Unix seconds, or a UTC time such as 2026-11-25T03:30:00Z".to_owned();
    let ms = number(text).filter(|number| *number >= MS_MIN);
    ms.or_else(|| seconds(text))
        .or_else(|| date(text))
        .ok_or_else(wrong)
}

/// Digits, perhaps with a fraction of up to three.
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

fn date(text: &str) -> Option<i64> {
    let text = text.strip_suffix('Z').unwrap_or(text);
    let (day, time) = text.split_once(['T', ' '])?;
    let mut parts = day.split('-').map(number);
    let (year, month, day) = (parts.next()??, parts.next()??, parts.next()??);
    let mut clock = time.splitn(3, ':');
    let (hour, minute) = (number(clock.next()?)?, number(clock.next()?)?);
    let ms = seconds(clock.next().unwrap_or("0"))?;
    let is_right = (1970..10_000).contains(&year)
        && (1..=MONTHS).contains(&month)
        && (1..=days_of(year, month)).contains(&day)
        && (0..24).contains(&hour)
        && (0..60).contains(&minute)
        && (0..60 * MS_PER_SECOND).contains(&ms);
    if parts.next().is_some() || !is_right {
        return None;
    }
    let seconds = days_since_1970(year, month, day) * SECONDS_PER_DAY + (hour * 60 + minute) * 60;
    Some(seconds * MS_PER_SECOND + ms)
}

fn days_of(year: i64, month: i64) -> i64 {
    let next = match month {
        MONTHS => (year + 1, 1),
        month => (year, month + 1),
    };
    days_since_1970(next.0, next.1, 1) - days_since_1970(year, month, 1)
}

/// Days of the Gregorian calendar; years are counted from March, so that a leap day is a year's last.
fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    const OF_1970: i64 = 719_468;
    let years = if month < 3 { year - 1 } else { year };
    let month = usize::try_from((month + 9) % MONTHS).unwrap_or(0);
    let before = DAYS_BEFORE_MONTH.get(month).copied().unwrap_or(0);
    years * 365 + years / 4 - years / 100 + years / 400 + before + day - 1 - OF_1970
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn times_are_read_in_each_form() {
        for (text, want) in [
            ("0", 0),
            ("1764027000", 1_764_027_000_000),
            ("1764027000.25", 1_764_027_000_250),
            ("1764027000250", 1_764_027_000_250),
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T12:00Z", 951_825_600_000),
            ("2024-12-31 23:59:59.999", 1_735_689_599_999),
            ("2026-11-25T03:30:00Z", 1_795_577_400_000),
        ] {
            assert_eq!(parse(text), Ok(want), "{text}");
        }
        for text in [
            "",
            "-5",
            "1.2345",
            "yesterday",
            "2026-11-25",
            "2026-02-29T00:00:00Z",
            "2026-13-01T00:00:00Z",
            "2026-11-25T24:00:00Z",
            "2026-11-25T03:30:61Z",
            "2026-11-25T03:30:00+01:00",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}

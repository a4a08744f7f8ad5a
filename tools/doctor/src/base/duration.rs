//! Parses the durations of flags, variables and times such as `10m ago`, all by one rule.

use std::time::Duration;

/// Reads `90s`, `1h 30m` or `2 Days`, and refuses what could mean two things.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let mut units = text.split(|it: char| !it.is_alphabetic());
    if units.any(|unit| unit == "M") {
        return Err("M may mean minutes or months; write m or months".to_owned());
    }
    // The library would read `1 30m` as 130 minutes.
    let words = Vec::from_iter(text.split_whitespace());
    let is_digit = |it: char| it.is_ascii_digit();
    if (words.windows(2)).any(|it| it[0].ends_with(is_digit) && it[1].starts_with(is_digit)) {
        return Err("each number needs a unit, as in 1h 30m".to_owned());
    }
    humantime::parse_duration(&text.to_ascii_lowercase()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_one_meaning_or_is_refused() {
        for (text, want) in [
            ("1m", Some(60)),
            ("2 Minutes", Some(120)),
            ("1H 30min", Some(5400)),
            ("1.5h", Some(5400)),
            ("1 month", Some(2_630_016)),
            ("1M", None),
            ("1 M", None),
            ("1H30M", None),
            ("1M2d", None),
            ("1 30m", None),
            ("1,5h", None),
            ("1mo", None),
            ("30", None),
        ] {
            assert_eq!(parse(text).ok().map(|it| it.as_secs()), want, "{text}");
        }
    }
}

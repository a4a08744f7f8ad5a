//! Tells a truncated last argument from a damaged length that points past the end of the file.
//!
//! Imports and the doctor both ask here, so that they agree. A crash leaves a part of a value. A
//! damaged length leaves the whole value, its CRLF, and the later commands.

use crate::integer::parse_i64;

/// A run of this many commands is taken for real ones, wherever it ends.
const LONG_RUN_COMMANDS: usize = 64;
/// The maximum length of a number in a header line or a timestamp.
const NUMBER_BYTES_MAX: usize = 24;

/// The offset at which later commands begin in `rest`, the bytes from the start of an argument of
/// `stated_bytes` to the end of the file. `None` if the argument is merely truncated.
///
/// A value may hold protocol text, so not every run of commands counts. One at the very start does
/// not, because no CRLF ends a value before it. A later one counts if it is long, if it ends with
/// the file, or if it is the last and one wrong digit in the length explains its position.
#[must_use]
pub fn commands_after_cut(rest: &[u8], stated_bytes: u64) -> Option<usize> {
    if u64::try_from(rest.len()).is_ok_and(|bytes| bytes >= stated_bytes) {
        return None;
    }
    let (_, mut at) = run_at(rest, 0);
    let mut last = None;
    while at < rest.len() {
        let (commands, end) = run_at(rest, at);
        if commands == 0 {
            at = end.max(at.saturating_add(1));
        } else if commands >= LONG_RUN_COMMANDS || end == rest.len() {
            return Some(at);
        } else {
            (last, at) = (Some(at), end);
        }
    }
    last.filter(|at| {
        let value = rest.get(..*at).and_then(|it| it.strip_suffix(b"\r\n"));
        value.is_some_and(|value| is_one_digit_off(value.len(), stated_bytes))
    })
}

/// The number of consecutive commands from `at` on, and the offset at which they end.
fn run_at(bytes: &[u8], at: usize) -> (usize, usize) {
    let (mut rest, mut commands) = (bytes.get(at..).unwrap_or_default(), 0usize);
    loop {
        if let Some(after) = after_command(rest) {
            (rest, commands) = (after, commands.saturating_add(1));
        } else if let Some((_, after)) = number(rest, b"#TS:") {
            rest = after;
        } else {
            return (commands, bytes.len().saturating_sub(rest.len()));
        }
    }
}

fn after_command(bytes: &[u8]) -> Option<&[u8]> {
    let (count, rest) = number(bytes, b"*")?;
    let (name, rest) = argument(rest).filter(|_| count > 0)?;
    let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-".contains(byte);
    if !name.first()?.is_ascii_alphabetic() || !name.iter().all(is_of_name) {
        return None;
    }
    (1..count).try_fold(rest, |rest, _| Some(argument(rest)?.1))
}

fn argument(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = number(bytes, b"$")?;
    let (text, rest) = rest.split_at_checked(length)?;
    Some((text, rest.strip_prefix(b"\r\n")?))
}

/// The number between `prefix` and the next CRLF, and what follows.
fn number<'b>(bytes: &'b [u8], prefix: &[u8]) -> Option<(usize, &'b [u8])> {
    let rest = bytes.strip_prefix(prefix)?;
    let mut line = rest.iter().take(NUMBER_BYTES_MAX);
    let (digits, rest) = rest.split_at_checked(line.position(|byte| *byte == b'\r')?)?;
    let number = usize::try_from(parse_i64(digits)?).ok()?;
    Some((number, rest.strip_prefix(b"\r\n")?))
}

fn is_one_digit_off(actual: usize, stated: u64) -> bool {
    let (actual, stated) = (actual.to_string(), stated.to_string());
    let pairs = actual.bytes().zip(stated.bytes());
    actual.len() == stated.len() && pairs.filter(|(one, other)| one != other).count() == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    const SET: &str = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";

    #[test]
    fn commands_after_a_damaged_length_are_found() {
        let (text, protocol) = ("x".repeat(10_800), SET.repeat(400));
        for value in [text, protocol] {
            for (stated, later) in [
                (90_800, SET.to_owned()),
                (999_999, format!("#TS:1\r\n{SET}")),
                (90_800, format!("{SET}*3\r\n$3")),
                (90_800, format!("{SET}\0\0\0\0")),
                (999_999, SET.repeat(64) + "\0\0\0\0"),
            ] {
                let rest = format!("{value}\r\n{later}");
                let found = commands_after_cut(rest.as_bytes(), stated);
                assert_eq!(found, Some(10_802), "{stated} {later:?}");
            }
        }
    }

    #[test]
    fn a_value_of_protocol_text_may_be_cut_anywhere() {
        let value = SET.repeat(70);
        for cut in 0..=value.len() {
            let found = commands_after_cut(&value.as_bytes()[..cut], value.len() as u64);
            assert_eq!(found, None, "cut at {cut}");
        }
        let dialogue = format!("{SET}+OK\r\n").repeat(100);
        assert_eq!(commands_after_cut(dialogue.as_bytes(), 77_777), None);
    }
}

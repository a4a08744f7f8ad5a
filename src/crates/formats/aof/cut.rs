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
/// A value may hold protocol text, so a run of commands counts only after a CRLF that could end the
/// value, and only if it is long, if it ends with the file, or if it is the last and one wrong digit
/// in the length explains its position.
#[must_use]
pub fn commands_after_cut(rest: &[u8], stated_bytes: u64) -> Option<usize> {
    if u64::try_from(rest.len()).is_ok_and(|bytes| bytes >= stated_bytes) {
        return None;
    }
    let (mut at, mut last) = (0, None);
    while let Some((before, from)) = rest.split_at_checked(at) {
        let run = Run::at_start_of(from);
        if let Some(value) = before.strip_suffix(b"\r\n").filter(|_| run.commands > 0) {
            if run.commands >= LONG_RUN_COMMANDS || run.ends_with_file {
                return Some(at);
            }
            last = is_one_digit_off(value.len(), stated_bytes).then_some(at);
        }
        at = at.saturating_add(run.parsed_bytes.max(1));
    }
    last
}

/// Consecutive commands.
struct Run {
    commands: usize,
    ends_with_file: bool,
    /// Includes the arguments of an incomplete command, so that the search stays linear.
    parsed_bytes: usize,
}

impl Run {
    fn at_start_of(bytes: &[u8]) -> Self {
        let (mut rest, mut commands) = (bytes, 0usize);
        loop {
            match (after_command(rest), number(rest, b"#TS:")) {
                (Ok(after), _) => (rest, commands) = (after, commands.saturating_add(1)),
                (_, Some((_, after))) => rest = after,
                (Err(unparsed), None) => {
                    return Self {
                        commands,
                        ends_with_file: rest.is_empty(),
                        parsed_bytes: bytes.len().saturating_sub(unparsed.len()),
                    };
                }
            }
        }
    }
}

/// What follows a command, or else what follows its last complete argument.
fn after_command(bytes: &[u8]) -> Result<&[u8], &[u8]> {
    let (count, rest) = number(bytes, b"*").ok_or(bytes)?;
    let (name, rest) = argument(rest).filter(|_| count > 0).ok_or(bytes)?;
    let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-".contains(byte);
    if !name.first().is_some_and(u8::is_ascii_alphabetic) || !name.iter().all(is_of_name) {
        return Err(bytes);
    }
    (1..count).try_fold(rest, |rest, _| Ok(argument(rest).ok_or(rest)?.1))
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
        for value in [SET.repeat(70), format!("batch 7\n{}", SET.repeat(70))] {
            for cut in 0..=value.len() {
                let found = commands_after_cut(&value.as_bytes()[..cut], value.len() as u64);
                assert_eq!(found, None, "cut at {cut}");
            }
        }
        let dialogue = format!("{SET}+OK\r\n").repeat(100);
        assert_eq!(commands_after_cut(dialogue.as_bytes(), 77_777), None);
    }

    #[test]
    fn the_arguments_of_an_incomplete_command_are_parsed_once() {
        let value = "*9999999\r\n$1\r\na\r\n$8\r\n".repeat(1000);
        let run = Run::at_start_of(value.as_bytes());
        assert_eq!(run.parsed_bytes, value.len() - "$8\r\n".len());
    }
}

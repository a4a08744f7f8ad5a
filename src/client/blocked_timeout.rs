//! The timeout argument of a blocking command. A command that moves to another leader takes only
//! the rest of its timeout along.

use std::time::Duration;

use crate::client::types::OwnedCommand;

/// The arguments that ONCE puts in front of the command that it covers.
const ONCE_ARGUMENTS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Seconds,
    Milliseconds,
}

/// Whether the command has a timeout argument, and so may wait for other clients.
pub(crate) fn is_present(command: &[impl AsRef<[u8]>]) -> bool {
    find(command).is_some()
}

/// The index of the timeout argument.
pub(crate) fn position(command: &[impl AsRef<[u8]>]) -> Option<usize> {
    find(command).map(|(at, _)| at)
}

/// Replaces the timeout by `remaining`.
pub(crate) fn set(command: &mut OwnedCommand, remaining: Duration) {
    let Some((at, unit)) = find(command) else {
        return;
    };
    // A timeout of zero would mean no timeout.
    let ms = remaining.as_millis().max(1);
    let text = match unit {
        Unit::Seconds => format!("{}.{:03}", ms / 1000, ms % 1000),
        Unit::Milliseconds => ms.to_string(),
    };
    if let Some(argument) = command.get_mut(at) {
        *argument = text.into_bytes().into();
    }
}

/// Subtracts `waited` from the timeout, unless the command waits forever.
pub(crate) fn reduce(command: &mut OwnedCommand, waited: Duration) {
    let timeout = find(command).and_then(|(at, unit)| {
        let number: f64 = std::str::from_utf8(command.get(at)?).ok()?.parse().ok()?;
        let seconds = match unit {
            Unit::Seconds => number,
            Unit::Milliseconds => number / 1000.0,
        };
        Duration::try_from_secs_f64(seconds).ok()
    });
    if let Some(timeout) = timeout.filter(|timeout| !timeout.is_zero()) {
        set(command, timeout.saturating_sub(waited));
    }
}

/// The index and unit of the timeout argument.
fn find(command: &[impl AsRef<[u8]>]) -> Option<(usize, Unit)> {
    let name = command.first()?.as_ref();
    let is_one_of = |names: &[&str]| {
        let is_name = |known: &&str| known.as_bytes().eq_ignore_ascii_case(name);
        names.iter().any(is_name)
    };
    if is_one_of(&[
        "blpop",
        "brpop",
        "brpoplpush",
        "blmove",
        "bzpopmin",
        "bzpopmax",
    ]) {
        Some((command.len() - 1, Unit::Seconds))
    } else if is_one_of(&["blmpop", "bzmpop"]) {
        Some((1, Unit::Seconds))
    } else if is_one_of(&["bzmove"]) {
        Some((4, Unit::Seconds))
    } else if is_one_of(&["blmovem"]) {
        Some((5, Unit::Seconds))
    } else if is_one_of(&["xread", "xreadgroup"]) {
        Some((block_option_of(command)?, Unit::Milliseconds))
    } else if is_one_of(&["once"]) {
        let inner = command.get(ONCE_ARGUMENTS..)?;
        let is_nested = inner.first()?.as_ref().eq_ignore_ascii_case(b"once");
        let (at, unit) = (!is_nested).then(|| find(inner))??;
        Some((at + ONCE_ARGUMENTS, unit))
    } else {
        None
    }
}

/// The index of the last BLOCK value of XREAD or XREADGROUP. Options come in any order, and a group
/// or key may be named like an option.
fn block_option_of(command: &[impl AsRef<[u8]>]) -> Option<usize> {
    let (mut at, mut found) = (1, None);
    loop {
        at += match command.get(at)?.as_ref().to_ascii_lowercase().as_slice() {
            b"block" => {
                found = Some(at + 1);
                2
            }
            b"group" => 3,
            b"count" | b"maxcount" | b"maxsize" | b"claim" => 2,
            b"noack" => 1,
            _ => return found,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(waited_ms: u64, text: &str) -> String {
        let mut command = text.split(' ').map(|word| word.as_bytes().into()).collect();
        reduce(&mut command, Duration::from_millis(waited_ms));
        String::from_utf8_lossy(&command.join(&b' ')).into_owned()
    }

    #[test]
    fn a_moved_command_keeps_only_its_remaining_timeout() {
        for (sent, moved) in [
            ("BLPOP a b 5", "BLPOP a b 4.750"),
            ("BLPOP a 0.1", "BLPOP a 0.001"),
            ("blmpop 5 1 a LEFT", "blmpop 4.750 1 a LEFT"),
            ("BZMOVE a b MIN 5 COUNT 2", "BZMOVE a b MIN 4.750 COUNT 2"),
            (
                "BLMOVEM a b LEFT LEFT 5 COUNT 2 OBO",
                "BLMOVEM a b LEFT LEFT 4.750 COUNT 2 OBO",
            ),
            (
                "XREAD MAXSIZE 9 BLOCK 500 STREAMS s 0",
                "XREAD MAXSIZE 9 BLOCK 250 STREAMS s 0",
            ),
            ("ONCE k 9 BRPOP a 1", "ONCE k 9 BRPOP a 0.750"),
            (
                "XREAD COUNT 1 BLOCK 500 STREAMS block 0",
                "XREAD COUNT 1 BLOCK 250 STREAMS block 0",
            ),
            (
                "XREAD BLOCK 9 BLOCK 500 STREAMS s 0",
                "XREAD BLOCK 9 BLOCK 250 STREAMS s 0",
            ),
            (
                "XREADGROUP NOACK BLOCK 9 GROUP block c STREAMS block >",
                "XREADGROUP NOACK BLOCK 1 GROUP block c STREAMS block >",
            ),
        ] {
            assert_eq!(after(250, sent), moved);
        }
    }

    #[test]
    fn other_commands_stay_as_they_are() {
        for sent in [
            "BLPOP a 0",
            "XREAD BLOCK 0 STREAMS s 0",
            "XREAD STREAMS block 7",
            "RAFT REMOVE 1",
            "ONCE k 9",
        ] {
            assert_eq!(after(250, sent), sent);
        }
    }
}

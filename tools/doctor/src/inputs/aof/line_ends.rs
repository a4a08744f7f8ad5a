//! Undoes a conversion of line ends in commands, as by Git or a transfer in text mode.
//!
//! Each argument states its length, which shows whether its own line ends were CR LF. An argument
//! that had both kinds cannot be restored, and its command is left damaged.

use std::io::{self, Write};
use std::ops::Range;

use holdfast_formats::parse_i64;
use memchr::{memchr, memchr_iter, memmem};

use super::item::item_at;

/// The longest line with a count, a length or a timestamp.
const LINE_BYTES_MAX: usize = 32;

/// How many damaged arguments are tested for line ends that grew.
const TESTED_WORDS_MAX: usize = 16;

/// The finding for a file in which `have_values_grown`.
pub(super) const VALUES_GROWN: &str =
    "line ends in values that were converted from LF to CR LF, as by Git with autocrlf";

/// How line ends were converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LineEnds {
    /// Each CR LF became LF.
    CrDropped,
    /// Each LF became CR LF.
    CrAdded,
}

impl LineEnds {
    /// The conversion that the first command in `bytes` shows. Two of its lines must agree, so that
    /// damage to one is not taken for a conversion.
    pub(super) fn of(bytes: &[u8]) -> Option<Self> {
        let shown_at = |at: usize| {
            let ends = [
                (&b"\r\n"[..], None),
                (b"\n", Some(Self::CrDropped)),
                (b"\r\r\n", Some(Self::CrAdded)),
            ];
            ends.into_iter().find_map(|(end, conversion)| {
                let (_, rest) = number_line(&bytes[at..], b"*", end)?;
                number_line(rest, b"$", end).map(|_| conversion)
            })
        };
        memchr_iter(b'*', bytes).find_map(shown_at)?
    }

    /// The conversion of a file that begins with an image, and the offset from which it can be undone.
    /// Values may look like commands, so only the SELECT that servers write first counts.
    pub(super) fn behind_image(bytes: &[u8]) -> Option<(Self, usize)> {
        match memmem::find(bytes, b"*2\r\r\n$6\r\r\nSELECT\r\r\n") {
            Some(_) => Some((Self::CrAdded, 0)),
            None => Some((Self::CrDropped, memmem::find(bytes, b"*2\n$6\nSELECT\n")?)),
        }
    }

    /// What happened to the file, for a finding.
    pub(super) const fn found(self) -> &'static str {
        match self {
            Self::CrDropped => {
                "line ends that were converted from CR LF to LF, as by Git or a transfer in text mode"
            }
            Self::CrAdded => {
                "line ends that were converted from LF to CR LF, as by a transfer in text mode"
            }
        }
    }

    /// Writes `bytes` as they were before the conversion.
    pub(super) fn undo(self, bytes: &[u8], out: &mut impl Write) -> io::Result<()> {
        match self {
            Self::CrDropped => restore_commands(bytes, out),
            Self::CrAdded => replace(bytes, b"\r\n", b"\n", out),
        }
    }
}

/// Whether each CR LF of the commands from `at` on became LF, and then each LF became CR LF. That
/// leaves no LF alone, and damages only arguments that held one: each is too long by its line ends.
pub(super) fn have_values_grown(
    bytes: &[u8],
    at: usize,
    damaged: impl Iterator<Item = Range<usize>>,
) -> bool {
    let marks = damaged.flat_map(|range| {
        // An argument that ends in a line end may seem whole, and leave that over.
        let start = match bytes[range.start..].starts_with(b"\r\n") {
            true => memmem::rfind(&bytes[..range.start], b"\r\n$").unwrap_or(range.start),
            false => range.start,
        };
        memchr_iter(b'$', &bytes[start..range.end]).map(move |mark| start + mark)
    });
    let words = marks.filter_map(|mark| number_line(&bytes[mark..], b"$", b"\r\n"));
    let is_intact = |stated_bytes: usize, text: &[u8]| {
        let rest = text.get(stated_bytes..);
        rest.is_some_and(|rest| rest.starts_with(b"\r\n") && !rest.starts_with(b"\r\n\r\n"))
    };
    let has_grown = |(stated_bytes, text): (usize, &[u8])| {
        let mut ends = memmem::find_iter(text, b"\r\n").enumerate();
        let last = ends.find(|(added, end)| end - added >= stated_bytes);
        last.is_some_and(|(added, end)| {
            end - added == stated_bytes
                && matches!(text.get(end + 2), None | Some(b'$' | b'*' | b'#'))
        })
    };
    let commands = &bytes[at..];
    let mut tested = words
        .filter(|(stated_bytes, text)| !is_intact(*stated_bytes, text))
        .take(TESTED_WORDS_MAX);
    tested.any(has_grown)
        && memchr_iter(b'\n', commands).all(|end| commands[..end].ends_with(b"\r"))
}

fn restore_commands(mut rest: &[u8], out: &mut impl Write) -> io::Result<()> {
    // A damaged image may precede the first command. Its LF bytes are no line ends.
    let mut line_end = &b"\n"[..];
    let mut words = Vec::new();
    while !rest.is_empty() {
        if rest.starts_with(b"#TS:") {
            line_end = b"\r\n";
        }
        rest = if let Some((words, after)) = command(rest) {
            line_end = b"\r\n";
            write!(out, "*{}\r\n", words.len())?;
            words.iter().try_for_each(|word| word.write(out))?;
            after
        } else if rest.starts_with(b"*")
            && let Ok((_, end)) = item_at(rest, 0, &mut words)
        {
            out.write_all(&rest[..end])?;
            &rest[end..]
        } else {
            let end = memchr(b'*', &rest[1..]).map_or(rest.len(), |at| at + 1);
            replace(&rest[..end], b"\n", line_end, out)?;
            &rest[end..]
        };
    }
    Ok(())
}

/// An argument of a converted command.
struct Word<'b> {
    text: &'b [u8],
    stated_bytes: usize,
}

impl Word<'_> {
    fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let line_end: &[u8] = match self.stated_bytes - self.text.len() {
            0 => b"\n",
            dropped if dropped == memchr_iter(b'\n', self.text).count() => b"\r\n",
            // No length is valid for it, and one that is too long might parse by chance.
            _ => return out.write_all(b"$?\r\n\r\n"),
        };
        write!(out, "${}\r\n", self.stated_bytes)?;
        replace(self.text, b"\n", line_end, out)?;
        out.write_all(b"\r\n")
    }
}

/// The arguments of the command with LF line ends that `bytes` start with, and what follows it.
fn command(bytes: &[u8]) -> Option<(Vec<Word<'_>>, &[u8])> {
    let (count, mut rest) = number_line(bytes, b"*", b"\n")?;
    let mut words = Vec::new();
    for left in (0..count).rev() {
        let (stated_bytes, text) = number_line(rest, b"$", b"\n")?;
        let end = end_of_word(text, stated_bytes, left)?;
        words.push(Word {
            text: &text[..end],
            stated_bytes,
        });
        rest = &text[end + 1..];
    }
    (count > 0).then_some((words, rest))
}

/// Where an argument ends that `left` others follow. Each LF in it may have lost a CR.
fn end_of_word(text: &[u8], stated_bytes: usize, left: usize) -> Option<usize> {
    let is_confirmed = |end: &usize| {
        let after = &text[end + 1..];
        let word = match number_line(after, b"*", b"\n") {
            Some((_, word)) if left == 0 => word,
            _ if left == 0 => return after.is_empty() || after.starts_with(b"#TS:"),
            _ => after,
        };
        number_line(word, b"$", b"\n").is_some()
    };
    let head = text.get(..=stated_bytes).unwrap_or(text);
    let ends = || memchr_iter(b'\n', head).enumerate();
    let all_lost = ends().find_map(|(lost, end)| (end + lost == stated_bytes).then_some(end));
    let none_lost = (text.get(stated_bytes) == Some(&b'\n')).then_some(stated_bytes);
    let some_lost = ends().filter_map(|(lost, end)| (end + lost > stated_bytes).then_some(end));
    let mut candidates = all_lost.into_iter().chain(none_lost).chain(some_lost);
    candidates.find(is_confirmed).or(none_lost).or(all_lost)
}

/// The number between `mark` and `end` at the start of `bytes`, and what follows.
fn number_line<'b>(bytes: &'b [u8], mark: &[u8], end: &[u8]) -> Option<(usize, &'b [u8])> {
    let line = bytes.strip_prefix(mark)?;
    let digits = line.iter().take(LINE_BYTES_MAX);
    let (digits, rest) = line.split_at(digits.take_while(|it| it.is_ascii_digit()).count());
    let number = usize::try_from(parse_i64(digits)?).ok()?;
    Some((number, rest.strip_prefix(end)?))
}

fn replace(bytes: &[u8], old: &[u8], new: &[u8], out: &mut impl Write) -> io::Result<()> {
    let mut from = 0;
    for at in memmem::find_iter(bytes, old) {
        out.write_all(&bytes[from..at])?;
        out.write_all(new)?;
        from = at + old.len();
    }
    out.write_all(&bytes[from..])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn converted(bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        replace(bytes, old, new, &mut out).expect("memory");
        out
    }

    /// Values of any bytes, whose line ends are all LF or all CR LF.
    fn value() -> impl Strategy<Value = Vec<u8>> {
        let lines = prop::collection::vec(prop::sample::select(&b"*$#\0\xffx"[..]), 0..6);
        let ends = prop::sample::select(vec![&b"\n"[..], b"\r\n", b"\r\r\n"]);
        (prop::collection::vec(lines, 0..4), ends).prop_map(|(lines, end)| lines.join(end))
    }

    proptest! {
        #[test]
        fn both_conversions_are_undone_exactly(
            commands in prop::collection::vec(prop::collection::vec(value(), 1..4), 1..6),
        ) {
            let mut file = b"#TS:1\r\n".to_vec();
            for words in commands {
                file.extend(format!("*{}\r\n", words.len()).bytes());
                for word in words {
                    file.extend([format!("${}\r\n", word.len()).as_bytes(), &word, b"\r\n"].concat());
                }
            }
            for damaged in [converted(&file, b"\r\n", b"\n"), converted(&file, b"\n", b"\r\n")] {
                let mut restored = Vec::new();
                let conversion = LineEnds::of(&damaged).expect("a conversion");
                conversion.undo(&damaged, &mut restored).expect("memory");
                prop_assert_eq!(restored.escape_ascii().to_string(), file.escape_ascii().to_string());
            }
            prop_assert_eq!(LineEnds::of(&file), None);
        }
    }
}

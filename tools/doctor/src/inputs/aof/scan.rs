//! Splits an append-only file into items and damaged ranges, which together cover every byte.
//!
//! After damage, the scan resumes at the first offset where a run of known commands begins.
//! Commands embedded in a value are not mistaken for that offset as long as the damaged command's
//! lengths still show where it ends. In a newer server's file, any command counts as known.

use std::ops::Range;

use holdfast_files::NewerServer;
use holdfast_formats::aof::commands_after_cut;
use memchr::memchr_iter;

use super::command_names;
use super::item::{Fault, FaultKind, Item, count_at, item_at, word_header_at};

/// The number of consecutive valid commands needed to resume after damage.
const CHAIN_COMMANDS: usize = 2;

/// A contiguous range of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// An intact item.
    Item(Item, Range<usize>),
    /// A damaged range.
    Damage(Damage),
}

/// A range that cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// From the start of the damaged command to the next intact item.
    pub range: Range<usize>,
    /// The first byte that is wrong.
    pub fault: Fault,
    /// The arguments of the damaged command that precede the fault.
    pub words: Vec<Range<usize>>,
}

impl Damage {
    /// Whether this is a torn tail, as left by a crash: the file ends within an otherwise valid
    /// command.
    #[must_use]
    pub fn is_cut_tail(&self, bytes: &[u8]) -> bool {
        self.fault.kind == FaultKind::Cut && self.range.end == bytes.len()
    }
}

/// A cursor over the pieces of a file.
#[derive(Debug)]
pub struct Scan<'a> {
    bytes: &'a [u8],
    at: usize,
    words: Vec<Range<usize>>,
    newer: Option<NewerServer>,
}

impl<'a> Scan<'a> {
    /// Begins at `at`: the start of the file, or the end of its preamble.
    #[must_use]
    pub const fn new(bytes: &'a [u8], at: usize) -> Self {
        Self {
            bytes,
            at,
            words: Vec::new(),
            newer: None,
        }
    }

    /// The same scan, for a file that a `newer` server may have written.
    pub(super) fn written_by(self, newer: Option<NewerServer>) -> Self {
        Self { newer, ..self }
    }

    /// The words of the last piece, if that was a command.
    pub fn words(&self) -> impl Iterator<Item = &'a [u8]> {
        let bytes = self.bytes;
        self.words
            .iter()
            .map(move |range| bytes.get(range.clone()).unwrap_or_default())
    }

    /// The byte ranges of the last command's words.
    pub fn word_ranges(&self) -> impl Iterator<Item = Range<usize>> {
        self.words.iter().cloned()
    }

    /// The next piece; `None` at the end.
    pub fn next_piece(&mut self) -> Option<Piece> {
        if self.at >= self.bytes.len() {
            return None;
        }
        let start = self.at;
        match item_at(self.bytes, start, &mut self.words) {
            Ok((item, end)) => {
                self.at = end;
                Some(Piece::Item(item, start..end))
            }
            Err(fault) => {
                let words = std::mem::take(&mut self.words);
                self.at = match fault.kind {
                    FaultKind::Cut => self.behind_cut(start, &words),
                    _ => self.behind(start),
                };
                Some(Piece::Damage(Damage {
                    range: start..self.at,
                    fault,
                    words,
                }))
            }
        }
    }

    /// The offset at which to resume after damage that begins at `start`.
    fn behind(&self, start: usize) -> usize {
        if let Some(end) = self.end_by_frame(start) {
            return end;
        }
        let from = start.saturating_add(1);
        let rest = self.bytes.get(from..).unwrap_or_default();
        let mut candidates = memchr_iter(b'*', rest).map(|offset| from.saturating_add(offset));
        let mut words = Vec::new();
        candidates
            .find(|&at| self.is_chain(at, CHAIN_COMMANDS, &mut words))
            .unwrap_or(self.bytes.len())
    }

    /// Like `behind`, if the file ends within the command at `start`, after its arguments `words`.
    fn behind_cut(&self, start: usize, words: &[Range<usize>]) -> usize {
        let later = || {
            let (_, first) = count_at(self.bytes, start).ok()?;
            let header = words.last().map_or(first, |it| it.end.saturating_add(2));
            let word = word_header_at(self.bytes, header).ok()?;
            let offset = commands_after_cut(self.bytes.get(word.start..)?, word.len() as u64)?;
            Some(word.start.saturating_add(offset))
        };
        later().unwrap_or(self.bytes.len())
    }

    /// Whether a run of valid commands begins anywhere.
    pub(super) fn finds_commands(bytes: &'a [u8]) -> bool {
        let (scan, mut words) = (Self::new(bytes, 0), Vec::new());
        memchr_iter(b'*', bytes).any(|at| scan.is_chain(at, CHAIN_COMMANDS, &mut words))
    }

    /// Whether `at` starts a run of `wanted` known commands, or a shorter run that ends the file.
    fn is_chain(&self, mut at: usize, wanted: usize, words: &mut Vec<Range<usize>>) -> bool {
        let mut commands = 0;
        while commands < wanted {
            if at == self.bytes.len() {
                return commands > 0;
            }
            match item_at(self.bytes, at, words) {
                Ok((Item::Command, end)) if self.is_known(words) => {
                    commands += 1;
                    at = end;
                }
                Ok((Item::Timestamp(_) | Item::Annotation, end)) => at = end,
                _ => return false,
            }
        }
        true
    }

    fn is_known(&self, words: &[Range<usize>]) -> bool {
        let name = words
            .first()
            .and_then(|range| self.bytes.get(range.clone()));
        name.is_some_and(|name| {
            command_names::is_known(name)
                || command_names::is_of_module(name)
                || self.newer.is_some() && command_names::is_like_a_name(name)
        })
    }

    /// Finds the end of a command with a single fault: in its first byte, or in one argument's
    /// header, length or terminator. The rest of its framing must be valid, and a known
    /// command or the end of the file must follow.
    fn end_by_frame(&self, start: usize) -> Option<usize> {
        let (count, mut at) = count_at(self.bytes, start).ok()?;
        let mut faults = usize::from(self.bytes.get(start) != Some(&b'*'));
        for left in (0..count).rev() {
            let word = word_header_at(self.bytes, at).ok();
            let end = word.map(|word| word.end).filter(|&end| {
                self.bytes
                    .get(end..)
                    .is_some_and(|rest| rest.starts_with(b"\r\n"))
                    && self.is_header(end.saturating_add(2), left)
            });
            at = match end {
                Some(end) => end.saturating_add(2),
                None => {
                    faults += 1;
                    if faults > 1 {
                        return None;
                    }
                    self.next_header(at, left)?
                }
            };
        }
        let mut words = Vec::new();
        (at == self.bytes.len() || self.is_chain(at, 1, &mut words)).then_some(at)
    }

    /// Finds the next header after a CR LF: an argument header if `left` is nonzero, otherwise a
    /// command header.
    fn next_header(&self, at: usize, left: usize) -> Option<usize> {
        // Search from inside the damaged argument's own header line.
        let from = at.saturating_add(1);
        let rest = self.bytes.get(from..)?;
        memchr::memmem::find_iter(rest, b"\r\n")
            .map(|offset| from.saturating_add(offset).saturating_add(2))
            .find(|&at| self.is_header(at, left))
    }

    fn is_header(&self, at: usize, left: usize) -> bool {
        match left {
            0 => match self.bytes.get(at) {
                None => true,
                Some(b'*') => count_at(self.bytes, at).is_ok(),
                Some(b'#') => item_at(self.bytes, at, &mut Vec::new()).is_ok(),
                Some(_) => false,
            },
            _ => word_header_at(self.bytes, at).is_ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(words: &[&str]) -> String {
        let mut text = format!("*{}\r\n", words.len());
        for word in words {
            text += &format!("${}\r\n{word}\r\n", word.len());
        }
        text
    }

    /// The commands and damaged ranges found, as text.
    fn pieces(bytes: &[u8]) -> (Vec<String>, Vec<String>) {
        let (mut commands, mut damaged) = (Vec::new(), Vec::new());
        let mut scan = Scan::new(bytes, 0);
        let mut at = 0;
        while let Some(piece) = scan.next_piece() {
            let range = match piece {
                Piece::Item(_, range) => {
                    let words: Vec<_> = scan.words().map(String::from_utf8_lossy).collect();
                    commands.push(words.join(" "));
                    range
                }
                Piece::Damage(damage) => {
                    let text = bytes.get(damage.range.clone()).expect("within the file");
                    damaged.push(String::from_utf8_lossy(text).into_owned());
                    damage.range
                }
            };
            assert_eq!(range.start, at, "no gap");
            at = range.end;
        }
        assert_eq!(at, bytes.len());
        (commands, damaged)
    }

    #[test]
    fn only_the_damaged_command_is_lost() {
        let whole = [
            command(&["SET", "a", "1"]),
            command(&["SET", "key", "0123456789"]),
            command(&["SET", "b", "2"]),
        ];
        let middle = &whole[1];
        for damaged in [
            middle.replacen('*', "+", 1),
            middle.replacen("*3", "*4", 1),
            middle.replacen("*3", "*x", 1),
            middle.replacen("$10", "$11", 1),
            middle.replacen("$10", "$99", 1),
            middle.replacen("$10", "$9", 1),
            middle.replacen("$10", "x10", 1),
            middle.replacen("$3", "$7", 1),
            middle.replacen("\r\n", "\0\0", 1),
            middle[..20].to_owned(),
            "\0".repeat(600),
        ] {
            let text = format!("{}{damaged}{}", whole[0], whole[2]);
            let (commands, lost) = pieces(text.as_bytes());
            assert_eq!(commands, ["SET a 1", "SET b 2"], "{damaged:?}");
            assert_eq!(lost, [damaged]);
        }
    }

    #[test]
    fn commands_embedded_in_a_damaged_command_are_not_extracted() {
        let inner = command(&["FLUSHALL"]) + &command(&["SET", "ghost", "1"]).repeat(8);
        let around = command(&["SET", "mail", &inner]);
        let damaged = around.replacen("$3\r\nSET", "$3\r\rSET", 1);
        let text = format!("{damaged}{}", command(&["SET", "b", "2"]));
        assert_eq!(pieces(text.as_bytes()).0, ["SET b 2"]);
        // Commands embedded in a truncated last value are not extracted either.
        let cut = format!("{}{around}", command(&["SET", "b", "2"]));
        let cut = &cut.as_bytes()[..cut.len() - 40];
        let (commands, lost) = pieces(cut);
        assert_eq!(commands.first().map(String::as_str), Some("SET b 2"));
        assert_eq!(lost.len(), 1, "{commands:?}");
    }

    #[test]
    fn the_scan_and_an_import_agree_on_what_is_a_torn_tail() {
        use holdfast_formats::aof::{AofStart, AofStep, open};
        let set = command(&["SET", "b", "2"]);
        let text = command(&["SET", "a", &"x".repeat(1000)]).replacen("$1000", "$9000", 1);
        let protocol = command(&["SET", "a", &set.repeat(100)]);
        let mixed = command(&["SET", "a", &format!("text {}", set.repeat(70))]);
        for file in [text + &set.repeat(3), protocol, mixed] {
            for bytes in (1..file.len()).map(|cut| &file.as_bytes()[..cut]) {
                let Some(Piece::Damage(damage)) = Scan::new(bytes, 0).next_piece() else {
                    panic!("the first command is incomplete");
                };
                let Ok(AofStart::Commands(mut reader)) = open(bytes, None) else {
                    panic!("no preamble");
                };
                let is_imported = matches!(reader.next_step(), Ok(AofStep::End(_)));
                assert_eq!(damage.is_cut_tail(bytes), is_imported, "{}", bytes.len());
            }
        }
    }

    #[test]
    fn a_torn_tail_is_distinguished_from_other_damage() {
        let text = command(&["SET", "a", "1"]);
        for (tail, want) in [(&text[..9], true), ("\0\0\0\0", false)] {
            let text = format!("{text}{tail}");
            let mut scan = Scan::new(text.as_bytes(), 0);
            scan.next_piece();
            let Some(Piece::Damage(damage)) = scan.next_piece() else {
                panic!("the tail is damaged");
            };
            assert_eq!(damage.is_cut_tail(text.as_bytes()), want, "{tail:?}");
        }
    }
}

//! Formats one change as a line of text or JSON. Passwords are never shown.

use std::collections::HashSet;
use std::fmt::Write as _;

use holdfast_engine::slots::moves::Step;
use serde::Serialize;

use super::author::Author;
use crate::base::clock::utc_text;
use crate::base::report::{characters, printable};
use crate::inputs::aof::command_names::readable;
use crate::inputs::timeline::batches::move_step;

/// A shortened command shows this many bytes of an argument, and this many arguments.
const WORD_BYTES_MAX: usize = 80;
const WORDS_MAX: usize = 40;
const REDACTED: &[u8] = b"(redacted)";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Text,
    Json,
}

/// Whether long commands and values are shortened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Length {
    Short,
    Full,
}

/// One effect in the log.
pub(crate) struct Change<'c> {
    pub(crate) index: u64,
    pub(crate) time_ms: i64,
    pub(crate) database: u32,
    pub(crate) words: &'c [&'c [u8]],
    /// The wanted keys among the words. They are never shortened or left out.
    pub(crate) keys: &'c [&'c [u8]],
    /// Set for an audit record, whose words are the command as its client sent it.
    pub(crate) author: Option<Author<'c>>,
}

/// What is shown of the words of a command.
enum Shown<'c> {
    Whole(&'c [u8]),
    /// The start of a word, and its full size.
    Start(&'c [u8], usize),
    /// This many words are left out.
    Omitted(usize),
}

#[derive(Serialize)]
struct JsonLine {
    index: u64,
    time_ms: i64,
    time: String,
    database: u32,
    keys: Vec<String>,
    command: Vec<String>,
    shortened: bool,
    #[serde(flatten)]
    author: Option<JsonAuthor>,
}

#[derive(Serialize)]
struct JsonAuthor {
    user: String,
    address: String,
    status: String,
}

impl Change<'_> {
    pub(crate) fn line(&self, format: Format, length: Length) -> String {
        readable(self.words, |words| {
            Change { words, ..*self }.line_of_words(format, length)
        })
    }

    fn line_of_words(&self, format: Format, length: Length) -> String {
        let name = self.words.first().map(|name| name.to_ascii_uppercase());
        let mut shown = self.shown(length);
        // The log keeps the client's letter case. Use upper case so that grep finds the command.
        if let (Some(first), Some(name)) = (shown.first_mut(), &name) {
            *first = Shown::Whole(name);
        }
        match format {
            Format::Text => self.text(&shown),
            Format::Json => self.json(&shown),
        }
    }

    fn shown(&self, length: Length) -> Vec<Shown<'_>> {
        // By address, because a value may equal a key.
        let keys: HashSet<_> = self.keys.iter().map(|key| key.as_ptr()).collect();
        let is_acl = matches!(self.words, [name, ..] if name.eq_ignore_ascii_case(b"acl"));
        let (mut shown, mut follows_key) = (Vec::new(), false);
        for (at, &word) in self.words.iter().enumerate() {
            let is_key = keys.contains(&word.as_ptr());
            let is_whole = length == Length::Full || is_key;
            let is_omitted = !is_whole && !follows_key && at >= WORDS_MAX;
            follows_key = is_key;
            match (shown.last_mut(), word.get(..WORD_BYTES_MAX)) {
                (Some(Shown::Omitted(count)), _) if is_omitted => *count += 1,
                _ if is_omitted => shown.push(Shown::Omitted(1)),
                _ if is_acl && at > 2 && has_password(word) => shown.push(Shown::Whole(REDACTED)),
                (_, Some(start)) if !is_whole && start.len() < word.len() => {
                    shown.push(Shown::Start(start, word.len()));
                }
                _ => shown.push(Shown::Whole(word)),
            }
        }
        shown
    }

    fn text(&self, shown: &[Shown<'_>]) -> String {
        let time = utc_text(self.time_ms);
        let author = self.author.map_or_else(String::new, |it| {
            let [user, address, status] = [it.user, it.address, it.status].map(quoted);
            format!(" user {user} from {address} {status}")
        });
        let mut line = format!("{} {time} db {}{author}:", self.index, self.database);
        for word in shown {
            let _ = match word {
                Shown::Whole(word) => write!(line, " {}", quoted(word)),
                Shown::Start(start, bytes) => write!(line, " {}…({bytes} bytes)", quoted(start)),
                Shown::Omitted(count) => write!(line, " …({count} more)"),
            };
        }
        let (verb, open) = match move_step(self.words) {
            Some((Step::Give, open)) => ("moved to", open),
            Some((Step::Take, open)) => ("arrived from", open),
            _ => return line,
        };
        format!(
            "{line} (slots {}-{} {verb} shard {})",
            open.first, open.last, open.peer
        )
    }

    fn json(&self, shown: &[Shown<'_>]) -> String {
        let text = |word: &Shown<'_>| match word {
            Shown::Whole(word) => characters(word),
            Shown::Start(start, bytes) => format!("{}...({bytes} bytes)", characters(start)),
            Shown::Omitted(count) => format!("...({count} more)"),
        };
        let line = JsonLine {
            index: self.index,
            time_ms: self.time_ms,
            time: utc_text(self.time_ms),
            database: self.database,
            keys: self.keys.iter().map(|key| characters(key)).collect(),
            command: shown.iter().map(text).collect(),
            shortened: shown.iter().any(|word| !matches!(word, Shown::Whole(_))),
            author: self.author.map(|it| JsonAuthor {
                user: characters(it.user),
                address: characters(it.address),
                status: characters(it.status),
            }),
        };
        serde_json::to_string(&line).expect("a line has no odd keys")
    }
}

/// Whether an ACL rule adds or removes a password or its hash.
fn has_password(rule: &[u8]) -> bool {
    let mut parts = rule.split(u8::is_ascii_whitespace);
    parts.any(|part| matches!(part.first(), Some(b'>' | b'<' | b'#' | b'!')))
}

/// Escapes an argument, and quotes it if it could be misread as several or as shortened.
fn quoted(word: &[u8]) -> String {
    let text = printable(word);
    let is_special = |character: char| character.is_whitespace() || "\"…".contains(character);
    match text.is_empty() || text.contains(is_special) {
        true => format!("\"{}\"", text.replace('"', "\\x22")),
        false => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(words: &[&[u8]], key_at: usize, format: Format, length: Length) -> String {
        let change = Change {
            author: None,
            index: 7,
            time_ms: 1_795_577_400_250,
            database: 3,
            words,
            keys: words.get(key_at..=key_at).unwrap_or_default(),
        };
        change.line(format, length)
    }

    fn text(words: &[&[u8]], key_at: usize, length: Length) -> String {
        let line = line(words, key_at, Format::Text, length);
        let command = line.strip_prefix("7 2026-11-25T03:30:00.250Z db 3: ");
        command.expect("the position comes first").to_owned()
    }

    #[test]
    fn a_value_cannot_pass_for_a_line_or_for_other_arguments() {
        let words: [&[u8]; 4] = [b"rpush", b"a\n8\xff", b"two \"words\"", b""];
        let want = r#"RPUSH a\x0a8\xff "two \x22words\x22" """#;
        assert_eq!(text(&words, 1, Length::Short), want);
        let want = r#"{"index":7,"time_ms":1795577400250,"time":"2026-11-25T03:30:00.250Z","database":3,"keys":["a\n8ÿ"],"command":["RPUSH","a\n8ÿ","two \"words\"",""],"shortened":false}"#;
        assert_eq!(line(&words, 1, Format::Json, Length::Short), want);
    }

    #[test]
    fn shortening_keeps_the_wanted_key_and_its_value() {
        let (long, key) = ("v".repeat(100), "k".repeat(100));
        let mut words: Vec<&[u8]> = vec![b"MSET"];
        words.extend([b"x".as_slice(); 50]);
        words.extend([key.as_bytes(), long.as_bytes(), b"y", b"z"]);
        let (first, start) = (" x".repeat(39), "v".repeat(80));
        let want = format!("MSET{first} …(11 more) {key} {start}…(100 bytes) …(2 more)");
        assert_eq!(text(&words, 51, Length::Short), want);
        let want = format!("MSET{} {key} {long} y z", " x".repeat(50));
        assert_eq!(text(&words, 51, Length::Full), want);
    }

    #[test]
    fn passwords_and_their_hashes_are_redacted() {
        let words = "ACL SETUSER ann on >secret #5e88 <old !77aa ~a:* +@all".split(' ');
        let words: Vec<&[u8]> = words.map(str::as_bytes).collect();
        let want = format!("ACL SETUSER ann on{} ~a:* +@all", " (redacted)".repeat(4));
        assert_eq!(text(&words, 99, Length::Full), want);
    }
}

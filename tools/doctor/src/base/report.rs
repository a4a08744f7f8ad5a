//! The findings of a check or repair, printed as text or JSON.
//!
//! A finding names its file, its byte range, what was expected and what was found. Each key counts
//! as good, suspect or lost.

use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};

use super::outcome::Outcome;
use super::target::Verdict;

/// The maximum number of keys listed per finding. The rest are only counted.
pub const NAMED_KEYS_MAX: usize = 20;
/// How many keys of a group of suspects are named as examples.
pub(crate) const EXAMPLES_MAX: usize = 3;
/// The maximum number of findings kept. The rest are only counted.
pub const FINDINGS_MAX: usize = 10_000;
/// What reports and errors call the data of [`Severity::Unknown`].
pub(crate) const UNKNOWN: &str = "unknown: newer or damaged";

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Informational. No data is affected.
    Note,
    /// Harmless by itself, but no known server writes it.
    Warning,
    /// It is well-formed but unknown, and nothing tells a newer server's data from a flipped bit.
    Unknown,
    /// Something is damaged.
    Damage,
    /// It is no damage, but the doctor does not understand it, as if a newer server has written it.
    Unsupported,
}

/// How far a key's value can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Trust {
    /// There is no sign of damage.
    Good,
    /// Part of it is missing or guessed, or there are signs of damage.
    Suspect,
    /// It cannot be recovered.
    Lost,
}

/// A key, with its database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyName {
    /// The database's number.
    pub database: u64,
    /// Its name.
    pub key: Vec<u8>,
}

/// As in JSON lines, a name that is not ASCII says whether it is text, or has one character per byte.
impl Serialize for KeyName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (key, charset) = match std::str::from_utf8(&self.key) {
            Ok(text) => (text.to_owned(), "utf-8"),
            Err(_) => (characters(&self.key), "bytes"),
        };
        let mut members = serializer.serialize_map(None)?;
        members.serialize_entry("database", &self.database)?;
        members.serialize_entry("key", &key)?;
        if !key.is_ascii() {
            members.serialize_entry("charset", charset)?;
        }
        members.end()
    }
}

/// Bytes one to one as the characters U+0000 to U+00FF, which JSON can hold without loss.
#[must_use]
pub fn characters(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| char::from(*byte)).collect()
}

/// The inverse of `characters`.
pub(crate) fn bytes_of(text: &str) -> Vec<u8> {
    let byte = |character| u8::try_from(character).unwrap_or(b'?');
    text.chars().map(byte).collect()
}

/// Formats bytes for display. Visible UTF-8 is kept, and other bytes are escaped like `\x00`.
#[must_use]
pub fn printable(bytes: &[u8]) -> String {
    Printable(bytes).to_string()
}

/// Like `printable`, without allocating.
#[derive(Clone, Copy, Debug)]
pub struct Printable<'b>(pub &'b [u8]);

impl fmt::Display for Printable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escape = |f: &mut fmt::Formatter<'_>, bytes: &[u8]| {
            bytes.iter().try_for_each(|byte| match byte {
                b'\\' => f.write_str("\\\\"),
                _ => write!(f, "\\x{byte:02x}"),
            })
        };
        for chunk in self.0.utf8_chunks() {
            let mut rest = chunk.valid();
            while let Some((at, special)) = rest.match_indices(needs_escape).next() {
                f.write_str(&rest[..at])?;
                escape(f, special.as_bytes())?;
                rest = &rest[at + special.len()..];
            }
            f.write_str(rest)?;
            escape(f, chunk.invalid())?;
        }
        Ok(())
    }
}

/// Whether a character is the escape itself, is invisible, or makes a terminal break or reorder a line.
fn needs_escape(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\\' | '\u{ad}'
                | '\u{61c}'
                | '\u{200b}'
                | '\u{200e}'..='\u{200f}'
                | '\u{2028}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}'
                | '\u{feff}'
        )
}

/// Display limits for a command: bytes per argument, and number of arguments.
const SHOWN_WORD_BYTES_MAX: usize = 80;
const SHOWN_WORDS_MAX: usize = 40;

/// Formats a command for display, shortened if it is long.
#[must_use]
pub fn words_text<'w>(words: impl Iterator<Item = &'w [u8]>) -> String {
    let mut text = String::new();
    for (index, word) in words.enumerate() {
        if index == SHOWN_WORDS_MAX {
            text.push_str(" …");
            break;
        }
        if index > 0 {
            text.push(' ');
        }
        match word.is_empty() {
            true => text.push_str("''"),
            false => text += &shown(word),
        }
    }
    text
}

/// Like `printable`, but truncates long input.
fn shown(word: &[u8]) -> String {
    match word.get(..SHOWN_WORD_BYTES_MAX) {
        Some(first) if first.len() < word.len() => {
            format!("{}…({} bytes)", printable(first), word.len())
        }
        _ => printable(word),
    }
}

/// The inverse of `printable`. Anything that is not a valid escape is taken literally.
#[must_use]
pub fn unprintable(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, behind)) = rest.split_first() {
        let digits = behind.strip_prefix(b"x").and_then(|rest| rest.get(..2));
        let byte = digits.and_then(|digits| <[u8; 1] as hex::FromHex>::from_hex(digits).ok());
        match (first, behind.first(), byte) {
            (b'\\', Some(b'\\'), _) => {
                bytes.push(b'\\');
                rest = behind.get(1..).unwrap_or_default();
            }
            (b'\\', _, Some([byte])) => {
                bytes.push(byte);
                rest = behind.get(3..).unwrap_or_default();
            }
            _ => {
                bytes.push(*first);
                rest = behind;
            }
        }
    }
    bytes
}

/// Lines that name suspect keys; `count` is how many there are, named or not.
#[must_use]
pub fn suspects_text(named: &[KeyName], count: u64) -> String {
    let first = named.iter().take(NAMED_KEYS_MAX);
    let mut text = String::new();
    let mut left = count;
    for key in first {
        let name = shown(&key.key);
        let _ = writeln!(text, "suspect: key {name} of database {}", key.database);
        left = left.saturating_sub(1);
    }
    if left > 0 {
        let _ = writeln!(text, "suspect: {left} more; --report FILE lists them");
    }
    text
}

/// One problem or remark about an input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The file.
    #[serde(serialize_with = "path_as_text")]
    pub file: PathBuf,
    /// The start offset.
    pub offset: u64,
    /// The exclusive end offset, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<u64>,
    /// How bad it is.
    pub severity: Severity,
    /// What the format requires at this offset.
    pub expected: String,
    /// What the file contains instead.
    pub found: String,
    /// The affected keys, or the first few if there are many.
    pub keys: Vec<KeyName>,
}

impl Finding {
    /// Damage at `offset` that names no keys.
    pub(crate) fn damage(
        file: &Path,
        offset: u64,
        expected: impl Into<String>,
        found: impl Into<String>,
    ) -> Self {
        Self {
            file: file.to_path_buf(),
            offset,
            end: None,
            severity: Severity::Damage,
            expected: expected.into(),
            found: found.into(),
            keys: Vec::new(),
        }
    }

    /// Says why `count` keys are suspect, of which `keys` are the first.
    pub(crate) fn suspects(file: &Path, count: u64, keys: Vec<KeyName>, why: &str) -> Self {
        let found = format!("the source of {count} suspect keys: {why}");
        Self {
            keys,
            ..Self::damage(file, 0, "", found).rated(Severity::Note)
        }
    }

    /// The same finding with an end offset.
    pub(crate) fn until(self, end: u64) -> Self {
        let end = Some(end);
        Self { end, ..self }
    }

    /// The same finding, for data that may also be a newer server's.
    pub(crate) fn unknown(self) -> Self {
        Self {
            severity: Severity::Unknown,
            found: format!("{}; {UNKNOWN}", self.found),
            ..self
        }
    }

    /// The same finding with another severity.
    pub(crate) fn rated(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }
}

fn path_as_text<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&path.to_string_lossy())
}

/// The numbers of good, suspect and lost keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct KeyCounts {
    /// Keys with no sign of damage.
    pub good: u64,
    /// Keys that may be wrong or incomplete.
    pub suspect: u64,
    /// Keys that are known to have existed and cannot be recovered.
    pub lost: u64,
}

/// Whether `KeyCounts::lost` is all that is lost. In JSON it is the flag `may_lack_more`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "bool")]
pub(crate) enum LostKeys {
    Counted,
    /// The damaged part held an unknown number of keys.
    Unknown,
}

impl From<bool> for LostKeys {
    fn from(may_lack_more: bool) -> Self {
        match may_lack_more {
            true => Self::Unknown,
            false => Self::Counted,
        }
    }
}

impl From<LostKeys> for bool {
    fn from(lost_keys: LostKeys) -> Self {
        lost_keys == LostKeys::Unknown
    }
}

/// Everything that was found in an input.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The input.
    #[serde(serialize_with = "path_as_text")]
    pub input: PathBuf,
    /// The kind of input.
    pub kind: String,
    /// The findings, in the order of the file.
    pub findings: Vec<Finding>,
    /// The number of findings beyond `FINDINGS_MAX`.
    pub findings_left_out: u64,
    /// The key counts.
    pub keys: KeyCounts,
    /// Whether the check counted keys. If not, the text omits the counts.
    #[serde(skip)]
    pub counts_keys: bool,
    /// Whether it is an intact RDB file with a key that lists the volumes of a ledger.
    #[serde(skip)]
    pub lists_volumes: bool,
    /// What each server would do with the input.
    pub verdicts: Vec<Verdict>,
}

impl Report {
    /// A report without findings.
    #[must_use]
    pub fn new(input: &Path, kind: impl Into<String>) -> Self {
        Self {
            input: input.to_path_buf(),
            kind: kind.into(),
            findings: Vec::new(),
            findings_left_out: 0,
            keys: KeyCounts::default(),
            counts_keys: true,
            lists_volumes: false,
            verdicts: Vec::new(),
        }
    }

    /// Adds a finding. Beyond `FINDINGS_MAX` it is only counted.
    pub fn add(&mut self, finding: Finding) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(finding);
        } else {
            self.findings_left_out += 1;
        }
    }

    /// The outcome that determines the exit status.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        if self.may_have_damage() || self.keys.lost > 0 || self.keys.suspect > 0 {
            Outcome::Damaged
        } else if self.has(Severity::Unsupported) {
            Outcome::Unsupported
        } else {
            Outcome::Good
        }
    }

    /// Whether something is damaged, or unknown.
    pub(crate) fn may_have_damage(&self) -> bool {
        self.has(Severity::Damage) || self.has(Severity::Unknown)
    }

    /// Whether all that may be damage may also be a newer server's.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        self.has(Severity::Unknown) && !self.has(Severity::Damage)
    }

    /// Whether any finding has this severity.
    pub(crate) fn has(&self, severity: Severity) -> bool {
        let mut findings = self.findings.iter();
        findings.any(|finding| finding.severity == severity)
    }

    /// Renders the report as text.
    #[must_use]
    pub fn to_text(&self) -> String {
        self.text_with(LostKeys::Counted)
    }

    /// Like `to_text`, for a count of lost keys that may be incomplete.
    pub(crate) fn text_with(&self, lost_keys: LostKeys) -> String {
        let mut text = format!("{}: {}\n", shown_path(&self.input), self.kind);
        let KeyCounts {
            good,
            suspect,
            lost,
        } = self.keys;
        let lost = match (lost_keys, lost) {
            (LostKeys::Counted, _) => lost.to_string(),
            (LostKeys::Unknown, 0) => "an unknown number".to_owned(),
            (LostKeys::Unknown, _) => format!("at least {lost}"),
        };
        if self.counts_keys {
            let _ = writeln!(text, "keys: {good} good, {suspect} suspect, {lost} lost");
        }
        for finding in &self.findings {
            put_finding(&mut text, finding);
        }
        if self.findings_left_out > 0 {
            let _ = writeln!(text, "… and {} more findings", self.findings_left_out);
        }
        if self.has(Severity::Unknown) {
            text.push_str(
                "warning: if the server is newer than those that the doctor knows, what is unknown may be intact. \
                 Then keep the input, and use no output that lacks it\n",
            );
        }
        if !self.verdicts.is_empty() {
            text.push_str("what servers would do with it:\n");
        }
        for verdict in &self.verdicts {
            let _ = writeln!(text, "  {}", without_controls(&verdict.to_string()));
        }
        text
    }
}

/// Formats a path with control characters escaped, so that a file name cannot forge an output line.
pub(crate) fn shown_path(path: &Path) -> String {
    without_controls(&path.display().to_string())
}

pub(crate) fn without_controls(text: &str) -> String {
    let shown = |character: char| match character.is_control() {
        true => character.escape_default().to_string(),
        false => character.to_string(),
    };
    text.chars().map(shown).collect()
}

fn put_finding(text: &mut String, finding: &Finding) {
    let severity = match finding.severity {
        Severity::Note => "note",
        Severity::Warning => "warning",
        Severity::Unknown => "unknown",
        Severity::Damage => "damage",
        Severity::Unsupported => "unsupported",
    };
    let end = finding
        .end
        .map_or_else(String::new, |end| format!("..{end}"));
    let (file, found) = (shown_path(&finding.file), &finding.found);
    let _ = match finding.expected.as_str() {
        // It is about the file as a whole, and nothing else should be there.
        "" => writeln!(text, "{severity}: {file} is {found}"),
        expected => writeln!(
            text,
            "{severity} at byte {}{end} of {file}: expected {expected}, found {found}",
            finding.offset
        ),
    };
    for key in finding.keys.iter().take(NAMED_KEYS_MAX) {
        let _ = writeln!(
            text,
            "    key {} of database {}",
            shown(&key.key),
            key.database
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaping_round_trips_and_long_arguments_are_shortened() {
        for bytes in [&b"a:1"[..], b"\0\xff\\x41", b"\\", "n\u{e4}m".as_bytes()] {
            assert_eq!(unprintable(&printable(bytes)), bytes);
        }
        assert_eq!(printable("größe:商品".as_bytes()), "größe:商品");
        assert_eq!(
            printable("a\u{202e}\u{85}".as_bytes()),
            r"a\xe2\x80\xae\xc2\x85"
        );
        assert_eq!(unprintable(r"c:\dir"), br"c:\dir");
        let words = [&b"SET"[..], b"", &[b'x'; 100]];
        let text = words_text(words.into_iter());
        assert!(
            text.starts_with("SET '' xx") && text.ends_with("…(100 bytes)"),
            "{text}"
        );
    }

    #[test]
    fn a_finding_that_expects_nothing_else_does_not_read_like_damage() {
        let finding = Finding {
            file: "generations/1".into(),
            offset: 0,
            end: None,
            severity: Severity::Note,
            expected: String::new(),
            found: "another generation".into(),
            keys: Vec::new(),
        };
        let mut text = String::new();
        put_finding(&mut text, &finding);
        assert_eq!(text, "note: generations/1 is another generation\n");
    }

    #[test]
    fn a_report_says_the_same_as_text_and_as_json() {
        let mut report = Report::new("a.rdb".as_ref(), "an RDB file");
        assert_eq!(report.outcome(), Outcome::Good);
        report.keys.good = 3;
        report.add(Finding {
            file: "a.rdb".into(),
            offset: 17,
            end: Some(19),
            severity: Severity::Damage,
            expected: "a length".into(),
            found: "ff".into(),
            keys: vec![KeyName {
                database: 2,
                key: b"k\xe9y".to_vec(),
            }],
        });
        assert_eq!(report.outcome(), Outcome::Damaged);
        let text = report.to_text();
        assert!(text.contains("damage at byte 17..19 of a.rdb: expected a length, found ff"));
        assert!(text.contains("key k\\xe9y of database 2"));
        let json = serde_json::to_value(&report).expect("no maps with odd keys");
        assert_eq!(json["findings"][0]["keys"][0]["key"], "k\u{e9}y");
        assert_eq!(json["findings"][0]["severity"], "damage");
        assert_eq!(json["keys"]["good"], 3);
    }
}

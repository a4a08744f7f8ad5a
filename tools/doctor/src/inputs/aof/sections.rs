//! Decides what a file holds: an RDB image, commands, or an image and then commands.
//!
//! Any byte may be damaged, so the first ones decide only if they agree with the file's place in the
//! manifest or with its name. Otherwise the body decides. Detection and every reader of damaged
//! append-only files ask here, so they agree.

use std::path::Path;

use holdfast_files::{NewerServer, Tail};
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{RdbReader, Record};

use super::line_ends::LineEnds;
use super::scan::{Piece, Scan};
use crate::base::os_memory::FileBytes;
use crate::inputs::rdb::{self, Unread};

/// How much of a file's end shows whether commands may follow its image.
const END_BYTES: usize = 64 * 1024;
/// An image's end mark before a SELECT outweighs this many bytes of commands inside its values.
const MARK_WEIGHT_BYTES: usize = 1 << 20;
/// What servers write first after an image, in either case.
const SELECT: &[u8] = b"*2\r\n$6\r\nSELECT\r\n";

/// What a file should hold, by the evidence outside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expected {
    /// A dump, or the RDB base of a directory.
    Image,
    /// Commands, with or without an image before them.
    AppendOnly,
    /// An incremental file, which has no image.
    Commands,
    Anything,
}

impl Expected {
    /// The last `rdb` or `aof` in a name counts, as in `appendonly.aof.1.base.rdb.bak`.
    pub(crate) fn by_name(path: &Path) -> Self {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let mut words = name.rsplit(|it: char| !it.is_ascii_alphabetic());
        match (words.find(|it| ["rdb", "aof"].contains(it)), words.next()) {
            (Some("rdb"), _) => Self::Image,
            (Some(_), Some("incr")) => Self::Commands,
            (Some(_), _) => Self::AppendOnly,
            (None, _) => Self::Anything,
        }
    }

    const fn has_commands(self) -> bool {
        matches!(self, Self::AppendOnly | Self::Commands)
    }
}

/// Where the image of a file ends and its commands begin. Either may be empty.
#[derive(Debug)]
pub(crate) struct Sections {
    pub(crate) at: usize,
    /// The first damage to the image.
    pub(crate) error: Option<FormatError>,
    /// Set if the image shows no damage, but cannot be read.
    pub(crate) unread: Option<Unread>,
}

impl Sections {
    pub(crate) fn of(bytes: &FileBytes, expected: Expected) -> Self {
        if begins_with_commands(bytes) && expected != Expected::Image {
            return Self::new(0, None);
        }
        let error = match read_image(bytes) {
            Ok(at) => return Self::new(at, None),
            Err(error) => error,
        };
        if let Some(unread) = Unread::compressed(bytes).or_else(|| Unread::newer(bytes, &error)) {
            return Self {
                at: unread.end,
                error: None,
                unread: Some(unread),
            };
        }
        let at = match expected {
            Expected::Commands => 0,
            _ if is_preamble(bytes) => end_of_damaged_image(bytes, Expected::AppendOnly),
            _ => end_of_damaged_image(bytes, expected),
        };
        Self::new(at, (at > 0).then_some(error))
    }

    const fn new(at: usize, error: Option<FormatError>) -> Self {
        let unread = None;
        Self { at, error, unread }
    }

    /// How line ends were converted, and from which offset that is to be undone.
    pub(super) fn conversion(&self, bytes: &[u8]) -> Option<(LineEnds, usize)> {
        // A scan does not find converted commands, so they count as part of a damaged image.
        let is_all_image = self.error.is_some() && self.at == bytes.len();
        if is_all_image && rdb::has_magic(bytes) {
            return LineEnds::behind_image(bytes);
        }
        let at = if is_all_image { 0 } else { self.at };
        Some((LineEnds::of(&bytes[at..])?, at))
    }
}

/// Whether a file is an append-only file. An intact dump is not read for this.
pub(crate) fn is_append_only(bytes: &FileBytes, expected: Expected) -> bool {
    if is_preamble(bytes) {
        return true;
    }
    let end = &bytes[bytes.len().saturating_sub(END_BYTES)..];
    let may_have_commands = end.ends_with(b"\r\n") || memchr::memmem::find(end, b"\n$").is_some();
    if rdb::has_magic(bytes) && !may_have_commands && !expected.has_commands() {
        return false;
    }
    let sections = Sections::of(bytes, expected);
    let rest = &bytes[sections.at..];
    let is_behind_intact_image = sections.at > 0 && sections.error.is_none();
    if is_behind_intact_image && rest.first().copied().is_some_and(Tail::starts_commands) {
        return true;
    }
    if is_behind_intact_image && !expected.has_commands() {
        return false;
    }
    begins_with_commands(rest)
        || Scan::finds_commands(rest)
        || expected.has_commands() && sections.conversion(bytes).is_some()
}

/// Whether an image says that commands follow it, as those of Redis 4 to 6 do.
fn is_preamble(bytes: &[u8]) -> bool {
    let Ok(mut reader) = RdbReader::new(bytes, None) else {
        return false;
    };
    while let Ok(Some(Record::Aux { name, value })) = reader.next_record() {
        if name == b"aof-preamble" {
            return value == b"1";
        }
    }
    false
}

pub(crate) fn begins_with_commands(bytes: &[u8]) -> bool {
    let is_annotated = bytes.starts_with(b"#TS:") || bytes.starts_with(b"#HDR:");
    is_annotated || matches!(bytes, [b'*', b'0'..=b'9', ..])
}

/// The end of the intact image that a file starts with.
fn read_image(bytes: &FileBytes) -> Result<usize, FormatError> {
    let mut reader = RdbReader::new(&**bytes, u64::try_from(bytes.len()).ok())?;
    while rdb::checked_record(&mut reader)?.is_some() {
        bytes.passed(usize::try_from(reader.position()).unwrap_or(0));
    }
    Ok(usize::try_from(reader.position()).unwrap_or(bytes.len()))
}

/// Zero if the file shows no image.
fn end_of_damaged_image(bytes: &FileBytes, expected: Expected) -> usize {
    if !expected.has_commands() && rdb::has_end_mark(bytes) && !bytes.ends_with(b"\r\n") {
        return bytes.len();
    }
    match best_split(bytes, expected) {
        at if at == 0 || at == bytes.len() || rdb::has_end_mark(&bytes[..at]) => at,
        // The damage covers the boundary. The commands begin inside it, so that their loss is reported.
        at if expected.has_commands() => at - 1,
        // A dump that is cut inside a value may seem to end with commands.
        _ => bytes.len(),
    }
}

/// The offset with the most bytes of records before it and of commands after it. Values may hold
/// either, so the first command is no proof.
fn best_split(bytes: &FileBytes, expected: Expected) -> usize {
    let begins_with_image =
        rdb::has_magic(bytes) || expected == Expected::Image && !begins_with_commands(bytes);
    let (mut best, mut commands_lead) = (0, 0usize);
    let mut scan = Scan::new(bytes, 0).written_by(NewerServer::of_image(bytes));
    while let Some(piece) = scan.next_piece() {
        let damage = match piece {
            Piece::Item(_, range) => {
                commands_lead += range.len();
                bytes.passed(range.end);
                continue;
            }
            Piece::Damage(damage) => damage,
        };
        let (text, rest) = (&bytes[damage.range.clone()], &bytes[damage.range.end..]);
        let is_select = rest
            .get(..SELECT.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(SELECT));
        let weight = if is_select && rdb::has_end_mark(text) {
            text.len() + MARK_WEIGHT_BYTES
        } else if damage.range.start == 0 && begins_with_image
            || (damage.words.is_empty() || !expected.has_commands()) && rdb::holds_records(text)
        {
            text.len()
        } else {
            0
        };
        if weight > commands_lead {
            best = damage.range.end;
        }
        commands_lead = commands_lead.saturating_sub(weight);
    }
    best
}

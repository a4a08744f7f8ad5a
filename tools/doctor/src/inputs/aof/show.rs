//! Lists the commands of append-only files, or shows the command at a byte offset.

use std::io::Write;
use std::path::Path;

use super::command_filter::is_selected;
use super::command_names;
use super::item::Item;
use super::layout::Layout;
use super::scan::{Piece, Scan};
use super::sections::{Expected, Sections};
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::outcome::Outcome;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{printable, words_text};
use crate::base::stdio::{OUTPUT, note};
use crate::inputs::decoded::plain_bytes;
use crate::inputs::rdb;
use crate::model::selection::Selection;

/// Lists the commands that match `filter` in load order, each with its file name and offset.
/// Filtered lines show the database, because SELECT is omitted.
pub(crate) fn list_commands(
    path: &Path,
    filter: &Selection,
    interrupt: &Interrupt,
    out: &mut dyn Write,
) -> Result<Outcome, DoctorError> {
    let layout = Layout::of(path)?;
    let (mut outcome, newer) = (Outcome::Good, layout.newer_server());
    for part in layout.believed() {
        let path = layout.path(part);
        let (bytes, _) = plain_bytes(&path)?;
        let Sections { at, error, unread } = Sections::of(&bytes, layout.expected(part));
        if let Some(unread) = unread {
            note(&unread.at(&path).to_string());
            if outcome == Outcome::Good {
                outcome = Outcome::Unsupported;
            }
        }
        if let Some(error) = error {
            rdb::refuse_unsupported(&path, &error, interrupt)?;
            outcome = Outcome::Damaged;
        }
        let name = printable(&part.name);
        let size = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
        let progress = Progress::new("Reading", size, interrupt);
        let (mut scan, mut database) = (Scan::new(&bytes, at).written_by(newer), 0);
        while let Some(piece) = scan.next_piece() {
            let (start, text) = match piece {
                Piece::Item(Item::Command, range) if filter.is_all() => {
                    (range.start, Some(words_text(scan.words())))
                }
                Piece::Item(Item::Command, range) => {
                    let words: Vec<&[u8]> = scan.words().collect();
                    database = command_names::selected(&words).unwrap_or(database);
                    let text = || format!("db {database}: {}", words_text(scan.words()));
                    (
                        range.start,
                        is_selected(filter, database, &words).then(text),
                    )
                }
                Piece::Item(Item::Timestamp(seconds), range) => {
                    (range.start, Some(format!("(from Unix second {seconds})")))
                }
                Piece::Item(Item::Annotation, _) => continue,
                Piece::Damage(damage) => {
                    outcome = Outcome::Damaged;
                    let end = damage.range.end;
                    (
                        damage.range.start,
                        Some(format!("(damaged up to byte {end})")),
                    )
                }
            };
            bytes.passed(start);
            progress.at(u64::try_from(start).unwrap_or(u64::MAX))?;
            if let Some(text) = text {
                writeln!(out, "{name} {start}: {text}")
                    .map_err(DoctorError::io("write to", OUTPUT.as_ref()))?;
            }
        }
    }
    Ok(outcome)
}

/// Prints the bytes around `offset` of one file, and the command that they belong to with all its words.
///
/// # Errors
/// If the file cannot be read or ends before `offset`, or the output cannot be written.
pub fn show_offset(path: &Path, offset: u64, out: &mut dyn Write) -> Result<Outcome, DoctorError> {
    let bytes = FileBytes::open(path)?;
    let wanted = usize::try_from(offset).unwrap_or(usize::MAX);
    let begins = Sections::of(&bytes, Expected::by_name(path)).at;
    if wanted < begins {
        return rdb::show_offset(path, offset, out);
    }
    let mut scan = Scan::new(&bytes, begins);
    let mut fields = Vec::new();
    let of_size = |size: usize| u64::try_from(size).unwrap_or(u64::MAX);
    while let Some(piece) = scan.next_piece() {
        let (range, text) = match piece {
            Piece::Item(Item::Command, range) => {
                let count = scan.words().count();
                (range, format!("a command of {count} arguments"))
            }
            Piece::Item(Item::Timestamp(seconds), range) => (
                range,
                format!(
                    "a timestamp: the following commands are from Unix second {seconds} or later"
                ),
            ),
            Piece::Item(Item::Annotation, range) => (range, "an annotation".to_owned()),
            Piece::Damage(damage) => {
                let at = damage.fault.at;
                (
                    damage.range,
                    format!("damaged: the first invalid byte is at {at}"),
                )
            }
        };
        bytes.passed(range.start);
        if range.end <= wanted {
            continue;
        }
        fields.push((of_size(range.start), of_size(range.end), text));
        for word in scan.word_ranges() {
            let text = bytes.get(word.clone()).map_or_else(String::new, printable);
            fields.push((of_size(word.start), of_size(word.end), format!("  {text}")));
        }
        break;
    }
    rdb::print_fields(path, offset, &fields, out)?;
    Ok(Outcome::Good)
}

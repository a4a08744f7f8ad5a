//! Lists the commands in a log with the index and time of each entry, which are the targets that
//! `restore` takes.

use std::io::Write;
use std::path::Path;

use holdfast_engine::effects::{Piece, next_piece};
use holdfast_wal::Entry;

use super::summary::{Batch, KIND_BLANK, KIND_PROPOSAL, is_shown};
use crate::base::error::DoctorError;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::report::words_text;
use crate::base::stdio::OUTPUT;
use crate::inputs::aof::command_names::readable;
use crate::inputs::aof::is_selected;
use crate::inputs::log::Origin;
use crate::inputs::newer;
use crate::inputs::timeline::{Next, Timeline as _};
use crate::model::selection::Selection;

/// Lists the commands that match `filter`, including archived ones.
///
/// # Errors
/// If the log cannot be read or the output cannot be written.
pub fn list_commands(
    path: &Path,
    filter: &Selection,
    interrupt: &Interrupt,
    out: &mut dyn Write,
) -> Result<Outcome, DoctorError> {
    let origin = Origin::open(path, None, &[])?;
    let failed = || DoctorError::io("write to", OUTPUT.as_ref());
    let horizon = origin.horizon(interrupt)?;
    let mut entries = origin.entries(0)?;
    let mut last = None;
    while last < Some(horizon) {
        match entries.next(interrupt)? {
            Next::Entry(entry) => {
                newer::check_entry(path, &entry)?;
                print(&entry, filter, out).map_err(failed())?;
                last = Some(entry.index);
            }
            Next::Gap { resumes_at, .. } if last.is_some() => {
                writeln!(out, "(the entries before {resumes_at} are missing)").map_err(failed())?;
            }
            Next::Gap { .. } => {}
            Next::End | Next::Damaged(_) => break,
        }
    }
    if !origin.is_live() {
        for entry in entries.take_uncommitted() {
            print(&entry, filter, out).map_err(failed())?;
        }
    }
    Ok(Outcome::Good)
}

fn print(entry: &Entry, filter: &Selection, out: &mut dyn Write) -> std::io::Result<()> {
    let (index, term) = (entry.index, entry.term);
    if entry.kind.0 != KIND_PROPOSAL {
        if !filter.is_all() {
            return Ok(());
        }
        let what = match entry.kind.0 {
            KIND_BLANK => "a new leader",
            _ => "a membership change",
        };
        return writeln!(out, "{index}: ({what}, term {term})");
    }
    let Some(batch) = Batch::of(&entry.payload) else {
        return writeln!(
            out,
            "{index}: (a batch that this version of the doctor cannot decode)"
        );
    };
    let time_ms = batch.time_ms;
    if batch.parts != 1 {
        // Its commands may begin in one entry and end in the next.
        return writeln!(
            out,
            "{index} {time_ms}: (one of {} parts of a batch)",
            batch.parts
        );
    }
    let (mut rest, mut words, mut database) = (batch.body, Vec::new(), 0);
    while !rest.is_empty() {
        words.clear();
        let Ok((piece, length)) = next_piece(rest, &mut words) else {
            return writeln!(
                out,
                "{index} {time_ms}: (the rest of this batch is malformed)"
            );
        };
        match piece {
            Piece::Database(number) => database = number.0,
            Piece::Command
                if !is_shown(&words) || !is_selected(filter, database.into(), &words) => {}
            Piece::Command => {
                let text = readable(&words, |it| words_text(it.iter().copied()));
                writeln!(out, "{index} {time_ms} db {database}: {text}")?;
            }
        }
        rest = rest.get(length..).unwrap_or_default();
    }
    Ok(())
}

//! Suggests how to use data that a repair of append-only files has not read: a dump beside them, or
//! the files of a second history.
//!
//! The commands end in a new directory for the server, so they change none of the old files.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use holdfast_formats::parse_i64;

use super::free_path::{Destination, room_for};
use super::next_step::{RUN, convert_for, form_option};
use super::replacement::{Place, words};
use super::server_folder::Server;
use crate::base::error::DoctorError;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::report::{KeyCounts, Report, Severity, shown_path};
use crate::base::shell::quoted;
use crate::inputs::aof::layout::Role;
use crate::inputs::rdb;

/// The inputs of a merge, its output, and the two copies in a server's directory.
const COPIES_COUNT: u64 = 5;

/// The output of a repair, and where it came from.
pub(super) struct Repaired<'r> {
    place: &'r Place,
    output: &'r Path,
    server: Server,
}

/// What a dump means for a repair that has lost something.
pub(super) enum DumpAdvice {
    /// These commands use the dump, so the output is not put in place.
    Use(String),
    /// Keys may as well have been deleted since the dump.
    Compare(String),
    Ignore,
}

impl<'r> Repaired<'r> {
    /// Without `server`, the commands are for the one that wrote the files.
    pub(super) fn new(place: &'r Place, output: &'r Path, server: Option<Server>) -> Self {
        let parts = place.layout.parts.iter().map(|it| place.layout.path(it));
        let mut files = parts.rev().chain(place.dump.clone());
        let server = server.or_else(|| files.find_map(|it| Server::of_file(&it)));
        Self {
            place,
            output,
            server: server.unwrap_or(Server::Redis7_0),
        }
    }

    /// The commands that recover the `omitted` files, and merge them with the output.
    pub(super) fn with_history(&self, omitted: &[PathBuf]) -> String {
        let to = self.destination(omitted.iter().map(|file| room_for(file)).sum());
        let [copy, other] = [".other.copy", ".other"].map(|it| to.path(it));
        let recover = format!(
            "{}mkdir {copy} && cp -p {} {copy} && \
             holdfast-doctor repair {copy} --output {other} --past-damage{}\n{RUN}",
            to.setup,
            words(omitted),
            form_option(Some(self.server.form()))
        );
        let mut inputs = [quoted(self.output, ""), other];
        if last_second(omitted.iter().cloned()) > self.last_write_second() {
            inputs.reverse();
        }
        format!(
            "{}a server that starts without its manifest begins a second history. To merge the files \
             that are left out with the output, {}",
            to.note,
            self.merge(&to, &recover, &inputs)
        )
    }

    /// Compares the dump beside the input with the `report` of a repair that has lost something.
    pub(super) fn with_dump(
        &self,
        report: &Report,
        interrupt: &Interrupt,
    ) -> Result<DumpAdvice, DoctorError> {
        let Some(dump) = &self.place.dump else {
            return Ok(DumpAdvice::Ignore);
        };
        let has = match rdb::assess(dump, interrupt) {
            Ok((checked, _)) if checked.outcome() == Outcome::Good => checked.keys.good,
            Err(DoctorError::Interrupted) => return Err(DoctorError::Interrupted),
            _ => return Ok(DumpAdvice::Ignore),
        };
        let KeyCounts { good, suspect, .. } = report.keys;
        let [saved] = holdfast_files::leading_fields(dump, [b"ctime"]);
        let saved = saved.and_then(|text| parse_i64(&text));
        let is_current = saved.is_some() && saved >= self.last_write_second();
        if has == 0 || has < good + suspect + u64::from(!is_current) {
            return Ok(DumpAdvice::Ignore);
        }
        let facts = format!(
            "{} is intact and has {has} keys, and the output {}",
            shown_path(dump),
            good + suspect
        );
        let to = self.destination(room_for(dump));
        let (output, dump, note) = (quoted(self.output, ""), quoted(dump, ""), &to.note);
        Ok(if is_current {
            DumpAdvice::Use(format!(
                "{facts}. It was saved after the last write to the input, so use it instead.\n\
                 {note}to write a new directory for the server:\n{RUN}{}{}",
                to.setup,
                convert_for(self.server, &dump, &to)
            ))
        } else if self.has_damaged_base(report) {
            DumpAdvice::Use(format!(
                "{facts}. It is older, but may have what the base has lost.\n{note}to merge the two, {}",
                self.merge(&to, &to.setup, &[output, dump])
            ))
        } else {
            DumpAdvice::Compare(format!(
                "warning: {facts}. It is older, so its other keys may have been deleted since. To compare the two:\n  \
                 holdfast-doctor diff {dump} {output}\n"
            ))
        })
    }

    /// The commands that get a server running on two inputs, of which the first is newer. They
    /// begin with `setup`.
    fn merge(&self, to: &Destination, setup: &str, inputs: &[String; 2]) -> String {
        let ([newer, older], merged) = (inputs, to.path(".merged"));
        format!(
            "run each of these, even after exit status 1.\n\
             The values of {newer} win, and a key that only {older} has is kept, even if it was deleted later. \
             The result is a new directory for the server:\n\
             {RUN}{setup}holdfast-doctor merge {newer} {older} --output {merged}{}\n{RUN}{}",
            form_option(Some(self.server.form())),
            convert_for(self.server, &merged, to)
        )
    }

    fn destination(&self, other_bytes: u64) -> Destination {
        let bytes = self.place.room() + other_bytes;
        Destination::near(self.place.stem(), COPIES_COUNT * bytes)
    }

    /// When the last file that the repair has used was written.
    fn last_write_second(&self) -> Option<i64> {
        let layout = &self.place.layout;
        let last = layout.believed().into_iter().rfind(|it| it.bytes.is_some());
        last_second(last.map(|part| layout.path(part)))
    }

    fn has_damaged_base(&self, report: &Report) -> bool {
        let layout = &self.place.layout;
        let is_damaged = |file: PathBuf| {
            let mut findings = report.findings.iter();
            findings.any(|it| it.severity == Severity::Damage && it.file == file)
        };
        let mut bases = layout.parts.iter().filter(|part| part.role == Role::Base);
        layout.is_multi_part() && bases.any(|part| is_damaged(layout.path(part)))
    }
}

/// The latest modification time. Whole seconds hide the order in which files were copied.
fn last_second(files: impl IntoIterator<Item = PathBuf>) -> Option<i64> {
    let existing = files.into_iter().filter_map(|it| it.metadata().ok());
    existing.map(|it| it.mtime()).max()
}

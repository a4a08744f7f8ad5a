//! Suggests how to use data that a repair of append-only files has not read: a dump beside them, or
//! the files of a second history.
//!
//! Both are merged with the output by one rule. Good keys come first, the newer before the older.
//! Suspect keys follow, the older before the newer, which may be fragments of them. The commands end
//! in a new directory for the server, so they change none of the old files.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use holdfast_formats::parse_i64;

use super::free_path::{Destination, room_for};
use super::next_step::{RUN, convert_for, form_option, server_option};
use super::replacement::{Place, words};
use super::server_folder::Server;
use crate::base::error::DoctorError;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::shell::quoted;
use crate::base::stdio::print;
use crate::inputs::aof::AofRepair;
use crate::inputs::rdb;

/// The inputs of a merge, its output, and the two copies in a server's directory.
const COPIES_COUNT: u64 = 5;

/// A repair that has lost something.
pub(super) struct Repaired<'r> {
    pub(super) repair: &'r AofRepair,
    pub(super) place: &'r Place,
    pub(super) input: &'r Path,
    pub(super) output: &'r Path,
    /// The value of `--suspects`.
    pub(super) suspects: Option<&'r Path>,
    /// The value of `--for`.
    pub(super) server: Option<Server>,
}

/// Data to merge with the output. Its paths are quoted.
struct Leftover {
    /// The commands that write its files, up to the start of the merge command.
    setup: String,
    good: String,
    suspects: Option<String>,
    is_newer: bool,
}

impl Repaired<'_> {
    /// The commands that recover the omitted files, and merge them with the output.
    pub(super) fn with_history(&self) -> Option<String> {
        let omitted = Some(&self.repair.omitted_files).filter(|it| !it.is_empty())?;
        let to = self.destination(omitted.iter().map(|file| room_for(file)).sum());
        let [copy, good, suspects] =
            [".other.copy", ".other", ".other.suspects"].map(|it| to.path(it));
        // One level down, no dump is beside the copy. A repair without suspects writes no such file.
        let setup = format!(
            "mkdir -p {copy}/files && cp -p {} {copy}/files && \
             holdfast-doctor repair {copy}/files --output {good} --suspects {suspects} --past-damage{}\n\
             {RUN}{{ test -e {suspects} || cp -p {good} {suspects}; }} && ",
            words(omitted),
            form_option(Some(self.server().form()))
        );
        // Whole seconds hide the order in which files were copied.
        let (theirs, _) = omitted.iter().map(|file| modified(file)).max()?;
        let other = Leftover {
            setup,
            good,
            suspects: Some(suspects),
            is_newer: theirs > self.last_write().0,
        };
        Some(format!(
            "a server that starts without its manifest begins a second history, \
             so merge the files that are left out with the output.\n{}",
            self.merge(&to, other)
        ))
    }

    /// The commands that merge an intact dump with the output, if the base has lost something or
    /// the dump has seen the last write. Any other intact dump gets a warning.
    pub(super) fn with_dump(&self, interrupt: &Interrupt) -> Result<Option<String>, DoctorError> {
        let Some(dump) = &self.place.dump else {
            return Ok(None);
        };
        match rdb::assess(dump, interrupt) {
            Ok((it, _)) if it.outcome() == Outcome::Good && it.keys.good > 0 => {}
            Err(DoctorError::Interrupted) => return Err(DoctorError::Interrupted),
            _ => return Ok(None),
        }
        let [saved] = holdfast_files::leading_fields(dump, [b"ctime"]);
        let (saved, written) = (saved.and_then(|text| parse_i64(&text)), self.last_write());
        // A log that has lost nothing has the last word, whenever the dump was saved.
        let is_newer =
            self.repair.losses.of_log && saved >= Some(written.0) && modified(dump) >= written;
        let (shown, good) = (shown_path(dump), quoted(dump, ""));
        if !is_newer && !self.repair.losses.of_base {
            print(&format!(
                "warning: {shown} is intact. It is older, but may have keys that the output lacks. \
                 To compare the two:\n  holdfast-doctor diff {good} {}\n",
                quoted(self.output, "")
            ))?;
            return Ok(None);
        }
        let other = Leftover {
            setup: String::new(),
            good,
            suspects: None,
            is_newer,
        };
        Ok(Some(format!(
            "{shown} is intact and may have what the input has lost, so merge it with the output. \
             The keys that it supplies are as they were when it was saved.\n{}",
            self.merge(&self.destination(room_for(dump)), other)
        )))
    }

    /// The commands that get a server running on the output and `other`. If the output has suspect
    /// keys or ends early, the command of a repair that prints those.
    fn merge(&self, to: &Destination, other: Leftover) -> String {
        let (Destination { note, setup, .. }, repair) = (to, self.repair);
        let is_mixed = repair.report.keys.suspect > 0 && self.suspects.is_none();
        if is_mixed || repair.commands_left_out > 0 {
            return format!(
                "{note}first, to write all good keys apart from the suspect ones, which must not replace whole values:\n\
                 {RUN}{setup}holdfast-doctor repair {} --output {} --suspects {} --past-damage{}\n",
                quoted(self.input, ""),
                to.path(".good"),
                to.path(".suspects"),
                self.server.map(server_option).unwrap_or_default()
            );
        }
        let suspects = self.suspects.filter(|_| repair.suspects_apart);
        let mut good = [quoted(self.output, ""), other.good];
        let mut suspects = [other.suspects, suspects.map(|it| quoted(it, ""))];
        if other.is_newer {
            good.reverse();
            suspects.reverse();
        }
        let inputs = Vec::from_iter(good.into_iter().chain(suspects.into_iter().flatten()));
        let (server, merged) = (self.server(), to.path(".merged"));
        format!(
            "each key gets its value from the first of these that has it, even if it was deleted later: {}\n\
             {note}to write a new directory for the server, run each of these, even after exit status 1:\n\
             {RUN}{setup}{}holdfast-doctor merge {} --allow-loss --output {merged}{}\n{RUN}{}",
            inputs.join(", "),
            other.setup,
            inputs.join(" "),
            form_option(Some(server.form())),
            convert_for(server, &merged, to)
        )
    }

    /// Without `--for`, the commands are for the server that wrote the files.
    fn server(&self) -> Server {
        let layout = &self.place.layout;
        let parts = layout.parts.iter().map(|it| layout.path(it));
        let mut files = parts.rev().chain(self.place.dump.clone());
        let writer = || files.find_map(|it| Server::of_file(&it));
        self.server.or_else(writer).unwrap_or(Server::Redis7_0)
    }

    fn destination(&self, other_bytes: u64) -> Destination {
        let bytes = self.place.room() + other_bytes;
        Destination::near(self.place.stem(), COPIES_COUNT * bytes)
    }

    /// When the last file that the repair has used was written.
    fn last_write(&self) -> (i64, i64) {
        let layout = &self.place.layout;
        let last = layout.believed().into_iter().rfind(|it| it.bytes.is_some());
        last.map_or((0, 0), |part| modified(&layout.path(part)))
    }
}

/// The modification time, in seconds and nanoseconds.
fn modified(file: &Path) -> (i64, i64) {
    let metadata = file.metadata();
    metadata.map_or((0, 0), |it| (it.mtime(), it.mtime_nsec()))
}

//! `inspect` for append-only files: summarizes the files, commands, timestamps and resulting keys.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use holdfast_files::NewerServer;
use serde::Serialize;

use super::check::layout_findings;
use super::item::Item;
use super::layout::Layout;
use super::plan::UnknownCommands;
use super::salvage::{SalvageOptions, Salvaged, salvage};
use super::scan::{Piece, Scan};
use super::skipped::Skipped;
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::report::{Severity, UNKNOWN, characters, printable};
use crate::model::key_stats::Overview;

/// A summary of append-only files.
#[derive(Clone, Debug, Serialize)]
pub struct AofSummary {
    /// The files, in load order.
    pub files: Vec<FileSummary>,
    /// The number of occurrences of each command.
    pub commands: BTreeMap<String, u64>,
    /// The first and last timestamp annotations, in Unix seconds.
    pub seconds: Option<(i64, i64)>,
    /// The keys after replay, as Redis 7 would store them.
    #[serde(flatten)]
    pub(crate) overview: Overview,
    /// The number of damaged ranges and missing files.
    pub damaged: u64,
    /// Descriptions of the commands and images that were not replayed.
    skipped: Vec<String>,
    #[serde(skip)]
    is_unsupported: bool,
    #[serde(skip)]
    is_unknown: bool,
}

/// A summary of one append-only file.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FileSummary {
    /// The file name.
    pub name: String,
    /// The file size.
    pub bytes: u64,
    /// The size of the RDB preamble.
    pub image_bytes: u64,
    /// The number of commands.
    pub commands: u64,
}

/// Replays and summarizes append-only files.
///
/// # Errors
/// If they cannot be read.
pub fn summary(
    path: &Path,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<AofSummary, DoctorError> {
    let layout = Layout::of(path)?;
    let missing = layout_findings(&layout)
        .into_iter()
        .filter(|finding| finding.severity == Severity::Damage);
    let salvage = salvage(
        UnknownCommands::Kept,
        &layout,
        SalvageOptions::ALL,
        bound,
        interrupt,
    )?;
    let mut summary = AofSummary {
        files: Vec::new(),
        commands: BTreeMap::new(),
        seconds: None,
        overview: Overview::new(now_ms()),
        damaged: missing.map(|_| 1).sum(),
        skipped: Vec::new(),
        is_unsupported: !salvage.has_read_all(),
        is_unknown: false,
    };
    let newer = layout.newer_server();
    for file in &salvage.files {
        summary.add(file, newer);
    }
    let mut skipped = Skipped::default();
    salvage.state.for_each_part(&mut |part| {
        skipped.extend(part.skipped());
        part.for_each_key(&mut |key| {
            summary.overview.add_in_memory(&key);
            Ok(())
        })
    })?;
    for finding in skipped.findings(path, newer, Severity::Unknown) {
        summary.is_unsupported |= finding.severity == Severity::Unsupported;
        summary.is_unknown |= finding.severity == Severity::Unknown;
        summary.skipped.push(finding.found);
    }
    summary.overview.finish();
    Ok(summary)
}

impl AofSummary {
    fn add(&mut self, file: &Salvaged, newer: Option<NewerServer>) {
        let of_size = |size: usize| u64::try_from(size).unwrap_or(u64::MAX);
        self.damaged += of_size(file.faults());
        let name = printable(&file.part.name);
        let unread = file.unread.iter();
        self.skipped
            .extend(unread.map(|it| format!("the keys of {name}: {}", it.what)));
        for one in &file.plan.dropped {
            if let Some(command) = one.reason.unknown_name().map(printable) {
                let at = one.range.start;
                self.skipped
                    .push(format!("`{command}` at byte {at} of {name}; {UNKNOWN}"));
                self.damaged -= 1;
                self.is_unknown = true;
            }
        }
        let mut commands = 0;
        let mut scan = Scan::new(&file.bytes, file.at).written_by(newer);
        while let Some(piece) = scan.next_piece() {
            if let Piece::Item(Item::Command, range) = piece {
                file.bytes.passed(range.end);
                let name = scan.words().next().unwrap_or_default();
                let name = characters(&name.to_ascii_uppercase());
                *self.commands.entry(name).or_default() += 1;
                commands += 1;
            }
        }
        for (seconds, _) in &file.plan.timestamps {
            let first = self.seconds.map_or(*seconds, |(first, _)| first);
            self.seconds = Some((first, *seconds));
        }
        self.files.push(FileSummary {
            name: characters(&file.part.name),
            bytes: of_size(file.bytes.len()),
            image_bytes: of_size(file.at),
            commands,
        });
    }

    /// Whether the files are intact, damaged or unsupported.
    #[must_use]
    pub const fn outcome(&self) -> Outcome {
        match self.damaged {
            _ if self.is_unknown => Outcome::Damaged,
            0 if self.is_unsupported => Outcome::Unsupported,
            0 => Outcome::Good,
            _ => Outcome::Damaged,
        }
    }

    /// Formats the summary as human-readable text.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        for file in &self.files {
            let _ = writeln!(
                text,
                "{}: {} bytes, {} of them an RDB image, {} commands",
                file.name, file.bytes, file.image_bytes, file.commands
            );
        }
        for (name, count) in &self.commands {
            let _ = writeln!(text, "command {name}: {count}");
        }
        if let Some((first, last)) = self.seconds {
            let _ = writeln!(text, "timestamps: {first} to {last} (Unix seconds)");
        }
        text += &self.overview.to_text_in_memory();
        for what in &self.skipped {
            let _ = writeln!(text, "not replayed: {what}");
        }
        if self.damaged > 0 {
            let _ = writeln!(
                text,
                "{} damaged ranges; run `check` for details",
                self.damaged
            );
        }
        text
    }
}

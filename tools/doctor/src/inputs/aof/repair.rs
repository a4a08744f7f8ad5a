//! `repair` for append-only files: writes the kept ranges of each file under the same name, with a
//! manifest that lists them all.
//!
//! Nothing is changed in place. The output is loaded again and must yield exactly the reported keys
//! before it gets its final name.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::Write as _;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use holdfast_formats::aof::{AofWriter, Manifest, ManifestFile};
use holdfast_formats::parse_i64;
use serde::Serialize;

use super::check::{file_findings, layout_findings, skipped_findings};
use super::checksums::without_checksums;
use super::choice::{Choice, Fate};
use super::ends::Ends;
use super::file::Reader;
use super::gaps::has_gap;
use super::layout::{Layout, Role};
use super::plan::UnknownCommands;
use super::salvage::{
    Gaps, Losses, Salvage, SalvageOptions, Salvaged, Summary, salvage, salvage_with_ends,
};
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Outcome;
use crate::base::output_file::OutputFile;
use crate::base::output_folder::OutputFolder;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, KeyCounts, KeyName, LostKeys, Report, Severity, suspects_text};
use crate::encode::format::{Form, FormWriter};
use crate::inputs::rdb::RepairPaths;
use crate::model::{Item, Key};

/// What a repair did, or would do.
#[derive(Debug, Serialize)]
pub struct AofRepair {
    /// The findings and key counts.
    #[serde(flatten)]
    pub report: Report,
    /// The number of intact commands kept.
    pub commands_kept: u64,
    /// The number of intact commands omitted because they follow damage or the requested end.
    pub commands_left_out: u64,
    /// Keys whose values may be wrong.
    pub suspects: Vec<KeyName>,
    /// Keys named by commands that failed or that only a server can execute.
    pub not_executed: Vec<KeyName>,
    /// Whether the suspects were written to a file of their own, and are not in the output.
    pub suspects_apart: bool,
    /// Whether the output keeps commands or an image that the doctor does not understand.
    pub(crate) keeps_unknown: bool,
    /// Whether more keys may be lost than are counted.
    may_lack_more: LostKeys,
    #[serde(skip)]
    pub(crate) losses: Losses,
    /// Whether the user requested an end point, which explains the omitted commands.
    #[serde(skip)]
    is_cut_as_wished: bool,
    /// Whether whole commands may be missing before those that are kept.
    #[serde(skip)]
    has_gap: bool,
    /// Whether commands have run whose SELECT may be lost.
    #[serde(skip)]
    has_unplaced: bool,
    /// The database that the last FLUSHDB among them has emptied.
    #[serde(skip)]
    flushed_by_guess: Option<u64>,
    /// How many deletions are omitted because their database is unknown.
    #[serde(skip)]
    pub(crate) withheld_count: usize,
    /// Whether it is a guess which files belong together.
    #[serde(skip)]
    pub(crate) is_guess: bool,
    /// The files that are left out, although they may have other writes.
    #[serde(skip)]
    pub(crate) omitted_files: Vec<PathBuf>,
    /// Why `--before-flush` or `--until` does not give the requested state.
    #[serde(skip)]
    pub(crate) missed_end: Option<String>,
    /// With `--until`, the moment that the output reaches.
    #[serde(skip)]
    reached: Option<String>,
}

impl AofRepair {
    /// The outcome that determines the exit status.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self.commands_left_out {
            0 => self.report.outcome(),
            _ => Outcome::Damaged,
        }
    }

    /// Whether there is nothing to repair but what the doctor does not understand, and keeps.
    pub(crate) fn changes_nothing(&self) -> bool {
        let is_changed = self.losses.of_base || self.losses.of_log || self.commands_left_out > 0;
        self.keeps_unknown && !is_changed && !self.report.has(Severity::Damage)
    }

    /// Adds the commands that the replay has skipped.
    fn add_skipped(&mut self, layout: &Layout, gaps: &Gaps) {
        for finding in skipped_findings(&self.report, layout, gaps, Severity::Unknown) {
            self.keeps_unknown |= finding.severity > Severity::Warning;
            self.report.add(finding);
        }
    }

    /// Whether anything may be lost or wrong, unless the user has chosen where the output ends.
    pub(crate) fn has_loss(&self) -> bool {
        let KeyCounts { suspect, lost, .. } = self.report.keys;
        !self.is_cut_as_wished
            && (suspect > 0 || lost > 0 || self.may_lack_more == LostKeys::Unknown)
    }

    /// The number of keys in the output of `place`. It is zero for a directory without a good key,
    /// whose keys may all build on a lost base. What a single file has lost shows in its size.
    pub(crate) fn usable_keys(&self, place: &Path) -> u64 {
        let KeyCounts { good, suspect, .. } = self.report.keys;
        if !self.report.counts_keys {
            return good + suspect + self.report.keys.lost;
        }
        match (good == 0 && place.is_dir()) || self.suspects_apart {
            true => good,
            false => good + suspect,
        }
    }

    /// Formats the report as human-readable text.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = self.report.text_with(self.may_lack_more);
        text += &suspects_text(&self.suspects, self.suspects.len() as u64);
        text += match (self.suspects.is_empty(), self.suspects_apart) {
            (true, _) => "",
            (_, true) => "the suspect keys are in a separate file\n",
            (_, false) if self.keeps_unknown => {
                "the suspect keys stay in the output, because what the doctor does not understand may use them\n"
            }
            (_, false) => {
                "what is left of the suspect keys stays in the output; --suspects PATH separates them\n"
            }
        };
        if self.has_gap {
            text += "the damage may hide whole commands, so even a good key may have an older value or have been deleted\n";
        }
        if self.has_unplaced {
            text += "the damage may hide a SELECT, so if the server used several databases, later writes may be in the wrong one\n";
        }
        if let Some(database) = self.flushed_by_guess {
            text += &format!(
                "warning: a FLUSHDB after the damage has emptied database {database}. If the server also used \
                 another database, it may have been for that one: then do not use this output, and repair with --before-flush\n"
            );
        }
        if let count @ 1.. = self.withheld_count {
            text += &format!(
                "warning: {count} flushes or deletions are omitted, because their database or place in time is unknown. \
                 The keys that they may have deleted are suspect; delete those that should be gone\n"
            );
        }
        if self.keeps_unknown {
            text += "what the doctor does not understand is kept as it is\n";
        }
        text += &format!("commands: {} kept", self.commands_kept);
        if self.commands_left_out > 0 && self.is_cut_as_wished {
            text += &format!(", {} omitted as requested", self.commands_left_out);
        } else if self.commands_left_out > 0 {
            text += &format!(
                ", {} intact ones after the damage omitted; --past-damage keeps them",
                self.commands_left_out
            );
        }
        text.push('\n');
        for line in self.reached.iter().chain(&self.missed_end) {
            text += &format!("{line}\n");
        }
        text
    }
}

/// Repairs append-only files, or does a dry run if there is no output path. With a suspects path,
/// suspect keys go to that RDB file, and the output ends with commands that delete them. Otherwise
/// they stay in the output.
///
/// # Errors
/// If something cannot be read or written, or nothing can be saved.
pub fn repair(
    input: &Path,
    paths: &RepairPaths,
    options: SalvageOptions,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<AofRepair, DoctorError> {
    let layout = Layout::of(input)?;
    let unknown = match options.past_damage {
        true => UnknownCommands::Dropped,
        false => UnknownCommands::Kept,
    };
    let reader = Reader::new(unknown, &layout, interrupt);
    let (salvage, ends) = salvage_with_ends(&reader, options, bound)?;
    let Some(first) = salvage.files.first() else {
        return Err(DoctorError::NothingDone {
            path: input.to_path_buf(),
            what: "all of its files are missing".to_owned(),
        });
    };
    // The output inherits the ownership of the first input file.
    let model = &layout.path(&first.part);
    let (mut want, gaps) = salvage.summary_and_gaps()?;
    let mut repair = report(input, &layout, &salvage, &want, ends);
    let [made] = holdfast_files::leading_fields(model, [b"ctime"]);
    repair.missed_end = ends.miss(options, made.and_then(|it| parse_i64(&it)));
    repair.reached = options.until_seconds.map(|_| reached(&salvage.files));
    repair.add_skipped(&layout, &gaps);
    let mut files = salvage.files.iter().filter(|_| repair.changes_nothing());
    if let Some((file, unread)) = files.find_map(|it| Some((it, it.unread.as_ref()?))) {
        return Err(unread.at(&layout.path(&file.part)));
    }
    let staying = gaps.opaque_suspects.len() as u64;
    let mut deletions = Vec::new();
    if let Some(path) = paths
        .suspects
        .as_deref()
        .filter(|_| want.counts.suspect > staying && !repair.keeps_unknown)
    {
        write_suspects(path, model, &salvage)?;
        deletions = deletions_of(&(&salvage.suspects - &gaps.opaque_suspects));
        want.counts.suspect = staying;
        want.digest = want.digest.minus(want.suspects_digest);
        repair.suspects_apart = true;
    }
    if let Some(output) = &paths.output {
        // Free these keys before verification loads the output.
        let Salvage { files, state, .. } = salvage;
        drop(state);
        let verify = |written: &Path| verify(written, output, &want, &reader, bound);
        let selects = files.iter().map(Salvaged::select).collect();
        let kept = Kept {
            files,
            selects,
            deletions,
        };
        match layout.is_multi_part() {
            true => write_folder(output, &layout, &kept, &verify, interrupt)?,
            false => write_file(output, model, &kept, &verify, interrupt)?,
        }
    }
    Ok(repair)
}

/// Writes the suspect keys, with their final values, to an RDB file.
fn write_suspects(path: &Path, model: &Path, salvage: &Salvage) -> Result<(), DoctorError> {
    let failed = || DoctorError::io("write", path);
    let file = OutputFile::create_like(path, model)?;
    let is_suspect = |key: &Key| {
        salvage.suspects.contains(&KeyName {
            database: key.database,
            key: key.name.clone(),
        })
    };
    let mut form = Form::Rdb10;
    salvage.state.for_each_key(&mut |key| {
        if is_suspect(&key) {
            form = form.max(Form::oldest_for(&key));
        }
        Ok(())
    })?;
    let mut writer = FormWriter::new(file, form).map_err(failed())?;
    salvage
        .state
        .for_each_key(&mut |key| match is_suspect(&key) {
            true => writer.item(&Item::Key(key)).map_err(failed()),
            false => Ok(()),
        })?;
    let (file, ..) = writer.finish().map_err(failed())?;
    file.finish()
}

/// The commands that delete keys.
fn deletions_of(keys: &BTreeSet<KeyName>) -> Vec<u8> {
    let mut writer = AofWriter::new(Vec::new());
    let mut database = None;
    for key in keys {
        let mut command =
            |words: &[&[u8]]| writer.command(words).expect("memory takes every write");
        if database.replace(key.database) != Some(key.database) {
            command(&[b"SELECT", key.database.to_string().as_bytes()]);
        }
        command(&[b"DEL", &key.key]);
    }
    writer.finish().expect("memory takes every write")
}

/// What a repair writes.
struct Kept {
    files: Vec<Salvaged>,
    /// The SELECT that each file has lost.
    selects: Vec<Vec<u8>>,
    /// Commands that delete the suspect keys, appended to the last file.
    deletions: Vec<u8>,
}

impl Kept {
    /// Each file with the byte slices to write for it.
    fn files(&self) -> impl Iterator<Item = (&Salvaged, impl Iterator<Item = &[u8]>)> {
        let last = self.files.len().saturating_sub(1);
        self.files.iter().enumerate().map(move |(index, file)| {
            let withheld = file.unplaced.withheld.iter();
            let withheld = withheld.map(|(range, _)| range.clone()).collect();
            let commands = file.plan.kept_except(&file.bytes, file.at, withheld);
            let pieces = [file.image(), &self.selects[index]]
                .into_iter()
                .chain(commands.flat_map(without_checksums))
                .chain((index == last).then_some(&*self.deletions));
            (file, pieces.filter(|piece| !piece.is_empty()))
        })
    }
}

fn report(
    input: &Path,
    layout: &Layout,
    salvage: &Salvage,
    summary: &Summary,
    ends: Ends,
) -> AofRepair {
    let mut report = Report::new(input, "append-only files");
    for finding in layout_findings(layout) {
        report.add(finding);
    }
    let is_wished = ends.is_requested();
    for file in &salvage.files {
        for mut finding in file_findings(layout, file) {
            // A requested truncation is not damage.
            if is_wished && salvage.commands_behind > 0 && is_end(&finding, file) {
                finding.severity = Severity::Note;
                finding.expected = "the end of the output, as requested".to_owned();
                finding.found = "later commands, which are omitted".to_owned();
            }
            report.add(finding);
        }
    }
    report.keys = summary.counts;
    report.counts_keys = salvage.has_read_all();
    let choice = Choice::of(layout);
    let omitted = choice.with(&[Fate::Omitted]);
    let unplaced = || salvage.files.iter().map(|file| &file.unplaced);
    AofRepair {
        report,
        commands_kept: salvage.files.iter().map(|file| file.plan.commands).sum(),
        commands_left_out: salvage.commands_behind,
        suspects: salvage.suspects.iter().cloned().collect(),
        not_executed: summary.not_executed.iter().cloned().collect(),
        suspects_apart: false,
        keeps_unknown: !salvage.has_read_all(),
        may_lack_more: salvage.lost_keys(layout),
        losses: salvage.losses(layout),
        is_cut_as_wished: is_wished,
        has_gap: has_gap(&salvage.files),
        has_unplaced: unplaced().any(|it| it.has_run),
        flushed_by_guess: unplaced().rev().find_map(|it| it.flushed),
        withheld_count: unplaced().map(|it| it.withheld.len()).sum(),
        is_guess: choice.is_guess(),
        omitted_files: omitted.into_iter().map(|part| layout.path(part)).collect(),
        missed_end: None,
        reached: None,
    }
}

/// Names the last timestamp of the kept commands.
fn reached(files: &[Salvaged]) -> String {
    match files.iter().rev().find_map(|it| it.plan.timestamps.last()) {
        Some((second, _)) => {
            let time = utc_text(second.saturating_mul(1000));
            format!("time: the last kept commands are from {time}")
        }
        None => "time: the output ends before the first timestamp".to_owned(),
    }
}

fn is_end(finding: &Finding, file: &Salvaged) -> bool {
    finding.end == u64::try_from(file.bytes.len()).ok()
}

/// Reads back what was written.
type Verify<'v> = &'v dyn Fn(&Path) -> Result<(), DoctorError>;

fn write_file(
    output: &Path,
    model: &Path,
    kept: &Kept,
    verify: Verify<'_>,
    interrupt: &Interrupt,
) -> Result<(), DoctorError> {
    let mut file = OutputFile::create_like(output, model)?;
    for piece in kept.files().flat_map(|(_, pieces)| pieces) {
        interrupt.check()?;
        file.write_all(piece)
            .map_err(DoctorError::io("write", output))?;
    }
    file.flush().map_err(DoctorError::io("write", output))?;
    verify(file.temporary_path())?;
    file.finish()
}

fn write_folder(
    output: &Path,
    layout: &Layout,
    kept: &Kept,
    verify: Verify<'_>,
    interrupt: &Interrupt,
) -> Result<(), DoctorError> {
    let folder = OutputFolder::create_like(output, &layout.folder)?;
    let mut manifest = Manifest::default();
    let mut model = layout.folder.clone();
    for (file, pieces) in kept.files() {
        interrupt.check()?;
        let (part, mut pieces) = (&file.part, pieces.peekable());
        // Omit an empty base, which would look like one that lost its contents.
        if part.role == Role::Base && pieces.peek().is_none() {
            continue;
        }
        model = layout.path(part);
        let name = Path::new(OsStr::from_bytes(&part.name));
        folder.write(name, &model, pieces)?;
        let line = ManifestFile {
            name: part.name.clone(),
            sequence: part.sequence,
            ..ManifestFile::default()
        };
        match part.role {
            Role::Base => manifest.base = Some(line),
            Role::Incremental => manifest.incremental.push(line),
        }
    }
    let name = layout.manifest_path();
    let name = Path::new(name.file_name().unwrap_or_default());
    folder.write(name, &model, std::iter::once(&*manifest.to_bytes()))?;
    verify(folder.temporary_path())?;
    folder.finish()
}

/// Loads the output and compares its digest and key count with the expected ones.
fn verify(
    written: &Path,
    output: &Path,
    want: &Summary,
    reader: &Reader<'_>,
    bound: MemoryBound,
) -> Result<(), DoctorError> {
    let layout = Layout::of(written)?;
    // The output of one part lacks the base that has the mark.
    let newer = reader.unknown.newer_server();
    let unknown = newer.map_or(UnknownCommands::Kept, UnknownCommands::Newer);
    let found = salvage(
        unknown,
        &layout,
        SalvageOptions::ALL,
        bound,
        reader.interrupt,
    )?;
    let is_whole = found.files.iter().all(|file| file.faults() == 0);
    let has = found.summary()?;
    let keys = |counts: &KeyCounts| counts.good.saturating_add(counts.suspect);
    if is_whole && has.digest == want.digest && keys(&has.counts) == keys(&want.counts) {
        return Ok(());
    }
    Err(DoctorError::NothingDone {
        path: output.to_path_buf(),
        what: "verification of the output failed, so it was removed".to_owned(),
    })
}

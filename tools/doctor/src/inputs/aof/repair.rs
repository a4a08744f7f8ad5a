//! `repair` for append-only files: writes the kept ranges of each file under the same name, with a
//! manifest that lists them all.
//!
//! Nothing is changed in place. The output is loaded again and must yield exactly the reported keys
//! before it gets its final name.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::Write as _;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use holdfast_formats::aof::{AofWriter, Manifest, ManifestFile};
use serde::Serialize;

use super::check::{add_skipped, file_findings, layout_findings};
use super::layout::{Layout, Role};
use super::plan::UnknownCommands;
use super::salvage::{Salvage, SalvageOptions, Salvaged, Summary, salvage_with};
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
    /// What was found.
    #[serde(flatten)]
    pub report: Report,
    /// Whole commands that are kept.
    pub commands_kept: u64,
    /// Whole commands that are left out, as they stand behind damage or after what was wished.
    pub commands_left_out: u64,
    /// Keys whose value may be another than it was.
    pub suspects: Vec<KeyName>,
    /// Keys that commands changed which only a server can execute.
    pub not_executed: Vec<KeyName>,
    /// Whether the suspects were written to a file of their own, and are not in the output.
    pub suspects_apart: bool,
    /// Whether more keys may be lost than are counted.
    may_lack_more: LostKeys,
    /// Whether an end was wished for, so that what is left out stands behind it.
    #[serde(skip)]
    is_cut_as_wished: bool,
}

impl AofRepair {
    /// What the program's exit status is to say.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self.commands_left_out {
            0 => self.report.outcome(),
            _ => Outcome::Damaged,
        }
    }

    /// The report for people.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = self.report.text_with(self.may_lack_more);
        text += &suspects_text(&self.suspects, self.suspects.len() as u64);
        text += match (self.suspects.is_empty(), self.suspects_apart) {
            (true, _) => "",
            (_, true) => "the suspect keys are in a separate file\n",
            (_, false) => "the suspect keys stay in the output; --suspects PATH separates them\n",
        };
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
        text
    }
}

/// Repairs append-only files into the output, or only says what that would give. With a path for the suspects, they
/// are written there as an RDB file, and deleted at the end of the output; else they stay in it.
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
    let salvage = salvage_with(unknown, &layout, options, bound, interrupt)?;
    let Some(first) = salvage.files.first() else {
        return Err(DoctorError::NothingDone {
            path: input.to_path_buf(),
            what: "all of its files are missing".to_owned(),
        });
    };
    // Whoever had the first file is to have what is written.
    let model = &layout.path(&first.part);
    let (mut want, gaps) = salvage.summary_and_gaps()?;
    let mut repair = report(input, &layout, &salvage, &want, options);
    add_skipped(&mut repair.report, &gaps, Severity::Unsupported);
    let staying = gaps.opaque_suspects.len() as u64;
    let mut deletions = Vec::new();
    if let Some(path) = paths
        .suspects
        .as_deref()
        .filter(|_| want.counts.suspect > staying)
    {
        write_suspects(path, model, &salvage)?;
        deletions = deletions_of(&(&salvage.suspects - &gaps.opaque_suspects));
        want.counts.suspect = staying;
        want.digest = want.digest.minus(want.suspects_digest);
        repair.suspects_apart = true;
    }
    if let Some(output) = &paths.output {
        // Its keys leave memory before those that are read back come.
        let Salvage { files, state, .. } = salvage;
        drop(state);
        let verify = |written: &Path| verify(written, output, &want, bound, interrupt);
        let kept = Kept { files, deletions };
        match layout.is_multi_part() {
            true => write_folder(output, &layout, &kept, &verify, interrupt)?,
            false => write_file(output, model, &kept, &verify, interrupt)?,
        }
    }
    Ok(repair)
}

/// Writes the suspects with the values that they have in the end.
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
            form = form.or_newer_for(&key.value);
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
    /// Stands at the end of the last file.
    deletions: Vec<u8>,
}

impl Kept {
    /// What is kept of the files, one by one.
    fn files(&self) -> impl Iterator<Item = (&Salvaged, Vec<&[u8]>)> {
        let last = self.files.len().saturating_sub(1);
        self.files.iter().enumerate().map(move |(index, file)| {
            let mut pieces: Vec<&[u8]> = pieces(file).collect();
            if index == last {
                pieces.push(&self.deletions);
            }
            (file, pieces)
        })
    }
}

fn report(
    input: &Path,
    layout: &Layout,
    salvage: &Salvage,
    summary: &Summary,
    options: SalvageOptions,
) -> AofRepair {
    let mut report = Report::new(input, "append-only files");
    for finding in layout_findings(layout) {
        report.add(finding);
    }
    let is_wished = options.before_flush || options.until_seconds.is_some();
    for file in &salvage.files {
        for mut finding in file_findings(layout, file) {
            // What is cut off as wished is no damage.
            if is_wished && salvage.commands_behind > 0 && is_end(&finding, file) {
                finding.severity = Severity::Note;
                finding.expected = "the requested end".to_owned();
                finding.found = "later commands, which are omitted".to_owned();
            }
            report.add(finding);
        }
    }
    report.keys = summary.counts;
    AofRepair {
        report,
        commands_kept: salvage.files.iter().map(|file| file.plan.commands).sum(),
        commands_left_out: salvage.commands_behind,
        suspects: salvage.suspects.iter().cloned().collect(),
        not_executed: summary.not_executed.iter().cloned().collect(),
        suspects_apart: false,
        may_lack_more: salvage.lost_keys(layout),
        is_cut_as_wished: is_wished,
    }
}

fn is_end(finding: &Finding, file: &Salvaged) -> bool {
    finding.end == u64::try_from(file.bytes.len()).ok()
}

/// What is kept of a file.
fn pieces(file: &Salvaged) -> impl Iterator<Item = &[u8]> {
    std::iter::once(file.image()).chain(file.plan.kept(&file.bytes, file.at))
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
        let part = &file.part;
        // An empty base is what servers take for one that was lost, and so does a check.
        if part.role == Role::Base && pieces.iter().all(|piece| piece.is_empty()) {
            continue;
        }
        model = layout.path(part);
        let name = Path::new(OsStr::from_bytes(&part.name));
        folder.write(name, &model, pieces.into_iter())?;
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

/// Loads what was written, and compares its keys with those that it must have.
fn verify(
    written: &Path,
    output: &Path,
    want: &Summary,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<(), DoctorError> {
    let layout = Layout::of(written)?;
    let found = salvage_with(
        UnknownCommands::Kept,
        &layout,
        SalvageOptions::ALL,
        bound,
        interrupt,
    )?;
    let is_whole = found
        .files
        .iter()
        .all(|file| file.plan.dropped.is_empty() && file.image_damage.is_none());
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

//! Recovers all that can be recovered from append-only files: a plan for each file, and the keys
//! that the kept commands produce.
//!
//! `check` and `repair` both start here. The files are only read.

use std::collections::BTreeSet;
use std::path::Path;

use holdfast_engine::digest::Digest;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::RdbReader;
use tempfile::TempDir;

use super::build::{Build, Built};
use super::command_names;
use super::layout::{Layout, Part, Role};
use super::plan::{Plan, Reason, UnknownCommands, cut_fault};
use super::scan::{Piece, Scan};
use super::skipped::Skipped;
use super::suspect_keys::SuspectKeys;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::os_memory::FileBytes;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{Finding, KeyCounts, KeyName, LostKeys, Severity};
use crate::inputs::rdb::{self, Hashes, RepairPaths, hash_of};
use crate::model::{ImageError, read_image};

/// The EOF opcode of an RDB image.
const IMAGE_END: u8 = 0xff;
/// The size of the EOF opcode and the checksum after it.
const IMAGE_END_BYTES: usize = 9;

/// Options that select which commands to recover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SalvageOptions {
    /// Whether to continue after damage, dropping only the damaged commands.
    pub past_damage: bool,
    /// Whether to end before the last command that emptied a database.
    pub before_flush: bool,
    /// The last Unix second whose commands are kept.
    pub until_seconds: Option<i64>,
}

impl SalvageOptions {
    /// Recovers as much as possible.
    pub const ALL: Self = Self {
        past_damage: true,
        before_flush: false,
        until_seconds: None,
    };
}

/// One scanned file and its repair plan.
#[derive(Debug)]
pub struct Salvaged {
    /// The file.
    pub part: Part,
    /// Its bytes.
    pub bytes: FileBytes,
    /// The offset of the first command, after any RDB preamble.
    pub at: usize,
    /// The damage to the RDB preamble, and its repair.
    pub image_damage: Option<ImageDamage>,
    /// The suspect keys before the file's first command.
    doubt_before: SuspectKeys,
    /// What to do with its commands.
    pub plan: Plan,
}

/// A damaged RDB image.
#[derive(Debug)]
pub struct ImageDamage {
    /// The damage found.
    pub findings: Vec<Finding>,
    /// The repaired image, if anything could be recovered.
    pub mended: Option<Mended>,
}

/// A repaired RDB image.
#[derive(Debug)]
pub struct Mended {
    /// Its bytes.
    pub bytes: FileBytes,
    /// How many of its keys are lost, as far as they can be counted.
    pub lost: u64,
    may_lack_more: bool,
    /// Keeps the temporary file that backs `bytes` alive.
    _folder: TempDir,
}

impl Salvaged {
    /// The file's RDB preamble, repaired if necessary. Empty if absent or unrecoverable.
    #[must_use]
    pub fn image(&self) -> &[u8] {
        match &self.image_damage {
            None => self.bytes.get(..self.at).unwrap_or_default(),
            Some(damage) => damage.mended.as_ref().map_or(&[], |mended| &*mended.bytes),
        }
    }

    /// Hashes of the keys named by the kept commands of a base file.
    fn keys_named(&self) -> Hashes {
        let mut keys = Hashes::default();
        let mut database = 0;
        for kept in self.plan.kept(&self.bytes, self.at) {
            let mut scan = Scan::new(kept, 0);
            while let Some(piece) = scan.next_piece() {
                if let Piece::Item(super::item::Item::Command, _) = piece {
                    let words: Vec<&[u8]> = scan.words().collect();
                    database = command_names::selected(&words).unwrap_or(database);
                    keys.extend(
                        command_names::keys(&words)
                            .iter()
                            .map(|key| hash_of(&(database, key))),
                    );
                }
            }
        }
        keys
    }
}

/// The data recovered from all files of a layout.
#[derive(Debug)]
pub struct Salvage {
    /// The files used, in load order.
    pub files: Vec<Salvaged>,
    /// The state after replaying the kept commands.
    pub state: Built,
    /// Keys whose values may be wrong.
    pub suspects: BTreeSet<KeyName>,
    /// The number of intact commands omitted because they follow damage or the requested end.
    pub commands_behind: u64,
}

/// Counts and digests of the recovered keys.
#[derive(Debug, Default)]
pub struct Summary {
    /// The numbers of good, suspect and lost keys.
    pub counts: KeyCounts,
    /// The digest of all keys and users.
    pub digest: Digest,
    /// The digest of the suspect keys.
    pub suspects_digest: Digest,
    /// Keys named by commands that failed or that only a server can execute.
    pub not_executed: BTreeSet<KeyName>,
}

/// What a replay could not do.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    pub(super) skipped: Skipped,
    /// Suspect keys that are known by name only, so they cannot be moved to another file.
    pub(super) opaque_suspects: BTreeSet<KeyName>,
    /// Why Holdfast cannot hold the keys, if it cannot.
    pub(super) foreign: Option<String>,
}

impl Salvage {
    /// Whether damage may have destroyed an unknown number of keys.
    pub(super) fn lost_keys(&self, layout: &Layout) -> LostKeys {
        let lacks_file = layout
            .believed()
            .into_iter()
            .any(|part| part.bytes.is_none() || layout.is_emptied(part));
        let is_uncounted = |file: &Salvaged| {
            let mut images = file.image_damage.iter();
            images.any(|damage| {
                damage
                    .mended
                    .as_ref()
                    .is_none_or(|image| image.may_lack_more)
            }) || !file.plan.dropped.is_empty()
        };
        (lacks_file || self.files.iter().any(is_uncounted)).into()
    }

    /// Computes the summary in one pass over all keys.
    ///
    /// # Errors
    /// If they do not fit into memory, and temporary files cannot be read.
    pub fn summary(&self) -> Result<Summary, DoctorError> {
        self.summary_and_gaps().map(|(summary, _)| summary)
    }

    pub(super) fn summary_and_gaps(&self) -> Result<(Summary, Gaps), DoctorError> {
        let mut gaps = Gaps::default();
        let (mut keys, mut suspect) = (0u64, 0);
        let mut summary = Summary::default();
        let suspects = &self.suspects;
        let mut is_first = true;
        self.state.for_each_part(&mut |replay| {
            let is_there = |key: &&KeyName| replay.has(key.database, &key.key);
            suspect += suspects.iter().filter(is_there).count();
            let is_opaque = |key: &&KeyName| !replay.has_value(key.database, &key.key);
            let opaque = suspects.iter().filter(is_there).filter(is_opaque);
            gaps.opaque_suspects.extend(opaque.cloned());
            gaps.skipped.extend(replay.skipped());
            if let Some(name) = replay.foreign_type() {
                gaps.foreign = Some(format!("it cannot hold values of type {name}"));
            } else if replay.has_extra_databases() {
                gaps.foreign =
                    Some("more than 16 databases are used: increase `databases`".to_owned());
            }
            let digests = suspects
                .iter()
                .filter_map(|key| replay.digest_of_key(key.database, &key.key));
            summary.suspects_digest = digests.fold(summary.suspects_digest, Digest::plus);
            keys = keys.saturating_add(replay.len());
            // Every partition has the same users, so include them only once.
            let digest = match std::mem::take(&mut is_first) {
                true => replay.digest(),
                false => replay.digest_of_keys(),
            };
            summary.digest = summary.digest.plus(digest);
            let name = |(database, key): (u64, &[u8])| KeyName {
                database,
                key: key.to_vec(),
            };
            summary.not_executed.extend(replay.not_executed().map(name));
            Ok(())
        })?;
        summary.counts = self.key_counts(keys, suspect);
        Ok((summary, gaps))
    }

    fn key_counts(&self, keys: u64, suspect: usize) -> KeyCounts {
        let of_size = |size: usize| u64::try_from(size).unwrap_or(u64::MAX);
        let suspect = of_size(suspect);
        let damages = self
            .files
            .iter()
            .filter_map(|file| file.image_damage.as_ref());
        let images = damages.filter_map(|damage| damage.mended.as_ref());
        let lost_of_images: u64 = images.map(|mended| mended.lost).sum();
        let lost = of_size(self.suspects.len()).saturating_sub(suspect);
        KeyCounts {
            good: keys.saturating_sub(suspect),
            suspect,
            lost: lost.saturating_add(lost_of_images),
        }
    }
}

/// Scans, plans and replays the files of a layout.
///
/// # Errors
/// If one cannot be read, and as `Build::begin_file`.
pub fn salvage(
    layout: &Layout,
    options: SalvageOptions,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<Salvage, DoctorError> {
    salvage_with(UnknownCommands::Dropped, layout, options, bound, interrupt)
}

/// Like `salvage`, with a policy for unknown commands.
pub(super) fn salvage_with(
    unknown: UnknownCommands,
    layout: &Layout,
    options: SalvageOptions,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<Salvage, DoctorError> {
    let mut files = Vec::new();
    let mut doubt = SuspectKeys::default();
    for part in layout.believed() {
        interrupt.check()?;
        if part.bytes.is_none() || layout.is_emptied(part) {
            doubt.lose_unnamed(Hashes::default());
        }
        if part.bytes.is_some() {
            let file = look_through(unknown, layout, part, doubt, interrupt)?;
            doubt = file.plan.doubt.clone();
            if part.role == Role::Base && layout.is_multi_part() && file.plan.is_cut() {
                doubt.lose_unnamed(file.keys_named());
            }
            files.push(file);
        }
    }
    let has_times = || files.iter().any(|file| !file.plan.timestamps.is_empty());
    if options.until_seconds.is_some() && !has_times() {
        return Err(DoctorError::Unsupported {
            path: layout.folder.clone(),
            what: "cannot repair to a point in time: the files have no timestamps (aof-timestamp-enabled)"
                .to_owned(),
        });
    }
    let mut commands_behind = 0;
    if let Some((number, at)) = end_of(&files, options) {
        commands_behind = cut(unknown, &mut files, number, at)?;
        let last = files.last().map(|file| file.plan.doubt.clone());
        doubt = last.unwrap_or_default();
    }
    let mut build = Build::new(bound, interrupt);
    for file in &files {
        execute(file, &mut build, interrupt)?;
    }
    Ok(Salvage {
        files,
        state: build.finish()?,
        suspects: doubt.suspects,
        commands_behind,
    })
}

fn look_through(
    unknown: UnknownCommands,
    layout: &Layout,
    part: &Part,
    mut doubt: SuspectKeys,
    interrupt: &Interrupt,
) -> Result<Salvaged, DoctorError> {
    let path = &layout.path(part);
    let bytes = FileBytes::open(path)?;
    let (at, image_damage) = match image_end(&bytes) {
        Ok(at) => (at, None),
        Err(error) => {
            rdb::refuse_unsupported(path, &error, interrupt)?;
            let what = error.to_string();
            let at = commands_behind_damaged_image(&bytes);
            let image = bytes.get(..at).unwrap_or_default();
            (at, Some(mend(image, path, what, &mut doubt, interrupt)?))
        }
    };
    let size = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
    let progress = Progress::new("Reading", size, interrupt);
    let before = doubt.clone();
    let plan = Plan::with(unknown, &bytes, at..bytes.len(), doubt, &mut |at| {
        bytes.passed(at);
        progress.at(u64::try_from(at).unwrap_or(u64::MAX))
    })?;
    drop(progress);
    Ok(Salvaged {
        part: part.clone(),
        bytes,
        at,
        image_damage,
        doubt_before: before,
        plan,
    })
}

/// Repairs an RDB image in a temporary directory. Suspect keys stay in the image and are added to
/// `doubt`.
fn mend(
    image: &[u8],
    path: &Path,
    what: String,
    doubt: &mut SuspectKeys,
    interrupt: &Interrupt,
) -> Result<ImageDamage, DoctorError> {
    let folder = crate::base::output_file::private_folder()
        .tempdir()
        .map_err(DoctorError::io("copy", path))?;
    let copy = folder.path().join("image");
    let (mended, suspects) = (folder.path().join("mended"), folder.path().join("suspects"));
    std::fs::write(&copy, image).map_err(DoctorError::io("copy", path))?;
    let paths = RepairPaths {
        output: Some(mended.clone()),
        suspects: Some(suspects.clone()),
        keeps_suspects: true,
    };
    let repair = match rdb::repair(&copy, &paths, interrupt) {
        Ok(repair) if mended.exists() => repair,
        Err(DoctorError::Unsupported { what, .. }) if rdb::newer_version(path, image).is_some() => {
            let path = path.to_path_buf();
            return Err(DoctorError::Unsupported { path, what });
        }
        Ok(_) | Err(DoctorError::NothingDone { .. } | DoctorError::Unsupported { .. }) => {
            doubt.lose_unnamed(Hashes::default());
            return Ok(ImageDamage {
                findings: vec![image_finding(path, image, what)],
                mended: None,
            });
        }
        Err(error) => return Err(error),
    };
    if suspects.exists() {
        rdb::for_each_name(&suspects, &mut |name| {
            doubt.suspects.insert(name);
        })?;
    }
    if repair.report.keys.lost > 0 || repair.may_lack_more {
        let mut known = Hashes::default();
        rdb::for_each_name(&mended, &mut |name| {
            known.insert(hash_of(&(name.database, &name.key)));
        })?;
        doubt.lose_unnamed(known);
    }
    // The image starts at offset 0, so the offsets also hold for the original file.
    let findings = repair.report.findings.into_iter().map(|finding| Finding {
        file: path.to_path_buf(),
        ..finding
    });
    Ok(ImageDamage {
        findings: findings.collect(),
        mended: Some(Mended {
            bytes: FileBytes::open(&mended)?,
            lost: repair.report.keys.lost,
            may_lack_more: repair.may_lack_more,
            _folder: folder,
        }),
    })
}

/// The finding for an unrecoverable image.
fn image_finding(path: &Path, image: &[u8], what: String) -> Finding {
    Finding {
        file: path.to_path_buf(),
        offset: 0,
        end: u64::try_from(image.len()).ok(),
        severity: Severity::Damage,
        expected: "an RDB image".to_owned(),
        found: what,
        keys: Vec::new(),
    }
}

/// The offset of a file's first command, after any RDB preamble.
pub(super) fn image_end(bytes: &FileBytes) -> Result<usize, FormatError> {
    if !bytes.starts_with(b"REDIS") && !bytes.starts_with(b"VALKEY") {
        return Ok(0);
    }
    let size = u64::try_from(bytes.len()).ok();
    let mut reader = RdbReader::new(&**bytes, size)?;
    while rdb::checked_record(&mut reader)?.is_some() {
        bytes.passed(usize::try_from(reader.position()).unwrap_or(0));
    }
    Ok(usize::try_from(reader.position()).unwrap_or(bytes.len()))
}

/// Finds the end of a damaged preamble: the first run of valid commands after an EOF opcode and
/// checksum. Returns the file length if there is none.
fn commands_behind_damaged_image(bytes: &[u8]) -> usize {
    let is_end = |at: &usize| {
        let mark = at.checked_sub(IMAGE_END_BYTES);
        mark.and_then(|mark| bytes.get(mark)) == Some(&IMAGE_END) && Scan::begins_at(bytes, *at)
    };
    memchr::memchr_iter(b'*', bytes)
        .find(is_end)
        .unwrap_or(bytes.len())
}

/// The file index and offset at which `options` end the recovery, if any.
fn end_of(files: &[Salvaged], options: SalvageOptions) -> Option<(usize, usize)> {
    let numbered = || files.iter().enumerate();
    let damage = numbered().find_map(|(number, file)| {
        let mut dropped = file.plan.dropped.iter();
        let first = dropped.find(|one| !one.reason.is_of_crash())?;
        Some((number, first.range.start))
    });
    let flush = numbered().rev().find_map(|(number, file)| {
        let last = file.plan.flushes.last()?;
        Some((number, *last))
    });
    let later = options.until_seconds.and_then(|until| {
        numbered().find_map(|(number, file)| {
            let mut stamps = file.plan.timestamps.iter();
            let (_, at) = stamps.find(|(seconds, _)| *seconds > until)?;
            Some((number, *at))
        })
    });
    [
        damage.filter(|_| !options.past_damage),
        flush.filter(|_| options.before_flush),
        later,
    ]
    .into_iter()
    .flatten()
    .min()
}

/// Truncates the plan of file `number` at `at` and drops later files. Returns the number of
/// commands removed.
fn cut(
    unknown: UnknownCommands,
    files: &mut Vec<Salvaged>,
    number: usize,
    at: usize,
) -> Result<u64, DoctorError> {
    let before: u64 = files.iter().map(|file| file.plan.commands).sum();
    files.truncate(number.saturating_add(1));
    if let Some(mut file) = files.pop() {
        // Plan again as if the file ended at `at`, so that a transaction open there is dropped
        // entirely.
        let head = file.bytes.get(..at).unwrap_or_default();
        let mut plan = Plan::with(
            unknown,
            &file.bytes,
            file.at..head.len(),
            file.doubt_before.clone(),
            &mut |at| {
                file.bytes.passed(at);
                Ok(())
            },
        )?;
        plan.cut_at(head.len(), &file.bytes, Reason::Cut(cut_fault(at)));
        file.plan = plan;
        files.push(file);
    }
    let after: u64 = files.iter().map(|file| file.plan.commands).sum();
    Ok(before.saturating_sub(after))
}

fn execute(file: &Salvaged, build: &mut Build, interrupt: &Interrupt) -> Result<(), DoctorError> {
    let size = u64::try_from(file.bytes.len()).unwrap_or(u64::MAX);
    let progress = Progress::new("Executing", size, interrupt);
    build.begin_file()?;
    put_image(file, build)?;
    // Lags behind the true file offset if ranges were dropped.
    let mut done = file.at;
    for kept in file.plan.kept(&file.bytes, file.at) {
        let mut scan = Scan::new(kept, 0);
        while let Some(piece) = scan.next_piece() {
            if let Piece::Item(super::item::Item::Command, range) = piece {
                let words: Vec<&[u8]> = scan.words().collect();
                build.execute(&words)?;
                done = done.saturating_add(range.len());
                file.bytes.passed(done);
                progress.at(u64::try_from(done).unwrap_or(u64::MAX))?;
            }
        }
    }
    Ok(())
}

/// Loads the keys of an RDB image, up to its first damage.
fn put_image(file: &Salvaged, build: &mut Build) -> Result<(), DoctorError> {
    let bytes = file.image();
    build.note_writer(bytes);
    let size = u64::try_from(bytes.len()).ok();
    let Ok(mut reader) = RdbReader::new(bytes, size) else {
        return Ok(());
    };
    let mut step = |at| {
        if file.image_damage.is_none() {
            file.bytes.passed(usize::try_from(at).unwrap_or(0));
        }
        Ok(())
    };
    match read_image(&mut reader, &mut step, &mut |item| build.put_item(item)) {
        // `look_through` has already recorded any format error.
        Ok(()) | Err(ImageError::Format(_)) => Ok(()),
        Err(ImageError::Doctor(error)) => Err(error),
    }
}

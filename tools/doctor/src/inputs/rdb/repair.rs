//! `repair` for an RDB file. The methods, from the most reliable to the least:
//!
//! 1. If a copy broke off and began again, take the image inside the file (`signs`).
//! 2. If the checksum locates a few changed bytes, correct them (`undo`). Holdfast snapshots have a
//!    checksum for each block (`blocks`), and a block that matches is good whatever else is damaged.
//! 3. Recompute redundant fields.
//! 4. Resume reading after the damage.
//! 5. Salvage the intact elements of damaged collections, as suspect keys.
//! 6. Guess a lost header.
//!
//! `walk` implements methods 3 to 6. Nothing is written until the whole file is analyzed.

use std::ops::Range;
use std::path::{Path, PathBuf};

use holdfast_formats::FormatError;
use holdfast_formats::rdb::{Checksum, TYPE_CODE_MAX};
use serde::Serialize;

use super::blocks::Blocks;
use super::check::finding_of;
use super::collect::{Collected, Collector};
use super::findings::Findings;
use super::header::{HEADER_BYTES, Header};
use super::output::{write_outputs, write_whole};
use super::stream::{self, Source, VerifiedFile};
use super::syndrome::Patch;
use super::undo::{Checksums, TRAILER_BYTES, keys_with, undo, undone};
use super::unsupported::{beyond_repair, may_be_newer, newer_version, refuse_if_intact};
use super::{key_names, signs, suspect_keys, tail};
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::outcome::Outcome;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{Finding, KeyName, Report, Severity, Trust};

/// Rebuilt records need this version. A later one stays, or its own server would refuse the file.
const REBUILT_VERSION_MIN: u32 = 8;

/// What a file lacks if the keys in a damaged range cannot be counted.
const KEY_COUNT: &str = "a key count";

/// Where the results go.
#[derive(Clone, Debug, Default)]
pub struct RepairPaths {
    /// The file for the good keys. Nothing is written if this is `None` or no good key is
    /// recovered.
    pub output: Option<PathBuf>,
    /// The file for the suspect keys, written only if there are any.
    pub suspects: Option<PathBuf>,
    /// Whether `output` also includes the suspect keys.
    pub keeps_suspects: bool,
}

/// How a file was repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Method {
    /// Nothing was damaged: the output is a copy.
    Copied,
    /// A checksum located the changed bytes, so the output equals the original file.
    Undone,
    /// Whole records were collected around the damage.
    Collected,
}

/// What a repair did, or would do.
#[derive(Clone, Debug, Serialize)]
pub struct RepairReport {
    /// What was found, and the counts of keys.
    #[serde(flatten)]
    pub report: Report,
    /// How it was repaired.
    pub method: Method,
    /// The key count that the file declares, or 0 if it declares none.
    pub keys_announced: u64,
    /// Whether more keys may be lost than reported, because the original count is unknown.
    pub may_lack_more: bool,
    /// The reason that keys without visible damage are suspect.
    pub doubt: Option<String>,
    /// Whether values may be wrong undetectably, because no checksum verifies the recovered
    /// records.
    pub is_unvouched: bool,
    /// The names of the suspect keys, up to a size limit.
    pub suspects: Vec<KeyName>,
}

impl RepairReport {
    fn new(path: &Path, method: Method) -> Self {
        Self {
            report: Report::new(path, "an RDB file"),
            method,
            keys_announced: 0,
            may_lack_more: false,
            doubt: None,
            is_unvouched: false,
            suspects: Vec::new(),
        }
    }

    /// Reports any data behind the image, which ends at `end`.
    fn add_tail(&mut self, path: &Path, end: u64) -> Result<(), DoctorError> {
        let finding = tail::finding(path, end)?;
        self.may_lack_more |= finding.is_some();
        self.report.findings.extend(finding);
        Ok(())
    }

    /// The outcome that determines the exit status. Fully corrected damage counts as good.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        let keys = self.report.keys;
        match self.method {
            Method::Copied if self.may_lack_more => Outcome::Damaged,
            Method::Copied | Method::Undone => Outcome::Good,
            Method::Collected if keys.good + keys.suspect == 0 => Outcome::NothingDone,
            Method::Collected if keys.suspect + keys.lost > 0 || self.may_lack_more => {
                Outcome::Damaged
            }
            Method::Collected if self.report.has(Severity::Unknown) => Outcome::Damaged,
            Method::Collected => Outcome::Good,
        }
    }
}

/// Repairs an RDB file, or does a dry run if `paths` names no output.
///
/// # Errors
/// If the input cannot be read, or an output cannot be written or does not read back.
pub fn repair(
    path: &Path,
    paths: &RepairPaths,
    interrupt: &Interrupt,
) -> Result<RepairReport, DoctorError> {
    repair_with(Known::default(), path, paths, interrupt)
}

/// What is known of a damaged file from outside it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Known {
    /// The database of the first keys, if their SELECTDB is lost.
    pub(crate) first_database: u64,
    /// Why all keys are suspect, if they are.
    pub(crate) doubt: Option<&'static str>,
}

pub(crate) fn repair_with(
    known: Known,
    path: &Path,
    paths: &RepairPaths,
    interrupt: &Interrupt,
) -> Result<RepairReport, DoctorError> {
    for output in [&paths.output, &paths.suspects].into_iter().flatten() {
        crate::base::output_file::refuse_existing(output)?;
    }
    let bytes = FileBytes::open(path)?;
    let size = bytes.len() as u64;
    let progress = &Progress::new("Repairing", size, interrupt);
    let mut repair = Repair {
        path,
        bytes: &bytes,
        image: 0..size,
        known,
        paths,
        progress,
    };
    let error = match repair.read()? {
        Ok(whole) => return repair.copy(whole),
        Err(error) => error,
    };
    if let Some(error) = &error {
        refuse_if_intact(path, error)?;
    }
    let sums = Checksums::of(path, size, repair.header(), progress)?;
    let Some(found) = repair.narrow(sums) else {
        return repair.correct(error, sums);
    };
    let mut report = match repair.read()? {
        Ok(whole) => repair.undone(&Patch::new(), whole.keys)?,
        Err(error) => repair.collect(error.as_ref(), None, &Blocks::default())?,
    };
    if found != signs::RESTARTED_COPY {
        (report.method, report.may_lack_more) = (Method::Collected, true);
    }
    let Range { start, end } = repair.image;
    let found = format!("{found}; only bytes {start}..{end} are used");
    let finding = Finding::damage(path, 0, "one RDB file", found).until(size);
    report.report.findings.insert(0, finding);
    Ok(report)
}

/// A repair in progress.
struct Repair<'r> {
    path: &'r Path,
    bytes: &'r FileBytes,
    /// The part of the file that is repaired.
    image: Range<u64>,
    known: Known,
    paths: &'r RepairPaths,
    progress: &'r Progress,
}

impl Repair<'_> {
    /// Reads the image strictly. There is no error if only its key count or a library is wrong.
    fn read(&self) -> Result<Result<VerifiedFile, Option<FormatError>>, DoctorError> {
        let (path, patch) = (self.path, &Patch::new());
        let stream = Source { path, patch }.part(self.image.clone())?;
        let size = self.image.end - self.image.start;
        Ok(match stream::read_whole(stream, size, self.progress)? {
            // A corrupt length may have merged many keys into one value, and there is no checksum to
            // rule that out.
            Ok(whole)
                if whole.checksum != Checksum::Verified
                    && (whole.missing > 0 || whole.has_failing_library) =>
            {
                Err(None)
            }
            read => read.map_err(Some),
        })
    }

    fn header(&self) -> Option<Header> {
        Header::parse(self.bytes[self.image.start as usize..].get(..HEADER_BYTES as usize)?)
    }

    /// Narrows the repair to an image inside the file, if there is one. Returns what the rest is.
    fn narrow(&mut self, sums: Option<Checksums>) -> Option<&'static str> {
        if sums.is_some_and(Checksums::are_equal) {
            return None;
        }
        let copy = self.header().and_then(|_| signs::longest_copy(self.bytes));
        let intact_at = signs::intact_image_at(self.bytes);
        self.bytes.passed(self.bytes.len());
        let (image, found) = match (copy, intact_at) {
            (Some(copy), at) if at.is_none_or(|at| at == copy.start) => {
                (copy, signs::RESTARTED_COPY)
            }
            (_, at) => (at?..self.bytes.len(), "other bytes before an intact one"),
        };
        self.image = image.start as u64..image.end as u64;
        Some(found)
    }

    /// Copies an intact image.
    fn copy(&self, whole: VerifiedFile) -> Result<RepairReport, DoctorError> {
        // An RDB repair would drop the commands silently.
        if self.bytes.get(whole.end as usize) == Some(&b'*') {
            return Err(DoctorError::Unsupported {
                path: self.path.to_path_buf(),
                what: "an append-only file that begins with an RDB image".into(),
            });
        }
        let mut report = self.write(Method::Copied, &Patch::new(), 0..whole.end, whole.keys)?;
        report.add_tail(self.path, whole.end)?;
        Ok(report)
    }

    /// Copies the image, which is intact with the patch.
    fn undone(&self, patch: &Patch, keys: u64) -> Result<RepairReport, DoctorError> {
        self.write(Method::Undone, patch, self.image.clone(), keys)
    }

    fn write(
        &self,
        method: Method,
        patch: &Patch,
        image: Range<u64>,
        keys: u64,
    ) -> Result<RepairReport, DoctorError> {
        let path = self.path;
        if let Some(output) = &self.paths.output {
            write_whole(Source { path, patch }, image, keys, output, self.progress)?;
        }
        let mut report = RepairReport::new(path, method);
        report.report.keys.good = keys;
        Ok(report)
    }

    /// Corrects what the checksums locate, and collects the records if damage remains.
    fn correct(
        &self,
        error: Option<FormatError>,
        sums: Option<Checksums>,
    ) -> Result<RepairReport, DoctorError> {
        let (path, size, header) = (self.path, self.image.end, self.header());
        if let Some((patch, keys)) = undo(path, size, header, sums, self.progress)? {
            let mut report = self.undone(&patch, keys)?;
            report.report.add(undone(path, &patch));
            return Ok(report);
        }
        let guessed = header.unwrap_or_else(|| Header::guess(self.bytes));
        let blocks = match sums.is_some_and(Checksums::are_equal) {
            true => Blocks::default(),
            false => Blocks::of(path, size, guessed, self.progress)?,
        };
        let patch = blocks.patch();
        // Only the file checksum can confirm that the block corrections fix all damage.
        if sums.is_some()
            && !patch.is_empty()
            && let Some(keys) = keys_with(path, size, &patch, self.progress)?
        {
            let mut report = self.undone(&patch, keys)?;
            blocks.describe(path, &[], &mut report.report);
            return Ok(report);
        }
        self.collect(error.as_ref(), sums, &blocks)
    }

    /// Collects and writes the intact records. `error` is that of the strict reader.
    fn collect(
        &self,
        error: Option<&FormatError>,
        sums: Option<Checksums>,
        blocks: &Blocks,
    ) -> Result<RepairReport, DoctorError> {
        let (path, patch, size, own) = (self.path, &blocks.patch(), self.image.end, self.header());
        let source = Source { path, patch };
        let header = own.unwrap_or_else(|| Header::guess(self.bytes));
        // A record at offset 9 shows that a header was overwritten rather than removed.
        let is_record = |code: &u8| *code <= TYPE_CODE_MAX || *code >= 243;
        let has_room =
            own.is_some() || self.bytes.get(HEADER_BYTES as usize).is_some_and(is_record);
        let start = self.image.start + u64::from(has_room) * HEADER_BYTES;
        let sum_error = error.filter(|error| matches!(error, FormatError::Checksum { .. }));
        let is_as_written = sums.is_some_and(Checksums::are_equal);
        let collector = Collector {
            source,
            bytes: self.bytes,
            size,
            header,
            has_header: own.is_some(),
            is_as_written,
            is_sum_wrong: sum_error.is_some(),
            is_short: matches!(error, Some(FormatError::Truncated { .. })),
            has_marks: !blocks.is_empty(),
            first_database: self.known.first_database,
            progress: self.progress,
        };
        let stretches = blocks.stretches(start.min(size)..size);
        let Collected { findings, doubt } =
            collector.collect(&stretches)?.doubted(self.known.doubt);
        if let Some(error) = &findings.unknown {
            return Err(beyond_repair(path, self.bytes, error));
        }
        let mut report = RepairReport::new(path, Method::Collected);
        let lost_header = || Finding::damage(path, 0, "a header", "none of a known version");
        let first = [
            newer_version(path, &header.bytes()),
            own.is_none().then(|| lost_header().until(HEADER_BYTES)),
            sum_error.map(|error| finding_of(path, error)),
        ];
        report.report.findings.extend(first.into_iter().flatten());
        report.doubt = doubt;
        report.is_unvouched = !is_as_written && blocks.is_empty();
        blocks.describe(path, &stretches, &mut report.report);
        describe(path, &findings, &mut report);
        if let Some(error) = error.filter(|error| may_be_newer(self.bytes, error)) {
            mark_unknown(&finding_of(path, error), sums, &mut report.report);
        }
        report.suspects = key_names::names(source, header, &findings)?;
        let notes = suspect_keys::notes(path, &findings, &report.suspects);
        report.report.findings.extend(notes);
        if findings.has_end_mark {
            let trailer = u64::from(header.has_checksum()) * TRAILER_BYTES;
            report.add_tail(path, findings.end + 1 + trailer)?;
        }
        let written = own.filter(|own| own.version >= REBUILT_VERSION_MIN);
        let needed = || Header::oldest_with(findings.newest_code, header.dialect);
        let written = written.unwrap_or_else(needed);
        write_outputs(source, written, &findings, self.paths, self.progress)?;
        Ok(report)
    }
}

/// Calls the range of the `first` fault unknown. A wrong checksum shows that something is damaged anyway.
fn mark_unknown(first: &Finding, sums: Option<Checksums>, report: &mut Report) {
    let has_it = |it: &Finding| (it.offset..it.end.unwrap_or(0)).contains(&first.offset);
    match report.findings.iter_mut().find(|it| has_it(it)) {
        Some(finding) => *finding = finding.clone().unknown(),
        None => report.findings.insert(0, first.clone().unknown()),
    }
    // That is no fault of its own.
    for finding in report
        .findings
        .iter_mut()
        .filter(|it| it.expected == KEY_COUNT)
    {
        finding.severity = Severity::Warning;
    }
    if sums.is_some_and(|it| !it.are_equal()) && !report.has(Severity::Damage) {
        let expected = "bytes that match the checksum";
        report.add(Finding::damage(&first.file, 0, expected, "others"));
    }
}

/// Writes findings and counts into the report.
fn describe(path: &Path, findings: &Findings, report: &mut RepairReport) {
    let count = |trust| -> u64 {
        let pieces = findings
            .pieces
            .iter()
            .filter(|piece| piece.trust() == trust);
        pieces.map(|piece| piece.keys).sum()
    };
    let keys = &mut report.report.keys;
    keys.good = count(Trust::Good);
    keys.suspect = count(Trust::Suspect);
    let named = findings.damages.iter().filter(|damage| {
        damage
            .key
            .as_ref()
            .is_some_and(|(_, trust)| *trust == Trust::Lost)
    });
    let missing = findings.announced.saturating_sub(findings.found);
    keys.lost = missing.max(named.count() as u64);
    report.keys_announced = findings.announced;
    // More keys than announced means that the damage destroyed a size hint.
    let is_uncounted = !findings.damages.is_empty()
        && findings.announced > 0
        && findings.found > findings.announced;
    report.may_lack_more = findings.is_loss_unknown || is_uncounted || !findings.has_end_mark;
    for damage in &findings.damages {
        let finding = Finding::damage(path, damage.start, "an intact record", &damage.found);
        report.report.add(Finding {
            keys: damage.key.iter().map(|(name, _)| name.clone()).collect(),
            ..finding.until(damage.end)
        });
    }
    let mut add = |expected: &str, found: &str| {
        report
            .report
            .add(Finding::damage(path, findings.end, expected, found));
    };
    if !findings.has_end_mark {
        let found = "the end of the file; the number of lost keys is unknown";
        add("the end-of-file marker", found);
    } else if findings.is_loss_unknown {
        add(KEY_COUNT, "none: more keys may be lost than are reported");
    } else if findings.damages.is_empty() && missing > 0 {
        let expected = format!("{} keys, as the file announces", findings.announced);
        add(&expected, &findings.found.to_string());
    }
}

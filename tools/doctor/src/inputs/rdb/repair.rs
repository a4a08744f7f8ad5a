//! `repair` for an RDB file. The methods, from the most reliable to the least:
//!
//! 1. If the checksum locates a few changed bytes, correct them. Holdfast snapshots have a checksum for
//!    each block (`blocks`), and a block that matches is good whatever else is damaged.
//! 2. Recompute redundant fields.
//! 3. Resume reading after the damage.
//! 4. Salvage the intact elements of damaged collections, as suspect keys.
//! 5. Guess a lost header.
//!
//! `walk` implements methods 2 to 5. Nothing is written until the whole file is analyzed, and the
//! strict reader verifies each output before it gets its final name.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

use holdfast_formats::rdb::TYPE_CODE_MAX;
use holdfast_formats::rdb::{Checksum, Dialect};
use holdfast_formats::{FormatError, crc64};
use serde::Serialize;

use super::blocks::Blocks;
use super::check::finding_of;
use super::collect::{Collected, Collector};
use super::findings::{Findings, Piece, Segment};
use super::header::{HEADER_BYTES, Header};
use super::key_names;
use super::stream::{self, Patched, Source};
use super::syndrome::{self, Patch};
use super::tail;
use super::unsupported::{newer_version, refuse_if_intact, unsupported};
use crate::base::error::DoctorError;
use crate::base::outcome::Outcome;
use crate::base::output_file::OutputFile;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{Finding, KeyName, Report, Severity, Trust};

const END_MARK: u8 = 255;
const SELECT_DB: u8 = 254;
const TRAILER_BYTES: u64 = 8;
/// The number of leading bytes examined to guess a missing header.
const BEGINNING_BYTES: u64 = 4096;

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
    for output in [&paths.output, &paths.suspects].into_iter().flatten() {
        crate::base::output_file::refuse_existing(output)?;
    }
    let file = File::open(path).map_err(DoctorError::io("open", path))?;
    let size = file
        .metadata()
        .map_err(DoctorError::io("read", path))?
        .len();
    let progress = Progress::new("Repairing", size, interrupt);
    let nothing = Patch::new();
    let strict = stream::read_whole(Patched::open(path, &nothing)?, size, &progress)?;
    let error = match strict {
        Err(error) => {
            refuse_if_intact(path, &error)?;
            Some(error)
        }
        // A corrupt length may have merged many keys into one value, and there is no checksum to
        // rule that out.
        Ok(whole) if whole.missing > 0 && whole.checksum != Checksum::Verified => None,
        Ok(whole) if whole.has_failing_library && whole.checksum != Checksum::Verified => None,
        Ok(whole) => {
            refuse_tail(path, whole.end)?;
            let mut report = RepairReport::new(path, Method::Copied);
            report.report.keys.good = whole.keys;
            report.add_tail(path, whole.end)?;
            write_patched(path, &nothing, whole.end, whole.keys, paths, &progress)?;
            return Ok(report);
        }
    };
    let header = Header::parse(&beginning(path, HEADER_BYTES)?);
    let sums = Checksums::of(path, size, header, &progress)?;
    if let Some((patch, keys)) = undo(path, size, header, sums, &progress)? {
        let mut report = RepairReport::new(path, Method::Undone);
        report.report.keys.good = keys;
        report.report.add(undone(path, &patch));
        write_patched(path, &patch, size, keys, paths, &progress)?;
        return Ok(report);
    }
    let is_as_written = sums.is_some_and(Checksums::are_equal);
    let guessed = header.map_or_else(|| guess_header(path, size), Ok)?;
    let blocks = match is_as_written {
        true => Blocks::default(),
        false => Blocks::of(path, size, guessed, &progress)?,
    };
    let patch = blocks.patch();
    // Only the file checksum can confirm that the block corrections fix all damage.
    if sums.is_some()
        && !patch.is_empty()
        && let Some(keys) = keys_with(path, size, &patch, &progress)?
    {
        let mut report = RepairReport::new(path, Method::Undone);
        report.report.keys.good = keys;
        blocks.describe(path, &[], &mut report.report);
        write_patched(path, &patch, size, keys, paths, &progress)?;
        return Ok(report);
    }
    let damage = Damage {
        error,
        is_as_written,
        blocks,
        patch,
    };
    collect(path, size, (header, guessed), &damage, paths, &progress)
}

/// Rejects an image followed by AOF commands, which an RDB repair would silently drop.
fn refuse_tail(path: &Path, end: u64) -> Result<(), DoctorError> {
    let mut next = [0; 1];
    let count = stream::open_at(path, end)?
        .read(&mut next)
        .map_err(DoctorError::io("read", path))?;
    if count == 1 && next == *b"*" {
        return Err(DoctorError::Unsupported {
            path: path.to_path_buf(),
            what: "an append-only file that begins with an RDB image".into(),
        });
    }
    Ok(())
}

pub(super) fn beginning(path: &Path, bytes: u64) -> Result<Vec<u8>, DoctorError> {
    let mut beginning = Vec::new();
    stream::open_at(path, 0)?
        .take(bytes)
        .read_to_end(&mut beginning)
        .map_err(DoctorError::io("read", path))?;
    Ok(beginning)
}

/// The stored and computed checksums of a file.
#[derive(Clone, Copy)]
struct Checksums {
    /// The number of bytes that the checksum covers.
    summed: u64,
    stored: u64,
    computed: u64,
}

impl Checksums {
    /// `None` if the file has none.
    fn of(
        path: &Path,
        size: u64,
        header: Option<Header>,
        progress: &Progress,
    ) -> Result<Option<Self>, DoctorError> {
        let summed = size.checked_sub(TRAILER_BYTES);
        let Some(summed) = summed.filter(|size| *size > HEADER_BYTES) else {
            return Ok(None);
        };
        if header.is_some_and(|header| !header.has_checksum()) {
            return Ok(None);
        }
        let mut stored = [0; 8];
        stream::open_at(path, summed)?
            .read_exact(&mut stored)
            .map_err(DoctorError::io("read", path))?;
        let stored = u64::from_le_bytes(stored);
        let computed = stream::sum(stream::open_at(path, 0)?, summed, progress)?;
        Ok((stored != 0).then_some(Self {
            summed,
            stored,
            computed,
        }))
    }

    /// Whether the file is unchanged since it was written.
    const fn are_equal(self) -> bool {
        self.stored == self.computed
    }
}

/// Whether the checksum locates all the damage of a file.
pub(super) fn can_be_undone(path: &Path, interrupt: &Interrupt) -> Result<bool, DoctorError> {
    let metadata = path.metadata().map_err(DoctorError::io("read", path))?;
    let size = metadata.len();
    let progress = Progress::new("Summing", size, interrupt);
    let header = Header::parse(&beginning(path, HEADER_BYTES)?);
    let sums = Checksums::of(path, size, header, &progress)?;
    Ok(undo(path, size, header, sums, &progress)?.is_some())
}

/// Finds the unique small patch that fixes the checksum and makes the file valid. Returns it with
/// the key count.
fn undo(
    path: &Path,
    size: u64,
    header: Option<Header>,
    sums: Option<Checksums>,
    progress: &Progress,
) -> Result<Option<(Patch, u64)>, DoctorError> {
    let Some(Checksums {
        summed,
        stored,
        computed,
    }) = sums.filter(|sums| !sums.are_equal())
    else {
        return Ok(None);
    };
    let mut patches = syndrome::explain(summed, computed, stored);
    if header.is_none() {
        patches.extend(headers(path, summed, computed, stored)?);
    }
    let mut good = Vec::new();
    for patch in patches {
        if let Some(keys) = keys_with(path, size, &patch, progress)? {
            good.push((patch, keys));
        }
    }
    Ok(if good.len() == 1 { good.pop() } else { None })
}

/// The key count of the patched file, or `None` if it does not parse to its end.
fn keys_with(
    path: &Path,
    size: u64,
    patch: &Patch,
    progress: &Progress,
) -> Result<Option<u64>, DoctorError> {
    let read = stream::read_whole(Patched::open(path, patch)?, size, progress)?;
    let whole = read.ok().filter(|whole| whole.end == size);
    Ok(whole.map(|whole| whole.keys))
}

/// Patches that replace a destroyed header with a known one and thereby fix the checksum.
fn headers(
    path: &Path,
    summed: u64,
    computed: u64,
    stored: u64,
) -> Result<Vec<Patch>, DoctorError> {
    let found = beginning(path, HEADER_BYTES)?;
    let want = syndrome::at_the_end_of_change(summed, computed, stored, HEADER_BYTES);
    let change = |header: Header| -> Vec<u8> {
        let bytes = header.bytes();
        found
            .iter()
            .zip(bytes)
            .map(|(found, byte)| found ^ byte)
            .collect()
    };
    let patch =
        |change: Vec<u8>| -> Patch { (0..).zip(change).filter(|(_, byte)| *byte != 0).collect() };
    Ok(Header::all()
        .map(change)
        .filter(|change| crc64(0, change) == want)
        .map(patch)
        .filter(|patch| patch.len() > syndrome::ADJACENT_BYTES_MAX)
        .collect())
}

/// The finding for changed bytes that the checksum can correct.
pub(crate) fn undone(path: &Path, patch: &Patch) -> Finding {
    let first = patch.first().map_or(0, |(at, _)| *at);
    let last = patch.last().map_or(first, |(at, _)| *at);
    Finding {
        file: path.to_path_buf(),
        offset: first,
        end: Some(last + 1),
        severity: Severity::Damage,
        expected: "bytes that match the checksum".into(),
        found: format!(
            "{} changed bytes, which the checksum can correct",
            patch.len()
        ),
        keys: Vec::new(),
    }
}

/// Copies a file's first `bytes` bytes with the patch applied.
fn write_patched(
    path: &Path,
    patch: &Patch,
    bytes: u64,
    keys: u64,
    paths: &RepairPaths,
    progress: &Progress,
) -> Result<(), DoctorError> {
    let Some(output) = &paths.output else {
        return Ok(());
    };
    let mut file = OutputFile::create_like(output, path)?;
    stream::copy(Patched::open(path, patch)?, bytes, &mut file, 0, progress)?;
    read_back_and_finish(file, output, keys, progress)
}

/// Verifies an output with the strict reader, and gives it its final name if it has exactly `keys`
/// keys.
pub(crate) fn read_back_and_finish(
    mut file: OutputFile,
    output: &Path,
    keys: u64,
    progress: &Progress,
) -> Result<(), DoctorError> {
    file.flush().map_err(DoctorError::io("write", output))?;
    let temporary = file.temporary_path();
    let size = temporary
        .metadata()
        .map_err(DoctorError::io("read", output))?
        .len();
    let nothing = Patch::new();
    let read = stream::read_whole(Patched::open(temporary, &nothing)?, size, progress)?;
    let problem = match read {
        Ok(whole) if whole.keys == keys => return file.finish(),
        Ok(whole) => format!("{} keys were written, {} read back", keys, whole.keys),
        Err(error) => format!("verification of the output failed: {error}"),
    };
    Err(DoctorError::NothingDone {
        path: output.to_path_buf(),
        what: problem,
    })
}

/// What is known of damage before the file is walked through.
struct Damage {
    /// The strict reader's error, or `None` if only the key count is wrong.
    error: Option<FormatError>,
    /// The checksum matches, so any invalid data came from the writer.
    is_as_written: bool,
    /// The blocks found by their checksum marks. `patch` holds their corrections.
    blocks: Blocks,
    patch: Patch,
}

/// Collects and writes the intact records. `header` is the file's header, if valid; `guessed` is
/// the one used for parsing.
fn collect(
    path: &Path,
    size: u64,
    (header, guessed): (Option<Header>, Header),
    damage: &Damage,
    paths: &RepairPaths,
    progress: &Progress,
) -> Result<RepairReport, DoctorError> {
    let Damage { blocks, patch, .. } = damage;
    let source = Source { path, patch };
    let start = if header.is_some() || has_lost_header(path)? {
        HEADER_BYTES
    } else {
        0
    };
    let sum_error = damage.error.as_ref();
    let sum_error = sum_error.filter(|error| matches!(error, FormatError::Checksum { .. }));
    let collector = Collector {
        source,
        size,
        header: guessed,
        has_header: header.is_some(),
        is_as_written: damage.is_as_written,
        is_sum_wrong: sum_error.is_some(),
        is_short: matches!(damage.error, Some(FormatError::Truncated { .. })),
        has_marks: !blocks.is_empty(),
        progress,
    };
    let stretches = blocks.stretches(start.min(size)..size);
    let Collected { findings, doubt } = collector.collect(&stretches)?;
    if let Some(error) = &findings.unknown {
        return Err(unsupported(path, error));
    }
    let mut report = RepairReport::new(path, Method::Collected);
    report
        .report
        .findings
        .extend(newer_version(path, &guessed.bytes()));
    if header.is_none() {
        report.report.add(lost_header(path));
    }
    if let Some(error) = sum_error {
        report.report.add(finding_of(path, error));
    }
    report.doubt = doubt;
    report.is_unvouched = !damage.is_as_written && blocks.is_empty();
    blocks.describe(path, &stretches, &mut report.report);
    describe(path, &findings, &mut report);
    report.suspects = key_names::names(source, guessed, &findings)?;
    if findings.has_end_mark {
        let trailer = u64::from(guessed.has_checksum()) * TRAILER_BYTES;
        report.add_tail(path, findings.end + 1 + trailer)?;
    }
    let needed = Header::oldest_with(findings.newest_code, guessed.dialect);
    // Rebuilt records need version 9. Any later one stays, or its own server would refuse the file.
    let written = header
        .filter(|header| header.version >= 9)
        .unwrap_or(needed);
    write_outputs(source, written, &findings, paths, progress)?;
    Ok(report)
}

fn write_outputs(
    source: Source<'_>,
    header: Header,
    findings: &Findings,
    paths: &RepairPaths,
    progress: &Progress,
) -> Result<(), DoctorError> {
    let templates = findings.templates.iter().cloned().map(Segment::Copied);
    let templates = Piece {
        start: 0,
        end: 0,
        database: 0,
        keys: 0,
        trust: Trust::Good,
        replacement: Some(templates.collect()),
    };
    for (output, trust) in [
        (&paths.output, Trust::Good),
        (&paths.suspects, Trust::Suspect),
    ] {
        let is_wanted =
            |piece: &&Piece| piece.trust == trust || (trust == Trust::Good && paths.keeps_suspects);
        let mut pieces = vec![&templates];
        pieces.extend(findings.pieces.iter().filter(is_wanted));
        // Write no empty file, which could be mistaken for a usable result.
        if let Some(output) = output
            && pieces.iter().any(|piece| piece.keys > 0)
        {
            write_pieces(source, header, &pieces, output, progress)?;
        }
    }
    Ok(())
}

/// Guesses a missing header from auxiliary fields and size hints, which only newer versions have,
/// and from the position of the EOF opcode.
fn guess_header(path: &Path, size: u64) -> Result<Header, DoctorError> {
    let beginning = beginning(path, BEGINNING_BYTES)?;
    let holds = |bytes: &[u8]| beginning.windows(bytes.len()).any(|window| window == bytes);
    let redis = |version| Header {
        version,
        dialect: Dialect::Redis,
    };
    if holds(b"valkey-ver") {
        let valkey = Header::all().find(|header| header.dialect == Dialect::Valkey);
        return Ok(valkey.expect("there is one"));
    }
    let mut last = Vec::new();
    stream::open_at(path, size.saturating_sub(1))?
        .read_to_end(&mut last)
        .map_err(DoctorError::io("read", path))?;
    Ok(match last.as_slice() {
        _ if holds(b"redis-ver") || holds(b"\xfe\x00\xfb") => redis(13),
        [END_MARK] => redis(4),
        _ => redis(6),
    })
}

/// Whether a record may start at offset 9, so that the header was overwritten rather than removed.
fn has_lost_header(path: &Path) -> Result<bool, DoctorError> {
    let beginning = beginning(path, HEADER_BYTES + 1)?;
    Ok(beginning
        .last()
        .is_some_and(|code| *code <= TYPE_CODE_MAX || *code >= 243))
}

fn lost_header(path: &Path) -> Finding {
    Finding {
        file: path.to_path_buf(),
        offset: 0,
        end: Some(HEADER_BYTES),
        severity: Severity::Damage,
        expected: "a header".into(),
        found: "none of a known version".into(),
        keys: Vec::new(),
    }
}

/// Writes findings and counts into the report.
fn describe(path: &Path, findings: &Findings, report: &mut RepairReport) {
    let count = |trust| -> u64 {
        let pieces = findings.pieces.iter().filter(|piece| piece.trust == trust);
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
        report.report.add(Finding {
            file: path.to_path_buf(),
            offset: damage.start,
            end: Some(damage.end),
            severity: Severity::Damage,
            expected: "an intact record".into(),
            found: damage.found.clone(),
            keys: damage.key.iter().map(|(name, _)| name.clone()).collect(),
        });
    }
    if !findings.has_end_mark {
        report.report.add(Finding {
            file: path.to_path_buf(),
            offset: findings.end,
            end: None,
            severity: Severity::Damage,
            expected: "the end-of-file marker".into(),
            found: "the end of the file; the number of lost keys is unknown".into(),
            keys: Vec::new(),
        });
    } else if findings.is_loss_unknown {
        report.report.add(Finding {
            file: path.to_path_buf(),
            offset: findings.end,
            end: None,
            severity: Severity::Damage,
            expected: "a key count".into(),
            found: "none: more keys may be lost than are reported".into(),
            keys: Vec::new(),
        });
    } else if findings.damages.is_empty() && missing > 0 {
        report.report.add(Finding {
            file: path.to_path_buf(),
            offset: findings.end,
            end: None,
            severity: Severity::Damage,
            expected: format!("{} keys, as the file announces", findings.announced),
            found: findings.found.to_string(),
            keys: Vec::new(),
        });
    }
}

/// Writes a file of these pieces.
fn write_pieces(
    source: Source<'_>,
    header: Header,
    pieces: &[&Piece],
    output: &Path,
    progress: &Progress,
) -> Result<(), DoctorError> {
    let mut file = OutputFile::create_like(output, source.path)?;
    let mut crc = 0;
    let put = |file: &mut OutputFile, crc: &mut u64, bytes: &[u8]| {
        *crc = crc64(*crc, bytes);
        file.write_all(bytes)
            .map_err(DoctorError::io("write", output))
    };
    put(&mut file, &mut crc, &header.bytes())?;
    let (mut database, mut keys) = (None, 0);
    for piece in pieces {
        if piece.keys > 0 && database != Some(piece.database) {
            put(&mut file, &mut crc, &selection(piece.database))?;
            database = Some(piece.database);
        }
        keys += piece.keys;
        let whole = [Segment::Copied(piece.start..piece.end)];
        for segment in piece.replacement.as_deref().unwrap_or(&whole) {
            match segment {
                Segment::New(bytes) => put(&mut file, &mut crc, bytes)?,
                Segment::Copied(range) => {
                    let stream = source.part(range.clone())?;
                    crc = stream::copy(stream, range.end - range.start, &mut file, crc, progress)?;
                }
            }
        }
    }
    put(&mut file, &mut crc, &[END_MARK])?;
    if header.has_checksum() {
        let trailer = crc.to_le_bytes();
        put(&mut file, &mut crc, &trailer)?;
    }
    read_back_and_finish(file, output, keys, progress)
}

/// Encodes a SELECTDB record, with a 6-bit or 32-bit database number.
fn selection(database: u64) -> Vec<u8> {
    match u8::try_from(database) {
        Ok(number @ 0..=63) => vec![SELECT_DB, number],
        _ => {
            let number = u32::try_from(database).unwrap_or(u32::MAX);
            [&[SELECT_DB, 0x80][..], &number.to_be_bytes()].concat()
        }
    }
}

//! Verifies every object of a backup, and finds what the intact ones can restore.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_ledger::volume::VolumeName;
use holdfast_wal::archive::Base;

use super::catalog::{Catalog, Lack};
use super::error::BackupError;
use super::generations::Generation;
use super::keys::{KeyUsage, Keys};
use super::manifest::{MANIFEST_NAME, ROOT_NAME};
use super::reader::Backup;
use super::{base_object, volume_object};
use crate::base::error::DoctorError;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{Finding, Report, Severity};
use crate::inputs::newer;
use crate::inputs::timeline::ranges::Range;
use crate::inputs::timeline::wall_clock::WallClock;

/// Maximum number of passes while a concurrent run keeps removing listed objects.
const PASSES_MAX: usize = 16;
const INTACT: &str = "an intact object";
const MISSING: &str = "that the object is missing";

/// The damage of each object that was read, by name; `None` if it is intact.
type Verdicts = HashMap<String, Option<String>>;

/// The volumes that each base names.
type Named = BTreeMap<Base, Vec<VolumeName>>;

/// Returns the findings, the ranges that can be restored, and the keys that the objects need.
pub(crate) fn check(
    backup: &Backup,
    interrupt: &Interrupt,
) -> Result<(Report, Vec<Range>, Vec<KeyUsage>), BackupError> {
    let take_usage = || backup.store.keys().map(Keys::take_usage);
    // Only the reads of `verify_all` count: it opens each object once.
    take_usage();
    let mut verdicts = Verdicts::new();
    for _ in 0..PASSES_MAX {
        let catalog = Catalog::load(&*backup.store)?;
        if verify_all(backup, &catalog, &mut verdicts, interrupt)? {
            let usage = take_usage().unwrap_or_default();
            let named = named_volumes(backup, &catalog)?;
            let (mut report, mut intact) = report(backup, catalog, &named, &verdicts);
            let clock = WallClock::of(backup, interrupt)?;
            let ranges = restorable(&mut intact, &named, clock, &mut report);
            return Ok((report, ranges, usage));
        }
    }
    let path = backup.store.location().to_path_buf();
    Err(BackupError::Conflict { path })
}

/// Checks another generation of the location, and adds the result to that of the newest.
pub(crate) fn add_generation(
    generation: &Generation,
    report: &mut Report,
    usage: &mut [KeyUsage],
    interrupt: &Interrupt,
) -> Result<(), DoctorError> {
    let backup = Backup::open(Arc::clone(&generation.store))?;
    let (severity, found) = match check(&backup, interrupt) {
        Ok((own, ranges, own_usage)) => {
            own.findings.into_iter().for_each(|it| report.add(it));
            for (sum, own) in usage.iter_mut().zip(own_usage) {
                sum.objects += own.objects;
            }
            let ranges: Vec<_> = ranges.iter().map(Range::to_string).collect();
            let found = format!("another generation, which restores: {}", ranges.join(", "));
            (Severity::Note, found)
        }
        // A recovery may have replaced a lost key.
        Err(BackupError::WrongKey { .. }) => {
            let found = "another generation, which is NOT checked because no given key decrypts it";
            (Severity::Warning, found.to_owned())
        }
        Err(error) => return Err(error.into()),
    };
    report.add(Finding {
        file: generation.path.clone(),
        offset: 0,
        end: None,
        severity,
        expected: String::new(),
        found,
        keys: Vec::new(),
    });
    Ok(())
}

/// Reads the objects that have no verdict yet. Returns whether all of them still existed.
fn verify_all(
    backup: &Backup,
    catalog: &Catalog,
    verdicts: &mut Verdicts,
    interrupt: &Interrupt,
) -> Result<bool, BackupError> {
    let store = &*backup.store;
    let sizes = catalog.bases.values().chain(catalog.chunks.values());
    let bytes = sizes.chain(catalog.volumes.values()).sum();
    let progress = Progress::new("Checking", bytes, interrupt);
    let (mut done_bytes, mut is_complete) = (0, true);
    let mut verify = |name: String, bytes: u64, read: &dyn Fn() -> Result<(), BackupError>| {
        progress.at(done_bytes)?;
        done_bytes += bytes;
        if verdicts.contains_key(&name) {
            return Ok(());
        }
        match read() {
            Ok(()) => drop(verdicts.insert(name, None)),
            Err(BackupError::Damaged { what, .. }) => drop(verdicts.insert(name, Some(what))),
            Err(error) if error.is_race() => is_complete = false,
            Err(error) => return Err(error),
        }
        Ok(())
    };
    for (&base, &bytes) in &catalog.bases {
        verify(base_object::name_of(base), bytes, &|| {
            base_object::download(store, base, &mut io::sink(), interrupt).map(drop)
        })?;
    }
    for (chunk, &bytes) in &catalog.chunks {
        verify(chunk.name(), bytes, &|| {
            let mut entries = chunk.fetch(store, &backup.log_id)?;
            Ok(entries.try_for_each(|entry| newer::check_entry(store.location(), &entry))?)
        })?;
    }
    for (&name, &bytes) in &catalog.volumes {
        verify(volume_object::name_of(name), bytes, &|| {
            volume_object::download(store, name).map(drop)
        })?;
    }
    Ok(is_complete)
}

fn named_volumes(backup: &Backup, catalog: &Catalog) -> Result<Named, BackupError> {
    let mut named = Named::new();
    for &base in catalog.bases.keys() {
        match base_object::volumes(&*backup.store, base) {
            // It has just expired, or has a finding of its own.
            Err(error) if error.is_loss() => {}
            names => drop(named.insert(base, names?)),
        }
    }
    Ok(named)
}

/// What the listing lacks. The bases count too, because the manifest may be older, or lost.
fn lacks(catalog: &Catalog, named: &Named) -> Vec<Lack> {
    let mut lacks = catalog.lacks();
    for &name in named.values().flatten() {
        if !catalog.volumes.contains_key(&name) && !lacks.contains(&Lack::Volume(name)) {
            lacks.push(Lack::Volume(name));
        }
    }
    lacks
}

/// Returns the findings, and the intact objects.
fn report(
    backup: &Backup,
    mut catalog: Catalog,
    named: &Named,
    verdicts: &Verdicts,
) -> (Report, Catalog) {
    let store = &*backup.store;
    let (bases, chunks) = (catalog.bases.len(), catalog.chunks.len());
    let volumes = match catalog.volumes.len() {
        0 => String::new(),
        count => format!(", volumes: {count}"),
    };
    let kind = format!("a Holdfast backup (bases: {bases}, log chunks: {chunks}{volumes})");
    let mut report = Report::new(store.location(), kind);
    report.counts_keys = false;
    let mut add = |file: PathBuf, expected: &str, found: &str| {
        report.add(Finding {
            file,
            offset: 0,
            end: None,
            severity: Severity::Damage,
            expected: expected.to_owned(),
            found: found.to_owned(),
            keys: Vec::new(),
        });
    };
    let is_root_missing = matches!(backup.root_damage, Some(BackupError::Missing { .. }));
    let lacks_manifest = catalog.manifest.is_none() && !catalog.is_empty();
    for (name, is_bad, is_missing) in [
        (ROOT_NAME, backup.root_damage.is_some(), is_root_missing),
        (MANIFEST_NAME, lacks_manifest, catalog.version.is_none()),
    ] {
        if is_bad {
            let found = if is_missing {
                MISSING
            } else {
                "a wrong checksum"
            };
            add(store.path_of(name), INTACT, found);
        }
    }
    for lack in lacks(&catalog, named) {
        add(store.location().to_path_buf(), &lack.to_string(), MISSING);
    }
    let mut is_intact = |name: String| {
        let damage = verdicts.get(&name).and_then(Option::as_ref);
        if let Some(what) = damage {
            add(store.path_of(&name), INTACT, &format!("damage: {what}"));
        }
        damage.is_none()
    };
    (catalog.bases).retain(|base, _| is_intact(base_object::name_of(*base)));
    catalog.chunks.retain(|chunk, _| is_intact(chunk.name()));
    (catalog.volumes).retain(|name, _| is_intact(volume_object::name_of(*name)));
    if catalog.ranges().is_empty() {
        let expected = "a base snapshot, or the log from entry 1";
        add(
            store.location().to_path_buf(),
            expected,
            "nothing to restore",
        );
    }
    (report, catalog)
}

/// The ranges that can be restored whole. A base that lacks a volume begins none, but the log from an earlier one makes
/// that volume again. The report gets the ranges that need `--allow-loss`.
fn restorable(
    intact: &mut Catalog,
    named: &Named,
    clock: &WallClock,
    report: &mut Report,
) -> Vec<Range> {
    let ranges_of = |catalog: &Catalog| {
        let mut ranges = catalog.ranges();
        for range in &mut ranges {
            range.convert_to_wall_time(clock);
        }
        ranges
    };
    let (all, Catalog { bases, volumes, .. }) = (ranges_of(intact), &mut *intact);
    let has_all = |names: &Vec<VolumeName>| names.iter().all(|it| volumes.contains_key(it));
    bases.retain(|base, _| named.get(base).is_none_or(has_all));
    let whole = ranges_of(intact);
    for range in all.iter().filter(|it| !whole.contains(it)) {
        let found = format!("restorable with --allow-loss, which leaves out lost volumes: {range}");
        report.add(Finding::damage(&report.input, 0, "", found).rated(Severity::Note));
    }
    whole
}

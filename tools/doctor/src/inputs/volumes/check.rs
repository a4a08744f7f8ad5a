//! `check` for volumes on disk: a single file, those of an RDB file, or those of a data directory and its history.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;

use holdfast_ledger::volume::{self, VolumeName};
use holdfast_metadata::Folder;

use super::{folder_beside, listed_by_keys, named_by_snapshot};
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, Report};
use crate::inputs::backup::error::BackupError;
use crate::inputs::timeline::batch_cursor::BatchCursor;
use crate::inputs::timeline::batches::{Chain, for_each_change};
use crate::inputs::timeline::{Base, Timeline};

const EXPECTED: &str = "an intact volume, with old entries of a ledger";

/// Whether a path is named like the file of a volume.
pub(crate) fn is_volume(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "vol") && path.is_file()
}

/// Checks one file. If its name is that of a volume, it must be that one.
pub(crate) fn of_volume(path: &Path) -> Result<Report, DoctorError> {
    let bytes = fs::read(path).map_err(DoctorError::io("read", path))?;
    let name = path
        .file_stem()
        .and_then(|it| it.to_str()?.parse::<VolumeName>().ok());
    let named = name.map_or(Ok(()), |it| it.verify(&bytes));
    let mut report = Report::new(path, "a volume of a ledger");
    report.counts_keys = false;
    match named.and_then(|()| volume::verify(&bytes)) {
        Ok(it) => {
            report.kind += &format!(" (entries: {}, from {} to {})", it.count, it.first, it.last);
        }
        Err(error) => report.add(finding(BackupError::of_stream(path.to_path_buf(), error))?),
    }
    Ok(report)
}

/// The findings about the volumes that an intact RDB file lists. It was given as `shown`.
pub(crate) fn of_rdb(
    path: &Path,
    shown: &Path,
    interrupt: &Interrupt,
) -> Result<Vec<Finding>, DoctorError> {
    let (folder, mut findings) = (folder_beside(shown), Vec::new());
    for name in listed_by_keys(path, interrupt)? {
        findings.extend(examine(&folder, name, interrupt)?);
    }
    Ok(findings)
}

/// Verifies each file once, and adds those that a snapshot or a base names. The log can make all others again.
pub(crate) fn of_timeline(
    timeline: &dyn Timeline,
    report: &mut Report,
    interrupt: &Interrupt,
) -> Result<(), DoctorError> {
    let bases = timeline.bases()?;
    for folder in timeline.volumes()?.folders {
        let files = folder
            .list()
            .map_err(DoctorError::io("list", folder.path()))?;
        // A running node may remove a file, with the last snapshot that needs it.
        let mut witnesses =
            BTreeMap::from_iter(files.into_iter().map(|it| (it, folder.path_of(it))));
        for base in bases
            .iter()
            .filter(|it| folder_beside(&it.location) == folder)
        {
            // The check of the base itself reports why it cannot be read.
            let mut names = File::open(&base.location)
                .and_then(named_by_snapshot)
                .unwrap_or_default();
            if names.iter().any(|it| !witnesses.contains_key(it)) {
                // So does that of the log.
                let logged = logged_after(timeline, base, interrupt).unwrap_or_default();
                names.retain(|it| !logged.contains(it));
            }
            witnesses.extend(names.into_iter().map(|it| (it, base.location.clone())));
        }
        for (name, witness) in witnesses {
            if let Some(finding) = examine(&folder, name, interrupt)?.filter(|_| witness.exists()) {
                report.add(finding);
            }
        }
    }
    Ok(())
}

/// A slot move or an import sends a ledger's keys before its volumes. A base in between names volumes that
/// only the later log has.
fn logged_after(
    timeline: &dyn Timeline,
    base: &Base,
    interrupt: &Interrupt,
) -> Result<Vec<VolumeName>, DoctorError> {
    let chain = timeline.last_batch(base, interrupt)?;
    let mut batches =
        BatchCursor::open(timeline, base.index + 1, chain.map_or_default(Chain::after))?;
    let (last, mut names) = (timeline.horizon(interrupt)?, Vec::new());
    while let Some(batch) = batches.next(last, interrupt)? {
        let Ok(_) = for_each_change(&batch.body, &mut |_, words| {
            if let [volume::COMMAND, _, file, ..] = *words {
                names.extend(volume::verify(file).ok().map(|it| it.name()));
            }
            Ok::<(), !>(())
        });
    }
    Ok(names)
}

fn examine(
    folder: &Folder,
    name: VolumeName,
    interrupt: &Interrupt,
) -> Result<Option<Finding>, DoctorError> {
    interrupt.check()?;
    super::read(folder, name).err().map(finding).transpose()
}

fn finding(error: BackupError) -> Result<Finding, DoctorError> {
    match error {
        BackupError::Missing { path } => Ok(Finding::damage(
            &path,
            0,
            EXPECTED,
            "that the file is missing",
        )),
        BackupError::Damaged { path, what } => Ok(Finding::damage(
            &path,
            0,
            EXPECTED,
            format!("damage: {what}"),
        )),
        error => Err(error.into()),
    }
}

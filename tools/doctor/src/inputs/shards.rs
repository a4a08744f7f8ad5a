//! A directory with a snapshot of each shard, as SHARD BACKUP writes it. Each file must be intact,
//! all must be of one cut, and every slot must have exactly one owner.

use std::path::{Path, PathBuf};

use holdfast_engine::slots::backup::{self, Part};
use holdfast_engine::slots::{self, SlotMap};
use holdfast_files::{dumps_in, is_shard_file, leading_fields};

use super::open::Input;
use super::{rdb, volumes};
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, LostKeys, Report, Severity, shown_path};

/// The RDB files of a directory, if they are snapshots of shards.
pub(crate) fn files_of(path: &Path) -> Option<Vec<PathBuf>> {
    let files = dumps_in(path).ok()?;
    let is_of_shard = |file: &PathBuf| is_shard_file(file) && part_of(file).is_some();
    files.iter().any(is_of_shard).then_some(files)
}

/// The shard that a file is from, if other shards own some of the slots.
pub(crate) fn one_of_several(file: &Path) -> Option<u32> {
    let [own, restored] = leading_fields(file, [slots::FIELD, slots::RESTORED_FIELD]);
    let map = SlotMap::parse(&own.or(restored)?)?;
    let has_others = map.ranges().iter().any(|it| it.owner != map.shard);
    has_others.then_some(map.shard)
}

/// Checks each file, and the set.
pub(crate) fn assess(
    dir: &Path,
    files: &[PathBuf],
    interrupt: &Interrupt,
) -> Result<(Report, LostKeys), DoctorError> {
    let mut report = Report::new(dir, format!("the snapshots of {} shards", files.len()));
    let mut lost_keys = LostKeys::Counted;
    let mut parts = Vec::new();
    for file in files {
        if add_file(&mut report, file, interrupt)? == LostKeys::Unknown {
            lost_keys = LostKeys::Unknown;
        }
        match part_of(file) {
            Some(part) => parts.push(part),
            None => {
                let found = "a snapshot without slot ownership information".to_owned();
                report.add(finding(file, Severity::Damage, "a shard's snapshot", found));
            }
        }
    }
    for defect in backup::defects(&parts) {
        let expected = "one backup with exactly one owner for each slot";
        report.add(finding(dir, Severity::Damage, expected, defect.to_string()));
        lost_keys = LostKeys::Unknown;
    }
    if parts.len() > 1 && parts.iter().all(|part| part.cut.is_none()) {
        let found = "snapshots that may have been taken at different times".to_owned();
        let expected = "the files of one SHARD BACKUP";
        report.add(finding(dir, Severity::Warning, expected, found));
    }
    Ok((report, lost_keys))
}

fn add_file(
    report: &mut Report,
    file: &Path,
    interrupt: &Interrupt,
) -> Result<LostKeys, DoctorError> {
    let input = Input::open(file)?;
    let assessed = rdb::assess(&input.path, interrupt);
    let (mut own, lost_keys) = assessed.map_err(|error| input.rename(error))?;
    if own.lists_volumes {
        own.findings
            .extend(volumes::check::of_rdb(&input.path, file, interrupt)?);
    }
    input.complete(&mut own);
    report.keys.good += own.keys.good;
    report.keys.suspect += own.keys.suspect;
    report.keys.lost += own.keys.lost;
    report.findings_left_out += own.findings_left_out;
    for finding in own.findings {
        report.add(finding);
    }
    Ok(lost_keys)
}

fn part_of(file: &Path) -> Option<Part> {
    let [map, cut] = leading_fields(file, [slots::FIELD, backup::FIELD]);
    Some(Part {
        name: shown_path(Path::new(file.file_name()?)),
        map: SlotMap::parse(&map?)?,
        cut,
    })
}

fn finding(file: &Path, severity: Severity, expected: &str, found: String) -> Finding {
    Finding {
        file: file.to_owned(),
        offset: 0,
        end: None,
        severity,
        expected: expected.to_owned(),
        found,
        keys: Vec::new(),
    }
}

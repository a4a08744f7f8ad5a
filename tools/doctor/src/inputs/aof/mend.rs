//! Repairs the RDB image of an append-only file, in a temporary directory.

use std::path::Path;

use holdfast_files::NewerServer;
use holdfast_formats::FormatError;
use tempfile::TempDir;

use super::suspect_keys::SuspectKeys;
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::output_file::private_folder;
use crate::base::progress::Interrupt;
use crate::base::report::Finding;
use crate::inputs::rdb::{self, Hashes, Known, RepairPaths, hash_of};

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
    pub(super) may_lack_more: bool,
    pub(super) has_suspects: bool,
    /// Keeps the temporary file that backs `bytes` alive.
    _folder: TempDir,
}

/// Repairs the `image` at the start of `path`. Suspect keys stay in it and are added to `doubt`.
/// `database` is the likely one for keys whose selector is lost.
pub(super) fn mend(
    image: &[u8],
    path: &Path,
    error: &FormatError,
    database: u64,
    doubt: &mut SuspectKeys,
    interrupt: &Interrupt,
) -> Result<ImageDamage, DoctorError> {
    rdb::refuse_unsupported(path, error, interrupt)?;
    let failed = || DoctorError::io("copy", path);
    let folder = private_folder().tempdir().map_err(failed())?;
    let [copy, mended, suspects] = ["image", "mended", "suspects"].map(|it| folder.path().join(it));
    std::fs::write(&copy, image).map_err(failed())?;
    let paths = RepairPaths {
        output: Some(mended.clone()),
        suspects: Some(suspects.clone()),
        keeps_suspects: true,
    };
    let known = Known {
        first_database: database,
        ..Known::default()
    };
    let repair = match rdb::repair_with(known, &copy, &paths, interrupt) {
        Ok(repair) if mended.exists() => repair,
        Err(DoctorError::Unsupported { what, .. }) if NewerServer::of_image(image).is_some() => {
            let path = path.to_path_buf();
            return Err(DoctorError::Unsupported { path, what });
        }
        Ok(_) | Err(DoctorError::NothingDone { .. } | DoctorError::Unsupported { .. }) => {
            doubt.lose_unnamed(Hashes::default());
            let finding = Finding::damage(path, 0, "an RDB image", error.to_string());
            return Ok(ImageDamage {
                findings: vec![finding.until(image.len() as u64)],
                mended: None,
            });
        }
        Err(error) => return Err(error),
    };
    if suspects.exists() {
        rdb::for_each_name(&FileBytes::open(&suspects)?, &mut |name| {
            doubt.suspects.insert(name);
        });
    }
    let (bytes, lost) = (FileBytes::open(&mended)?, repair.report.keys.lost);
    if lost > 0 || repair.may_lack_more {
        let mut known = Hashes::default();
        rdb::for_each_name(&bytes, &mut |name| {
            known.insert(hash_of(&(name.database, &name.key)));
        });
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
            bytes,
            lost,
            may_lack_more: repair.may_lack_more,
            has_suspects: suspects.exists(),
            _folder: folder,
        }),
    })
}

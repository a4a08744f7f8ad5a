//! `Mending`: one round that gives the backup and the node each the volumes that only the other has intact.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder;

use super::BackupOptions;
use super::destination::Destination;
use super::sweep::{self, Round};
use super::volumes::Copied;
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::output_file::give_to_owner_of;
use crate::base::progress::Interrupt;
use crate::base::stdio::note;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::manifest::Sweep;
use crate::inputs::backup::store::Store;
use crate::inputs::timeline::Timeline;
use crate::inputs::volumes::{self, Volumes, folder_beside, gaps_of_snapshot, named_by_snapshot};

/// A run that follows reads an unchanged file of the node again after this time.
const VERIFY_PERIOD: Duration = Duration::from_secs(24 * 3600);

/// A change of the node's folder starts a round only this long after the last, because each new volume is one.
const PAUSE_MIN: Duration = Duration::from_secs(2);

/// When a round has ended. A node touches a damaged file and its folder, so both are looked at again.
pub(super) struct LastRound {
    at: Instant,
    folder_modified: Option<SystemTime>,
}

impl LastRound {
    pub(super) fn now(options: &BackupOptions) -> Self {
        Self {
            at: Instant::now(),
            folder_modified: modified_at(Folder::of_directory(&options.source).path()),
        }
    }

    pub(super) fn is_outdated(&self, options: &BackupOptions, period: Duration) -> bool {
        let age = self.at.elapsed();
        age >= period
            || age >= PAUSE_MIN && Self::now(options).folder_modified != self.folder_modified
    }
}

/// When each of the node's files was last found intact, and its modification time then.
#[derive(Default)]
pub(super) struct Verified(HashMap<PathBuf, (Instant, SystemTime)>);

pub(super) struct Mending {
    source: Volumes,
    backup: Volumes,
    /// What the backup has lost.
    lacking: Vec<VolumeName>,
    /// What is to be read back, and the position after that.
    turn: (BTreeSet<VolumeName>, Sweep),
    /// The node's files that the backup could replace, each with the newest snapshot that needs it.
    files: HashMap<PathBuf, (VolumeName, PathBuf)>,
    /// Those of them that the node has written off. It takes one back that is put there.
    gaps: BTreeSet<VolumeName>,
    verified: Verified,
}

impl Mending {
    /// `None` if there is nothing to look at.
    pub(super) fn plan(
        source: &dyn Timeline,
        destination: &Destination<'_>,
        round: Round,
        verified: &mut Verified,
    ) -> Result<Option<Self>, DoctorError> {
        let (catalog, manifest) = (destination.catalog(), destination.manifest());
        let (mut lacking, mut stored) = (Vec::new(), Vec::new());
        for name in manifest.volumes() {
            match catalog.volumes.get(&name) {
                Some(&bytes) => stored.push((name, bytes)),
                None => lacking.push(name),
            }
        }
        if lacking.is_empty() && catalog.volumes.is_empty() {
            return Ok(None);
        }
        let (mut files, mut gaps) = (HashMap::new(), BTreeSet::new());
        for base in source.bases()?.into_iter().filter(|_| source.is_current()) {
            let (folder, snapshot) = (folder_beside(&base.location), File::open(&base.location));
            let mut names = snapshot.and_then(named_by_snapshot).unwrap_or_default();
            let written_off = File::open(&base.location).and_then(gaps_of_snapshot);
            gaps = written_off.into_iter().flatten().collect();
            names.extend(&gaps);
            let stored = names
                .into_iter()
                .filter(|it| catalog.volumes.contains_key(it));
            files.extend(stored.map(|it| (folder.path_of(it), (it, base.location.clone()))));
        }
        let mut sweep = manifest.sweep.clone();
        let times = (
            now_ms().unsigned_abs(),
            destination.keep_ms().unsigned_abs(),
        );
        Ok(Some(Self {
            source: source.volumes()?,
            backup: Volumes::of_backup(Arc::clone(&destination.store)),
            lacking,
            turn: (round.take(&mut sweep, &stored, times), sweep),
            files,
            gaps,
            verified: std::mem::take(verified),
        }))
    }

    pub(super) fn run(
        mut self,
        store: &dyn Store,
        interrupt: &Interrupt,
    ) -> Result<(Copied, Sweep, Verified), BackupError> {
        let mut copied = Copied::default();
        self.upload_lacking(store, &mut copied, interrupt)?;
        let (turn, mut sweep) = std::mem::take(&mut self.turn);
        sweep.set_unreadable(&sweep::read_back(
            turn,
            (store, &self.source),
            &mut copied,
            interrupt,
        )?);
        self.mend_node(&mut copied, interrupt)?;
        Ok((copied, sweep, self.verified))
    }

    /// The catalog reports those that are still lacking afterwards.
    fn upload_lacking(
        &self,
        store: &dyn Store,
        copied: &mut Copied,
        interrupt: &Interrupt,
    ) -> Result<(), BackupError> {
        for &name in &self.lacking {
            let put = &mut |name, file: &[u8]| copied.put(store, name, file);
            match self.source.copy([name], interrupt, put) {
                Err(error) if error.ends_all_work() => return Err(error),
                Err(error) => note(&format!("warning: {error}")),
                Ok(_) => {}
            }
        }
        Ok(())
    }

    fn mend_node(&mut self, copied: &mut Copied, interrupt: &Interrupt) -> Result<(), BackupError> {
        let verified = &mut self.verified.0;
        verified.retain(|path, (at, modified)| {
            at.elapsed() < VERIFY_PERIOD && modified_at(path) == Some(*modified)
        });
        for (path, (name, snapshot)) in self.files.drain() {
            interrupt.check()?;
            if verified.contains_key(&path) {
                continue;
            }
            let modified = modified_at(&path);
            match volumes::read(&folder_beside(&snapshot), name) {
                Ok(_) => verified.extend(modified.map(|it| (path, (Instant::now(), it)))),
                Err(error) if error.is_loss() && snapshot.exists() => {
                    let mut failure = None;
                    let lost = self.backup.copy([name], interrupt, &mut |name, file| {
                        failure = put_back(&snapshot, name, file).err().map(BackupError::from);
                        Ok::<_, BackupError>(())
                    });
                    let cause = match lost {
                        Ok(mut lost) => lost.remove(&name).or(failure),
                        Err(cause) if cause.is_unreadable() => Some(cause),
                        Err(error) if error.ends_all_work() => return Err(error),
                        Err(outage) => {
                            note(&format!("warning: {outage}"));
                            continue;
                        }
                    };
                    match cause {
                        None => copied.mended.push(path),
                        Some(_) if self.gaps.contains(&name) => {}
                        Some(cause) => copied.lost.extend([(name, error), (name, cause)]),
                    }
                }
                Err(_) => {}
            }
        }
        Ok(())
    }
}

/// Writes a volume beside a snapshot, for the user who owns that.
fn put_back(snapshot: &Path, name: VolumeName, file: &[u8]) -> Result<(), DoctorError> {
    let folder = folder_beside(snapshot);
    let is_new = !folder.path().exists();
    volumes::write(&folder, name, file)?;
    match is_new {
        true => give_to_owner_of(snapshot, folder.path()),
        false => give_to_owner_of(snapshot, &folder.path_of(name)),
    }
}

fn modified_at(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|it| it.modified()).ok()
}

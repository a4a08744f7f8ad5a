//! The simulated disk of a machine, with its whole data directory.
//!
//! The server reads and writes real files in memory, which stand for the page cache. Each of its syncs
//! comes here, and a power cut rebuilds the directory from what was synced and a part of the rest. Names
//! change in order, as with a journaling file system. While the log is open, its files are on a
//! [`SimulatedDisk`], which tears them by sectors.

mod frames;
mod image;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirEntryExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use holdfast_wal::storage::{Crash, SimulatedDisk, Storage as _};
use holdfast_wal::{Method, Stepper, durable};

use crate::chance::Chance;
pub(crate) use frames::Record;
use frames::{BLOCK_BYTES, Segments};
pub(crate) use image::{Damage, Hit, Image};

const LOG_FOLDER: &str = "wal";
const REAL_DISK: &str = "the real disk works";

/// The inode of each file of a directory, or `None` for a folder.
type Names = BTreeMap<PathBuf, Option<u64>>;

/// Cloning shares it.
#[derive(Clone)]
pub(crate) struct Disk(Rc<RefCell<State>>);

struct State {
    root: tempfile::TempDir,
    /// The synced names, and then each later state that was seen.
    names: Vec<Names>,
    /// An open descriptor keeps an inode's number from being used again.
    synced: BTreeMap<u64, (File, Rc<[u8]>)>,
    log: Option<SimulatedDisk>,
    /// By name: the segments that a killed process has left with unsynced writes.
    cached: BTreeMap<String, Cached>,
    /// Up to where [`Disk::read_synced`] has read that log.
    read_lsn: Option<u64>,
    is_full: bool,
    /// How many syncs begin until the power fails, and what else happens then.
    tear: Option<(u64, Box<dyn FnOnce()>)>,
    /// What that power cut has left. The process runs on for the rest of its tick, without any effect.
    torn: Option<Image>,
    chance: Chance,
}

/// A file in the page cache.
struct Cached {
    bytes: Vec<u8>,
    synced: Arc<Vec<u8>>,
}

impl Disk {
    pub(crate) fn new(chance: Chance) -> Self {
        Self(Rc::new(RefCell::new(State {
            root: memory_folder().expect(REAL_DISK),
            names: vec![Names::new()],
            synced: BTreeMap::new(),
            log: None,
            cached: BTreeMap::new(),
            read_lsn: None,
            is_full: false,
            tear: None,
            torn: None,
            chance,
        })))
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.borrow().root.path().to_owned()
    }

    /// Takes this thread's syncs from now on.
    pub(crate) fn select(&self) {
        let state = Rc::downgrade(&self.0);
        durable::simulate_syncs(Rc::new(move |file| {
            state
                .upgrade()
                .map_or(Ok(()), |it| it.borrow_mut().sync(file))
        }));
    }

    /// Moves the log's files to a disk of their own.
    pub(crate) fn mount_log(&self) -> SimulatedDisk {
        self.0.borrow_mut().mount_log().expect(REAL_DISK)
    }

    /// Moves them back, with all that was written.
    pub(crate) fn unmount_log(&self) {
        self.0.borrow_mut().unmount_log().expect(REAL_DISK);
    }

    /// Lets the log's writes in flight reach the disk. Unless the power fails, the next start finds them unsynced.
    pub(crate) fn land_writes(&self, stepper: &Stepper, crash: Crash) {
        let state = &mut *self.0.borrow_mut();
        state.log = state
            .log
            .take()
            .map(|it| stepper.with_writes_in_flight(&it));
        for log in state.log.iter().filter(|_| crash == Crash::KeepsAll) {
            for (name, synced) in log.synced_files() {
                let bytes = log.bytes(&name);
                if bytes != *synced && bytes.len() == synced.len() {
                    state.cached.insert(name, Cached { bytes, synced });
                }
            }
        }
    }

    /// The LSN of a frame that the open log has, and that a power cut could take.
    pub(crate) fn unsynced_frame(&self) -> Option<u64> {
        let state = self.0.borrow();
        let log = state.log.as_ref()?;
        let [all, synced] = [Crash::KeepsAll, Crash::LosesAll].map(|crash| {
            let files = log.after_crash(crash).synced_files();
            let segments = Segments::among(files.iter().map(|it| (it.0.as_str(), it.1.as_slice())));
            Vec::from_iter(segments.frames().iter().map(|it| it.span.start))
        });
        all.into_iter().find(|it| synced.binary_search(it).is_err())
    }

    /// The records that no power cut can take from the open log, since the last call.
    pub(crate) fn read_synced(&self) -> Vec<Record> {
        let state = &mut *self.0.borrow_mut();
        let files = state.log.as_ref().map(SimulatedDisk::synced_files);
        let files = files.iter().flatten();
        let segments = Segments::among(files.map(|it| (it.0.as_str(), it.1.as_slice())));
        let frames = match state.read_lsn {
            Some(lsn) => {
                std::iter::successors(segments.frame_at(lsn), |it| segments.frame_at(it.span.end))
                    .collect()
            }
            None => segments.frames(),
        };
        state.read_lsn = frames.last().map(|it| it.span.end).or(state.read_lsn);
        frames.into_iter().flat_map(|it| it.records).collect()
    }

    pub(crate) fn has_read_log(&self) -> bool {
        self.0.borrow().read_lsn.is_some()
    }

    /// The index after the newest snapshot whose name and bytes are synced, or 0.
    pub(crate) fn synced_snapshot_end(&self) -> u64 {
        let state = self.0.borrow();
        let is_synced = |inode| {
            let (file, synced) = &state.synced[&inode];
            read(file).expect(REAL_DISK) == *synced
        };
        let files = state.names[0].iter().rev();
        let mut snapshots = files.filter_map(|(path, inode)| image::snapshot_end(path).zip(*inode));
        snapshots.find(|it| is_synced(it.1)).map_or(0, |it| it.0)
    }

    /// What a crash would leave now.
    pub(crate) fn image(&self, crash: Crash) -> Image {
        let state = &mut *self.0.borrow_mut();
        state
            .torn
            .clone()
            .unwrap_or_else(|| state.image(crash).expect(REAL_DISK))
    }

    /// Replaces all contents. No process may run.
    pub(crate) fn load(&self, image: &Image) {
        self.0.borrow_mut().load(image).expect(REAL_DISK);
    }

    /// On a full disk, neither the log nor any other file can grow.
    pub(crate) fn set_full(&self, is_full: bool) {
        let state = &mut *self.0.borrow_mut();
        state.is_full = is_full;
        if let Some(log) = &state.log
            && is_full == log.free_bytes().is_ok_and(|it| it > u64::from(u32::MAX))
        {
            let used_bytes = log.files().iter().map(|it| it.1 as u64).sum();
            log.limit_bytes(if is_full { used_bytes } else { u64::MAX });
        }
    }

    pub(crate) fn fail_next_log_sync(&self) {
        if let Some(log) = &self.0.borrow().log {
            log.fail_sync_after(0);
        }
    }

    /// Cuts the power as the `count`th sync begins, and calls `then`.
    pub(crate) fn tear_at(&self, count: u64, then: impl FnOnce() + 'static) {
        self.0.borrow_mut().tear = Some((count, Box::new(then)));
    }

    pub(crate) fn cancel_tear(&self) {
        self.0.borrow_mut().tear = None;
    }

    pub(crate) fn is_torn(&self) -> bool {
        self.0.borrow().torn.is_some()
    }

    /// How many folders with files that were set aside have a synced name.
    pub(crate) fn set_aside_count(&self) -> usize {
        let state = self.0.borrow();
        let folders = state.names[0].iter().filter(|it| it.1.is_none());
        let times = folders.filter_map(|it| it.0.to_str()?.strip_prefix("set-aside-"));
        times.filter(|it| it.parse::<u64>().is_ok()).count()
    }
}

impl State {
    fn sync(&mut self, file: &File) -> io::Result<()> {
        if let Some((count, _)) = &mut self.tear {
            *count -= 1;
        }
        if let Some((_, then)) = self.tear.take_if(|it| it.0 == 0) {
            let crash = Crash::Random(self.chance.number());
            self.torn = Some(self.image(crash)?);
            then();
        }
        let (names, metadata) = (self.list()?, file.metadata()?);
        if metadata.is_dir() {
            self.synced
                .retain(|inode, _| names.values().any(|it| *it == Some(*inode)));
            self.names.clear();
        } else if self.is_full && metadata.len() > self.synced_bytes(metadata.ino()) {
            file.set_len(0)?;
            return Err(io::ErrorKind::StorageFull.into());
        } else if let Some((file, synced)) = self.synced.get_mut(&metadata.ino()) {
            *synced = read(file)?;
        }
        self.names.push(names);
        Ok(())
    }

    fn synced_bytes(&self, inode: u64) -> u64 {
        self.synced.get(&inode).map_or(0, |it| it.1.len() as u64)
    }

    /// The names as they are now. A file that is new has synced nothing.
    fn list(&mut self) -> io::Result<Names> {
        let (mut names, mut folders) = (Names::new(), vec![PathBuf::new()]);
        while let Some(folder) = folders.pop() {
            for entry in self.root.path().join(&folder).read_dir()? {
                let entry = entry?;
                let (path, is_file) =
                    (folder.join(entry.file_name()), entry.file_type()?.is_file());
                if !is_file {
                    folders.push(path.clone());
                } else if let Entry::Vacant(place) = self.synced.entry(entry.ino()) {
                    place.insert((File::open(entry.path())?, Rc::from([])));
                }
                names.insert(path, is_file.then(|| entry.ino()));
            }
        }
        Ok(names)
    }

    fn image(&mut self, crash: Crash) -> io::Result<Image> {
        let now = self.list()?;
        // How much survives of `count` unsynced changes.
        let mut kept = |count: usize| match (crash, self.chance.below(3)) {
            (Crash::LosesAll, _) | (Crash::Random(_), 0) => 0,
            (Crash::Random(_), 1) => self.chance.below(count as u64 + 1) as usize,
            _ => count,
        };
        let names = self.names.get(kept(self.names.len())).unwrap_or(&now);
        let (mut image, mut left) = (Image::default(), BTreeMap::new());
        for (path, inode) in names {
            if let Some(inode) = inode.filter(|it| !left.contains_key(it)) {
                let (file, synced) = &self.synced[&inode];
                let bytes = match read(file)? {
                    // A closed log has synced its segments itself.
                    bytes if is_segment(path) || bytes == *synced => bytes,
                    _ if file.metadata()?.nlink() == 0 || kept(1) == 0 => Rc::clone(synced),
                    bytes => bytes[..kept(bytes.len())].into(),
                };
                left.insert(inode, bytes);
            }
            image
                .0
                .insert(path.clone(), inode.map(|it| Rc::clone(&left[&it])));
        }
        if let Some(log) = self.log.as_ref().map(|it| it.after_crash(crash)) {
            image.remove_log();
            image.0.insert(LOG_FOLDER.into(), None);
            for (name, _) in log.files() {
                image.0.insert(
                    Path::new(LOG_FOLDER).join(&name),
                    Some(log.bytes(&name).into()),
                );
            }
        }
        Ok(image)
    }

    fn load(&mut self, image: &Image) -> io::Result<()> {
        let root = self.root.path();
        fs::remove_dir_all(root)?;
        fs::create_dir(root)?;
        (self.log, self.torn, self.synced) = Default::default();
        let mut written = BTreeMap::new();
        for (path, bytes) in image.0.iter().map(|it| (root.join(it.0), it.1)) {
            let Some(bytes) = bytes else {
                fs::create_dir(path)?;
                continue;
            };
            match written.insert(bytes.as_ptr(), path.clone()) {
                Some(first) => fs::hard_link(first, &path)?,
                None => fs::write(&path, bytes)?,
            }
            let file = File::open(path)?;
            self.synced
                .insert(file.metadata()?.ino(), (file, Rc::clone(bytes)));
        }
        self.names = vec![self.list()?];
        Ok(())
    }

    fn mount_log(&mut self) -> io::Result<SimulatedDisk> {
        let (log, folder) = (
            SimulatedDisk::new(Method::Fdatasync),
            self.root.path().join(LOG_FOLDER),
        );
        fs::create_dir_all(&folder)?;
        let mut names = Vec::from_iter(folder.read_dir()?.flatten().map(|it| it.file_name()));
        names.sort();
        let cached = std::mem::take(&mut self.cached);
        for name in names.iter().map(|it| it.to_string_lossy()) {
            let (file, bytes) = (log.create(&name)?, fs::read(folder.join(&*name))?);
            // The plan may have damaged or replaced the file since.
            let cached = cached.get(&*name).filter(|it| it.bytes == bytes);
            let synced = cached.map_or(&bytes, |it| &it.synced);
            file.write_at(synced, 0)?;
            file.sync()?;
            let size = BLOCK_BYTES as usize;
            let blocks = (0..).zip(bytes.chunks(size).zip(synced.chunks(size)));
            for (number, (block, _)) in blocks.filter(|(_, it)| it.0 != it.1) {
                file.write_at(block, number * BLOCK_BYTES)?;
            }
            fs::remove_file(folder.join(&*name))?;
        }
        log.sync_names()?;
        self.read_lsn = None;
        Ok(self.log.insert(log).clone())
    }

    fn unmount_log(&mut self) -> io::Result<()> {
        let Some(log) = self.log.take().map(|it| it.after_crash(Crash::KeepsAll)) else {
            return Ok(());
        };
        for (name, _) in log.files() {
            fs::write(
                self.root.path().join(LOG_FOLDER).join(&name),
                log.bytes(&name),
            )?;
        }
        self.names = vec![self.list()?];
        Ok(())
    }
}

/// A temporary folder: in memory, unless `TMPDIR` names a place.
pub(crate) fn memory_folder() -> io::Result<tempfile::TempDir> {
    match std::env::var_os("TMPDIR") {
        None => tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()),
        Some(_) => tempfile::tempdir(),
    }
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "seg")
}

fn read(file: &File) -> io::Result<Rc<[u8]>> {
    let mut bytes = vec![0; file.metadata()?.len() as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// What a file that held `old` can hold after a power cut at any sync of `change`, or after it.
    fn outcomes(change: fn(&Path, &Path)) -> Vec<String> {
        let outcome = |seed: u64| {
            let disk = Disk::new(Chance::new(seed));
            let [path, temporary] = ["file", "temporary"].map(|it| disk.path().join(it));
            disk.select();
            durable::create(&path, b"old").unwrap();
            disk.tear_at(seed % 3 + 1, || {});
            change(&path, &temporary);
            disk.load(&disk.image(Crash::Random(seed)));
            fs::read_to_string(path).unwrap()
        };
        BTreeSet::from_iter((0..300).map(outcome))
            .into_iter()
            .collect()
    }

    #[test]
    fn a_durable_replacement_is_never_torn() {
        let found = outcomes(|path, temporary| durable::replace(path, temporary, b"new").unwrap());
        assert_eq!(found, ["new", "old"]);
    }

    #[test]
    fn a_file_that_is_renamed_without_a_sync_can_be_torn() {
        let found = outcomes(|path, temporary| {
            fs::write(temporary, "new").unwrap();
            fs::rename(temporary, path).unwrap();
            durable::sync_directory(durable::directory_of(path)).unwrap();
        });
        assert_eq!(found, ["", "n", "ne", "new", "old"]);
    }
}

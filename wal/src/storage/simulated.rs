//! An in-memory disk that can simulate power failures, for tests of this crate and those above it.
//!
//! It keeps synced and unsynced data apart. `after_crash` returns the disk as it would be after a power failure now,
//! where each unsynced sector and directory change may or may not have survived. A crash never loses synced data; `rot`
//! and `lose_file` do that.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{SegmentFile, Storage};
use crate::Method;
use crate::fields::{in_memory, on_disk};

const SECTOR: usize = 512;

/// Which unsynced writes and directory changes survive a power failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Crash {
    /// Nothing.
    LosesAll,
    /// Everything.
    KeepsAll,
    /// A random subset of the sectors and some of the directory changes. The last surviving sector may be torn.
    Random(u64),
    /// Everything, except that only this many bytes of the last write survive.
    TearsLastWriteAt(usize),
}

/// Called before each operation that changes the disk, with the disk as it is.
pub type Observer = Arc<dyn Fn(&SimulatedDisk) + Send + Sync>;

/// The disk. Cloning shares it.
#[derive(Clone)]
pub struct SimulatedDisk {
    inner: Arc<Inner>,
}

struct Inner {
    disk: Mutex<Disk>,
    observer: Mutex<Option<Observer>>,
    lock: Mutex<bool>,
}

#[derive(Clone)]
struct Disk {
    files: BTreeMap<u64, Content>,
    next_file: u64,
    names: BTreeMap<String, u64>,
    synced_names: BTreeMap<String, u64>,
    /// Each state of `names` since the last directory sync. A crash restores one of them.
    unsynced_names: Vec<BTreeMap<String, u64>>,
    method: Method,
    capacity_bytes: u64,
    writes_until_failure: Option<u64>,
    syncs_until_failure: Option<u64>,
}

impl Disk {
    fn size_of(&self, file: u64) -> usize {
        self.files.get(&file).map_or(0, |content| content.now.len())
    }

    /// Total size of the files that have a name.
    fn used_bytes(&self) -> u64 {
        let files = self.names.values();
        on_disk(files.map(|file| self.size_of(*file)).sum())
    }
}

#[derive(Clone, Default)]
struct Content {
    now: Arc<Vec<u8>>,
    synced: Arc<Vec<u8>>,
    unsynced: Vec<(usize, Arc<Vec<u8>>)>,
}

/// A deterministic random number generator, so that equal seeds give equal disks.
pub(crate) struct SplitMix64(pub(crate) u64);

impl SplitMix64 {
    pub(crate) fn next(&mut self) -> u64 {
        // One step of SplitMix64.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(crate) fn below(&mut self, limit: usize) -> usize {
        in_memory(self.next() % on_disk(limit.max(1)))
    }
}

impl SimulatedDisk {
    /// An empty disk. With `Method::Direct` each write is durable when it returns.
    pub fn new(method: Method) -> Self {
        Self::of(Disk {
            files: BTreeMap::new(),
            next_file: 0,
            names: BTreeMap::new(),
            synced_names: BTreeMap::new(),
            unsynced_names: Vec::new(),
            method,
            capacity_bytes: u64::MAX,
            writes_until_failure: None,
            syncs_until_failure: None,
        })
    }

    fn of(disk: Disk) -> Self {
        let inner = Inner {
            disk: Mutex::new(disk),
            observer: Mutex::new(None),
            lock: Mutex::new(false),
        };
        SimulatedDisk {
            inner: Arc::new(inner),
        }
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.inner
            .disk
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `observer` before each change from now on.
    pub fn observe(&self, observer: Observer) {
        *self
            .inner
            .observer
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(observer);
    }

    /// An independent disk with the same synced and unsynced content.
    pub fn copy(&self) -> SimulatedDisk {
        Self::of(self.disk().clone())
    }

    /// Writes that would grow the files' total beyond this fail.
    pub fn limit_bytes(&self, capacity_bytes: u64) {
        self.disk().capacity_bytes = capacity_bytes;
    }

    /// Makes the sync after `count` more syncs fail and drop its data, as Linux does.
    pub fn fail_sync_after(&self, count: u64) {
        self.disk().syncs_until_failure = Some(count);
    }

    /// Makes the write after `count` more writes fail halfway.
    pub fn fail_write_after(&self, count: u64) {
        self.disk().writes_until_failure = Some(count);
    }

    /// The disk as it would be after a power failure now.
    pub fn after_crash(&self, crash: Crash) -> SimulatedDisk {
        let mut disk = self.disk().clone();
        let mut chance = SplitMix64(if let Crash::Random(seed) = crash {
            seed
        } else {
            0
        });
        let mut choices = vec![disk.synced_names.clone()];
        choices.append(&mut disk.unsynced_names);
        let chosen = match crash {
            Crash::LosesAll => 0,
            Crash::KeepsAll | Crash::TearsLastWriteAt(_) => choices.len() - 1,
            Crash::Random(_) => chance.below(choices.len()),
        };
        disk.names = choices.swap_remove(chosen);
        disk.synced_names = disk.names.clone();
        for content in disk.files.values_mut() {
            content.crash(crash, &mut chance);
        }
        disk.writes_until_failure = None;
        disk.syncs_until_failure = None;
        Self::of(disk)
    }

    /// Names and sizes of all files.
    pub fn files(&self) -> Vec<(String, usize)> {
        let disk = self.disk();
        let size = |id| disk.files.get(id).map_or(0, |content| content.now.len());
        disk.names
            .iter()
            .map(|(name, id)| (name.clone(), size(id)))
            .collect()
    }

    /// A file's bytes.
    pub fn bytes(&self, name: &str) -> Vec<u8> {
        let disk = self.disk();
        let content = disk.names.get(name).and_then(|id| disk.files.get(id));
        content.map_or_else(Vec::new, |content| content.now.to_vec())
    }

    /// The name and the bytes of each file, as far as no power failure can take them away.
    pub fn synced_files(&self) -> Vec<(String, Arc<Vec<u8>>)> {
        let disk = self.disk();
        let bytes = |id| disk.files.get(id).map(|it| Arc::clone(&it.synced));
        let names = disk.synced_names.iter();
        names
            .filter_map(|(name, id)| Some((name.clone(), bytes(id)?)))
            .collect()
    }

    /// Changes durable bytes directly, to simulate bit rot.
    pub fn rot(&self, name: &str, offset: usize, change: impl Fn(u8) -> u8, length: usize) {
        let mut disk = self.disk();
        let Some(id) = disk.names.get(name).copied() else {
            return;
        };
        let Some(content) = disk.files.get_mut(&id) else {
            return;
        };
        for bytes in [&mut content.now, &mut content.synced] {
            for byte in Arc::make_mut(bytes).iter_mut().skip(offset).take(length) {
                *byte = change(*byte);
            }
        }
    }

    /// Adds a write that is still in flight.
    pub(crate) fn write_unsynced(&self, name: &str, offset: u64, bytes: &[u8]) {
        let disk = &mut *self.disk();
        if let Some(content) = disk.names.get(name).and_then(|id| disk.files.get_mut(id)) {
            content.write(in_memory(offset), bytes);
        }
    }

    /// Removes a file directly, to simulate its loss.
    pub fn lose_file(&self, name: &str) {
        let mut disk = self.disk();
        disk.names.remove(name);
        disk.synced_names.remove(name);
    }

    fn announce(&self) {
        let observer = self
            .inner
            .observer
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        if let Some(observer) = observer {
            observer(self);
        }
    }

    fn change_names(&self, change: impl FnOnce(&mut Disk) -> io::Result<()>) -> io::Result<()> {
        self.announce();
        let mut disk = self.disk();
        change(&mut disk)?;
        let names = disk.names.clone();
        disk.unsynced_names.push(names);
        Ok(())
    }

    fn file(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        let id = self
            .disk()
            .names
            .get(name)
            .copied()
            .ok_or(io::ErrorKind::NotFound)?;
        Ok(Arc::new(SimulatedFile {
            disk: self.clone(),
            id,
        }))
    }
}

impl Content {
    fn write(&mut self, offset: usize, bytes: &[u8]) {
        put(Arc::make_mut(&mut self.now), offset, bytes);
        self.unsynced.push((offset, Arc::new(bytes.to_vec())));
    }

    fn crash(&mut self, crash: Crash, chance: &mut SplitMix64) {
        let mut bytes = self.synced.to_vec();
        let count = self.unsynced.len();
        for (number, (offset, written)) in self.unsynced.drain(..).enumerate() {
            for (index, sector) in written.chunks(SECTOR).enumerate() {
                let before = index * SECTOR;
                let kept = match crash {
                    Crash::LosesAll => 0,
                    Crash::KeepsAll => sector.len(),
                    Crash::Random(_) => match chance.below(5) {
                        0 | 1 => 0,
                        2 => chance.below(sector.len() + 1),
                        _ => sector.len(),
                    },
                    Crash::TearsLastWriteAt(_) if number + 1 < count => sector.len(),
                    Crash::TearsLastWriteAt(at) => at.saturating_sub(before).min(sector.len()),
                };
                put(
                    &mut bytes,
                    offset + before,
                    sector.get(..kept).unwrap_or_default(),
                );
            }
        }
        self.synced = Arc::new(bytes);
        self.now = Arc::clone(&self.synced);
    }

    fn sync(&mut self) {
        // Sharing the bytes of `now` would make each next write copy the whole file.
        for (offset, bytes) in self.unsynced.drain(..) {
            put(Arc::make_mut(&mut self.synced), offset, &bytes);
        }
    }
}

fn put(bytes: &mut Vec<u8>, offset: usize, piece: &[u8]) {
    if piece.is_empty() {
        return;
    }
    if bytes.len() < offset + piece.len() {
        bytes.resize(offset + piece.len(), 0);
    }
    if let Some(place) = bytes.get_mut(offset..offset + piece.len()) {
        place.copy_from_slice(piece);
    }
}

impl Storage for SimulatedDisk {
    fn try_lock(&self) -> io::Result<bool> {
        let mut lock = self
            .inner
            .lock
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        Ok(!std::mem::replace(&mut *lock, true))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.disk().names.keys().cloned().collect())
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        self.change_names(|disk| {
            let id = disk.next_file;
            disk.next_file += 1;
            disk.files.insert(id, Content::default());
            disk.names.insert(name.to_string(), id);
            Ok(())
        })?;
        self.file(name)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        self.file(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.change_names(|disk| {
            let id = disk.names.remove(from).ok_or(io::ErrorKind::NotFound)?;
            disk.names.insert(to.to_string(), id);
            Ok(())
        })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.change_names(|disk| {
            disk.names.remove(name).ok_or(io::ErrorKind::NotFound)?;
            Ok(())
        })
    }

    fn sync_names(&self) -> io::Result<()> {
        self.announce();
        let mut disk = self.disk();
        disk.unsynced_names.clear();
        disk.synced_names = disk.names.clone();
        Ok(())
    }

    fn method(&self) -> Method {
        self.disk().method
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let disk = self.disk();
        Ok(disk.capacity_bytes.saturating_sub(disk.used_bytes()))
    }
}

struct SimulatedFile {
    disk: SimulatedDisk,
    id: u64,
}

impl SimulatedFile {
    fn change<T>(&self, change: impl FnOnce(&mut Content) -> T) -> T {
        change(self.disk.disk().files.entry(self.id).or_default())
    }
}

impl SegmentFile for SimulatedFile {
    fn size_bytes(&self) -> io::Result<u64> {
        Ok(on_disk(self.change(|content| content.now.len())))
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let now = self.change(|content| Arc::clone(&content.now));
        let offset = in_memory(offset);
        let found = now.get(offset..offset.saturating_add(buffer.len()));
        buffer.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.announce();
        let offset = in_memory(offset);
        let (is_direct, fails) = {
            let mut disk = self.disk.disk();
            let grown = (offset + bytes.len()).saturating_sub(disk.size_of(self.id));
            if disk.used_bytes() + on_disk(grown) > disk.capacity_bytes {
                return Err(io::ErrorKind::StorageFull.into());
            }
            (
                disk.method == Method::Direct,
                count_down(&mut disk.writes_until_failure),
            )
        };
        let bytes = if fails {
            bytes.get(..bytes.len() / 2).unwrap_or_default()
        } else {
            bytes
        };
        self.change(|content| content.write(offset, bytes));
        if fails {
            return Err(io::Error::other("simulated write failure"));
        }
        if is_direct {
            self.disk.announce();
            self.change(Content::sync);
        }
        Ok(())
    }

    fn allocate(&self, bytes: u64) -> io::Result<bool> {
        self.write_at(&vec![0; in_memory(bytes)], 0)?;
        Ok(true)
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.announce();
        if count_down(&mut self.disk.disk().syncs_until_failure) {
            self.change(|content| content.unsynced.clear());
            return Err(io::Error::other("simulated sync failure"));
        }
        self.change(Content::sync);
        Ok(())
    }
}

/// True once, when the count has run out.
fn count_down(left: &mut Option<u64>) -> bool {
    match left {
        None => false,
        Some(0) => {
            *left = None;
            true
        }
        Some(count) => {
            *count -= 1;
            false
        }
    }
}

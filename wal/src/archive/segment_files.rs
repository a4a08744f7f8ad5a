//! Finds and opens a log's segments by sequence number, in its own directory or in an archive, while a process may be
//! writing the log.
//!
//! A segment is archived before it is recycled, so a search that tries the live file first misses none.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use super::history::Unpacking;
use super::{ArchivedSegment, directory_of, files_in};
use crate::segment::{BLOCK, SegmentHeader, file_name, newer_version, sequence_of};
use crate::segments::{LiveSegment, Segments};
use crate::storage::{PlainSegment, ReadableFile, SegmentFile};
use crate::{WalError, reread};

/// The places where a log's segments may be.
pub(super) struct SegmentFiles {
    pub(super) log_id: [u8; 16],
    wal: Option<PathBuf>,
    /// This log's folder in each archive. They need not exist.
    folders: Vec<PathBuf>,
    /// The archived segments, as of the last listing.
    archived: BTreeMap<u64, (ArchivedSegment, PathBuf)>,
}

/// An open segment with a valid header.
pub(super) struct OpenSegment {
    pub(super) segment: Arc<LiveSegment>,
    pub(super) path: PathBuf,
    pub(super) form: Form,
}

/// How a segment is stored.
pub(super) enum Form {
    Live,
    /// A live file that is shorter than its header says.
    Cut,
    Archived(Arc<Packed>),
}

impl SegmentFiles {
    pub(super) fn new(archives: &[PathBuf], log_id: [u8; 16], wal: Option<&Path>) -> Self {
        let folder = |archive: &PathBuf| directory_of(archive, &log_id);
        Self {
            log_id,
            wal: wal.map(Path::to_path_buf),
            folders: archives.iter().map(folder).collect(),
            archived: BTreeMap::new(),
        }
    }

    /// The sequence numbers in the log's own directory, spares included.
    pub(super) fn list_live(&self) -> Result<BTreeSet<u64>, WalError> {
        let files = self.wal.as_deref().map(files_in).transpose()?;
        let names = files.iter().flatten().map(|(name, _)| name);
        Ok(names.filter_map(|name| sequence_of(name)).collect())
    }

    /// The archived segments, in order.
    pub(super) fn list_archived(
        &mut self,
    ) -> Result<impl DoubleEndedIterator<Item = &ArchivedSegment>, WalError> {
        self.archived.clear();
        for folder in self.folders.iter().filter(|folder| folder.exists()) {
            for (name, path) in files_in(folder)? {
                if let Some(segment) = ArchivedSegment::of_name(&name)
                    && has_successor(segment.sequence)
                {
                    self.archived.insert(segment.sequence, (segment, path));
                }
            }
        }
        Ok(self.archived.values().map(|(segment, _)| segment))
    }

    /// The sequence numbers of all files.
    pub(super) fn list(&mut self) -> Result<BTreeSet<u64>, WalError> {
        let mut sequences = self.list_live()?;
        sequences.extend(self.list_archived()?.map(|segment| segment.sequence));
        Ok(sequences)
    }

    pub(super) fn live_path(&self, sequence: u64) -> Option<PathBuf> {
        let wal = self.wal.as_ref().filter(|_| has_successor(sequence))?;
        Some(wal.join(file_name(sequence)))
    }

    /// The file with this sequence number, whatever it holds.
    pub(super) fn existing_path(&self, sequence: u64) -> Option<PathBuf> {
        let archived = self.archived.get(&sequence).map(|(_, path)| path.clone());
        let mut paths = archived.into_iter().chain(self.live_path(sequence));
        paths.find(|path| path.exists())
    }

    /// Opens a segment. `None` if it is missing, still a spare, or has a damaged header.
    pub(super) fn open(&mut self, sequence: u64) -> Result<Option<OpenSegment>, WalError> {
        if let Some(live) = self.open_live(sequence)? {
            return Ok(Some(live));
        }
        if !self.archived.contains_key(&sequence) {
            drop(self.list_archived()?);
        }
        let Some((_, path)) = self.archived.get(&sequence) else {
            return Ok(None);
        };
        let Some(packed) = found(Packed::open(path), path)?.map(Arc::new) else {
            return Ok(None);
        };
        let form = Form::Archived(Arc::clone(&packed));
        self.with_header(sequence, packed, path.clone(), form)
    }

    /// The same, but only in the log's own directory.
    pub(super) fn open_live(&self, sequence: u64) -> Result<Option<OpenSegment>, WalError> {
        let Some(path) = self.live_path(sequence) else {
            return Ok(None);
        };
        let Some(file) = found(PlainSegment::open(&path), &path)? else {
            return Ok(None);
        };
        let form = if file.is_cut() { Form::Cut } else { Form::Live };
        self.with_header(sequence, Arc::new(file), path, form)
    }

    fn with_header(
        &self,
        sequence: u64,
        file: Arc<dyn SegmentFile>,
        path: PathBuf,
        form: Form,
    ) -> Result<Option<OpenSegment>, WalError> {
        let mut block = [0; BLOCK];
        if file.read_at(&mut block, 0).is_err() {
            return Ok(None);
        }
        if let Some(version) = newer_version(&block) {
            return Err(WalError::Newer {
                file: path.display().to_string(),
                what: "log segment version",
                version,
            });
        }
        let header = SegmentHeader::decode(&block)
            .filter(|header| header.sequence == sequence && header.log_id == self.log_id);
        Ok(header.map(|header| OpenSegment {
            segment: Arc::new(LiveSegment { header, file }),
            path,
            form,
        }))
    }
}

/// Verifies an archived segment: its checksum, and the frames that lie within it. `pace` gets the uncompressed bytes
/// read, and may sleep.
///
/// # Errors
/// `Corrupt` or `Io`.
pub fn verify_archived(path: &Path, pace: &mut dyn FnMut(u64)) -> Result<(), WalError> {
    let name = || path.display().to_string();
    let failed = |source| WalError::io("read", name(), source);
    let packed = Arc::new(Packed::open(path).map_err(failed)?);
    let mut block = [0; BLOCK];
    packed.fill_from(&mut block, 0).map_err(failed)?;
    let header = SegmentHeader::decode(&block).ok_or_else(|| reread::bad_header(name()))?;
    let (log_id, file) = (header.log_id, Arc::clone(&packed));
    let segment = Arc::new(LiveSegment { header, file });
    let list = vec![Arc::clone(&segment)];
    reread::check_segment(&Segments { list }, &segment, segment.end(), &log_id, pace)?;
    packed.finish().map_err(failed)
}

/// No log gets as far as the highest number, and a cursor could not move past it.
const fn has_successor(sequence: u64) -> bool {
    sequence < u64::MAX
}

/// `None` for a file that does not exist.
pub(super) fn found<T>(opened: io::Result<T>, path: &Path) -> Result<Option<T>, WalError> {
    match opened {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(WalError::io("open", path.display().to_string(), error)),
    }
}

/// An archived segment. Reads are cheap only in ascending order, or if they repeat the last block.
pub(super) struct Packed(Mutex<PackedState>);

struct PackedState {
    unpacking: Unpacking,
    last_block: Option<(u64, [u8; BLOCK])>,
}

impl Packed {
    fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(Mutex::new(PackedState {
            unpacking: Unpacking::open(path)?,
            last_block: None,
        })))
    }

    /// Reads the rest of the file, which verifies its checksum.
    pub(super) fn finish(&self) -> io::Result<()> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.unpacking.finish()
    }
}

impl ReadableFile for Packed {
    fn whole_bytes(&self) -> io::Result<u64> {
        // Only the segment's header has the size.
        Err(ErrorKind::Unsupported.into())
    }

    fn fill_from(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((at, block)) = &state.last_block
            && (*at, BLOCK) == (offset, buffer.len())
        {
            buffer.copy_from_slice(block);
            return Ok(());
        }
        state.unpacking.read(buffer, offset)?;
        if let Ok(block) = <[u8; BLOCK]>::try_from(&*buffer) {
            state.last_block = Some((offset, block));
        }
        Ok(())
    }
}

//! Gives the log's reader access to the files without any way to change them.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wal::SegmentHeader;
use holdfast_wal::storage::{PlainSegment, ReadableStorage, SegmentFile};

use super::origin::is_in_use;

/// The size of a segment header.
const HEADER_BYTES: usize = 4096;
const SEGMENT_ENDING: &str = ".seg";

/// Read-only storage over one segment, or all segments in a directory.
#[derive(Debug)]
pub(crate) struct ReadOnly {
    folder: PathBuf,
    names: Vec<String>,
    is_whole_log: bool,
}

impl ReadOnly {
    /// Looks for the segments below a path: a segment, a log's directory, or a data directory.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let folder = match path.join("wal") {
            inner if inner.is_dir() => inner,
            _ => path.to_path_buf(),
        };
        let is_whole_log = folder.is_dir();
        let (folder, mut names) = if is_whole_log {
            let mut names = Vec::new();
            for entry in folder.read_dir()? {
                names.push(entry?.file_name().to_string_lossy().into_owned());
            }
            (folder, names)
        } else {
            let name = path.file_name().unwrap_or_default();
            let parent = crate::base::output_file::folder_of(path).to_path_buf();
            (parent, vec![name.to_string_lossy().into_owned()])
        };
        names.retain(|name| name.ends_with(SEGMENT_ENDING));
        names.sort();
        Ok(Self {
            folder,
            names,
            is_whole_log,
        })
    }

    /// The directory of the segments.
    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// The name of the newest file.
    pub(super) fn last_name(&self) -> Option<&str> {
        self.names.last().map(String::as_str)
    }

    /// Whether a running node has this log open. Always false for a single segment.
    pub(super) fn is_live(&self) -> bool {
        self.is_whole_log && is_in_use(&self.folder)
    }

    /// How many segments there are.
    pub(crate) fn len(&self) -> usize {
        self.names.len()
    }

    /// The total size of the segments.
    pub(crate) fn bytes(&self) -> io::Result<u64> {
        let size = |name: &String| Ok(self.path(name).metadata()?.len());
        self.names.iter().map(size).sum()
    }

    /// The path of a segment.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// The truncated segments, as (path, actual size, expected size).
    pub(crate) fn cut(&self) -> io::Result<Vec<(PathBuf, u64, u64)>> {
        let mut cut = Vec::new();
        for name in &self.names {
            let path = self.path(name);
            let segment = match PlainSegment::open(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                segment => segment?,
            };
            if segment.is_cut() && path.exists() {
                cut.push((path, segment.found_bytes, segment.whole_bytes));
            }
        }
        Ok(cut)
    }

    /// The log id from the first intact segment header.
    pub(crate) fn log_id(&self) -> io::Result<Option<[u8; 16]>> {
        for name in &self.names {
            let file = match File::open(self.path(name)) {
                // A running node has recycled it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };
            let mut block = vec![0; HEADER_BYTES];
            if file.read_exact_at(&mut block, 0).is_ok()
                && let Some(header) = SegmentHeader::decode(&block)
            {
                return Ok(Some(header.log_id));
            }
        }
        Ok(None)
    }
}

impl ReadableStorage for ReadOnly {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.names.clone())
    }

    fn open_to_read(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        Ok(Arc::new(PlainSegment::open(&self.path(name))?))
    }
}

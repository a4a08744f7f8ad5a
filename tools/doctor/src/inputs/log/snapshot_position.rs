//! Reads the log position from the start of a snapshot, even if the rest of it is damaged.

use std::fs::File;
use std::io::{BufReader, Read, Seek as _};
use std::path::Path;

use holdfast_metadata::{SnapshotFields, SnapshotPosition};

/// The log position of a file. `None` if it is not a readable snapshot.
pub(crate) fn place_of(path: &Path) -> Option<SnapshotPosition> {
    position_in(&File::open(path).ok()?)
}

/// Like `place_of`, for an open file. Moves the file offset.
pub(crate) fn position_in(mut file: &File) -> Option<SnapshotPosition> {
    file.rewind().ok()?;
    let size = file.metadata().ok()?.len();
    head_fields(BufReader::new(file), size).position()
}

/// The fields before the first key, as far as they can be read.
pub(crate) fn head_fields(snapshot: impl Read, size: u64) -> SnapshotFields {
    let mut fields = SnapshotFields::default();
    // Whoever reads the whole file reports the damage.
    drop(fields.read_head(snapshot, Some(size)));
    fields
}

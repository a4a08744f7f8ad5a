//! Recognizes a segment file that a newer version wrote, without opening its log.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use crate::segment::{self, BLOCK};

/// The first bytes of a zstd frame, and so of an archived segment.
const ZSTD_MAGIC: &[u8] = b"\x28\xb5\x2f\xfd";

/// The format version of the live or archived segment at `path`, if it is newer than this version
/// reads. `None` for any other file, and for one that cannot be read.
#[must_use]
pub fn newer_segment_version(path: &Path) -> Option<u32> {
    let mut file = path.is_file().then(|| File::open(path).ok())??;
    let mut magic = [0; 4];
    file.read_exact(&mut magic).ok()?;
    let mut stream = magic.as_slice().chain(file);
    let mut block = [0; BLOCK];
    if magic == ZSTD_MAGIC {
        let mut stream = zstd::stream::read::Decoder::new(stream).ok()?;
        stream.read_exact(&mut block).ok()?;
    } else {
        stream.read_exact(&mut block).ok()?;
    }
    segment::newer_version(&block).map(u32::from)
}

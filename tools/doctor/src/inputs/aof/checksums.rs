//! Verifies the checksums that Valkey can write into append-only files, and locates what has changed.

use std::ops::Range;
use std::path::Path;

use holdfast_formats::aof::{BlockHeader, ChecksumLine};
use holdfast_formats::crc64;
use memchr::memmem;

use super::scan::{Piece, Scan};
use crate::inputs::rdb::{ADJACENT_BYTES_MAX, Patch, explain_block};

pub(super) const CORRECTED: &str = "changed bytes, which a checksum has located";

/// What an annotation shows to be wrong.
#[derive(Debug)]
pub(crate) enum Mismatch {
    /// The file ends within its block.
    Torn,
    /// The bytes that it covers, up to `end`, are not those that were written.
    Changed {
        end: usize,
        /// The correction, if the checksum locates one.
        patch: Patch,
    },
}

/// Follows the checksums of a file, each of which continues the one before it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Chain {
    /// The stored checksum of the last block, unless it is unknown.
    stored: Option<u64>,
    /// The computed one, which is the right one if only the digits of the other are damaged.
    computed: u64,
    /// Where that block ends.
    end: usize,
    /// Whether damage since its header may hide another one.
    is_broken: bool,
}

impl Chain {
    /// The start of the chain in the next file, which is at `path`.
    pub(crate) fn into_file(self, path: &Path) -> Self {
        let last = self.stored.filter(|_| !self.is_broken);
        let stored = holdfast_files::checksum_before(path, last);
        Self {
            stored,
            computed: stored.unwrap_or(0),
            ..Self::default()
        }
    }

    pub(super) fn note_damage(&mut self) {
        self.is_broken = true;
    }

    /// Checks what the annotation at `line` covers. No byte is summed for two blocks.
    pub(crate) fn check(&mut self, file: &[u8], line: &Range<usize>) -> Option<Mismatch> {
        match ChecksumLine::parse(&file[line.clone()])? {
            ChecksumLine::Trailer(stored) if line.end == file.len() => {
                changed(0..line.start, crc64(0, &file[..line.start]) ^ stored)
            }
            ChecksumLine::Header(header) if line.start >= self.end => {
                self.check_block(file, line, header)
            }
            ChecksumLine::Header(_) => {
                self.note_damage();
                None
            }
            ChecksumLine::Trailer(_) => None,
        }
    }

    fn check_block(
        &mut self,
        file: &[u8],
        line: &Range<usize>,
        header: BlockHeader<'_>,
    ) -> Option<Mismatch> {
        let (last, rest) = (std::mem::take(self), &file[line.end..]);
        let length = usize::try_from(header.payload_bytes).ok();
        let Some(payload) = length.and_then(|length| rest.get(..length)) else {
            // A later header shows that the length is damaged.
            let next = memmem::find(rest, b"\r\n#HDR:").map(|at| line.end + at);
            let patch = Patch::new();
            return Some(next.map_or(Mismatch::Torn, |end| Mismatch::Changed { end, patch }));
        };
        let sum = |before| crc64(header.crc_after(before), payload);
        self.end = line.end + payload.len();
        (self.stored, self.computed) = (Some(header.checksum), header.checksum);
        let is_linked = !last.is_broken || last.end == line.start;
        let before = last.stored.filter(|_| is_linked)?;
        if last.computed != before && sum(last.computed) == header.checksum {
            return None;
        }
        self.computed = sum(before);
        changed(line.end..self.end, self.computed ^ header.checksum)
    }
}

/// What the `syndrome` says about the last bytes that were summed.
fn changed(range: Range<usize>, syndrome: u64) -> Option<Mismatch> {
    if syndrome == 0 {
        return None;
    }
    // No second checksum confirms a patch, so it must be small, and the only one.
    let patch = match &explain_block(range.len() as u64, syndrome)[..] {
        [only] if only.len() <= ADJACENT_BYTES_MAX => Vec::from_iter(
            only.iter()
                .map(|(at, mask)| (range.start as u64 + at, *mask)),
        ),
        _ => Patch::new(),
    };
    let end = range.end;
    Some(Mismatch::Changed { end, patch })
}

/// The items in `bytes`, except for the lines whose lengths and checksums a repair makes wrong.
pub(super) fn without_checksums(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut scan = Scan::new(bytes, 0);
    let items = std::iter::from_fn(move || match scan.next_piece()? {
        Piece::Item(_, range) => Some(&bytes[range]),
        Piece::Damage(damage) => Some(&bytes[damage.range]),
    });
    items.filter(|item| !ChecksumLine::describes_bytes(item))
}

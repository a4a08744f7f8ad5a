//! Saves and restores parts of a large string, which is too costly to copy for each transaction.

use std::ops::Range;

use crate::keyspace::Entry;
use crate::values::string::IntegerText;

/// A string of no more bytes than this is copied. Only a copy restores a short string's encoding.
const COPIED_BYTES_MAX: usize = 256;

/// The previous length of a string, and some of its bytes by their offsets.
#[derive(Debug)]
pub(super) struct Bytes {
    len: usize,
    parts: Vec<(usize, Box<[u8]>)>,
}

impl Bytes {
    /// Saves these ranges. `None` if the whole value has to be copied instead.
    pub(super) fn save(entry: &Entry, ranges: impl Iterator<Item = Range<usize>>) -> Option<Self> {
        // Only a copy returns a record of ONCE to its own expiry index.
        let string = entry.string().filter(|_| !entry.is_once_record())?;
        let mut text = IntegerText::default();
        let bytes = Some(string.bytes(&mut text)).filter(|it| it.len() > COPIED_BYTES_MAX)?;
        let len = bytes.len();
        let parts =
            ranges.filter_map(|it| Some((it.start, bytes.get(it.start..it.end.min(len))?.into())));
        Some(Self {
            len,
            parts: parts.collect(),
        })
    }

    pub(super) fn restore(self, string: &mut Vec<u8>) {
        string.truncate(self.len);
        // One SETBIT can have added hundreds of megabytes.
        string.shrink_to(2 * self.len);
        for (offset, part) in self.parts {
            string[offset..][..part.len()].copy_from_slice(&part);
        }
    }
}

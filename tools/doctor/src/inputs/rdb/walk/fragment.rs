//! `Fragment`: the start of a large key, in a page from an older dump or from elsewhere in the file.
//!
//! Of two keys with one name, a walk keeps the first. A fragment gives way to the whole key.

use std::io::{Read, Seek};
use std::ops::Range;

use super::Walk;
use crate::base::report::Trust;
use crate::inputs::rdb::suspect_keys::PAGE_BYTES;

/// One page, and the element that its end cuts. A longer part may be newer than the whole key.
const FRAGMENT_BYTES_MAX: u64 = 2 * PAGE_BYTES;

/// A damaged key that has been saved in part.
pub(super) struct Fragment {
    bytes: Range<u64>,
    damage_index: usize,
}

impl<R: Read + Seek> Walk<'_, R> {
    /// Counts the key that is rebuilt from `bytes`. The next damage in the findings must be its own.
    pub(super) fn count_damaged_key(&mut self, hash: u64, bytes: Range<u64>, trust: Trust) {
        self.keys.insert(hash);
        self.findings.found += 1;
        self.sized.found += 1;
        let is_short = bytes.end - bytes.start <= FRAGMENT_BYTES_MAX;
        if is_short && trust == Trust::Suspect && !self.is_as_written {
            let damage_index = self.findings.damages.len();
            self.fragments.insert(
                hash,
                Fragment {
                    bytes,
                    damage_index,
                },
            );
        }
    }

    /// Drops the fragment of a key that has been read whole. Returns whether there was one.
    pub(super) fn replace_fragment(&mut self, hash: u64, whole_bytes: u64) -> bool {
        let is_shorter = |it: &Fragment| it.bytes.end - it.bytes.start < whole_bytes;
        let Some(fragment) = self.fragments.remove(&hash).filter(is_shorter) else {
            return false;
        };
        let start = fragment.bytes.start;
        self.findings.pieces.retain(|piece| piece.start != start);
        self.keys.own.remove(&hash);
        self.findings.found -= 1;
        self.sized.found -= 1;
        let damage = &mut self.findings.damages[fragment.damage_index];
        damage.start = start;
        damage.found = "a part of a key, left out because a longer copy follows".into();
        true
    }
}

//! Gives out the numbers of documents and terms.

use roaring::RoaringBitmap;

/// The lowest free number comes first, which keeps bitmaps and columns dense.
#[derive(Debug, Default)]
pub(super) struct IdPool {
    used_count: u32,
    /// The numbers that were given back. If there are none, the used ones have no gaps.
    free: RoaringBitmap,
}

impl IdPool {
    pub(super) fn take(&mut self) -> u32 {
        let id = self.free.min().unwrap_or(self.used_count);
        self.free.remove(id);
        self.used_count = self
            .used_count
            .checked_add(1)
            .expect("memory ends before 2^32 ids");
        id
    }

    pub(super) fn give_back(&mut self, id: u32) {
        self.free.insert(id);
        self.used_count -= 1;
        if self.used_count == 0 {
            *self = Self::default();
        }
    }
}

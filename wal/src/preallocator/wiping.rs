//! Overwrites the old frames in recycled spares with zeros, for a scrub.
//!
//! Spares are wiped from the last to the first, and a segment that is recycled meanwhile is wiped before it joins
//! them. So the clean spares are always a suffix, and the writer takes no dirty one after a clean one.

use std::io;
use std::sync::MutexGuard;

use super::{Pool, Preallocator};
use crate::WalError;
use crate::fields::{in_memory, on_disk};
use crate::frame::AlignedBuffer;
use crate::recovery::Spare;
use crate::segment::file_name;

/// Zeros are written and synced in chunks of this size.
const CHUNK_BYTES: usize = 1 << 20;

impl Pool {
    /// The last spare that a scrub has not wiped yet.
    pub(super) fn next_to_wipe(&self) -> Option<&Spare> {
        let clean_from = self.clean_from?;
        self.spares.iter().rfind(|it| it.sequence < clean_from)
    }

    pub(super) fn is_front_being_wiped(&self) -> bool {
        let front = self.spares.front();
        front.is_some_and(|front| Some(front.sequence) == self.wiping)
    }
}

impl Preallocator {
    pub(crate) fn start_wiping(&self) {
        let mut pool = self.lock();
        pool.clean_from = Some(pool.next_sequence);
        self.changed.notify_all();
    }

    pub(crate) fn stop_wiping(&self) {
        self.lock().clean_from = None;
    }

    /// Once all spares are clean, the next one that the writer will take.
    pub(crate) fn first_clean(&self) -> Option<u64> {
        let pool = self.lock();
        let front = pool.spares.front();
        let first = front.map_or(pool.next_sequence, |front| front.sequence);
        pool.next_to_wipe().is_none().then_some(first)
    }

    /// Whether a purged segment waits to be recycled or removed.
    pub(crate) fn has_retired(&self) -> bool {
        !self.lock().retired.is_empty()
    }

    /// Wipes one spare. Releases the lock for the I/O.
    pub(super) fn wipe_next<'a>(
        &'a self,
        mut pool: MutexGuard<'a, Pool>,
    ) -> Result<MutexGuard<'a, Pool>, WalError> {
        let Some(spare) = pool.next_to_wipe().cloned() else {
            return Ok(pool);
        };
        let clean_from = pool.clean_from;
        pool.wiping = Some(spare.sequence);
        drop(pool);
        let wiped = wipe(&spare);
        let mut pool = self.lock();
        pool.wiping = None;
        if wiped.is_ok() && pool.clean_from == clean_from {
            pool.clean_from = Some(spare.sequence);
        }
        self.changed.notify_all();
        wiped.map(|()| pool)
    }
}

/// Zeroes the chunks of a spare that are not zero yet. Its name must be durable: under its old name, it would be a
/// damaged part of the log.
pub(super) fn wipe(spare: &Spare) -> Result<(), WalError> {
    let failed = |source: io::Error| WalError::io("wipe", file_name(spare.sequence), source);
    let mut zeros = AlignedBuffer::with_capacity(CHUNK_BYTES);
    let mut found = Vec::new();
    let mut offset = 0;
    while offset < spare.size_bytes {
        zeros.resize(in_memory(spare.size_bytes - offset).min(CHUNK_BYTES));
        found.resize(zeros.len(), 0);
        spare.file.read_at(&mut found, offset).map_err(failed)?;
        if found != zeros.as_slice() {
            spare
                .file
                .write_at(zeros.as_slice(), offset)
                .map_err(failed)?;
            spare.file.sync().map_err(failed)?;
        }
        offset += on_disk(zeros.len());
    }
    Ok(())
}

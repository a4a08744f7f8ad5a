//! Replaces the spares that another process has deleted. What the writer put into one would not survive a restart.
//!
//! The numbers must stay consecutive, so the later spares go too, the last one first.

use std::io;
use std::sync::PoisonError;
use std::time::Duration;

use super::{Pool, Preallocator};

/// The longest wait for the removal. The preallocator's thread may have ended with the log.
const REMOVAL_TIME_MAX: Duration = Duration::from_secs(10);

impl Preallocator {
    /// Returns the first lost spare, once it and the later ones are removed. New ones follow in the background.
    pub(crate) fn replace_lost_spares(&self) -> Option<u64> {
        let spares = self.lock().spares.clone();
        let sequence = spares.iter().find(|it| it.file.is_lost())?.sequence;
        let mut pool = self.lock();
        pool.lost_from = Some(sequence);
        self.changed.notify_all();
        let is_removing = |pool: &mut Pool| pool.lost_from.is_some() && !pool.is_closing;
        let waited = self
            .changed
            .wait_timeout_while(pool, REMOVAL_TIME_MAX, is_removing);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
        Some(sequence)
    }

    /// Removes a file, unless it is gone already.
    pub(super) fn discard(&self, name: &str) -> io::Result<()> {
        match self.storage.remove(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

impl Pool {
    /// Returns whether the last of the lost spares has just been removed.
    pub(super) fn end_removal_of_lost(&mut self) -> bool {
        let last = self.spares.back().map(|spare| spare.sequence);
        self.lost_from.take_if(|from| last < Some(*from)).is_some()
    }
}

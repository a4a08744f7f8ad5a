//! `Predecessor`: an earlier generation of a backup, which the newest one's uploader deletes when it
//! has left the retention period. That needs none of its keys.

use std::sync::Arc;

use super::{BackupOptions, addresses};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::generations::{self, FIRST};
use crate::inputs::backup::manifest::{self, MANIFEST_NAME};
use crate::inputs::backup::span::{self, Span};
use crate::inputs::backup::store::{self, Access, Store};
use crate::inputs::backup::trial;

#[derive(Clone)]
pub(super) struct Predecessor {
    /// With the objects as they are stored.
    store: Arc<dyn Store>,
    /// Its last write, or the takeover if a wrong clock has put that write later.
    pub(super) end_ms: i64,
}

impl Predecessor {
    /// The generations before `number` that have not been deleted, oldest first.
    pub(super) fn all_before(
        number: u32,
        options: &BackupOptions,
    ) -> Result<Vec<Self>, BackupError> {
        let access = Access {
            key_file: None,
            ..options.access.clone()
        };
        let (top, mut found) = (store::open(&options.to, &access)?, Vec::new());
        for earlier in FIRST..number {
            let store = generations::open(&top, earlier, &access)?;
            let last_ms = Span::of(&*store)?.map(|span| span.last_ms);
            if last_ms.is_some() || store.get(MANIFEST_NAME)?.is_some() {
                let next = generations::open(&top, earlier + 1, &access)?;
                let taken_ms = manifest::taken_over_ms(&*next)?.unwrap_or(i64::MAX);
                let end_ms = last_ms.unwrap_or(0).min(taken_ms);
                found.push(Self { store, end_ms });
            }
        }
        Ok(found)
    }

    /// Deletes all but the root object, which records the succession. Returns the number of bases,
    /// chunks and volumes.
    pub(super) fn delete(&self) -> Result<u64, BackupError> {
        let objects = span::stored_objects(&*self.store)?;
        let names: Vec<_> = objects.into_iter().map(|(name, _)| name).collect();
        self.store.delete(&names)?;
        self.store.clear_leftovers(&|_| true)?;
        let small = [trial::NAME, addresses::NAME, MANIFEST_NAME].map(str::to_owned);
        self.store.delete(&small)?;
        Ok(names.len() as u64)
    }
}

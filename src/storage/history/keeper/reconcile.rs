//! At startup, takes out of the history what a crash left unfinished, and what the node's data no longer matches.

use std::{fs, io};

use tracing::warn;

use super::{GROUP, Keeper, Kind, Pace, lock};
use crate::storage::snapshot::files;
use crate::storage::snapshot::reader::{self, ReadMode};

impl Keeper {
    /// Takes out what does not belong to a node that starts from the snapshot at `start_index`.
    pub(in super::super) fn reconcile(&mut self, start_index: Option<u64>) {
        let result = self
            .try_reconcile(start_index)
            .and_then(|()| self.start_archiving());
        self.note(result);
    }

    /// Segments can be purged before the first round: a follower may get a snapshot while it loads.
    fn start_archiving(&mut self) -> io::Result<()> {
        if self.is_protected() {
            self.control.pause();
        } else if matches!(self.kind, Kind::Default) && !lock(&self.board).limits.window.is_zero() {
            self.folder.prepare()?;
            self.control.resume();
        }
        Ok(())
    }

    fn try_reconcile(&mut self, start_index: Option<u64>) -> io::Result<()> {
        let indexes = files::list(&self.dir)?.into_iter().map(|it| it.index);
        self.damaged = indexes.filter(|&it| Some(it) > start_index).collect();
        match self.kind {
            Kind::Default => self.folder.remove_unfinished()?,
            // Its archiver is running, and has cleaned up after itself.
            Kind::Archive { .. } => self.folder.remove_unfinished_base()?,
        }
        // A base is a hard link, so it shares the damage of its snapshot.
        for (base, _) in self.folder.catalog.bases.clone() {
            let path = self.folder.path_of(base);
            if self.damaged.contains(&base.index) && reader::check(&path, ReadMode::Start).is_err()
            {
                warn!(path = %path.display(), "removing a base that is as damaged as its snapshot");
                fs::remove_file(path)?;
            }
        }
        self.folder.refresh()?;
        self.folder.prune_volumes(Pace::Immediate)?;
        let live = self.control.extent(GROUP).map_err(io::Error::other)?;
        let catalog = self.folder.catalog.clone();
        let last_segment = catalog.segments.last().map(|(it, _)| it.sequence);
        let last_base = catalog.bases.last().map(|(it, _)| it.index);
        // A follower's snapshot may be ahead of its log, which then gets the same entries again.
        let is_base_ahead = self.starts_alone && last_base > live.last_index.max(start_index);
        // A log that was written in place of a damaged one numbers its segments from 1 again.
        let is_renumbered = self.starts_alone
            && live.resumed_after.is_some()
            && live.first_sequence == 1
            && last_segment.is_some();
        if last_segment >= Some(live.last_sequence) || is_base_ahead || is_renumbered {
            let aside = self.folder.set_aside()?;
            warn!(aside = %aside.display(), "the log no longer continues its history, which was set aside");
            self.forget(&catalog);
        }
        Ok(())
    }
}

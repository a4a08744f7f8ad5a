//! Finds the generation that a run writes, and decides whether it may begin there.

use std::rc::Rc;
use std::sync::Arc;

use super::agreement::{self, Agreement};
use super::destination::Destination;
use super::predecessor::Predecessor;
use super::sibling::{self, Depth};
use super::{Run, first_import, takeover};
use crate::base::progress::Interrupt;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::generations::{self, FIRST};
use crate::inputs::timeline::Timeline;

impl<'o> Run<'o> {
    /// Opens the newest generation, if the source may write it now.
    pub(super) fn open_destination(
        &mut self,
        source: &dyn Timeline,
        interrupt: &Interrupt,
    ) -> Result<Destination<'o>, BackupError> {
        match self.open_newest(source, interrupt) {
            Ok(destination) if !destination.catalog().is_empty() => {
                return self.keep_top_root().map(|()| destination);
            }
            Ok(_) | Err(BackupError::Refused { .. } | BackupError::WrongKey { .. }) => {}
            Err(error) => return Err(error),
        }
        // A restore takes the location over before its import ends, so open it again after this.
        let is_importing = first_import::is_unfinished(source, interrupt)?;
        match self.open_newest(source, interrupt) {
            Ok(destination) if !destination.catalog().is_empty() => return Ok(destination),
            Ok(mut destination) => {
                if self.generation > FIRST {
                    let earlier = takeover::inherited(&self.top, self.generation, self.options)?;
                    let imported_ms = first_import::end_ms(source, interrupt)?;
                    destination.begin_successor(earlier, imported_ms)?;
                    self.keep_top_root()?;
                }
                destination.answer_claim(&self.report)?;
                if !is_importing {
                    return Ok(destination);
                }
            }
            // The restore may yet take the location over.
            Err(BackupError::Refused { .. } | BackupError::WrongKey { .. }) if is_importing => {}
            Err(error) => return Err(error),
        }
        let path = source.location().to_path_buf();
        Err(BackupError::Importing { path })
    }

    /// Refuses a copy, compares the source with the backup, and tells the node the result.
    pub(super) fn admit(
        &mut self,
        source: &dyn Timeline,
        destination: &mut Destination<'_>,
        interrupt: &Interrupt,
    ) -> Result<Agreement, BackupError> {
        let addresses = destination.check_addresses()?;
        self.presence.check(source, destination, interrupt)?;
        let agreement = agreement::compare(source, destination, interrupt)?;
        destination.record_addresses(addresses.filter(|_| agreement == Agreement::Continues))?;
        let lacked = destination.tip().filter(|_| agreement == Agreement::Behind);
        self.report.publish_agreement(lacked.map(|tip| tip.index));
        Ok(agreement)
    }

    pub(super) fn keep_top_root(&self) -> Result<(), BackupError> {
        match self.generation {
            FIRST => Ok(()),
            _ => generations::keep_top_root(&self.top, &self.options.access),
        }
    }

    /// Replaces a refusal, which may advise a takeover, if the location is another shard's or the source has lost it.
    pub(super) fn explained(&self, error: BackupError, interrupt: &Interrupt) -> BackupError {
        if matches!(
            error,
            BackupError::Refused { .. }
                | BackupError::Diverged { .. }
                | BackupError::WrongKey { .. }
        ) && let Ok(source) = self.options.reopen_source()
            && let Err(reason @ BackupError::Refused { .. }) =
                self.check_may_take_over(&*source, interrupt)
        {
            return reason;
        }
        error
    }

    fn check_may_take_over(
        &self,
        source: &dyn Timeline,
        interrupt: &Interrupt,
    ) -> Result<(), BackupError> {
        sibling::refuse(&self.store, source, Depth::Root, interrupt)?;
        match self.generation {
            FIRST => Ok(()),
            _ => match takeover::is_predecessor(&self.top, source, self.options, interrupt)? {
                true => Err(takeover::taken_over(&*self.top)),
                false => Ok(()),
            },
        }
    }

    fn open_newest(
        &mut self,
        source: &dyn Timeline,
        interrupt: &Interrupt,
    ) -> Result<Destination<'o>, BackupError> {
        let newest = generations::newest(&*self.top)?;
        if newest > self.generation {
            let predecessors = Predecessor::all_before(newest, self.options)?;
            self.store = generations::open(&self.top, newest, &self.options.access)?;
            self.upkeep.move_to(Arc::clone(&self.store), predecessors);
            (self.generation, self.root_id) = (newest, Rc::default());
        }
        let root_id = Rc::clone(&self.root_id);
        Destination::open(&self.store, root_id, self.options, source, interrupt)
    }
}

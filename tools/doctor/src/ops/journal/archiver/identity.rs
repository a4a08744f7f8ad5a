//! Whether a stream is the one that the archive knows under its key.

use super::{Archiver, Later};
use crate::base::report::printable;
use crate::base::stdio::note;
use crate::inputs::backup::error::BackupError;
use crate::inputs::journal::seen::Seen;
use crate::ops::journal::archive::OnMismatch;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::gone;
use crate::ops::journal::mark::Mark;
use crate::ops::journal::state::State;

/// How a stream relates to its files. An error is the refusal that a run would give.
pub(crate) enum Evidence {
    NoFiles,
    Continues,
    /// It has no mark and another first entry, as after DEL.
    NewStream(JournalError),
    Differs(JournalError),
}

impl Archiver<'_, '_> {
    /// Compares the stream with its files, and changes neither.
    pub(crate) fn evidence(mut self) -> Result<Evidence, JournalError> {
        let State { mark, last_id, .. } = State::read(self.client, self.key)?;
        let marked = match self.marked_file(&mark) {
            Err(error @ JournalError::Refused(_)) => return Ok(Evidence::Differs(error)),
            marked => marked?,
        };
        Ok(match self.later_files(&mark, marked.as_ref(), last_id)? {
            Later::Absent if marked.is_none() => Evidence::NoFiles,
            Later::Absent | Later::Equal(..) => Evidence::Continues,
            Later::DifferentFrom(1) if !self.starts_like_archive(&mark)? => {
                Evidence::NewStream(self.mismatch(1))
            }
            Later::DifferentFrom(number) => Evidence::Differs(self.mismatch(number)),
        })
    }

    /// Fails if a run with these options would refuse the stream for its files. Changes nothing.
    pub(crate) fn dry_run(mut self) -> Result<(), JournalError> {
        let state = State::read(self.client, self.key)?;
        let marked = self.marked_file(&state.mark)?;
        let later = self.later_files(&state.mark, marked.as_ref(), state.last_id)?;
        match (later, self.options.on_mismatch) {
            (Later::Absent, OnMismatch::Refuse) => self.verify_seen(&state),
            (Later::Absent | Later::Equal(..), _) | (_, OnMismatch::Rewind) => Ok(()),
            (Later::DifferentFrom(1), OnMismatch::AcceptGap) => self.gap(&state.mark).map(drop),
            (Later::DifferentFrom(number), _) => Err(self.mismatch(number)),
        }
    }

    /// Rewinds the archive to before the creation of a stream that is gone.
    pub(crate) fn forget(mut self) -> Result<(), JournalError> {
        if !self.chain.numbers()?.is_empty() {
            self.report_loss(
                "it is gone, so all its archived files are set aside and `journal read` no longer shows them; \
                 after DEL or a flush, copy them back and restore the stream",
            );
            self.set_aside(1)?;
        }
        Seen::remove(&self.chain)?;
        let key = printable(self.key);
        note(&format!(
            "{key}: its archive begins again with the next stream of that name"
        ));
        Ok(())
    }

    /// Whether no file follows the mark. The marked file is not read, since it may be in cold storage.
    pub(super) fn is_at_last_file(&self, mark: &Mark) -> Result<bool, JournalError> {
        if mark.number == 0 || !self.listed.has_folder {
            return Ok(mark.number == 0 && !self.listed.has_folder);
        }
        match self.chain.load(mark.number + 1) {
            Err(BackupError::Missing { .. }) => Ok(true),
            loaded => Ok(loaded.map(|_| false)?),
        }
    }

    /// With no file after the mark, refuses or accepts a stream that has replaced one without files.
    pub(super) fn verify_seen(&mut self, state: &State) -> Result<(), JournalError> {
        if state.mark.number > 0 || !self.listed.is_seen {
            return Ok(());
        }
        if self.options.on_mismatch == OnMismatch::Refuse {
            return gone::verify_seen(self.client, &self.chain, self.key);
        }
        if gone::is_replaced(self.client, &self.chain, self.key)? {
            self.create_mark(state)?;
            gone::look(self.client, self.key)?.0.replace(&self.chain)?;
            let key = printable(self.key);
            note(&format!("{key}: its archive begins again with this stream"));
        }
        Ok(())
    }

    /// Makes a later deletion noticeable. The mark comes first, so a record implies that it existed.
    pub(super) fn record_seen(&mut self, state: &State) -> Result<(), JournalError> {
        self.create_mark(state)?;
        if self.listed.is_seen {
            return Ok(());
        }
        let seen = match state.mark.number {
            0 => gone::look(self.client, self.key)?.0,
            _ => Seen::new(self.key, None),
        };
        Ok(seen.create(&self.chain)?)
    }

    fn create_mark(&mut self, state: &State) -> Result<(), JournalError> {
        if !state.has_mark_group() {
            self.move_mark(&state.mark, &state.mark, 0, None)?;
        }
        Ok(())
    }
}

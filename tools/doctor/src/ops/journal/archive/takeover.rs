//! `--take-over` changes an archive's owner only if the run refuses none of its streams.

use super::{OnMismatch, OnOtherOwner, Run, Streams};
use crate::base::outcome::Outcome;
use crate::base::report::{printable, shown_path};
use crate::base::stdio::note;
use crate::inputs::journal::owner::Group;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::gone;

impl Run<'_> {
    /// Whether `--take-over` gives these groups an archive that may be another deployment's.
    pub(super) fn takes_over(&self, groups: &[Group]) -> bool {
        let is_foreign = match &self.manifest.owner {
            Some(owner) => !owner.admits(groups),
            None => !self.listing.is_empty(),
        };
        is_foreign && self.options.on_other_owner == OnOtherOwner::TakeOver
    }

    pub(super) fn verify_takeover(&mut self, streams: &Streams) -> Result<(), JournalError> {
        let mut refusals = Vec::new();
        if self.options.on_mismatch != OnMismatch::AcceptGap {
            let refused = streams.gone.values().filter(|key| !self.rewinds_gone(key));
            refusals.extend(refused.map(|key| gone::text(key)));
        }
        for key in &streams.keys {
            match self.archiver(key).dry_run() {
                Err(JournalError::Refused(why)) => {
                    refusals.push(format!("{}: {why}", printable(key)));
                }
                Err(error @ (JournalError::Outage(_) | JournalError::Interrupted)) => {
                    return Err(error);
                }
                // An unreadable file, as in cold storage, says nothing about the server.
                _ => {}
            }
        }
        if refusals.is_empty() {
            return Ok(());
        }
        for refusal in &refusals {
            self.tally.report(Outcome::NothingDone, refusal);
        }
        Err(JournalError::Refused(format!(
            "{} was not taken over, and nothing was archived. If this is the right server, repair those streams, \
             or give --take-over together with --rewind or --accept-gap and a pattern for just one of them",
            shown_path(&self.options.to)
        )))
    }

    pub(super) fn announce_takeover(&self, groups: &[Group]) {
        let ids: Vec<_> = groups.iter().map(|it| it.id.as_str()).collect();
        note(&format!(
            "{} now belongs to this deployment (`raft_group_id` {}). Any earlier one is refused until it runs with --take-over",
            shown_path(&self.options.to),
            ids.join(", ")
        ));
    }
}

//! Decides whether a server may write to an archive of release 0.4.0, which records no owner.
//!
//! An outdated copy agrees with the files of its idle streams, so every stream is compared, whether
//! the run selects it or not.

use std::collections::BTreeSet;

use super::{OnMismatch, OnOtherOwner, Run, Streams};
use crate::base::outcome::Outcome;
use crate::base::report::{printable, shown_path};
use crate::base::stdio::note;
use crate::inputs::journal::chain::Chain;
use crate::ops::journal::archiver::{Archiver, Evidence};
use crate::ops::journal::error::JournalError;
use crate::ops::journal::{admission, gone};

#[derive(Default)]
struct Findings {
    has_match: bool,
    /// The run's --rewind or --accept-gap has a stream to repair.
    has_repair: bool,
    /// The streams that disagree with their files.
    doubts: Vec<String>,
    /// Why some stream could not be compared.
    obstacle: Option<String>,
}

impl Run<'_> {
    /// Whether the archive becomes this server's. Fails if the run must not write to it.
    pub(super) fn is_adopted(&mut self, streams: &Streams) -> Result<bool, JournalError> {
        let options = self.options;
        if options.on_other_owner == OnOtherOwner::TakeOver || !self.has_files()? {
            return Ok(true);
        }
        let mut found = Findings::default();
        let databases = self.listing.values().map(|(chain, _)| chain.database);
        for database in databases.collect::<BTreeSet<_>>() {
            self.compare_database(database, streams, &mut found)?;
        }
        for key in streams.gone.values() {
            match options.on_mismatch {
                OnMismatch::AcceptGap => found.has_repair = true,
                _ if self.rewinds_gone(key) => found.has_repair = true,
                _ => found.doubts.push(gone::text(key)),
            }
        }
        let is_doubted = !found.doubts.is_empty() && options.on_mismatch != OnMismatch::Rewind;
        if is_doubted || !(found.has_match || found.has_repair || found.obstacle.is_some()) {
            for doubt in &found.doubts {
                self.tally.report(Outcome::NothingDone, doubt);
            }
            return Err(match found.doubts.is_empty() {
                true => admission::unmatched(options),
                false => admission::doubted(options),
            });
        }
        if let Some(obstacle) = &found.obstacle {
            note(&format!(
                "warning: {} is not tied to this deployment until all its streams can be compared, or a run has --take-over: {obstacle}",
                shown_path(&options.to)
            ));
        }
        Ok(found.has_match
            && !found.has_repair
            && found.doubts.is_empty()
            && found.obstacle.is_none())
    }

    fn has_files(&self) -> Result<bool, JournalError> {
        for (chain, listed) in self.listing.values() {
            if listed.has_folder && !chain.numbers()?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn compare_database(
        &mut self,
        database: u64,
        streams: &Streams,
        found: &mut Findings,
    ) -> Result<(), JournalError> {
        let (destination, options, listing) = (self.destination, self.options, &self.listing);
        let listed_with_folder = |key: &[u8]| {
            let folder = Chain::of(&*destination.store, database, key).folder();
            let listed = listing.get(&folder).map(|(_, listed)| *listed);
            listed.filter(|listed| listed.has_folder)
        };
        let mut client = self.client.in_database(database);
        let scan = client.scan(&mut |key| listed_with_folder(key).is_some());
        if let Some(error) = scan.failure {
            options.access.interrupt.check()?;
            found.obstacle = Some(error.to_string());
        }
        for key in &scan.keys {
            let is_selected = database == self.client.database && streams.keys.contains(key);
            let stream = (key.as_slice(), listed_with_folder(key).unwrap_or_default());
            let archiver =
                Archiver::new(&mut client, destination, options, stream, &mut self.tally);
            let text = |error: JournalError| format!("{}: {error}", printable(key));
            match archiver.evidence() {
                Ok(Evidence::NoFiles) => {}
                // With `Changed`, another run is moving the mark.
                Ok(Evidence::Continues) | Err(JournalError::Changed) => found.has_match = true,
                // The archive's own server may use a key again that it no longer archives.
                Ok(Evidence::NewStream(_)) if !is_selected => {}
                Ok(Evidence::NewStream(_)) if options.on_mismatch == OnMismatch::AcceptGap => {
                    found.has_repair = true;
                }
                Ok(Evidence::NewStream(error) | Evidence::Differs(error)) => {
                    found.has_repair |= is_selected && options.on_mismatch == OnMismatch::Rewind;
                    found.doubts.push(text(error));
                }
                Err(error @ (JournalError::Outage(_) | JournalError::Interrupted)) => {
                    return Err(error);
                }
                Err(error) => found.obstacle = Some(text(error)),
            }
        }
        Ok(())
    }
}

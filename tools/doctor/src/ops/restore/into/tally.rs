//! Counts what became of each key that `restore --into` selected, and reports it.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use serde::Serialize;

use super::ledgers::{LedgerId, RestoredLedger};
use super::named::{Named, Reason, SHOWN_MAX};
use crate::base::error::DoctorError;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::report::printable;

pub(crate) const NO_MATCH: &str =
    "no key of the restored state matches the selection; `history` shows when a key existed";
const WRITERS_REMEDY: &str = "keys were CHANGED during the restore, so the result is not exact; pause all writers and run the command again";

/// A key that the server refused.
#[derive(Debug, Serialize)]
pub(crate) struct Refusal {
    pub(crate) database: u64,
    /// Escaped, as in the text report.
    pub(crate) key: String,
    pub(crate) error: String,
}

/// The keys of the server that the restored state does not have.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Surplus {
    kept: u64,
    deleted: u64,
    /// The remaining ONCE records of undone requests.
    once_records: u64,
    /// Those of undone payments.
    deleted_once_records: u64,
}

/// What became of the selected keys. In a dry run, what would.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Tally {
    /// The server's host and port.
    pub(crate) server: String,
    pub(crate) dry_run: bool,
    /// Keys that did not exist on the server.
    pub(crate) restored: u64,
    /// Keys that existed, and were overwritten.
    pub(crate) replaced: u64,
    /// Keys that existed, and were left as they are.
    pub(crate) kept: u64,
    /// Keys whose TTL has run out by now.
    pub(crate) expired: u64,
    /// Keys that are not in the database that the URL names.
    pub(crate) other_databases: u64,
    pub(crate) refused: u64,
    /// The first of the refused keys.
    pub(crate) refusals: Vec<Refusal>,
    /// Keys that `--skip-flush` could not repair.
    pub(crate) unrepaired: u64,
    /// Keys that had changed again when `--exact` verified them.
    pub(crate) written_meanwhile: u64,
    /// Keys that `--exact` could not read back.
    #[serde(skip)]
    pub(crate) unverified: u64,
    /// Consumer groups whose unread or pending changes stay gone.
    #[serde(skip)]
    pub(crate) lost_groups: u64,
    /// Any keys that the server evicted meanwhile.
    pub(crate) evicted: u64,
    pub(crate) surplus: Surplus,
    /// Each also counts as one key above.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) ledgers: Vec<RestoredLedger>,
    /// These, and those that were kept or refused.
    #[serde(skip)]
    pub(crate) selected_ledgers: BTreeSet<LedgerId>,
    /// The ONCE records of their undone calls, each with its database.
    #[serde(skip)]
    pub(crate) settled_records: BTreeSet<(u64, Vec<u8>)>,
    /// The search indexes that were created again.
    pub(crate) indexes: Vec<String>,
    /// What is still gone, apart from keys.
    #[serde(skip)]
    pub(crate) missing: Vec<String>,
    /// The keys that need attention.
    pub(crate) named: Named,
    /// Why the restore ended early.
    pub(crate) stopped: Option<String>,
    /// Whether it ended before the first write.
    #[serde(skip)]
    pub(crate) is_refused: bool,
    /// How many of the kept keys differ from the restored ones, or may.
    #[serde(skip)]
    pub(crate) differing: u64,
    /// Whether a flush is undone.
    #[serde(skip)]
    pub(crate) undoes_flush: bool,
    /// How many keys had another value before they were overwritten, or may have.
    #[serde(skip)]
    pub(crate) overwritten: u64,
    /// What is not done, apart from the keys that are counted.
    #[serde(skip)]
    pub(crate) not_done: Vec<String>,
    #[serde(skip)]
    pub(crate) warnings: Vec<String>,
}

impl Tally {
    /// Counts and names a key that needs attention.
    pub(crate) fn note(&mut self, database: u64, name: &[u8], reason: Reason) {
        match &reason {
            Reason::KeptDiffers | Reason::KeptUnread(_) => {
                self.kept += 1;
                self.differing += 1;
            }
            Reason::WrittenUnread(_) => {
                self.restored += 1;
                self.overwritten += 1;
            }
            Reason::Replaced => {
                self.replaced += 1;
                self.overwritten += 1;
            }
            Reason::CreatedSince => self.surplus.kept += 1,
            Reason::WrittenMeanwhile => self.written_meanwhile += 1,
            Reason::Deleted => self.surplus.deleted += 1,
            Reason::UndoneOnce => self.surplus.once_records += 1,
            Reason::DeletedOnce => self.surplus.deleted_once_records += 1,
            Reason::Voided { .. } => {}
            Reason::Refused(error) => {
                self.refused += 1;
                if self.refusals.len() < SHOWN_MAX {
                    self.refusals.push(Refusal {
                        database,
                        key: printable(name),
                        error: error.clone(),
                    });
                }
            }
            _ => self.unrepaired += 1,
        }
        let listed = self.named.add(database, name, reason);
        self.stop_at(listed);
    }

    /// Keeps the first error as the reason why the restore ended.
    pub(super) fn stop_at(&mut self, result: Result<(), DoctorError>) {
        let why = result.err().map(|error| match error {
            // Its own text says that nothing was written.
            DoctorError::Interrupted => "interrupted".to_owned(),
            error => error.with_causes(),
        });
        self.stopped = self.stopped.take().or(why);
    }

    /// How many of the server's values are gone.
    pub(super) const fn destroyed_count(&self) -> u64 {
        self.overwritten + self.surplus.deleted
    }

    /// Whether the server has keys, and all `keys_count` of them have their restored values already.
    pub(super) const fn has_found_only_restored(&self, keys_count: u64) -> bool {
        keys_count > 0
            && self.kept + self.replaced == keys_count + self.differing + self.overwritten
    }

    /// Whether nothing was written, although the server is not known to be right as it is.
    pub(crate) const fn has_undone_nothing(&self) -> bool {
        let is_right = self.differing == 0 && self.kept + self.expired > 0;
        self.restored + self.replaced + self.surplus.deleted == 0 && !is_right
    }

    /// Whether the selection had neither a key of the state, nor one to delete.
    const fn has_matched_nothing(&self) -> bool {
        let written = self.restored + self.replaced + self.surplus.deleted;
        written + self.kept + self.expired + self.refused + self.unrepaired + self.other_databases
            == 0
    }

    /// What the counts show to be left undone. The report names the keys.
    pub(crate) fn shortfall(&self) -> Shortfall {
        if self.stopped.is_some() {
            return Outcome::NothingDone.into();
        }
        let wrong = self.differing + self.refused + self.unrepaired + self.written_meanwhile;
        let counts = [
            (wrong, "keys do not have their restored values"),
            (
                self.surplus.once_records,
                "ONCE records of undone requests remain",
            ),
            (
                self.other_databases,
                "keys are in other databases than the URL's; remove its number, or choose a database with --db",
            ),
            (self.lost_groups, "consumer groups have lost changes"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        Shortfall::default()
            .with(counts.map(|(count, what)| format!("{count} {what}")))
            .with(self.has_matched_nothing().then(|| NO_MATCH.to_owned()))
    }

    pub(crate) fn to_text(&self) -> String {
        let (server, restored) = (&self.server, self.restored + self.replaced);
        let mut text = match self.dry_run {
            true => format!("dry run: {restored} keys would be restored into {server}\n"),
            false => format!("{restored} keys restored into {server}\n"),
        };
        for (count, what) in self.counts().into_iter().filter(|it| it.0 > 0) {
            let _ = writeln!(text, "{count} {what}");
        }
        let is = if self.dry_run { "would be" } else { "is" };
        text.extend(self.ledgers.iter().map(|it| it.to_text(is)));
        text += &self.named.to_text();
        if let Some(why) = &self.stopped {
            text += &match self.is_refused {
                true => format!("REFUSED: {why}\nnothing was changed\n"),
                false => format!(
                    "STOPPED before the last key: {why}\nto restore the rest, remove the cause and run the command again, \
                     with an absolute time in place of one like '10m ago'\n"
                ),
            };
        }
        text
    }

    /// The other lines of the text, each after its count.
    fn counts(&self) -> Vec<(u64, String)> {
        let were = if self.dry_run { "would be" } else { "were" };
        let remedy = match self.undoes_flush {
            true => "--skip-flush repairs counters and lists, and --replace overwrites them",
            false => "--replace overwrites them",
        };
        vec![
            (
                self.replaced,
                "of them in place of existing keys".to_owned(),
            ),
            (self.kept, format!("existing keys {were} kept")),
            (self.differing, format!("of them DIFFER; {remedy}")),
            (
                self.surplus.kept,
                "keys that were CREATED SINCE remain; --exact deletes them".to_owned(),
            ),
            (
                self.surplus.deleted,
                format!("keys that were created since {were} deleted"),
            ),
            (
                self.surplus.once_records,
                "ONCE records of undone requests REMAIN".to_owned(),
            ),
            (
                self.surplus.deleted_once_records,
                format!("ONCE records of undone payments {were} deleted"),
            ),
            (
                self.indexes.len() as u64,
                format!("search indexes {were} created: {}", self.indexes.join(", ")),
            ),
            (self.unrepaired, "keys CANNOT BE REPAIRED".to_owned()),
            (self.written_meanwhile, WRITERS_REMEDY.to_owned()),
            (
                self.expired,
                format!("keys {were} skipped because their TTL has run out"),
            ),
            (
                self.other_databases,
                format!("keys {were} skipped because the URL names another database"),
            ),
            (self.refused, format!("keys {were} refused")),
            (
                self.evicted,
                "keys were EVICTED by the server meanwhile".to_owned(),
            ),
        ]
    }
}

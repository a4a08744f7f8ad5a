//! Counts what became of each key that `restore --into` selected, and reports it.

use std::fmt::Write as _;

use serde::Serialize;

use crate::base::outcome::Outcome;

/// The report names this many refused keys.
const NAMED_MAX: usize = 20;

/// A key that the server refused.
#[derive(Debug, Serialize)]
pub(crate) struct Refusal {
    pub(crate) database: u64,
    /// Escaped, as in the text report.
    pub(crate) key: String,
    pub(crate) error: String,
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
    /// Why the restore ended early.
    pub(crate) stopped: Option<String>,
}

impl Tally {
    pub(super) fn refuse(&mut self, refusal: Refusal) {
        self.refused += 1;
        if self.refusals.len() < NAMED_MAX {
            self.refusals.push(refusal);
        }
    }

    pub(crate) const fn outcome(&self) -> Outcome {
        match (&self.stopped, self.refused) {
            (Some(_), _) => Outcome::NothingDone,
            (None, 0) => Outcome::Good,
            (None, _) => Outcome::Damaged,
        }
    }

    pub(crate) fn to_text(&self) -> String {
        let (server, restored) = (&self.server, self.restored + self.replaced);
        let mut text = match self.dry_run {
            true => format!("dry run: {restored} keys would be restored into {server}\n"),
            false => format!("{restored} keys restored into {server}\n"),
        };
        let were = if self.dry_run { "would be" } else { "were" };
        let others = [
            (
                self.replaced,
                "of them in place of existing keys".to_owned(),
            ),
            (
                self.kept,
                format!("existing keys {were} kept; --replace overwrites them"),
            ),
            (
                self.expired,
                format!("keys {were} skipped because their TTL has run out"),
            ),
            (
                self.other_databases,
                format!("keys {were} skipped because the URL names another database"),
            ),
            (self.refused, "keys were refused".to_owned()),
        ];
        if restored == 0 && others.iter().all(|(count, _)| *count == 0) && self.stopped.is_none() {
            text.push_str("no key of that state is selected; `history` shows when a key existed\n");
        }
        for (count, what) in others.iter().filter(|(count, _)| *count > 0) {
            let _ = writeln!(text, "{count} {what}");
        }
        for one in &self.refusals {
            let _ = writeln!(text, "  {} (db {}): {}", one.key, one.database, one.error);
        }
        if let Some(why) = &self.stopped {
            let _ = writeln!(text, "STOPPED before the last key: {why}");
            text.push_str("to restore the rest, run the command again, with no relative time\n");
        }
        text
    }
}

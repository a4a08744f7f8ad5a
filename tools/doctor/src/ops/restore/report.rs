//! The report of a restore: its sources, the state reached, and what is missing.

use std::fmt::Write as _;
use std::path::PathBuf;

use serde::Serialize;

use crate::base::outcome::Shortfall;
use crate::base::report::shown_path;
use crate::encode::format::Losses;
use crate::encode::loss_text;

/// The snapshot that a restore started from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Snapshot {
    /// Its file.
    pub path: PathBuf,
    /// The last entry that it contains.
    pub index: u64,
}

/// A rebuilt state.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Restored {
    /// The log's id in hexadecimal.
    pub log_id: String,
    /// The starting snapshot. `None` if the replay started from an empty keyspace.
    pub snapshot: Option<Snapshot>,
    /// The last entry that it contains.
    pub last_index: u64,
    /// The leader's time of the last batch that it contains, in Unix milliseconds.
    pub time_ms: Option<i64>,
    /// How many batches of the log were executed.
    pub batches: u64,
    /// The number of stale batches, skipped because they failed the batch chain check.
    pub void: u64,
    /// How many effects were executed.
    pub effects: u64,
    /// How many keys were written.
    pub keys: u64,
    /// The number of partitions that it was built in: 1 if it fits within the memory limit.
    pub parts: u64,
    /// The state's digest, as DEBUG DIGEST reports it.
    pub digest: String,
    /// The reasons why the target was not reached. Empty if it was.
    pub missing: Vec<String>,
    /// Informational messages.
    pub notes: Vec<String>,
    /// The data that the output format cannot hold.
    pub losses: Losses,
    /// The old entries of ledgers that are gone: a sentence for each volume.
    pub lost_volumes: Vec<String>,
    /// The file that was written, if any.
    pub output: Option<PathBuf>,
}

impl Restored {
    /// Whether the target was reached.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    /// Explains why the target was not reached, and what can be restored.
    #[must_use]
    pub fn why_incomplete(&self) -> String {
        let reached = match (self.last_index, &self.snapshot) {
            (0, None) => "nothing can be restored".to_owned(),
            (index, _) => format!(
                "only the state as of index {index} can be restored (use `repair`, or `--to-index`)"
            ),
        };
        format!("{}; {reached}", self.missing.join("; "))
    }

    /// What the state or its output lacks. The report has the details.
    pub fn shortfall(&self) -> Shortfall {
        let lacks = !self.is_complete() || !self.losses.is_empty() || !self.lost_volumes.is_empty();
        Shortfall::default()
            .with(lacks.then(|| "the result lacks data that the report names".to_owned()))
    }

    /// Renders the report as text.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        match &self.snapshot {
            Some(snapshot) => {
                let path = shown_path(&snapshot.path);
                let _ = writeln!(
                    text,
                    "from {path}, the state as of index {}",
                    snapshot.index
                );
            }
            None => {
                text.push_str("from the start of the log\n");
            }
        }
        let (batches, effects) = (self.batches, self.effects);
        let _ = writeln!(text, "executed: {batches} batches with {effects} effects");
        if self.void > 0 {
            let _ = writeln!(text, "{} stale batches were skipped", self.void);
        }
        let _ = writeln!(text, "this is the state as of index {}", self.last_index);
        if let Some(time_ms) = self.time_ms {
            let _ = writeln!(text, "the last change was at {time_ms} (Unix ms)");
        }
        if self.parts > 1 {
            let parts = self.parts;
            let _ = writeln!(
                text,
                "it was built in {parts} partitions to stay within --memory"
            );
        }
        let _ = writeln!(text, "digest {}", self.digest);
        for note in &self.notes {
            let _ = writeln!(text, "note: {note}");
        }
        for missing in self.missing.iter().chain(&self.lost_volumes) {
            let _ = writeln!(text, "LOSSY: {missing}");
        }
        for (what, lost) in &self.losses {
            let _ = writeln!(text, "{}", loss_text::line(what, lost));
        }
        if let Some(output) = &self.output {
            let _ = writeln!(text, "{} keys written to {}", self.keys, shown_path(output));
        }
        text
    }
}

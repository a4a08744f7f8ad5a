//! The report of a restore: its sources, the state reached, and what is missing.

use std::fmt::Write as _;
use std::path::PathBuf;

use serde::Serialize;

use crate::base::outcome::Outcome;
use crate::base::report::shown_path;
use crate::encode::format::Losses;

/// The snapshot with which a state begins.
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
    /// The snapshot that it begins with; without one it begins with nothing.
    pub snapshot: Option<Snapshot>,
    /// The last entry that it contains.
    pub last_index: u64,
    /// The leader's time of the last batch that it contains, in Unix milliseconds.
    pub time_ms: Option<i64>,
    /// How many batches of the log were executed.
    pub batches: u64,
    /// How many counted for nothing, as they were executed on others than those before them.
    pub void: u64,
    /// How many effects were executed.
    pub effects: u64,
    /// How many keys were written.
    pub keys: u64,
    /// In how many parts it was built: one, if it fits into the memory that it may take.
    pub parts: u64,
    /// The digest of the state, as DEBUG DIGEST of a server says it.
    pub digest: String,
    /// Why it is not the state that was asked for, if it is not.
    pub missing: Vec<String>,
    /// What else is worth knowing.
    pub notes: Vec<String>,
    /// What the form that was written cannot hold.
    pub losses: Losses,
    /// What was written.
    pub output: Option<PathBuf>,
}

impl Restored {
    /// Whether it is the state that was asked for.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    /// Why it is not.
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

    /// What the program's exit status is to say.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self.is_complete() && self.losses.is_empty() {
            true => Outcome::Good,
            false => Outcome::Damaged,
        }
    }

    /// The report for people.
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
        for missing in &self.missing {
            let _ = writeln!(text, "LOSSY: {missing}");
        }
        for (what, lost) in &self.losses {
            let _ = writeln!(text, "lost: {what} ({})", lost.count);
        }
        if let Some(output) = &self.output {
            let _ = writeln!(text, "{} keys written to {}", self.keys, shown_path(output));
        }
        text
    }
}

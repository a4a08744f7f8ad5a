//! The report of a recovery: where each slot came from, and what is in doubt.

use std::fmt;

use serde::Serialize;

use crate::base::clock::utc_text;
use crate::base::outcome::Shortfall;

#[derive(Debug, Default, Serialize)]
pub(crate) struct RecoveryReport {
    /// The moment of all shards. `None` if only one is recovered.
    pub(super) moment_ms: Option<i64>,
    /// The moment is consistent if the leaders' clocks differed by less.
    pub(super) tolerated_skew_ms: Option<i64>,
    pub(super) shards: Vec<ShardReport>,
    pub(super) notes: Vec<String>,
    /// How the result differs from what was asked for.
    pub(super) warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct ShardReport {
    pub(super) shard: u32,
    pub(super) file: String,
    pub(super) keys: u64,
    pub(super) sources: Vec<SourceReport>,
}

#[derive(Debug, Serialize)]
pub(super) struct SourceReport {
    pub(super) input: String,
    pub(super) slots: String,
    pub(super) index: u64,
    pub(super) time: String,
}

impl RecoveryReport {
    pub(crate) fn shortfall(&self) -> Shortfall {
        let what = "the files are written, but the report's warnings say what they lack";
        Shortfall::default().with((!self.warnings.is_empty()).then(|| what.to_owned()))
    }
}

impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(moment_ms) = self.moment_ms {
            writeln!(f, "all shards are recovered to {}", utc_text(moment_ms))?;
        }
        if let Some(skew_ms) = self.tolerated_skew_ms {
            writeln!(
                f,
                "clock skew: if the leaders' clocks differed by {skew_ms} ms or more, a write within their difference \
                 of the recovery point may be included while an earlier write on another shard is missing"
            )?;
        }
        for ShardReport {
            shard,
            file,
            keys,
            sources,
        } in &self.shards
        {
            writeln!(f, "shard {shard}: {keys} keys written to {file}")?;
            for SourceReport {
                input,
                slots,
                index,
                time,
            } in sources.iter().filter(|it| !it.slots.is_empty())
            {
                writeln!(
                    f,
                    "  slots {slots} from {input}, up to {time} (index {index})"
                )?;
            }
        }
        self.notes
            .iter()
            .try_for_each(|it| writeln!(f, "note: {it}"))?;
        self.warnings
            .iter()
            .try_for_each(|it| writeln!(f, "WARNING: {it}"))
    }
}

//! Queries for time series by label. A shard finds only its own series, and nothing in the reply
//! would show that others are missing.

use holdfast_engine::CommandError;
use holdfast_engine::command::Reach;
use holdfast_engine::error::ClusterError;

use crate::client::registry::Registered;
use crate::node::core::Core;

/// The error for a label query that could miss series of other shards.
#[cold]
pub(crate) fn refusal(core: &Core, command: &Registered) -> Option<CommandError> {
    let map = core.group.keyspace().slots.as_ref()?;
    if core.config.sharding.answers_series_per_shard || command.rules.reach != Reach::Labels {
        return None;
    }
    if map.ranges().iter().all(|range| range.owner == map.shard) {
        // A fenced shard may claim slots that have moved away.
        return super::is_fenced(core).then(|| ClusterError::Fenced.into());
    }
    let text = format!(
        "ERR {} would miss the series of other shards; if your client asks every shard and merges the replies, \
         run SHARD EACH CONFIG SET holdfast-series-queries-per-shard yes",
        command.full_name.to_ascii_uppercase()
    );
    Some(ClusterError::Refused(text.into()).into())
}

//! Drops or shifts TTLs, so that an old backup does not expire as it loads.

use std::time::Duration;

use clap::Args;

use crate::base::duration;
use crate::model::Item;
use crate::model::limits::FIELD_EXPIRES_AT_MS_MAX;

/// What happens to the TTLs of keys, hash fields and set members. By default they stay.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct TtlChange {
    /// Remove the TTLs of keys, hash fields and set members
    #[arg(long, conflicts_with = "shift_ttls")]
    drop_ttls: bool,
    /// Let keys, hash fields and set members expire this much later, such as 36h or 30d
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    shift_ttls: Option<Duration>,
}

impl TtlChange {
    pub(super) fn apply(self, item: &mut Item) {
        let (Item::Key(key), true) = (item, self.drop_ttls || self.shift_ttls.is_some()) else {
            return;
        };
        let shift_ms = self
            .shift_ttls
            .map(|shift| u64::try_from(shift.as_millis()).unwrap_or(u64::MAX));
        key.expires_at_ms = key
            .expires_at_ms
            .zip(shift_ms)
            .map(|(at, shift)| at.saturating_add_unsigned(shift));
        key.value.map_deadlines(|at| {
            let later = at.saturating_add(shift_ms?);
            Some(later.min(FIELD_EXPIRES_AT_MS_MAX.max(at)))
        });
    }
}

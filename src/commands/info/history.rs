//! The fields of INFO persistence that describe the history. A time is the leader's wall time in Unix milliseconds,
//! and -1 stands for none.

use crate::client::info_text::Text;
use crate::raft_group::{RaftGroup, purges};

pub(super) fn write(group: &RaftGroup, text: &mut Text) {
    let status = group.snapshots().history_status();
    let (replication, purges) = (group.replication(), group.purges());
    let index = |index: Option<u64>| index.map_or(-1, i128::from);
    let wall_ms = |log_ms| group.keyspace().clock_records.wall_ms_at(log_ms);
    let latest = status.earliest.and(replication.applied_index());
    text.line("history_state", status.state.name());
    for (name, moment) in [
        ("earliest", status.earliest),
        ("gapless_from", status.gapless_from),
    ] {
        let time_ms = moment.map_or(-1, |it| wall_ms(it.time_ms));
        text.line(&format!("history_{name}_time_ms"), time_ms);
        text.line(
            &format!("history_{name}_index"),
            index(moment.map(|it| it.index)),
        );
    }
    text.line(
        "history_latest_time_ms",
        latest.map_or(-1, |_| wall_ms(replication.log_time_ms())),
    );
    text.line("history_latest_index", index(latest));
    text.line("history_bases", status.bases_count);
    text.line("history_segments", status.segments_count);
    text.line("history_bytes", status.bytes);
    text.line("history_bytes_max", status.bytes_max.unwrap_or(0));
    text.line("history_base_bytes", status.base_bytes);
    text.line("history_holds", status.holds_count);
    let forecast = status.forecast;
    text.line("history_outlook", status.outlook.name());
    text.line("history_target_seconds", forecast.target_seconds);
    text.line("history_window_seconds", status.window_seconds);
    text.line("history_forecast_seconds", forecast.seconds);
    text.line("history_bytes_per_second", forecast.bytes_per_second);
    text.line("history_needed_bytes", forecast.needed_bytes);
    text.line("history_available_bytes", forecast.available_bytes);
    let is_purging = purges.is_running || purges::is_pending(group);
    text.line("history_purge_in_progress", u8::from(is_purging));
    let last_purge_ms = Some(purges.completed_ms).filter(|&it| it > 0);
    text.line("history_last_purge_time_ms", last_purge_ms.unwrap_or(-1));
    let error = purges.error.clone().or(status.error).unwrap_or_default();
    text.line("history_last_error", error);
}

//! Starts the time of a new leader.

use std::time::Duration;

use holdfast_engine::level::FormatLevel;
use holdfast_engine::old_data;
use holdfast_wal::mutants::{Mutant, has};
use tracing::{error, info, warn};

use super::estimate::{Guessers, are_near};
use super::{US_PER_MS, logged};
use crate::raft_group::RaftGroup;

/// A start that skips more of the log's time than this says what expires.
const LONG_GAP: Duration = Duration::from_secs(60);

/// The system clock of a single node is so far ahead of its log that the node must not serve.
#[derive(Debug)]
pub(crate) struct ClockTooFarAhead;

/// Continues the log's time on this node. `found_level` is the log's format level before this term.
///
/// # Errors
/// The clock of a single node is more than `ahead_max` ahead of the log, and keys would expire.
pub(crate) fn start(
    group: &mut RaftGroup,
    found_level: FormatLevel,
    ahead_max: Duration,
) -> Result<(), ClockTooFarAhead> {
    group.clock.vote.update_voters(group.replication.raft());
    let (clocks, logged) = (group.clock.vote.read(), logged(group));
    let logged_wall_us = |log_ms| logged.record.wall_ms_at(log_ms).saturating_mul(US_PER_MS);
    let own = group.clock.estimate.best(clocks.system, logged);
    let now = group.clock.vote.count(&clocks, logged_wall_us(own.ms));
    // This leader's clock record must not apply to the last batch of the previous one. If that was
    // this node, its commands may have seen a later time than the log has.
    let first_ms = logged
        .time_ms
        .max(group.keyspace.now_ms())
        .saturating_add(1);
    let guessers = match group.has_other_members() {
        _ if ahead_max == Duration::MAX => Guessers::WallClock,
        true if !old_data::has_saved_distances(found_level) => Guessers::OlderCluster,
        true => Guessers::Cluster,
        false => Guessers::SingleNode,
    };
    // The operator vouches for this node's clock, and not for later ones that outvote it.
    let now = match guessers {
        Guessers::WallClock if clocks.system.wall_us < now.wall_us => clocks.system,
        _ => now,
    };
    let mut time = group.clock.estimate.for_term(own, now, logged, guessers);
    if has(Mutant::TermStartsAtWallClock) {
        time.ms = clocks.system.wall_ms();
    }
    let mut start_ms = time.ms.max(first_ms);
    let peers_wall_ms = group.clock.estimate.peers_wall_ms();
    let gap = Duration::from_millis(start_ms.abs_diff(first_ms));
    let may_expire = group.keyspace.has_deadlines() || group.keyspace.has_expiring_holds();
    let may_harm = time.error_ms.is_none() && logged.time_ms > 0 && may_expire;
    if may_harm && gap > ahead_max && guessers == Guessers::SingleNode {
        error!(
            ahead_seconds = gap.as_secs(),
            "the system clock is so far ahead of the log that keys or holds could expire early; correct it, or, if it is \
             right, start once with --holdfast-clock-ahead-max 0"
        );
        return Err(ClockTooFarAhead);
    } else if may_harm && gap > ahead_max && peers_wall_ms.is_empty() {
        start_ms = first_ms;
    } else if may_harm && gap > LONG_GAP {
        report_gap(gap, group.keyspace.overdue_count(start_ms));
    }
    // If the time was a guess, the start may break a tie that the guess did not.
    let now = group.clock.vote.count(&clocks, logged_wall_us(start_ms));
    group.clock.start_term(now, start_ms, logged.record);
    let is_near = |ms: i64| are_near(ms, now.wall_ms());
    if matches!(guessers, Guessers::Cluster | Guessers::OlderCluster)
        && !is_near(start_ms)
        && !peers_wall_ms.into_iter().any(is_near)
    {
        error!(
            distance_seconds = (now.wall_ms() - start_ms) / 1000,
            "ALARM: the system clock is far from the log's time, and no other node's clock agrees; TTLs keep their \
             length, but absolute expiry times follow this clock; correct it"
        );
    }
    Ok(())
}

fn report_gap(gap: Duration, keys: usize) {
    let gap_seconds = gap.as_secs();
    if keys == 0 {
        return info!(gap_seconds, "no key's TTL has ended since the last write");
    }
    warn!(
        gap_seconds,
        keys,
        "{keys} keys expire now, because the system clock is long past the last write; if that clock is wrong, \
         correct it and restore them from the history"
    );
}

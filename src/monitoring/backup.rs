//! Raises an alarm if the backup has committed entries that the whole group lacks, as after a start
//! of all nodes on older copies of their directories.
//!
//! The uploader sees only this node's log, and cannot tell that from a follower that lags. So it
//! reports the backup's end, and the node compares that with what its leader has committed.

use std::time::{Duration, Instant};

use holdfast_files::BackupStatus;
use tracing::error;

use super::readiness;
use crate::node::core::{Core, Shared};
use crate::node::files;
use crate::platform::clock;

const READ_INTERVAL: Duration = Duration::from_millis(500);
/// A leader that has been replaced steps down within this time, and a new one has committed its log.
const DOUBT_TIME: Duration = Duration::from_secs(5);

const ALARM: &str = "the backup has writes that this database lacks: its nodes run on older copies of their \
    directories, or a copy has written to the backup. Stop the clients, and see \"Behind the backup\" in docs/backup.md";

/// What the task remembers between two reports.
#[derive(Debug, Default)]
struct Verdict {
    /// An index of the backup, and since when a leader has been seen to lack it.
    lacked: Option<(u64, Instant)>,
    is_behind: bool,
}

/// Reads the uploader's report until the process exits, and notes whether there is one.
pub(super) async fn watch(shared: Shared) {
    let mut verdict = Verdict::default();
    loop {
        let dir = shared.borrow().config.dir.clone();
        let read = files::run(&shared, move || BackupStatus::read(&dir)).await;
        shared
            .borrow_mut()
            .features
            .migration
            .source_mut()
            .has_uploader = Some(matches!(read, Ok(Some(_))));
        if let Ok(status) = read.map(Option::unwrap_or_default) {
            let core = &mut *shared.borrow_mut();
            core.features.migration.source_mut().uploader_place = status.place;
            judge(core, &status, &mut verdict);
        }
        clock::tick(READ_INTERVAL).await;
    }
}

fn judge(core: &mut Core, status: &BackupStatus, verdict: &mut Verdict) {
    let (group, was_behind) = (&core.group, verdict.is_behind);
    let is_sure = !group.is_leading() || group.may_serve();
    let positions = readiness::positions(group).filter(|_| is_sure);
    let doubt_time = group.raft().scale_timeout(DOUBT_TIME);
    let committed_end = positions.map(|it| it.committed_end);
    verdict.update(status, committed_end, doubt_time, clock::now());
    if verdict.is_behind && !was_behind {
        error!("ALARM: {ALARM}");
        core.cluster.journal.keep_warning(ALARM);
    }
    if let Some(http) = &core.features.monitoring.http {
        http.set_behind_backup(verdict.is_behind);
    }
}

impl Verdict {
    /// `committed_end` is that of a live leader. Only the uploader ends an alarm, because the group
    /// may reach the backup's end with other writes.
    fn update(
        &mut self,
        status: &BackupStatus,
        committed_end: Option<u64>,
        doubt_time: Duration,
        now: Instant,
    ) {
        let lacked = status
            .lacked_index
            .map(|it| self.lacked.unwrap_or((it, now)));
        self.lacked = lacked.filter(|(index, _)| committed_end.is_some_and(|end| end <= *index));
        self.is_behind = status.has_diverged
            || self.is_behind && status.lacked_index.is_some()
            || self
                .lacked
                .is_some_and(|(_, since)| now - since >= doubt_time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One report a second, and two seconds of doubt. 0 stands for no lacked index, or no leader.
    fn verdicts(lacked: &[u64], committed_ends: &[u64]) -> String {
        let (mut verdict, mut now) = (Verdict::default(), Instant::now());
        let sample = |(&lacked, &end): (&u64, &u64)| {
            let status = BackupStatus {
                lacked_index: (lacked > 0).then_some(lacked),
                ..BackupStatus::default()
            };
            now += Duration::from_secs(1);
            verdict.update(
                &status,
                (end > 0).then_some(end),
                Duration::from_secs(2),
                now,
            );
            if verdict.is_behind { '!' } else { '-' }
        };
        lacked.iter().zip(committed_ends).map(sample).collect()
    }

    #[test]
    fn only_an_entry_that_a_live_leader_keeps_lacking_raises_the_alarm() {
        for (what, lacked, committed_ends, want) in [
            ("a rollback", [9; 5], [5; 5], "--!!!"),
            ("one lost entry", [9; 5], [9; 5], "--!!!"),
            ("a follower that lags", [9; 5], [10; 5], "-----"),
            ("a node that is cut off", [9; 5], [5, 5, 0, 0, 0], "-----"),
            ("a busy leader", [2, 3, 4, 5, 6], [2, 3, 4, 5, 6], "-----"),
            ("other writes", [9; 5], [5, 5, 5, 20, 0], "--!!!"),
            ("a takeover", [9, 9, 9, 0, 0], [5; 5], "--!--"),
        ] {
            assert_eq!(verdicts(&lacked, &committed_ends), want, "{what}");
        }
    }
}

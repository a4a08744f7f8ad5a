//! The data of the status page's charts: rates and means between one report and the next. The node
//! keeps them, so that a page opened after an incident shows it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::report::{Histogram, Report};

/// The time between two points.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// The width of the charts: five minutes.
const POINTS_COUNT: usize = 300;

#[derive(Debug, Default)]
pub(crate) struct Series {
    points: VecDeque<Point>,
    last: Option<(Arc<Report>, Instant)>,
}

/// One interval.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Point {
    /// Its end, in Unix milliseconds.
    at_ms: i64,
    commands_per_second: f32,
    writes_per_second: f32,
    /// The mean time of a batch in each stage; `None` if the log was not written.
    stages: Option<Stages>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
struct Stages {
    execute_ms: f32,
    fsync_ms: f32,
    replicate_ms: f32,
}

impl Series {
    /// Adds the interval that ends with `report`, unless that report has been added already.
    pub(crate) fn add(&mut self, report: Arc<Report>, published: Instant, at_ms: i64) {
        if let Some((before, published_before)) = &self.last {
            let seconds = published.duration_since(*published_before).as_secs_f32();
            if seconds == 0.0 {
                return;
            }
            // CONFIG RESETSTAT lowers the counters.
            let rate =
                |now: u64, before: u64| now.checked_sub(before).unwrap_or(now) as f32 / seconds;
            let (now, then) = (&report.clients, &before.clients);
            if self.points.len() == POINTS_COUNT {
                self.points.pop_front();
            }
            self.points.push_back(Point {
                at_ms,
                commands_per_second: rate(now.commands_count, then.commands_count),
                writes_per_second: rate(now.writes_count, then.writes_count),
                stages: stages(&report, before),
            });
        }
        self.last = Some((report, published));
    }

    pub(crate) fn points(&self) -> Vec<Point> {
        self.points.iter().copied().collect()
    }
}

/// The leader syncs its log while the followers sync theirs. Replication is therefore charged only
/// the part of a commit that the leader's fsync does not cover. A follower has only the fsync.
fn stages(now: &Report, before: &Report) -> Option<Stages> {
    let (now, before) = (&now.writes, &before.writes);
    let fsync_ms = mean_ms(&now.fsync, &before.fsync)?;
    let commit_ms = mean_ms(&now.commit, &before.commit).unwrap_or(fsync_ms);
    Some(Stages {
        execute_ms: mean_ms(&now.execute, &before.execute).unwrap_or(0.0),
        fsync_ms: fsync_ms.min(commit_ms),
        replicate_ms: (commit_ms - fsync_ms).max(0.0),
    })
}

fn mean_ms(now: &Histogram, before: &Histogram) -> Option<f32> {
    let count = now.count().saturating_sub(before.count());
    (count > 0).then(|| ((now.seconds - before.seconds) * 1000.0 / count as f64) as f32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A report after `batches` batches of ten writes, with 1 s to execute, 2 s to sync and 5 s to commit.
    fn report(batches: u64) -> Arc<Report> {
        let histogram = |seconds: u64| Histogram {
            buckets: vec![(f64::INFINITY, batches)],
            seconds: (seconds * batches) as f64,
        };
        let mut report = Report::default();
        report.clients.commands_count = batches * 30;
        report.clients.writes_count = batches * 10;
        report.writes.execute = histogram(1);
        report.writes.fsync = histogram(2);
        report.writes.commit = histogram(5);
        Arc::new(report)
    }

    #[test]
    fn a_point_holds_the_rates_and_means_between_two_reports() {
        let (mut series, start) = (Series::default(), Instant::now());
        series.add(report(1), start, 0);
        series.add(report(5), start + 2 * INTERVAL, 2000);
        series.add(report(5), start + 2 * INTERVAL, 3000);
        series.add(report(5), start + 4 * INTERVAL, 4000);
        let stages = Stages {
            execute_ms: 1000.0,
            fsync_ms: 2000.0,
            replicate_ms: 3000.0,
        };
        let point = |at_ms, commands_per_second, writes_per_second, stages| Point {
            at_ms,
            commands_per_second,
            writes_per_second,
            stages,
        };
        let busy = point(2000, 60.0, 20.0, Some(stages));
        assert_eq!(series.points(), [busy, point(4000, 0.0, 0.0, None)]);
    }

    #[test]
    fn only_the_newest_points_are_kept() {
        let (mut series, start) = (Series::default(), Instant::now());
        for second in 0..1000 {
            series.add(report(1), start + second * INTERVAL, second.into());
        }
        let times: Vec<_> = series.points().iter().map(|point| point.at_ms).collect();
        assert_eq!(times, (700..1000).collect::<Vec<_>>());
    }
}

//! Translates between wall time, which users give and read, and the log's time.
//!
//! The two differ after a step of the leader's wall clock. Clock records in the newest base and the
//! log after it describe the steps. A step also means that the clock was wrong before or after it,
//! so a wall time can have several interpretations (`Reading`). It is ambiguous if they select
//! different states.

mod scan;

use std::sync::OnceLock;

use holdfast_engine::clock::{ClockRecord, ClockRecords};

use self::scan::{Candidate, candidate_at, read_records};
use super::Timeline;
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;

/// Clock steps that total at most this much do not make earlier times ambiguous.
const NEGLIGIBLE_STEP_MS: u64 = 1000;

/// Where a timeline keeps its [`WallClock`] once that has been read.
pub(crate) type Cache = OnceLock<WallClock>;

/// The leaders' wall clock throughout a timeline.
#[derive(Clone, Debug)]
pub(crate) struct WallClock(ClockRecords);

/// One interpretation of a wall time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reading {
    /// The clock showed it.
    Shown,
    /// The clock was wrong, and is right since its last step.
    Corrected,
    /// The clock jumped over it, as when a machine is suspended.
    Skipped,
    /// The clock was right, and its step was wrong.
    Continued,
}

impl WallClock {
    /// The wall clock of a timeline. The first call reads the log after the newest base.
    pub(crate) fn of<'t>(
        timeline: &'t dyn Timeline,
        interrupt: &Interrupt,
    ) -> Result<&'t Self, DoctorError> {
        let cache = timeline.wall_clock_cache();
        if let Some(clock) = cache.get() {
            return Ok(clock);
        }
        let records = read_records(timeline, interrupt)?;
        Ok(cache.get_or_init(|| Self(records)))
    }

    /// What the leader's wall clock showed at a log time.
    pub(crate) fn wall_ms(&self, log_ms: i64) -> i64 {
        self.0.wall_ms_at(log_ms)
    }

    /// An expiry time of the log, in wall time. One that has passed stays in the past, even if the
    /// clock was set back since.
    pub(crate) fn deadline(&self, stored_ms: i64) -> i64 {
        let last = self.0.last();
        match stored_ms < last.log_ms {
            true => self
                .wall_ms(stored_ms)
                .min(last.wall_ms)
                .max(stored_ms.min(1)),
            false => last.shown_deadline(stored_ms),
        }
    }

    /// The log time at a wall time that is later than the timeline.
    pub(crate) fn later_log_ms(&self, wall_ms: i64) -> i64 {
        self.0.last().log_ms_at(wall_ms)
    }

    /// The first log time that may be at or after a wall time.
    pub(crate) fn first_log_ms(&self, wall_ms: i64) -> i64 {
        let before = self.readings(wall_ms.saturating_sub(1));
        let first = before.iter().map(|it| it.1.saturating_add(1)).min();
        first.unwrap_or(wall_ms)
    }

    /// The last log time that may be at or before a wall time.
    pub(crate) fn last_log_ms(&self, wall_ms: i64) -> i64 {
        let last = self.readings(wall_ms).iter().map(|it| it.1).max();
        last.unwrap_or(wall_ms)
    }

    /// Explains why a wall time has several readings, or `None` if it has only one.
    pub(crate) fn doubt(&self, wall_ms: i64) -> Option<String> {
        self.readings(wall_ms).get(1)?;
        let records = self.0.as_slice().iter();
        let record = records
            .filter(|record| wall_ms < doubtful_until(record))
            .max_by_key(|record| record.step_ms.abs())?;
        let [time, from, to] = [wall_ms, stepped_from(record), record.wall_ms].map(utc_text);
        Some(format!(
            "{time} is ambiguous, because the leader's clock stepped from {from} to {to}"
        ))
    }

    /// The log times that a wall time may stand for. There is at least one.
    fn readings(&self, wall_ms: i64) -> Vec<(Reading, i64)> {
        let periods = self.periods();
        let by_clock_of = |it: &Period| log_ms_at(&periods, wall_ms.saturating_add(it.shift_ms));
        let has_begun = |period: &&Period| period.first_wall_ms <= wall_ms;
        let shown = periods.iter().filter(has_begun);
        let shown = shown.filter(|it| it.next.is_none_or(|next| wall_ms < stepped_from(&next)));
        let mut readings: Vec<_> = shown.map(|it| (Reading::Shown, by_clock_of(it))).collect();
        let was_shown = !readings.is_empty();
        let corrected_ms = log_ms_at(&periods, wall_ms);
        let differs = |it: &(_, i64)| it.1.abs_diff(corrected_ms) > NEGLIGIBLE_STEP_MS;
        if readings.iter().all(differs) {
            readings.push((Reading::Corrected, corrected_ms));
        }
        for period in &periods {
            let is_near = |it: &_| (stepped_from(it)..doubtful_until(it)).contains(&wall_ms);
            let Some(next) = period.next.filter(is_near) else {
                continue;
            };
            if !was_shown {
                readings.push((Reading::Skipped, next.log_ms - 1));
            }
            if !was_shown || next.step_ms < 0 {
                readings.push((Reading::Continued, by_clock_of(period)));
            }
        }
        readings
    }

    fn periods(&self) -> Vec<Period> {
        let (mut periods, mut next, mut shift_ms) = (Vec::new(), None, 0_i64);
        let records = self.0.as_slice().iter().rev().copied();
        for record in records.map(Some).chain([None]) {
            periods.push(Period {
                record: record.unwrap_or_default(),
                first_wall_ms: record.map_or(i64::MIN, |it| it.wall_ms),
                next,
                shift_ms,
            });
            shift_ms = shift_ms.saturating_add(record.map_or(0, |it| it.step_ms));
            next = record;
        }
        periods.reverse();
        periods
    }
}

/// The log time of the state at a wall time.
///
/// # Errors
/// The time is ambiguous, or the timeline cannot be read.
pub(crate) fn log_time(
    timeline: &dyn Timeline,
    wall_ms: i64,
    interrupt: &Interrupt,
) -> Result<i64, DoctorError> {
    let clock = WallClock::of(timeline, interrupt)?;
    let Some(doubt) = clock.doubt(wall_ms) else {
        return Ok(clock.last_log_ms(wall_ms));
    };
    let mut found: Vec<(Candidate, Reading, i64)> = Vec::new();
    let mut pruned_ms = None;
    for (reading, log_ms) in clock.readings(wall_ms) {
        match candidate_at(timeline, log_ms, interrupt)? {
            Candidate::BeforeCreation => {}
            // Otherwise a clock that was once a year ahead would cause refusals for a year.
            Candidate::Pruned if reading != Reading::Corrected => {
                pruned_ms = pruned_ms.or(Some(log_ms));
            }
            known if found.iter().any(|it| it.0 == known) => {}
            candidate => found.push((candidate, reading, log_ms)),
        }
    }
    match found[..] {
        [] => Ok(clock.last_log_ms(wall_ms)),
        // Either is refused, and the refusal should name the time that was given.
        [(Candidate::Pruned, _, log_ms)] => Ok(pruned_ms.unwrap_or(log_ms)),
        [(_, _, log_ms)] => Ok(log_ms),
        _ => {
            let choices: Vec<_> = found.iter().map(|it| describe(it.0, it.1)).collect();
            Err(DoctorError::NothingDone {
                path: timeline.location().to_path_buf(),
                what: format!(
                    "{doubt}; it may mean {}; compare them with `history`, and use --to-index",
                    choices.join(", or ")
                ),
            })
        }
    }
}

fn describe(candidate: Candidate, reading: Reading) -> String {
    let condition = match reading {
        Reading::Shown => "when the clock showed that time",
        Reading::Corrected => "if the clock was wrong before the step",
        Reading::Skipped => "if the machine was suspended",
        Reading::Continued => "if the clock was wrong after the step",
    };
    match candidate {
        Candidate::Index(index) => format!("index {index} ({condition})"),
        _ => format!("a state that this history lacks ({condition})"),
    }
}

/// The interval between two clock records.
struct Period {
    record: ClockRecord,
    first_wall_ms: i64,
    next: Option<ClockRecord>,
    /// The sum of all later steps. Adding it converts a time in this period to the latest clock
    /// setting.
    shift_ms: i64,
}

/// What the clock showed just before its step.
const fn stepped_from(record: &ClockRecord) -> i64 {
    record.wall_ms - record.step_ms
}

/// The wall time from which the clock is trusted after a step.
const fn doubtful_until(record: &ClockRecord) -> i64 {
    stepped_from(record) + record.step_ms.abs()
}

/// The last log time at or before `time_ms`, which is given in the latest clock setting.
fn log_ms_at(periods: &[Period], time_ms: i64) -> i64 {
    let own_ms = |period: &Period| time_ms.saturating_sub(period.shift_ms);
    let period = periods.iter().rfind(|it| it.first_wall_ms <= own_ms(it));
    let period = period.expect("the first period has no beginning");
    let (record, wall_ms) = (period.record, own_ms(period));
    // A binary search inverts the rounding too, so a printed time selects its own change.
    let offset_ms = (record.wall_ms - record.log_ms).abs();
    let mut low = wall_ms.saturating_sub(offset_ms);
    let mut high = wall_ms.saturating_add(offset_ms);
    while low < high {
        let middle = high - (high - low) / 2;
        match record.wall_ms_at(middle) <= wall_ms {
            true => low = middle,
            false => high = middle - 1,
        }
    }
    period.next.map_or(low, |next| low.min(next.log_ms - 1))
}

#[cfg(test)]
mod tests {
    use super::Reading::{Continued, Corrected, Shown, Skipped};
    use super::*;

    const FORWARD: &str = "1000000:1100000:100000";
    const BACKWARD: &str = "1000000:900000:-100000";

    fn clock(records: &str) -> WallClock {
        WallClock(ClockRecords::parse(records.as_bytes()).unwrap())
    }

    #[test]
    fn a_time_has_one_reading_for_each_clock_that_may_have_been_right() {
        let restarted = format!("{FORWARD} 1300000:1300000:0");
        let undone = format!("{FORWARD} 1021000:1020000:-100000");
        let cases: [(_, _, &[_]); 11] = [
            (FORWARD, 500, &[(Shown, 500), (Corrected, 400)]),
            (
                FORWARD,
                1020,
                &[(Corrected, 920), (Skipped, 999), (Continued, 1021)],
            ),
            (FORWARD, 1200, &[(Shown, 1105)]),
            (FORWARD, 5000, &[(Shown, 5000)]),
            (BACKWARD, 920, &[(Shown, 920), (Shown, 1019)]),
            (BACKWARD, 1000, &[(Shown, 1095), (Continued, 1000)]),
            (BACKWARD, 1100, &[(Shown, 1190)]),
            (&restarted, 1200, &[(Shown, 1105)]),
            (&restarted, 1400, &[(Shown, 1400)]),
            (&undone, 500, &[(Shown, 500)]),
            ("1000000:1000200:200", 500, &[(Shown, 500)]),
        ];
        for (records, seconds, want) in cases {
            let clock = clock(records);
            let readings = clock.readings(seconds * 1000);
            let found: Vec<_> = readings.iter().map(|it| (it.0, it.1 / 1000)).collect();
            assert_eq!(found, want, "{records} at {seconds}");
            assert_eq!(clock.doubt(seconds * 1000).is_some(), want.len() > 1);
        }
    }

    #[test]
    fn an_expiry_time_from_before_a_step_back_stays_in_the_past() {
        let found = [800, 950, 1095].map(|seconds| clock(BACKWARD).deadline(seconds * 1000) / 1000);
        assert_eq!(found, [800, 900, 1000]);
    }

    #[test]
    fn a_printed_time_selects_its_own_change_and_no_later_one() {
        for clock in [FORWARD, BACKWARD].map(clock) {
            for log_ms in (1_200_000..3_500_000).step_by(997) {
                let wall_ms = clock.wall_ms(log_ms);
                let (first, last) = (clock.first_log_ms(wall_ms), clock.last_log_ms(wall_ms));
                assert!((first..=last).contains(&log_ms), "{log_ms}");
                assert_eq!([first, last].map(|it| clock.wall_ms(it)), [wall_ms; 2]);
            }
        }
    }
}

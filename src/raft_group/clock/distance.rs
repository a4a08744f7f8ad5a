//! The distance between this node's wall clock and the log's time, as kept across restarts.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use holdfast_engine::clock::ClockRecord;
use tracing::warn;

use crate::platform::thread;
use crate::storage::clock_file;

/// The saved distance may be this far off.
pub(super) const TOLERANCE_MS: u64 = 100;
/// A wall clock that is further behind than this is likely to be corrected.
const WRONG_MS: i64 = 1000;
/// The pause after a failed write.
const RETRY_MS: i64 = 5000;

/// The file `clock`. A helper thread writes it.
#[derive(Debug, Default)]
pub(super) struct SavedDistance {
    /// `None` if nothing is saved.
    dir: Option<PathBuf>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    on_disk: ClockRecord,
    is_writing: bool,
    /// The log's time at the last write, if that failed.
    failed_at_ms: Option<i64>,
}

impl SavedDistance {
    pub(super) fn open(dir: &Path) -> Self {
        let on_disk = clock_file::read(dir).unwrap_or_else(|error| {
            warn!(%error, "cannot read the file `clock`; this node takes its system clock to show the log's time");
            ClockRecord::default()
        });
        let state = State {
            on_disk,
            ..State::default()
        };
        Self {
            dir: Some(dir.to_owned()),
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// The log's time by a reading of the wall clock.
    pub(super) fn log_ms_at(&self, wall_ms: i64) -> i64 {
        log_ms_at(lock(&self.state).on_disk, wall_ms)
    }

    /// Saves a reading of both clocks, unless the file predicts it within its error.
    pub(super) fn save_if_due(&self, reading: ClockRecord, error_ms: u64) {
        let Some(dir) = &self.dir else {
            return;
        };
        let mut state = lock(&self.state);
        let off_ms = log_ms_at(state.on_disk, reading.wall_ms).abs_diff(reading.log_ms);
        let is_pausing = |at_ms| reading.log_ms < at_ms + RETRY_MS;
        if off_ms <= TOLERANCE_MS.saturating_add(error_ms)
            || state.is_writing
            || state.failed_at_ms.is_some_and(is_pausing)
        {
            return;
        }
        state.is_writing = true;
        drop(state);
        let (dir, shared) = (dir.clone(), Arc::clone(&self.state));
        let write = move || {
            let written = clock_file::write(&dir, reading);
            lock(&shared).end_write(reading, written);
        };
        if let Err(error) = thread::spawn("clock", write) {
            lock(&self.state).end_write(reading, Err(error));
        }
    }
}

impl State {
    fn end_write(&mut self, reading: ClockRecord, written: std::io::Result<()>) {
        self.is_writing = false;
        let Err(error) = written else {
            (self.on_disk, self.failed_at_ms) = (reading, None);
            return;
        };
        if self.failed_at_ms.replace(reading.log_ms).is_none() {
            warn!(%error, "cannot write the file `clock`; after a restart of all nodes, keys may expire early");
        }
    }
}

fn log_ms_at(saved: ClockRecord, wall_ms: i64) -> i64 {
    let distance_ms = saved.wall_ms - saved.log_ms;
    // A clock that was behind and has caught up may have been corrected while the node was down.
    // To take that for downtime would expire keys early.
    match distance_ms < -WRONG_MS && wall_ms >= saved.log_ms {
        true => wall_ms,
        false => wall_ms - distance_ms,
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn downtime_counts_unless_it_may_be_the_correction_of_a_slow_clock() {
        for (saved, wall_ms, want) in [
            ("0:0:0", 500_000, 500_000),
            ("100000:190000:0", 195_000, 105_000),
            ("100000:10000:0", 15_000, 105_000),
            ("100000:10000:0", 105_000, 105_000),
            ("100000:99500:0", 104_500, 105_000),
        ] {
            let saved = ClockRecord::parse(saved.as_bytes()).unwrap();
            assert_eq!(log_ms_at(saved, wall_ms), want, "{saved} at {wall_ms}");
        }
    }
}

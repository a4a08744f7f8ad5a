//! What the deterministic simulation replaces on the command thread: the wall clock, randomness and
//! helper threads. Without the `simulation` feature, [`is_running`] is a constant.

#[cfg(feature = "simulation")]
pub(crate) use holdfast_raft::simulation::{is_running, random_u64};

/// What each key counts against `maxmemory`, because all simulated nodes share one allocator.
pub(crate) const KEY_BYTES: usize = 1 << 20;

/// Whether a simulation runs on this thread.
#[cfg(not(feature = "simulation"))]
pub(crate) const fn is_running() -> bool {
    false
}

/// The wall clock of one simulated node. It advances with the node's monotonic clock.
#[cfg(feature = "simulation")]
#[derive(Clone, Copy, Debug)]
pub(crate) struct WallClock {
    anchor: std::time::Instant,
    anchor_us: i64,
}

#[cfg(feature = "simulation")]
thread_local! {
    /// The wall clock of the node that runs now.
    static WALL_CLOCK: std::cell::Cell<Option<WallClock>> = const { std::cell::Cell::new(None) };
}

#[cfg(feature = "simulation")]
impl WallClock {
    /// A clock that shows `now_ms` at the current time of the current runtime.
    pub(crate) fn starting_at(now_ms: i64) -> Self {
        Self {
            anchor: super::clock::now(),
            anchor_us: now_ms * 1000,
        }
    }

    pub(crate) const fn step(&mut self, ms: i64) {
        self.anchor_us += ms * 1000;
    }

    /// Makes this the thread's wall clock.
    pub(crate) fn select(self) {
        WALL_CLOCK.set(Some(self));
    }

    /// The time of the selected clock, if a simulation runs on this thread.
    pub(super) fn now_us() -> Option<i64> {
        Some(Self::running_us()? + WALL_CLOCK.get()?.anchor_us)
    }

    /// The time since the selected clock started, if a simulation runs on this thread.
    pub(super) fn running_us() -> Option<i64> {
        let clock = WALL_CLOCK.get().filter(|_| is_running())?;
        i64::try_from(super::clock::elapsed(clock.anchor).as_micros()).ok()
    }
}

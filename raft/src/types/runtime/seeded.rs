//! The per-thread simulation switch and its seeded random number generator.

use std::cell::{Cell, RefCell};

use holdfast_wal::{Seal, Stepper};
use rand::TryRng;

thread_local! {
    /// The state of the generator, while a simulation runs on this thread.
    static STATE: Cell<Option<u64>> = const { Cell::new(None) };
    /// The highest format level at which a cluster is bootstrapped.
    pub(crate) static FOUNDING_LEVEL: Cell<u32> = const { Cell::new(u32::MAX) };
    /// The log of the node that is starting.
    pub(crate) static STARTING_LOG: RefCell<Option<Stepper>> = const { RefCell::new(None) };
}

/// Does the work of the log's threads, for a start that is about to block on them.
pub(crate) fn sync_starting_log() {
    STARTING_LOG.with_borrow_mut(|log| {
        while let Some(log) = log.as_mut().filter(|it| it.has_work(Seal::NotYet)) {
            log.keep();
            log.write();
            log.sync();
        }
    });
}

/// Starts a simulation on this thread with the given seed. `None` ends it.
pub fn seed(seed: Option<u64>) {
    STATE.set(seed);
}

/// Whether a simulation runs on this thread.
#[must_use]
pub fn is_running() -> bool {
    STATE.get().is_some()
}

/// openraft's random number generator: seeded in a simulation, from the OS otherwise.
#[derive(Clone, Copy, Debug, Default)]
pub struct Chance;

impl TryRng for Chance {
    type Error = !;

    fn try_next_u32(&mut self) -> Result<u32, !> {
        self.try_next_u64().map(|number| (number >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, !> {
        let Some(state) = STATE.get() else {
            return Ok(rand::random());
        };
        // A step of splitmix64, published by Steele, Lea and Flood.
        let state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        STATE.set(Some(state));
        let mut mixed = state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        Ok(mixed ^ (mixed >> 31))
    }

    fn try_fill_bytes(&mut self, into: &mut [u8]) -> Result<(), !> {
        for chunk in into.chunks_mut(8) {
            let bytes = self.try_next_u64()?.to_le_bytes();
            chunk.copy_from_slice(bytes.get(..chunk.len()).unwrap_or_default());
        }
        Ok(())
    }
}

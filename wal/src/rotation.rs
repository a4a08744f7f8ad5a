//! Makes the log leave a damaged segment, so that a purge can retire it. The writer fills it as for a scrub.

use std::sync::Arc;

use crate::state::Shared;

/// A request to leave a segment, from [`Wal::leave_segment`](crate::Wal::leave_segment). Dropping it ends the request.
pub struct Rotation(Arc<Shared>);

impl Rotation {
    pub(crate) fn start(shared: Arc<Shared>, sequence: u64) -> Self {
        shared.set_rotate_before(sequence.saturating_add(1));
        Self(shared)
    }

    /// Whether a later segment has a durable frame. Does no I/O.
    pub fn is_done(&self) -> bool {
        !self.0.lock().is_rotating()
    }
}

impl Drop for Rotation {
    fn drop(&mut self) {
        self.0.set_rotate_before(0);
    }
}

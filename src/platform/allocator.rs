//! The allocator of `holdfast-memory`, and how a node returns its free pages to the system.

use std::time::Duration;

pub use holdfast_memory::Counting;
pub(crate) use holdfast_memory::{
    Exemption, Footprint, Resident, collect, counted_bytes, exempt, page_of, purge,
    set_purge_at_once, thread_bytes, with_exemption,
};
pub(crate) use holdfast_memory::{peak_bytes, used_bytes};
use holdfast_resp::Reply;

/// Shorter than mimalloc's `purge_delay`, so that other threads never find pages due for purging.
const PURGE_INTERVAL: Duration = Duration::from_millis(700);
/// A smaller change of the allocated bytes does not count for [`Trimmer`].
const SETTLED_BYTES_MAX: usize = 256 << 10;

/// Starts a thread that returns free pages to the operating system. Without it, mimalloc purges on
/// whichever thread calls it a second after the pages were freed. That is usually the command
/// thread, which stalls for 6 to 10 ms after a DEL of a million fields.
///
/// # Errors
/// The thread cannot be started.
pub fn start_purging() -> std::io::Result<()> {
    let run = || {
        loop {
            std::thread::sleep(PURGE_INTERVAL);
            purge();
        }
    };
    let thread = std::thread::Builder::new().name("purger".to_owned());
    thread.spawn(run)?;
    holdfast_memory::leave_pages_to_purge();
    Ok(())
}

/// Makes a thread give up its free pages once memory use has settled. mimalloc otherwise keeps them
/// until that thread allocates again, along with the blocks that other threads have freed.
#[derive(Debug, Default)]
pub(crate) struct Trimmer {
    used_bytes: usize,
    is_due: bool,
}

impl Trimmer {
    /// Called periodically by the thread. The purge thread returns the pages to the system.
    pub(crate) fn tick(&mut self) {
        let used = used_bytes();
        if used.abs_diff(self.used_bytes) >= SETTLED_BYTES_MAX {
            (self.used_bytes, self.is_due) = (used, true);
        } else if std::mem::take(&mut self.is_due) {
            collect();
        }
    }
}

/// [`thread_bytes`] without a reply buffer, which has its own limit.
pub(crate) fn thread_bytes_besides(reply: &Reply) -> isize {
    thread_bytes().wrapping_sub_unsigned(reply.allocated_bytes())
}

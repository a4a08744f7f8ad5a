//! Helper threads for work that would stall the command thread.

use std::io;

use super::simulation;

/// Runs `work` on a thread of its own. It must end without help from the caller, because a
/// simulation runs it at once on the calling thread.
///
/// # Errors
/// The thread cannot be started.
pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    if simulation::is_running() {
        work();
        return Ok(());
    }
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(work).map(drop)
}

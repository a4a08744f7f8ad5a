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

/// Like [`spawn`], and waits for the result.
///
/// # Errors
/// The thread cannot be started.
pub(crate) async fn run<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = tokio::sync::oneshot::channel();
    // Nobody receives the result once the process is exiting.
    spawn(name, move || drop(sender.send(work())))?;
    #[cfg(feature = "simulation")]
    if simulation::is_running() {
        // Events and faults must be able to come in between.
        let took_ms = 1 << (simulation::random_u64() % 8);
        tokio::time::sleep(std::time::Duration::from_millis(took_ms)).await;
    }
    result.await.map_err(io::Error::other)
}

/// Like [`run`], for short and frequent work. It uses the runtime's threads.
pub(crate) async fn run_on_pool<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let result = match simulation::is_running() {
        true => run("pool", work).await.ok(),
        false => tokio::task::spawn_blocking(work).await.ok(),
    };
    match result {
        Some(result) => result,
        // The runtime is shutting down.
        None => std::future::pending().await,
    }
}

/// Like tokio's function of this name. A simulation waits for `work` at once, so it must end without help there.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    if simulation::is_running() {
        // Tokio allows no blocking call on this thread.
        let result = std::thread::spawn(work).join();
        let result = result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        return tokio::spawn(std::future::ready(result));
    }
    tokio::task::spawn_blocking(work)
}

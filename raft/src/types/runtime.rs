//! The async runtime for openraft: tokio, with different short sleeps and [`watch`] channels.
//!
//! openraft's task that forwards log completions sleeps for one microsecond when two arrive close
//! together. tokio's timer has a resolution of one millisecond, so under load that would delay a
//! few percent of the replies by a millisecond. Here such a short sleep yields to the scheduler
//! instead. Other runnable tasks go first, which gives the batching that the sleep is meant for.

#[cfg(feature = "simulation")]
pub(crate) mod seeded;
mod watch;

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use openraft::Instant as _;
use openraft::rt::AsyncRuntime;

#[allow(
    deprecated,
    reason = "the replacement path is a crate of its own with the same type"
)]
type Tokio = openraft::impls::TokioRuntime;

/// Shorter sleeps yield instead. Longer ones use the timer: woken early by a yield, a task that
/// waits for a deadline would spin.
const YIELD_MAX: Duration = Duration::from_micros(10);

/// tokio, without rounding short sleeps up to a millisecond.
#[derive(Debug)]
pub(crate) struct RaftRuntime {
    tokio: Tokio,
}

/// A timer sleep, or one yield to the scheduler.
pub(crate) enum Sleep {
    /// Not polled yet.
    Yield,
    /// Polled once.
    Yielded,
    /// Long enough for the timer.
    Timer(Pin<Box<tokio::time::Sleep>>),
}

/// Simulated time does not advance during a yield, so there only a zero sleep may yield.
fn is_yield(duration: Duration) -> bool {
    #[cfg(feature = "simulation")]
    if seeded::is_running() {
        return duration.is_zero();
    }
    duration < YIELD_MAX
}

impl Sleep {
    fn new(duration: Duration, timer: impl FnOnce() -> tokio::time::Sleep) -> Self {
        if is_yield(duration) {
            Self::Yield
        } else {
            Self::Timer(Box::pin(timer()))
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match &mut *self {
            Self::Yield => {
                *self = Self::Yielded;
                context.waker().wake_by_ref();
                Poll::Pending
            }
            Self::Yielded => Poll::Ready(()),
            Self::Timer(sleep) => sleep.as_mut().poll(context),
        }
    }
}

impl AsyncRuntime for RaftRuntime {
    type JoinError = <Tokio as AsyncRuntime>::JoinError;
    type JoinHandle<T: openraft::OptionalSend + 'static> = <Tokio as AsyncRuntime>::JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = <Tokio as AsyncRuntime>::Instant;
    type TimeoutError = <Tokio as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + openraft::OptionalSend> =
        <Tokio as AsyncRuntime>::Timeout<R, T>;
    #[cfg(not(feature = "simulation"))]
    type ThreadLocalRng = <Tokio as AsyncRuntime>::ThreadLocalRng;
    #[cfg(feature = "simulation")]
    type ThreadLocalRng = seeded::Chance;
    type Mpsc = <Tokio as AsyncRuntime>::Mpsc;
    type Watch = watch::OrderedWatch;
    type Oneshot = <Tokio as AsyncRuntime>::Oneshot;
    type Mutex<T: openraft::OptionalSend + 'static> = <Tokio as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + openraft::OptionalSend + 'static,
        T::Output: openraft::OptionalSend + 'static,
    {
        Tokio::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Sleep::new(duration, || Tokio::sleep(duration))
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        let now = Self::Instant::now();
        let duration = if deadline > now {
            deadline - now
        } else {
            Duration::ZERO
        };
        Sleep::new(duration, || Tokio::sleep_until(deadline))
    }

    fn timeout<R, F: Future<Output = R> + openraft::OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + openraft::OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        Tokio::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        #[cfg(feature = "simulation")]
        return seeded::Chance;
        #[cfg(not(feature = "simulation"))]
        Tokio::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self {
            tokio: Tokio::new(threads),
        }
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.tokio.block_on(future)
    }
}

/// Fills `bytes` from the operating system's random source.
pub(crate) fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    #[cfg(feature = "simulation")]
    if seeded::is_running() {
        rand::Rng::fill_bytes(&mut seeded::Chance, bytes);
        return Ok(());
    }
    getrandom::fill(bytes).map_err(io::Error::other)
}

/// Runs blocking work, such as disk I/O, off the raft thread.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    #[cfg(feature = "simulation")]
    if seeded::is_running() {
        // Another thread's timing would not be reproducible.
        return work();
    }
    tokio::task::spawn_blocking(work)
        .await
        .map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The paused clock advances only for a timer.
    #[tokio::test(start_paused = true)]
    async fn a_pause_of_a_microsecond_does_not_wait_for_the_timer() {
        let before = tokio::time::Instant::now();
        for _ in 0..100 {
            RaftRuntime::sleep(Duration::from_micros(1)).await;
        }
        assert_eq!(before.elapsed(), Duration::ZERO);
    }
}

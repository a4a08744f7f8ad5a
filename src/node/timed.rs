//! Times background work, which delays clients just as commands do. Each poll of a task counts
//! towards `longest_turn_usec`, and a long one shows in LATENCY under the task's name. Time that a
//! part of it has reported under a name of its own is left out.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

use crate::node::core::{Core, Shared};
use crate::platform::clock;

/// Spawns a [`task`].
pub(crate) fn spawn<Task>(
    shared: &Shared,
    name: &'static str,
    make: impl FnOnce(Shared) -> Task,
) -> JoinHandle<()>
where
    Task: Future<Output = ()> + 'static,
{
    tokio::task::spawn_local(task(Rc::clone(shared), name, make(Rc::clone(shared))))
}

/// Runs `work`, and records the duration of each poll.
pub(crate) async fn task(shared: Shared, name: &'static str, work: impl Future<Output = ()>) {
    let mut work = pin!(work);
    poll_fn(|context| {
        let timer = Timer::start(&shared.borrow());
        let polled = work.as_mut().poll(context);
        timer.stop(&mut shared.borrow_mut(), name);
        polled
    })
    .await;
}

/// Runs a part of a task under a name of its own.
pub(crate) fn part<T>(core: &mut Core, name: &'static str, work: impl FnOnce(&mut Core) -> T) -> T {
    let timer = Timer::start(core);
    let result = work(core);
    timer.stop(core, name);
    result
}

struct Timer {
    began: Instant,
    reported_before: Duration,
}

impl Timer {
    fn start(core: &Core) -> Self {
        Self {
            began: clock::now(),
            reported_before: core.latency.background_time(),
        }
    }

    fn stop(self, core: &mut Core, name: &'static str) {
        let took = clock::elapsed(self.began);
        core.stats.record_task_time(took);
        let monitor = &mut core.latency;
        let of_parts = monitor
            .background_time()
            .saturating_sub(self.reported_before);
        monitor.note_background(
            name,
            took.saturating_sub(of_parts),
            core.config.latency_threshold_ms,
        );
    }
}

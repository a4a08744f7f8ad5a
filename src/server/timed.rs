//! Times background tasks. They delay clients just as commands do, so each poll counts towards
//! `longest_turn_usec`.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;

use tokio::task::JoinHandle;

use crate::node::core::Shared;
use crate::platform::clock;

/// Spawns the task that `make` returns, and records the duration of each poll.
pub(super) fn spawn<Task>(shared: &Shared, make: impl FnOnce(Shared) -> Task) -> JoinHandle<()>
where
    Task: Future<Output = ()> + 'static,
{
    let task = make(Rc::clone(shared));
    let shared = Rc::clone(shared);
    tokio::task::spawn_local(async move {
        let mut task = pin!(task);
        poll_fn(|context| {
            let began = clock::now();
            let polled = task.as_mut().poll(context);
            shared
                .borrow_mut()
                .process
                .stats_mut()
                .record_task_time(clock::elapsed(began));
            polled
        })
        .await;
    })
}

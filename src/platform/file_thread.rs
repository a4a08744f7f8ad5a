//! The thread that does the command thread's file I/O. Any call on a file may hang with its disk,
//! and a leader must still be able to hand over. Jobs run in the order of their submission.
//!
//! Work that takes long on a healthy disk, such as a snapshot, has a thread of its own.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::oneshot;
use tracing::warn;

use super::anchor::Anchor;
use super::simulation;

/// With this many jobs waiting, commands add no more. Each task of the node has only a few.
const JOBS_MAX: usize = 1024;
/// How often an idle thread checks the path of the data directory.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

type Job = Box<dyn FnOnce() + Send>;

/// The queue of the thread, which ends with the last clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileThread {
    /// Without a thread, each job runs at once.
    jobs: Option<Sender<Job>>,
    jobs_count: Arc<AtomicUsize>,
    anchor: Arc<OnceLock<Anchor>>,
}

impl FileThread {
    /// Starts the thread, except in a simulation.
    pub(crate) fn start() -> Self {
        let mut own = Self::default();
        if simulation::is_running() {
            return own;
        }
        let (sender, jobs) = mpsc::channel::<Job>();
        let (jobs_count, anchor) = (Arc::clone(&own.jobs_count), Arc::clone(&own.anchor));
        let run = move || {
            loop {
                let job = match jobs.recv_timeout(WATCH_INTERVAL) {
                    Err(RecvTimeoutError::Disconnected) => return,
                    received => received.ok(),
                };
                anchor.get().into_iter().for_each(Anchor::stop_if_replaced);
                if let Some(job) = job {
                    job();
                    jobs_count.fetch_sub(1, Ordering::Relaxed);
                }
            }
        };
        match std::thread::Builder::new().name("files".into()).spawn(run) {
            Ok(_) => own.jobs = Some(sender),
            Err(error) => {
                warn!(%error, "cannot start the file thread; commands will wait for the disk");
            }
        }
        own
    }

    /// Makes the thread check this directory before each job, and while it has none.
    pub(crate) fn watch(&self, anchor: Anchor) {
        self.anchor.get_or_init(|| anchor);
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.jobs.is_some()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.jobs_count.load(Ordering::Relaxed) >= JOBS_MAX
    }

    /// Queues a job that reports its own errors.
    pub(crate) fn spawn(&self, job: impl FnOnce() + Send + 'static) {
        let Some(jobs) = &self.jobs else {
            return job();
        };
        self.jobs_count.fetch_add(1, Ordering::Relaxed);
        let sent = jobs.send(Box::new(job));
        sent.expect("the thread runs as long as its queue exists");
    }

    /// Queues a job at once. It runs even if nobody awaits its result.
    pub(crate) fn run<T, Work>(&self, job: Work) -> impl Future<Output = T> + use<T, Work>
    where
        T: Send + 'static,
        Work: FnOnce() -> T + Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        self.spawn(move || drop(sender.send(job())));
        async { result.await.expect("the thread runs every job") }
    }

    /// Blocks until the jobs so far have run.
    pub(crate) fn flush(&self) {
        let (sender, done) = mpsc::channel::<()>();
        self.spawn(move || drop(sender));
        // The error is the signal.
        let _ = done.recv();
    }

    /// Takes over a value whose drop closes or deletes a file.
    pub(crate) fn own<T: Send + 'static>(&self, value: T) -> Owned<T> {
        Owned {
            value: Some(value),
            thread: self.clone(),
        }
    }
}

/// A value that is dropped on the file thread.
#[derive(Debug)]
pub(crate) struct Owned<T: Send + 'static> {
    value: Option<T>,
    thread: FileThread,
}

impl<T: Send + 'static> Owned<T> {
    pub(crate) fn into_inner(mut self) -> T {
        self.value.take().expect("only the end takes the value")
    }
}

impl<T: Send + 'static> Deref for Owned<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect("only the end takes the value")
    }
}

impl<T: Send + 'static> DerefMut for Owned<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.value.as_mut().expect("only the end takes the value")
    }
}

impl<T: Send + 'static> Drop for Owned<T> {
    fn drop(&mut self) {
        if let Some(value) = self.value.take() {
            self.thread.spawn(move || drop(value));
        }
    }
}

//! Wakes the tasks of another thread in batches.
//!
//! Calling a waker from a foreign thread costs a lock and often a system call. A thread therefore
//! collects such wakers in an [`Outbox`], and moves them to their owner's [`Inbox`] when its
//! event-loop iteration ends. The owner calls them when its next iteration begins. Only an owner
//! that is asleep gets a system call, and only from the first sender.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

/// One thread's side of the exchange of wakers.
#[derive(Debug, Default)]
pub(super) struct EventLoop {
    inbox: Arc<Inbox>,
    outboxes: Vec<Rc<Outbox>>,
    /// Swapped with the inbox's list, so that neither is allocated again.
    received: RefCell<Vec<Waker>>,
}

/// The wakers that other threads have sent to one thread: at most one for each connection.
#[derive(Debug, Default)]
pub(super) struct Inbox(Mutex<Mail>);

#[derive(Debug, Default)]
struct Mail {
    wakers: Vec<Waker>,
    /// Starts an iteration of the owner's event loop.
    event_loop: Option<Waker>,
    /// Set only while `wakers` is empty.
    is_asleep: bool,
}

/// The wakers for one other thread that this iteration has collected.
#[derive(Debug)]
pub(super) struct Outbox {
    to: Arc<Inbox>,
    wakers: RefCell<Vec<Waker>>,
}

impl EventLoop {
    pub(super) fn new(inbox: Arc<Inbox>, outboxes: Vec<Rc<Outbox>>) -> Self {
        Self {
            inbox,
            outboxes,
            received: RefCell::default(),
        }
    }

    /// Like [`LocalSet::block_on`], with the exchange around each iteration.
    pub(super) fn block_on<T>(
        &self,
        runtime: &Runtime,
        tasks: &LocalSet,
        future: impl Future<Output = T>,
    ) -> T {
        if self.outboxes.is_empty() {
            return tasks.block_on(runtime, future);
        }
        let mut future = pin!(future);
        // The task set polls this future before each round of its tasks.
        let mut iteration = pin!(tasks.run_until(poll_fn(|context| {
            self.receive();
            future.as_mut().poll(context)
        })));
        runtime.block_on(async {
            poll_fn(|context| {
                self.inbox.lock().event_loop = Some(context.waker().clone());
                std::task::Poll::Ready(())
            })
            .await;
            poll_fn(|context| {
                let polled = iteration.as_mut().poll(context);
                self.send();
                polled
            })
            .await
        })
    }

    /// Wakes the tasks in the inbox.
    pub(super) fn receive(&self) {
        let mut received = self.received.borrow_mut();
        std::mem::swap(&mut *received, &mut self.inbox.lock().wakers);
        received.drain(..).for_each(Waker::wake);
    }

    /// Empties the outboxes.
    fn send(&self) {
        for outbox in &self.outboxes {
            outbox.send();
        }
    }
}

impl Inbox {
    /// An inbox that knows when the runtime of `builder` sleeps.
    pub(super) fn for_runtime(builder: &mut Builder) -> Arc<Self> {
        let inbox = Arc::new(Self::default());
        let (parking, unparking) = (Arc::clone(&inbox), Arc::clone(&inbox));
        builder.on_thread_park(move || parking.prepare_to_sleep());
        builder.on_thread_unpark(move || unparking.lock().is_asleep = false);
        inbox
    }

    /// Cancels the sleep if wakers have arrived during the last iteration.
    fn prepare_to_sleep(&self) {
        let mut mail = self.lock();
        mail.is_asleep = mail.wakers.is_empty();
        if !mail.is_asleep
            && let Some(event_loop) = &mail.event_loop
        {
            event_loop.wake_by_ref();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Mail> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Outbox {
    pub(super) fn new(to: Arc<Inbox>) -> Rc<Self> {
        let wakers = RefCell::default();
        Rc::new(Self { to, wakers })
    }

    /// Takes the waker of a task that waits, if there is one.
    pub(super) fn wake(&self, waiting: &mut Option<Waker>) {
        if let Some(waker) = waiting.take() {
            self.wakers.borrow_mut().push(waker);
        }
    }

    fn send(&self) {
        let mut wakers = self.wakers.borrow_mut();
        if wakers.is_empty() {
            return;
        }
        let mut mail = self.to.lock();
        mail.wakers.append(&mut wakers);
        let was_asleep = std::mem::take(&mut mail.is_asleep);
        let sleeper = was_asleep.then(|| mail.event_loop.clone()).flatten();
        // The owner needs this lock as soon as it wakes.
        drop(mail);
        if let Some(sleeper) = sleeper {
            sleeper.wake();
        }
    }
}

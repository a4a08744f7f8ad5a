//! `io-threads`: threads that read, parse, encrypt and write for the command thread.
//!
//! A client's socket stays on one I/O thread for its whole life. Its session stays on the command
//! thread, where the same connection task serves it as without threads, over a [`Pipe`] in place of
//! the socket. An I/O thread decides nothing, and sees only replies that have been released.
//!
//! | module | job |
//! |---|---|
//! | `pipe` | the command thread's end of one connection |
//! | `socket_task` | the I/O thread's end |
//! | `exchange` | the buffers between the two |
//! | `wakeups` | wakes the tasks of another thread in batches |

mod exchange;
mod pipe;
mod socket_task;
mod wakeups;

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;

use holdfast_net::{SharedStream, Stream};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::LocalSet;

use exchange::Exchange;
pub(crate) use pipe::{Pipe, Received};
use socket_task::SocketTask;
use wakeups::{EventLoop, Inbox, Outbox};

/// The I/O threads, as the command thread sees them. The default has none.
#[derive(Debug, Default)]
pub(crate) struct IoThreads {
    threads: Vec<Rc<IoThread>>,
    event_loop: EventLoop,
}

/// One I/O thread.
#[derive(Debug)]
struct IoThread {
    /// The number in its name. The command thread is number 0.
    number: usize,
    runtime: Handle,
    /// Bounded by `maxclients`.
    requests: UnboundedSender<Request>,
    outbox: Rc<Outbox>,
    clients_count: Cell<usize>,
    counters: Arc<Counters>,
}

/// What the command thread asks of an I/O thread.
#[derive(Debug)]
enum Request {
    Serve(Arc<Exchange>),
    /// End all connections, and then drop the sender.
    Stop(mpsc::Sender<()>),
}

/// The socket calls of one thread that moved data.
#[derive(Debug, Default)]
#[repr(align(128))] // Each thread writes to cache lines of its own.
struct Counters {
    reads: AtomicU64,
    writes: AtomicU64,
}

/// The work of one thread, or of several together.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ThreadStats {
    pub(crate) clients_count: usize,
    pub(crate) reads_count: u64,
    pub(crate) writes_count: u64,
}

impl IoThreads {
    /// Starts `count` threads for the command thread whose runtime `command_runtime` will build.
    ///
    /// # Errors
    /// A thread or its runtime cannot be started.
    pub(crate) fn start(count: usize, command_runtime: &mut Builder) -> io::Result<Self> {
        if count == 0 {
            return Ok(Self::default());
        }
        let inbox = Inbox::for_runtime(command_runtime);
        let threads = (1..=count).map(|number| IoThread::start(number, &inbox).map(Rc::new));
        let threads = threads.collect::<io::Result<Vec<_>>>()?;
        let outboxes = threads.iter().map(|thread| Rc::clone(&thread.outbox));
        let event_loop = EventLoop::new(inbox, outboxes.collect());
        Ok(Self {
            threads,
            event_loop,
        })
    }

    /// Runs the command thread's event loop until `future` ends, and then stops the I/O threads.
    pub(crate) fn block_on<T>(
        &self,
        runtime: &Runtime,
        tasks: &LocalSet,
        future: impl Future<Output = T>,
    ) -> T {
        let output = self.event_loop.block_on(runtime, tasks, future);
        let (running, stopped) = mpsc::channel();
        for thread in &self.threads {
            drop(thread.requests.send(Request::Stop(running.clone())));
        }
        drop(running);
        // Nothing is sent: this returns when the last thread has dropped its sender.
        let _ = stopped.recv();
        output
    }

    /// Gives a new connection to the thread with the fewest clients. Returns the stream for its
    /// session, and a pipe unless there are no threads.
    ///
    /// # Errors
    /// The socket cannot be registered with that thread.
    pub(crate) fn attach(&self, stream: Stream) -> io::Result<(Stream, Option<Box<Pipe>>)> {
        let least_busy = self.threads.iter().min_by_key(|it| it.clients_count.get());
        let Some(thread) = least_busy.filter(|_| stream.has_socket()) else {
            return Ok((stream, None));
        };
        let _entered = thread.runtime.enter();
        let socket = SharedStream::new(stream.adopt()?);
        let exchange = Arc::new(Exchange::new(socket.clone()));
        let sent = thread.requests.send(Request::Serve(Arc::clone(&exchange)));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        let pipe = Pipe::new(exchange, Rc::clone(thread));
        Ok((Stream::Shared(socket), Some(Box::new(pipe))))
    }

    /// Schedules the connections whose input has arrived since this event-loop iteration began.
    pub(crate) fn receive_wakeups(&self) {
        if self.are_running() {
            self.event_loop.receive();
        }
    }

    /// Whether there is an I/O thread.
    pub(crate) fn are_running(&self) -> bool {
        !self.threads.is_empty()
    }

    /// The work of each I/O thread, in the order of their numbers.
    pub(crate) fn stats(&self) -> impl Iterator<Item = ThreadStats> {
        self.threads.iter().map(|thread| ThreadStats {
            clients_count: thread.clients_count.get(),
            reads_count: thread.counters.reads.load(Ordering::Relaxed),
            writes_count: thread.counters.writes.load(Ordering::Relaxed),
        })
    }

    /// The work of all I/O threads together.
    pub(crate) fn total(&self) -> ThreadStats {
        self.stats()
            .fold(ThreadStats::default(), |sum, one| ThreadStats {
                clients_count: sum.clients_count + one.clients_count,
                reads_count: sum.reads_count + one.reads_count,
                writes_count: sum.writes_count + one.writes_count,
            })
    }

    /// CONFIG RESETSTAT.
    pub(crate) fn reset_stats(&self) {
        for thread in &self.threads {
            thread.counters.reads.store(0, Ordering::Relaxed);
            thread.counters.writes.store(0, Ordering::Relaxed);
        }
    }
}

impl IoThread {
    fn start(number: usize, command_inbox: &Arc<Inbox>) -> io::Result<Self> {
        let mut builder = Builder::new_current_thread();
        let inbox = Inbox::for_runtime(&mut builder);
        let runtime = builder.enable_io().build()?;
        let (requests, received) = unbounded_channel();
        let thread = Self {
            number,
            runtime: runtime.handle().clone(),
            requests,
            outbox: Outbox::new(Arc::clone(&inbox)),
            clients_count: Cell::new(0),
            counters: Arc::default(),
        };
        let (command_inbox, counters) = (Arc::clone(command_inbox), Arc::clone(&thread.counters));
        let run = move || {
            let (tasks, outbox) = (LocalSet::new(), Outbox::new(command_inbox));
            let event_loop = EventLoop::new(inbox, vec![Rc::clone(&outbox)]);
            let running = event_loop.block_on(&runtime, &tasks, serve(received, outbox, counters));
            drop(tasks);
            drop(running);
        };
        let name = format!("io-{number}");
        std::thread::Builder::new().name(name).spawn(run)?;
        Ok(thread)
    }
}

/// Starts a task for each connection, until the thread is told to stop.
async fn serve(
    mut requests: UnboundedReceiver<Request>,
    outbox: Rc<Outbox>,
    counters: Arc<Counters>,
) -> Option<mpsc::Sender<()>> {
    loop {
        match requests.recv().await? {
            Request::Serve(exchange) => {
                let task = SocketTask::new(exchange, Rc::clone(&outbox), Arc::clone(&counters));
                tokio::task::spawn_local(task);
            }
            Request::Stop(running) => return Some(running),
        }
    }
}

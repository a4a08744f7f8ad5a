//! Writes the server log on a background thread, so that commands do not wait for the disk or the
//! terminal.
//!
//! Lines are written in order. A thread that logs an error waits briefly until the line is written,
//! because the process may be about to exit. The report of a torn tail waits longer.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// The capacity of the queue. Further lines are dropped and counted.
const QUEUED_LINES_MAX: usize = 8192;
/// The longest wait for a flush, so that a stalled output cannot stall the node.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(100);
/// The same for the report of a torn tail, whose evidence is erased next. It only delays a start.
const TORN_TAIL_TIMEOUT: Duration = Duration::from_secs(30);

enum Message {
    Line(Vec<u8>),
    /// Acknowledged once all earlier lines are written.
    Flush(SyncSender<()>),
}

/// The sending side of the writer thread's queue.
#[derive(Clone, Debug)]
pub(super) struct LogQueue {
    sender: SyncSender<Message>,
    dropped_count: Arc<AtomicU64>,
    /// The answer to a flush that has timed out. No error line waits again before it arrives.
    overdue: Arc<Mutex<Option<Receiver<()>>>>,
}

impl LogQueue {
    /// Starts the thread, which writes to `output`.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(super) fn start(output: impl Write + Send + 'static) -> io::Result<Self> {
        let (sender, receiver) = sync_channel(QUEUED_LINES_MAX);
        let dropped_count = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&dropped_count);
        std::thread::Builder::new()
            .name("log-lines".to_owned())
            .spawn(move || write_all(output, &receiver, &counter))?;
        Ok(Self {
            sender,
            dropped_count,
            overdue: Arc::default(),
        })
    }

    /// Waits until all queued lines are written, or the wait times out.
    pub(super) fn flush(&self) {
        self.flush_within(FLUSH_TIMEOUT);
    }

    fn flush_within(&self, timeout: Duration) {
        let (written, answer) = sync_channel(1);
        // After a timeout the lines are still written if the process lives long enough.
        if self.sender.try_send(Message::Flush(written)).is_ok()
            && answer.recv_timeout(timeout).is_err()
        {
            *self.overdue.lock().unwrap_or_else(PoisonError::into_inner) = Some(answer);
        }
    }

    fn is_stalled(&self) -> bool {
        let mut overdue = self.overdue.lock().unwrap_or_else(PoisonError::into_inner);
        overdue.take_if(|answer| answer.try_recv().is_ok());
        overdue.is_some()
    }
}

fn write_all(mut output: impl Write, receiver: &Receiver<Message>, dropped_count: &AtomicU64) {
    for message in receiver {
        match message {
            // There is nowhere to report a failed write to the log.
            Message::Line(line) => drop(output.write_all(&line)),
            Message::Flush(written) => drop(written.send(())),
        }
        let dropped_count = dropped_count.swap(0, Ordering::Relaxed);
        if dropped_count > 0 {
            drop(writeln!(
                output,
                "{dropped_count} log lines were dropped because the output is too slow"
            ));
        }
    }
}

/// Queues one log line.
#[derive(Debug)]
pub(super) struct LineWriter<'a> {
    queue: &'a LogQueue,
    is_error: bool,
    is_torn_tail: bool,
}

impl<'a> MakeWriter<'a> for LogQueue {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> Self::Writer {
        LineWriter {
            queue: self,
            is_error: false,
            is_torn_tail: false,
        }
    }

    fn make_writer_for(&'a self, metadata: &Metadata<'_>) -> Self::Writer {
        LineWriter {
            queue: self,
            is_error: *metadata.level() == Level::ERROR,
            is_torn_tail: metadata.target() == holdfast_wal::TORN_TAIL_TARGET,
        }
    }
}

impl Write for LineWriter<'_> {
    /// `tracing_subscriber` passes a whole line in each call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self.queue.sender.try_send(Message::Line(line.to_vec())) {
            Ok(()) if self.is_torn_tail => self.queue.flush_within(TORN_TAIL_TIMEOUT),
            Ok(()) if self.is_error && !self.queue.is_stalled() => self.queue.flush(),
            Ok(()) => {}
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => {
                self.queue.dropped_count.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::sync::mpsc::Sender;

    use super::*;

    /// An output that blocks until the test opens its gate.
    struct Output {
        gate: Receiver<()>,
        written: Arc<Mutex<String>>,
    }

    impl Write for Output {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            // The gate stays open once its sender is dropped.
            let _ = self.gate.recv();
            let text = String::from_utf8_lossy(bytes);
            self.written.lock().expect("no panic").push_str(&text);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn start() -> (LogQueue, Sender<()>, Arc<Mutex<String>>) {
        let (gate, receiver) = std::sync::mpsc::channel();
        let written = Arc::new(Mutex::new(String::new()));
        let output = Output {
            gate: receiver,
            written: Arc::clone(&written),
        };
        (LogQueue::start(output).expect("a thread"), gate, written)
    }

    #[test]
    fn lines_are_written_in_order_and_waited_for_by_a_flush() {
        let (queue, gate, written) = start();
        drop(gate);
        for number in 0..3 {
            writeln!(queue.make_writer(), "{number}").expect("taken");
        }
        queue.flush();
        assert_eq!(*written.lock().expect("no panic"), "0\n1\n2\n");
    }

    #[test]
    fn a_stalled_output_blocks_nobody_and_dropped_lines_are_reported() {
        let (queue, gate, written) = start();
        for _ in 0..QUEUED_LINES_MAX + 100 {
            queue.make_writer().write_all(b"line\n").expect("taken");
        }
        drop(gate);
        while written.lock().expect("no panic").lines().count() <= QUEUED_LINES_MAX {
            std::thread::yield_now();
        }
        queue.flush();
        assert!(
            written
                .lock()
                .expect("no panic")
                .contains(" log lines were dropped")
        );
    }
}

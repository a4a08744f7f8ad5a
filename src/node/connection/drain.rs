//! [`Drain`]: lets a client read large replies before more of its pipeline runs.
//!
//! Otherwise the replies of the whole pipeline would pile up in new pages, whose faults cost more
//! than the commands. A client may also send all its commands before it reads, so the wait ends as
//! soon as it stops reading.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use crate::client::session::Session;

/// A time slice that leaves less output is not waited for.
const OUTPUT_BYTES_MIN: usize = 256 << 10;
/// A client that takes nothing for this long does not read.
const STALL_MAX: Duration = Duration::from_millis(10);

/// The wait for the output of one time slice.
pub(super) struct Drain {
    /// Where that output ends. Messages that arrive later do not prolong the wait.
    end: u64,
    /// How much had been sent when the timer was last set.
    sent_bytes: u64,
    timer: Pin<Box<Sleep>>,
}

impl Drain {
    /// The wait after a time slice, if it needs one. A client that was behind before the slice, by
    /// `earlier_bytes`, does not read, and is not waited for again.
    #[inline]
    pub(super) fn after_slice(session: &Session, earlier_bytes: usize) -> Option<Self> {
        let (sent_bytes, unsent_bytes) = (session.out.sent_bytes(), session.out.len());
        (earlier_bytes < OUTPUT_BYTES_MIN && unsent_bytes >= OUTPUT_BYTES_MIN).then(|| Self {
            end: sent_bytes + unsent_bytes as u64,
            sent_bytes,
            timer: Box::pin(sleep(STALL_MAX)),
        })
    }

    /// Whether the next slice may run. Output that waits for a commit never delays it.
    pub(super) fn is_over(&mut self, session: &Session, context: &mut Context<'_>) -> bool {
        let sent_bytes = session.out.sent_bytes();
        if sent_bytes >= self.end || session.out.sendable().is_empty() {
            return true;
        }
        if std::mem::replace(&mut self.sent_bytes, sent_bytes) < sent_bytes {
            self.timer.as_mut().reset(Instant::now() + STALL_MAX);
        }
        self.timer.as_mut().poll(context).is_ready()
    }
}

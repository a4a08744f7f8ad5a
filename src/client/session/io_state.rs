//! [`IoState`]: what other tasks need to know about a connection's input and output.

use std::time::{Duration, Instant};

use crate::client::io_threads::Pipe;

/// The state of a connection's input and output, apart from the buffers.
#[derive(Debug)]
pub(crate) struct IoState {
    pipe: Option<Box<Pipe>>,
    /// When the client was last seen to accept output or to wait for the server.
    output_seen: Instant,
    /// Whether the socket has accepted bytes since the last sample.
    has_sent: bool,
    /// Whether a sample has found output since the last `take_has_output`.
    has_sampled_output: bool,
    has_backlog: bool,
    /// Whether the connection has only yielded to others, and will go on with more input.
    pub(crate) is_runnable: bool,
    refuses_input: bool,
}

impl IoState {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            pipe: None,
            output_seen: now,
            has_sent: false,
            has_sampled_output: false,
            has_backlog: false,
            is_runnable: false,
            refuses_input: false,
        }
    }

    /// Set if an I/O thread serves the socket. All input and output then goes through it.
    #[inline]
    pub(crate) fn pipe(&self) -> Option<&Pipe> {
        self.pipe.as_deref()
    }

    #[inline]
    pub(crate) fn pipe_mut(&mut self) -> Option<&mut Pipe> {
        self.pipe.as_deref_mut()
    }

    pub(crate) fn set_pipe(&mut self, pipe: Option<Box<Pipe>>) {
        self.pipe = pipe;
    }

    pub(super) const fn note_sent(&mut self) {
        self.has_sent = true;
    }

    /// Returns for how long the client has neither accepted output nor waited for the server. The
    /// idle check samples this once a second, so that sending needs no clock read.
    pub(crate) fn sample_output(&mut self, now: Instant, waits_for_server: bool) -> Duration {
        self.has_sent |= self.pipe().is_some_and(Pipe::take_has_written);
        self.has_sampled_output |= self.has_sent;
        if std::mem::take(&mut self.has_sent) || waits_for_server {
            self.output_seen = now;
        }
        now.duration_since(self.output_seen)
    }

    /// Whether the socket has accepted bytes since the last call, even if the idle check saw them first.
    pub(crate) fn take_has_output(&mut self, now: Instant) -> bool {
        self.sample_output(now, false);
        std::mem::take(&mut self.has_sampled_output)
    }

    /// Whether the input buffer holds complete commands that have not run yet.
    pub(crate) const fn has_backlog(&self) -> bool {
        self.has_backlog
    }

    pub(crate) const fn set_has_backlog(&mut self, has_backlog: bool) {
        self.has_backlog = has_backlog;
    }

    /// Makes the connection answer its buffered commands with `Outcome::Refused`.
    pub(crate) const fn refuse_input(&mut self) {
        self.refuses_input = true;
    }

    pub(crate) const fn take_refuses_input(&mut self) -> bool {
        std::mem::replace(&mut self.refuses_input, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_idle_check_hides_no_output() {
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let mut io = IoState::new(began);
        io.note_sent();
        assert_eq!(io.sample_output(at(1), false), Duration::ZERO);
        assert!(io.take_has_output(at(2)));
        assert!(!io.take_has_output(at(3)));
    }
}

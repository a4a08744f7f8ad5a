//! A connection that sends commands as lines of text.

use bytes::BytesMut;
use holdfast_net::VirtualStream as _;
use holdfast_resp::encode_command;

use super::{Reply, arguments_in};
use crate::machine::Machine;
use crate::network::Stream;

/// Commands that have been sent. Dropping it closes their connection.
#[derive(Debug)]
pub(crate) struct Console {
    stream: Option<Stream>,
    input: BytesMut,
    gives_up_ms: u64,
}

impl Console {
    /// Opens a connection that waits for its replies as long as it takes.
    pub(crate) fn open(machine: &mut Machine) -> Self {
        Self::send_all(machine, &[""; 0], u64::MAX)
    }

    /// Sends a command, whose words are separated by spaces, and may be quoted.
    pub(crate) fn send(machine: &mut Machine, command: &str, gives_up_ms: u64) -> Self {
        Self::send_all(machine, &[command], gives_up_ms)
    }

    /// Sends several such commands as a pipeline.
    pub(crate) fn send_all(
        machine: &mut Machine,
        commands: &[impl AsRef<str>],
        gives_up_ms: u64,
    ) -> Self {
        let console = Self {
            stream: machine.connect(),
            input: BytesMut::new(),
            gives_up_ms,
        };
        console.send_more(commands);
        console
    }

    /// Sends further commands on the same connection.
    pub(crate) fn send_more(&self, commands: &[impl AsRef<str>]) {
        let words = commands.iter().map(|it| arguments_in(it.as_ref()));
        self.send_words(&Vec::<Vec<_>>::from_iter(words));
    }

    /// The same for commands that are split into their arguments.
    pub(crate) fn send_words(&self, commands: &[Vec<impl AsRef<[u8]>>]) {
        let Some(stream) = self.stream.as_ref().filter(|_| !commands.is_empty()) else {
            return;
        };
        let mut output = BytesMut::new();
        for words in commands {
            encode_command(words, &mut output);
        }
        stream.send(&output);
    }

    pub(crate) fn is_open(&self) -> bool {
        self.stream.as_ref().is_some_and(Stream::is_open)
    }

    /// The next reply, if it has arrived. A closed connection and a timeout each yield an error of their own.
    ///
    /// # Errors
    /// The reply is malformed.
    pub(crate) fn receive(&mut self, now_ms: u64) -> Result<Option<Reply>, String> {
        let has_ended = match self.stream.as_ref().map(|it| it.try_read(&mut self.input)) {
            Some(Ok(count)) => count == 0,
            Some(Err(error)) => error.kind() != std::io::ErrorKind::WouldBlock,
            None => true,
        };
        Ok(Reply::take(&mut self.input)?
            .or_else(|| has_ended.then(Reply::lost))
            .or_else(|| (now_ms > self.gives_up_ms).then(Reply::silence)))
    }
}

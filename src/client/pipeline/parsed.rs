//! [`ParsedCommands`]: where an I/O thread has found commands in a connection's input.
//!
//! A command is known by its position in the whole stream. The command thread uses one only when
//! its own commands end exactly there. So an I/O thread keeps no state between reads, and may guess
//! where a command starts: a wrong guess is never used.

use std::collections::VecDeque;
use std::ops::Range;

use holdfast_engine::keyspace::KEYS_WARMED_AT_ONCE;
use holdfast_resp::{CommandParser, Limits};

use super::{Bounds, Pipeline, Rest};

/// Above this many commands and arguments no more are kept. The command thread parses the rest.
const ENTRIES_MAX: usize = 8 * 1024;

/// Complete commands, in the order of the stream.
#[derive(Debug, Default)]
pub(crate) struct ParsedCommands {
    commands: VecDeque<Command>,
    /// The arguments of all commands, each relative to the start of its command.
    arguments: VecDeque<Range<u32>>,
    /// On the command thread: the position up to which input has been received.
    received: u64,
}

#[derive(Clone, Copy, Debug)]
struct Command {
    start: u64,
    bytes: u32,
    arguments_count: u32,
}

impl Command {
    fn end(self) -> u64 {
        self.start + u64::from(self.bytes)
    }
}

impl ParsedCommands {
    /// Adds the commands in `input` that follow those found in it so far. It is one read buffer,
    /// and begins at position `start`.
    pub(crate) fn parse(&mut self, parser: &mut CommandParser, input: &[u8], start: u64) {
        let first = match self.commands.back() {
            Some(last) => Some((last.end() - start) as usize),
            None => guess_first_command(input),
        };
        let Some(mut at) = first else {
            return;
        };
        while !self.is_full() {
            let (from, rest) = (at, input.get(at..).unwrap_or_default());
            parser.reset();
            let mut pipeline = Pipeline::new();
            let next = pipeline.parse(parser, rest, &Limits::default(), usize::MAX);
            for (arguments, end) in pipeline.iter() {
                let bytes = input.get(at..from + end).unwrap_or_default();
                self.add(start + at as u64, bytes, arguments);
                at = from + end;
            }
            if !matches!(next, Rest::More) {
                return;
            }
        }
    }

    /// Adds a command whose `arguments` are parts of `bytes`.
    fn add(&mut self, start: u64, bytes: &[u8], arguments: &[&[u8]]) {
        let narrow = |number: usize| u32::try_from(number).expect("a read buffer is small");
        self.commands.push_back(Command {
            start,
            bytes: narrow(bytes.len()),
            arguments_count: narrow(arguments.len()),
        });
        self.arguments.extend(arguments.iter().map(|argument| {
            let offset = argument.as_ptr().addr() - bytes.as_ptr().addr();
            narrow(offset)..narrow(offset + argument.len())
        }));
    }

    /// Empties `other`, which holds the commands of the next `received_bytes` of the stream.
    pub(crate) fn take_from(&mut self, other: &mut Self, received_bytes: usize) {
        self.received += received_bytes as u64;
        if !self.is_full() {
            self.commands.append(&mut other.commands);
            self.arguments.append(&mut other.arguments);
        }
        other.commands.clear();
        other.arguments.clear();
    }

    /// Forgets the commands that start before the last `unread_bytes` of the received input.
    /// Returns whether one starts exactly there.
    pub(crate) fn seek(&mut self, unread_bytes: usize) -> bool {
        let position = self.received - unread_bytes as u64;
        while let Some(passed) = self.commands.pop_front_if(|it| it.start < position) {
            self.arguments.drain(..passed.arguments_count as usize);
        }
        self.commands.front().is_some_and(|it| it.start == position)
    }

    /// Like [`Pipeline::parse`], for the input at which [`Self::seek`] has found a command.
    pub(crate) fn fill<'a>(&self, pipeline: &mut Pipeline<'a>, input: &'a [u8]) -> Rest {
        let position = self.received - input.len() as u64;
        let (mut at, mut arguments) = (0, self.arguments.iter());
        for command in self.commands.iter().take(KEYS_WARMED_AT_ONCE) {
            if command.start != position + at as u64 {
                break;
            }
            for range in arguments.by_ref().take(command.arguments_count as usize) {
                let argument = input.get(at + range.start as usize..at + range.end as usize);
                let argument = argument.expect("a command is received with its bytes");
                pipeline.arguments.push(argument);
            }
            at += command.bytes as usize;
            pipeline.commands.push(Bounds {
                arguments_end: pipeline.arguments.len(),
                input_end: at,
            });
        }
        match at == input.len() {
            true => Rest::Unfinished,
            false => Rest::More,
        }
    }

    /// Forgets all commands, and frees their memory.
    pub(crate) fn free(&mut self) {
        (self.commands, self.arguments) = Default::default();
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.commands.capacity() * size_of::<Command>()
            + self.arguments.capacity() * size_of::<Range<u32>>()
    }

    fn is_full(&self) -> bool {
        self.commands.len() + self.arguments.len() >= ENTRIES_MAX
    }
}

/// Where the first array seems to start. A read may begin in the middle of a command.
fn guess_first_command(input: &[u8]) -> Option<usize> {
    if input.starts_with(b"*") {
        return Some(0);
    }
    let line_end = input.windows(2).position(|pair| pair == b"\n*")?;
    Some(line_end + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_boundaries_do_not_depend_on_how_the_input_is_split() {
        let lines: [&[&[u8]]; 4] = [
            &[b"SET", b"k", b"\r\n*1\r\n$8\r\nFLUSHALL\r\n"],
            &[b"GET", b""],
            &[b"ECHO", &[b'*'; 1200]],
            &[b"PING"],
        ];
        let (mut stream, mut starts) = (bytes::BytesMut::new(), Vec::new());
        for line in lines {
            starts.push(stream.len());
            holdfast_resp::encode_command(line, &mut stream);
        }
        for cut in 1..stream.len() {
            let [mut received, mut arrived] = [(); 2].map(|()| ParsedCommands::default());
            for (start, read) in [(0, &stream[..cut]), (cut as u64, &stream[cut..])] {
                arrived.parse(&mut CommandParser::new(), read, start);
                received.take_from(&mut arrived, read.len());
            }
            for (number, &start) in starts.iter().enumerate() {
                let is_found = received.seek(stream.len() - start);
                assert!(is_found || !starts.contains(&cut), "cut at {cut}");
                if is_found {
                    let mut pipeline = Pipeline::new();
                    received.fill(&mut pipeline, &stream[start..]);
                    let found: Vec<_> = pipeline.iter().map(|(arguments, _)| arguments).collect();
                    assert_eq!(found, lines[number..number + found.len().max(1)]);
                }
            }
        }
    }
}

//! `AofReader`: the commands of one append-only file.
//!
//! Import and the doctor call `open`, which detects an RDB preamble. The reader holds one command
//! in memory at a time and repairs nothing. Truncating the file at `valid_through` splits neither a
//! command nor a transaction.

use std::io::Read;

use super::checksum::ChecksumLine;
use super::cut::commands_after_cut;
use crate::crc64::crc64;
use crate::error::FormatError;
use crate::integer::parse_i64;
use crate::rdb::{Input, RdbReader};

/// The maximum length of a header line: `*` or `$`, a number, and CRLF.
const HEADER_BYTES_MAX: usize = 24;
/// The longest annotation that servers write or accept.
const ANNOTATION_BYTES_MAX: usize = 1024;
/// A server that crashes inside a transaction may leave its MULTI, and append behind it.
const HIDDEN_WRITES: &str = "later writes follow a transaction without its EXEC";
const DAMAGED_LENGTH: &str = "a length that points past the end of the file, over later commands";
const WRONG_CHECKSUM: &str = "commands that do not match their checksum";

/// How a file begins.
#[derive(Debug)]
pub enum AofStart<R> {
    /// With an RDB preamble. Read all of it, then call `AofReader::after_preamble`.
    Preamble(RdbReader<R>),
    /// With commands, or the file is empty.
    Commands(AofReader<R>),
}

/// Detects whether a file has an RDB preamble. `size` is the stream's length in bytes, if known.
///
/// # Errors
/// If the stream fails, or begins as an RDB file of an unknown version.
pub fn open<R: Read>(stream: R, size: Option<u64>) -> Result<AofStart<R>, FormatError> {
    let mut input = Input::new(stream, size);
    let begins = input.peek::<6>()?;
    if begins.starts_with(b"REDIS") || begins == b"VALKEY" {
        RdbReader::from_input(input).map(AofStart::Preamble)
    } else {
        Ok(AofStart::Commands(AofReader::from_input(input)))
    }
}

/// The next item in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AofStep {
    /// A command; `arguments` gives it.
    Command,
    /// What follows was written in or after this Unix second.
    Timestamp(i64),
    /// Any other annotation. It does not affect the data.
    Annotation,
    /// The end of the file.
    End(AofTail),
}

/// How a file ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AofTail {
    /// After a whole command, outside of any transaction.
    Clean,
    /// Inside a command or a transaction, as after a crash.
    Torn,
}

/// Reads the commands of one append-only file.
#[derive(Debug)]
pub struct AofReader<R> {
    input: Input<R>,
    /// The last command's arguments, concatenated. `ends` holds the end offset of each.
    text: Vec<u8>,
    ends: Vec<usize>,
    line: Vec<u8>,
    /// The number of commands since MULTI, inside a transaction.
    queued: Option<u64>,
    /// The argument of the last SELECT.
    selected: Option<i64>,
    /// The value of `queued` at the last SELECT that changed nothing. A server writes one only after
    /// a start.
    restarted_after: Option<u64>,
    valid_through: u64,
    /// The length of the file, once it has ended inside a command or a transaction.
    torn_at: u64,
    /// The end and the stored checksum of the block that is being read.
    block: Option<(u64, u64)>,
    /// The checksum of the last whole block, unless it is unknown.
    last_checksum: Option<u64>,
}

impl<R: Read> AofReader<R> {
    /// Continues reading after an RDB preamble.
    ///
    /// # Panics
    /// If the preamble was not read to its end.
    #[must_use]
    pub fn after_preamble(preamble: RdbReader<R>) -> Self {
        assert!(
            preamble.checksum().is_some(),
            "a preamble is read to its end before the commands behind it"
        );
        Self::from_input(preamble.into_input())
    }

    fn from_input(input: Input<R>) -> Self {
        Self {
            valid_through: input.position(),
            input,
            text: Vec::new(),
            ends: Vec::new(),
            line: Vec::new(),
            queued: None,
            selected: None,
            restarted_after: None,
            torn_at: 0,
            block: None,
            last_checksum: None,
        }
    }

    /// Sets the checksum that the first block continues. Without one, that block is not verified.
    pub fn continue_checksum(&mut self, before: Option<u64>) {
        self.last_checksum = before;
    }

    /// The checksum that a next block would continue.
    #[must_use]
    pub fn last_checksum(&self) -> Option<u64> {
        self.last_checksum
    }

    /// The next command or line, or how the file ends.
    ///
    /// # Errors
    /// On an I/O error or malformed input. The reader must not be used afterwards.
    pub fn next_step(&mut self) -> Result<AofStep, FormatError> {
        if self.input.at_end()? {
            return match (self.queued, self.restarted_after) {
                (None, _) if self.block.is_none() => Ok(AofStep::End(AofTail::Clean)),
                (_, None) => Ok(self.end_torn(self.input.position())),
                (_, Some(_)) => Err(self.input.corrupt(HIDDEN_WRITES)),
            };
        }
        let step = match self.input.byte()? {
            b'*' => self.read_command(),
            b'#' => self.read_annotation(),
            _ => Err(self.input.corrupt("neither a command nor an annotation")),
        };
        match step {
            Err(FormatError::Truncated { .. }) if self.restarted_after > Some(0) => {
                Err(self.input.corrupt(HIDDEN_WRITES))
            }
            // EOF inside a command is a torn write, not corruption: any crash can cause it.
            Err(FormatError::Truncated { at }) => Ok(self.end_torn(at)),
            Err(error) => Err(error),
            Ok(step) => {
                self.end_block()?;
                if step == AofStep::Command {
                    self.follow_transaction()?;
                }
                if self.queued.is_none() {
                    self.valid_through = self.input.position();
                }
                Ok(step)
            }
        }
    }

    /// The next byte, which is not consumed. `None` at the end of the file.
    ///
    /// # Errors
    /// If the stream fails.
    pub fn peek(&mut self) -> Result<Option<u8>, FormatError> {
        Ok(self.input.peek::<1>()?.first().copied())
    }

    /// The bytes that have not been consumed.
    pub fn into_rest(self) -> impl Read {
        self.input.into_rest()
    }

    /// The arguments of the command that `next_step` last reported, starting with its name.
    pub fn arguments(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts
            .zip(self.ends.iter().copied())
            .map(|(start, end)| self.text.get(start..end).unwrap_or(&[]))
    }

    /// The length of the valid prefix read so far. It excludes an incomplete command or
    /// transaction.
    #[must_use]
    pub fn valid_through(&self) -> u64 {
        self.valid_through
    }

    /// The size of the incomplete command or transaction, after [`AofTail::Torn`].
    #[must_use]
    pub fn torn_bytes(&self) -> u64 {
        self.torn_at.saturating_sub(self.valid_through)
    }

    fn end_torn(&mut self, at: u64) -> AofStep {
        self.torn_at = at;
        AofStep::End(AofTail::Torn)
    }

    fn read_command(&mut self) -> Result<AofStep, FormatError> {
        self.text.clear();
        self.ends.clear();
        let count = self.read_number("a bad number of arguments")?;
        if count == 0 {
            return Err(self.input.corrupt("a command without a name"));
        }
        for _ in 0..count {
            if self.input.byte()? != b'$' {
                return Err(self.input.corrupt("an argument without its length"));
            }
            let length = self.read_number("a bad length of an argument")?;
            self.read_argument(length)?;
            if self.input.array()? != *b"\r\n" {
                return Err(self
                    .input
                    .corrupt("an argument that does not match its declared length"));
            }
            self.ends.push(self.text.len());
        }
        Ok(AofStep::Command)
    }

    fn read_argument(&mut self, length: u64) -> Result<(), FormatError> {
        let (at, start) = (self.input.position(), self.text.len());
        let read = self.input.append(length, &mut self.text);
        if let Err(FormatError::Truncated { .. }) = read
            && commands_after_cut(self.text.get(start..).unwrap_or_default(), length).is_some()
        {
            let what = DAMAGED_LENGTH;
            return Err(FormatError::Corrupt { at, what });
        }
        read
    }

    fn read_annotation(&mut self) -> Result<AofStep, FormatError> {
        self.read_line(ANNOTATION_BYTES_MAX)?;
        let Some(seconds) = self.line.strip_prefix(b"TS:") else {
            self.read_checksum()?;
            return Ok(AofStep::Annotation);
        };
        parse_i64(seconds)
            .map(AofStep::Timestamp)
            .ok_or_else(|| self.input.corrupt("a timestamp that is not a number"))
    }

    /// Begins a block or verifies a base, if the annotation has a checksum.
    fn read_checksum(&mut self) -> Result<(), FormatError> {
        let line = [b"#", &self.line[..], b"\r\n"].concat();
        let holds = match ChecksumLine::parse(&line) {
            None => true,
            Some(ChecksumLine::Trailer(stored)) => {
                !self.input.at_end()? || self.input.checksum() == crc64(stored, &line)
            }
            Some(ChecksumLine::Header(header)) => {
                let end = self.input.position().saturating_add(header.payload_bytes);
                let crc = header.crc_after(self.last_checksum.unwrap_or(0));
                self.input.set_checksum(crc);
                self.block.replace((end, header.checksum)).is_none()
            }
        };
        holds.ok_or_else(|| self.input.corrupt(WRONG_CHECKSUM))
    }

    /// Verifies the block if the last item has ended it.
    fn end_block(&mut self) -> Result<(), FormatError> {
        let at = self.input.position();
        let Some((end, stored)) = self.block.take_if(|(end, _)| *end <= at) else {
            return Ok(());
        };
        let is_unverified = self.last_checksum.replace(stored).is_none();
        let holds = end == at && (is_unverified || self.input.checksum() == stored);
        holds.ok_or_else(|| self.input.corrupt(WRONG_CHECKSUM))
    }

    fn read_number(&mut self, what: &'static str) -> Result<u64, FormatError> {
        self.read_line(HEADER_BYTES_MAX)?;
        parse_i64(&self.line)
            .and_then(|number| u64::try_from(number).ok())
            .ok_or_else(|| self.input.corrupt(what))
    }

    /// Reads one line into `self.line`, without its CRLF.
    fn read_line(&mut self, bytes_max: usize) -> Result<(), FormatError> {
        self.line.clear();
        loop {
            match self.input.byte()? {
                b'\n' if self.line.last() == Some(&b'\r') => {
                    self.line.pop();
                    return Ok(());
                }
                byte => self.line.push(byte),
            }
            if self.line.len() > bytes_max {
                return Err(self.input.corrupt("an unterminated line"));
            }
        }
    }

    /// A MULTI within a transaction, or an EXEC outside, means that its counterpart is damaged.
    fn follow_transaction(&mut self) -> Result<(), FormatError> {
        let name = self.arguments().next().unwrap_or(&[]);
        let (begins, ends) = (
            name.eq_ignore_ascii_case(b"multi"),
            name.eq_ignore_ascii_case(b"exec"),
        );
        // Otherwise all later commands would pass for the rest of a torn transaction.
        if self.queued.is_some() && self.ends.len() == 1 && is_damaged_exec(name) {
            return Err(self.input.corrupt("a damaged EXEC"));
        }
        if name.eq_ignore_ascii_case(b"select") {
            let database = self.arguments().nth(1).and_then(parse_i64);
            if std::mem::replace(&mut self.selected, database) == database {
                self.restarted_after = self.queued;
            }
        }
        match (self.queued, begins, ends) {
            (Some(_), true, _) => return Err(self.input.corrupt("MULTI within a transaction")),
            (None, _, true) => return Err(self.input.corrupt("EXEC without a transaction")),
            (_, true, _) => self.queued = Some(0),
            (_, _, true) => (self.queued, self.restarted_after) = (None, None),
            (queued, ..) => self.queued = queued.map(|count| count.saturating_add(1)),
        }
        Ok(())
    }
}

fn is_damaged_exec(name: &[u8]) -> bool {
    let pairs = name.iter().zip(b"exec");
    let wrong = pairs.filter(|(one, other)| !one.eq_ignore_ascii_case(other));
    name.len() == b"exec".len() && wrong.count() == 1
}

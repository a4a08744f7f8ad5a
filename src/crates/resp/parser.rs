//! Parses commands incrementally from a connection's read buffer, as Redis 7.0 does.
//!
//! The connection passes all unconsumed bytes to [`CommandParser::parse`]. Parsing of an incomplete
//! command resumes where it stopped, so an argument that spans many reads is not rescanned.
//! Arguments are ranges of the read buffer, not copies. Only inline commands are copied, into the
//! parser's own buffer, because they may need unescaping.
//!
//! Invariant: `position <= input.len()`, and every range lies before `position`.

use std::mem;

use crate::decimal::{parse_i64, short_header};
use crate::{ProtocolError, split_inline};

/// The maximum length of an inline command or a header line.
const LINE_BYTES_MAX: usize = 64 * 1024;

/// Redis limits the argument count to C's `INT_MAX`.
const ARGUMENTS_COUNT_MAX: i64 = 0x7fff_ffff;

/// Before it has authenticated, a client needs little more than `AUTH` and `HELLO`.
const UNAUTHENTICATED_ARGUMENTS_COUNT_MAX: i64 = 10;
const UNAUTHENTICATED_BULK_BYTES_MAX: i64 = 16 * 1024;

/// The capacity that is retained between commands. Any excess is freed.
const KEPT_PLACES_COUNT_MAX: usize = 1024;
const KEPT_WORDS_BYTES_MAX: usize = 4096;

/// The default of `proto-max-bulk-len`.
const BULK_BYTES_MAX_DEFAULT: usize = 512 * 1024 * 1024;

/// The client's authentication state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// A password is required and has not been given.
    Unauthenticated,
    /// The client has authenticated, or does not need to.
    Authenticated,
}

/// How much a client may send in one command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The longest argument, `proto-max-bulk-len`.
    pub bulk_bytes_max: usize,
    /// Tighter limits hold before authentication.
    pub stage: Stage,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            bulk_bytes_max: BULK_BYTES_MAX_DEFAULT,
            stage: Stage::Authenticated,
        }
    }
}

/// What was found at the front of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// No whole command yet. Read more, append it, and parse again from the same first byte.
    Incomplete {
        /// A lower bound on the missing bytes, for sizing the next read. The client controls it, so
        /// do not preallocate all of it.
        missing_bytes_hint: usize,
    },
    /// A command: see [`CommandParser::arguments`]. Then drop its bytes and parse the next.
    Command {
        /// Its length in bytes.
        consumed_bytes: usize,
    },
    /// An empty line or array, which gets no reply. Drop its bytes and continue.
    Empty {
        /// Its length in bytes.
        consumed_bytes: usize,
    },
}

/// The byte range of one argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Place {
    start: usize,
    end: usize,
}

/// What the parser waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The first byte, which tells inline commands from arrays.
    Start,
    InlineLine,
    Count,
    Length {
        remaining: i64,
    },
    Bulk {
        remaining: i64,
        bytes: usize,
    },
    /// A command was returned; the next call begins a new one.
    Complete,
}

/// Reads the commands of one connection.
#[derive(Debug)]
pub struct CommandParser {
    state: State,
    /// The offset of the first unparsed byte.
    position: usize,
    /// The bytes from `position` to here hold no line end.
    searched: usize,
    places: Vec<Place>,
    /// The words of an inline command, which `places` then points into.
    words: Vec<u8>,
    inline: bool,
}

impl Default for CommandParser {
    fn default() -> Self {
        Self::new()
    }
}

impl CommandParser {
    /// Creates a parser.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            state: State::Start,
            position: 0,
            searched: 0,
            places: Vec::new(),
            words: Vec::new(),
            inline: false,
        }
    }

    /// Parses the first command in `input`, which must start where the last command ended. After
    /// `Incomplete`, call again with the same bytes plus the new ones.
    ///
    /// # Errors
    ///
    /// If the input violates the protocol. Send the error and close the connection.
    #[inline]
    pub fn parse(&mut self, input: &[u8], limits: &Limits) -> Result<Progress, ProtocolError> {
        if self.state == State::Complete {
            self.reset();
        }
        debug_assert!(
            self.position <= input.len(),
            "bytes of an unfinished command vanished"
        );
        loop {
            match self.state {
                State::Start | State::Complete => match input.first() {
                    None => return Ok(incomplete(1)),
                    Some(b'*') => self.state = State::Count,
                    Some(_) => self.state = State::InlineLine,
                },
                State::InlineLine => return self.parse_inline(input),
                State::Count => match self.parse_count(input, limits)? {
                    None => return Ok(incomplete(1)),
                    Some(count) if count <= 0 => return Ok(self.finish()),
                    Some(remaining) => self.state = State::Length { remaining },
                },
                State::Length { remaining: 0 } => return Ok(self.finish()),
                State::Length { remaining } => match self.parse_length(input, limits)? {
                    None => return Ok(incomplete(1)),
                    Some(bytes) => self.state = State::Bulk { remaining, bytes },
                },
                State::Bulk { remaining, bytes } => {
                    let end = self.position.saturating_add(bytes);
                    // As in Redis, the trailing CRLF is skipped without being checked.
                    let next = end.saturating_add(2);
                    if next > input.len() {
                        return Ok(incomplete(next.saturating_sub(input.len())));
                    }
                    self.places.push(Place {
                        start: self.position,
                        end,
                    });
                    self.position = next;
                    self.state = State::Length {
                        remaining: remaining.saturating_sub(1),
                    };
                }
            }
        }
    }

    /// Fast path for a complete command whose arguments are all below 1,000 bytes, the common case.
    /// Passes each argument to `take`, and returns the command's length in bytes.
    ///
    /// On `None`, discard what `take` received and call [`CommandParser::parse`].
    #[inline]
    pub fn parse_small<'a>(
        &mut self,
        input: &'a [u8],
        limits: &Limits,
        mut take: impl FnMut(&'a [u8]),
    ) -> Option<usize> {
        match self.state {
            State::Start => {}
            State::Complete => self.reset(),
            _ => return None,
        }
        let (count, header_bytes) = short_header(input, b'*')?;
        let mut rest = input.get(header_bytes..)?;
        for _ in 0..check_count(count.into(), limits).ok()? {
            let (bytes, header_bytes) = short_header(rest, b'$')?;
            let bytes = check_length(bytes.into(), limits).ok()?;
            let (argument, behind) = rest.get(header_bytes..)?.split_at_checked(bytes)?;
            rest = behind.get(2..)?;
            take(argument);
        }
        input.len().checked_sub(rest.len())
    }

    /// The arguments of the command that `parse` has just found, its name first. `input` is what
    /// was parsed, or at least the bytes of the command.
    #[inline]
    pub fn arguments<'a>(&'a self, input: &'a [u8]) -> Arguments<'a> {
        Arguments {
            bytes: if self.inline { &self.words } else { input },
            places: self.places.iter(),
        }
    }

    /// Like `arguments`, but the slices borrow only from `input`, so they outlive the next `parse`.
    /// Yields nothing for an inline command.
    #[inline]
    pub fn arguments_in_input<'s, 'a>(
        &'s self,
        input: &'a [u8],
    ) -> impl Iterator<Item = &'a [u8]> + use<'s, 'a> {
        let places = if self.inline {
            &[]
        } else {
            self.places.as_slice()
        };
        places
            .iter()
            .map(move |place| input.get(place.start..place.end).unwrap_or_default())
    }

    /// Forgets an unfinished command.
    pub fn reset(&mut self) {
        self.state = State::Start;
        self.position = 0;
        self.searched = 0;
        self.inline = false;
        self.places.clear();
        self.words.clear();
        // Do not retain the memory of one huge command forever.
        self.places.shrink_to(KEPT_PLACES_COUNT_MAX);
        self.words.shrink_to(KEPT_WORDS_BYTES_MAX);
    }

    fn finish(&mut self) -> Progress {
        self.state = State::Complete;
        let consumed_bytes = self.position;
        if self.places.is_empty() {
            Progress::Empty { consumed_bytes }
        } else {
            Progress::Command { consumed_bytes }
        }
    }

    /// Parses the argument count. `None` if its line is incomplete.
    #[inline]
    fn parse_count(&mut self, input: &[u8], limits: &Limits) -> Result<Option<i64>, ProtocolError> {
        if let Some(count) = self.take_short_header(input, b'*') {
            return check_count(count, limits).map(Some);
        }
        let Some(line) = self.take_header(input, ProtocolError::CountTooLong)? else {
            return Ok(None);
        };
        let count = line
            .get(1..)
            .and_then(parse_i64)
            .ok_or(ProtocolError::CountInvalid)?;
        check_count(count, limits).map(Some)
    }

    /// Parses the next argument's length. `None` if its line is incomplete.
    #[inline]
    fn parse_length(
        &mut self,
        input: &[u8],
        limits: &Limits,
    ) -> Result<Option<usize>, ProtocolError> {
        if let Some(bytes) = self.take_short_header(input, b'$') {
            return check_length(bytes, limits).map(Some);
        }
        let Some(line) = self.take_header(input, ProtocolError::LengthTooLong)? else {
            return Ok(None);
        };
        match line {
            [b'$', digits @ ..] => {
                let bytes = parse_i64(digits).ok_or(ProtocolError::LengthInvalid)?;
                check_length(bytes, limits).map(Some)
            }
            // For an empty line, the unexpected byte is its CR.
            _ => Err(ProtocolError::DollarExpected {
                got: line.first().copied().unwrap_or(b'\r'),
            }),
        }
    }

    #[inline]
    fn take_short_header(&mut self, input: &[u8], marker: u8) -> Option<i64> {
        let (value, bytes) = short_header(input.get(self.position..)?, marker)?;
        self.position = self.position.saturating_add(bytes);
        Some(i64::from(value))
    }

    /// Consumes a line, its CR, and the following byte, which is not checked.
    #[cold]
    fn take_header<'a>(
        &mut self,
        input: &'a [u8],
        too_long: ProtocolError,
    ) -> Result<Option<&'a [u8]>, ProtocolError> {
        let Some(end) = self.find_line_end(input, b'\r', too_long)? else {
            return Ok(None);
        };
        let next = end.saturating_add(2);
        if next > input.len() {
            return Ok(None);
        }
        let line = input.get(self.position..end);
        self.position = next;
        self.searched = next;
        Ok(line)
    }

    fn parse_inline(&mut self, input: &[u8]) -> Result<Progress, ProtocolError> {
        let Some(end) = self.find_line_end(input, b'\n', ProtocolError::InlineTooBig)? else {
            return Ok(incomplete(1));
        };
        let line = input.get(..end).unwrap_or_default();
        let line = line.trim_suffix(b"\r");
        self.inline = true;
        let mut words = mem::take(&mut self.words);
        let places = &mut self.places;
        let split = split_inline(line, &mut words, |start, end| {
            places.push(Place { start, end });
        });
        self.words = words;
        split?;
        self.position = end.saturating_add(1);
        Ok(self.finish())
    }

    /// Finds `wanted` at or after `position`. The search never passes a NUL byte, which indicates
    /// binary data. Such input is rejected once it exceeds the line length limit.
    fn find_line_end(
        &mut self,
        input: &[u8],
        wanted: u8,
        too_long: ProtocolError,
    ) -> Result<Option<usize>, ProtocolError> {
        let from = self.searched.max(self.position);
        let rest = input.get(from..).unwrap_or_default();
        let found = rest.iter().position(|&byte| byte == wanted || byte == 0);
        let stop = from.saturating_add(found.unwrap_or(rest.len()));
        self.searched = stop;
        let is_line_end = input.get(stop) == Some(&wanted);
        // Reject an overlong line even if it is complete, so that the result does not depend on how
        // the input was split into reads.
        let seen = if is_line_end { stop } else { input.len() };
        if seen.saturating_sub(self.position) > LINE_BYTES_MAX {
            return Err(too_long);
        }
        Ok(is_line_end.then_some(stop))
    }
}

/// The arguments of one command, its name first.
#[derive(Clone, Debug)]
pub struct Arguments<'a> {
    bytes: &'a [u8],
    places: std::slice::Iter<'a, Place>,
}

impl<'a> Iterator for Arguments<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let place = self.places.next()?;
        Some(self.bytes.get(place.start..place.end).unwrap_or_default())
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        self.places.size_hint()
    }
}

impl ExactSizeIterator for Arguments<'_> {}

#[inline]
const fn incomplete(missing_bytes_hint: usize) -> Progress {
    Progress::Incomplete { missing_bytes_hint }
}

#[inline]
fn check_count(count: i64, limits: &Limits) -> Result<i64, ProtocolError> {
    if count > ARGUMENTS_COUNT_MAX {
        Err(ProtocolError::CountInvalid)
    } else if limits.stage == Stage::Unauthenticated && count > UNAUTHENTICATED_ARGUMENTS_COUNT_MAX
    {
        Err(ProtocolError::CountUnauthenticated)
    } else {
        Ok(count)
    }
}

#[inline]
fn check_length(bytes: i64, limits: &Limits) -> Result<usize, ProtocolError> {
    let size = usize::try_from(bytes).map_err(|_| ProtocolError::LengthInvalid)?;
    if size > limits.bulk_bytes_max {
        Err(ProtocolError::LengthInvalid)
    } else if limits.stage == Stage::Unauthenticated && bytes > UNAUTHENTICATED_BULK_BYTES_MAX {
        Err(ProtocolError::LengthUnauthenticated)
    } else {
        Ok(size)
    }
}

#[cfg(test)]
mod tests;

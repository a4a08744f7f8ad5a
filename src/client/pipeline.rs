//! Parses several pipelined commands at once, so that their keys can be prefetched together.

mod parsed;

use holdfast_engine::keyspace::{DatabaseIndex, KEYS_WARMED_AT_ONCE};
use holdfast_engine::{Keyspace, ledger};
use holdfast_resp::{CommandParser, Limits, Progress, ProtocolError};
use smallvec::SmallVec;

pub(crate) use parsed::ParsedCommands;

/// How many arguments fit on the stack. More cost one allocation for all commands together.
const ARGUMENTS_INLINE: usize = 8 * KEYS_WARMED_AT_ONCE;

/// The complete commands at the front of a connection's input. It is filled in place, because moving
/// its inline storage would cost a lone GET 7 % of its instructions.
pub(crate) struct Pipeline<'a> {
    arguments: SmallVec<&'a [u8], ARGUMENTS_INLINE>,
    commands: SmallVec<Bounds, KEYS_WARMED_AT_ONCE>,
    /// At least this many bytes of the unfinished command at the end have yet to arrive.
    pub(crate) missing_bytes: usize,
}

/// Where a command ends: in the list of arguments, and in the input.
#[derive(Clone, Copy)]
struct Bounds {
    arguments_end: usize,
    input_end: usize,
}

/// What follows the parsed commands in the input.
#[derive(Debug)]
pub(crate) enum Rest {
    /// Nothing, or part of a command.
    Unfinished,
    /// More commands, for the next round.
    More,
    /// An inline command. The parser owns its arguments, so it is run separately.
    Inline,
    /// A protocol error.
    Malformed(ProtocolError),
}

impl<'a> Pipeline<'a> {
    #[inline]
    pub(crate) fn new() -> Self {
        Self {
            arguments: SmallVec::new(),
            commands: SmallVec::new(),
            missing_bytes: 0,
        }
    }

    /// Parses up to `count_max` commands into an empty pipeline. The parser keeps its progress in an
    /// incomplete command.
    pub(crate) fn parse(
        &mut self,
        parser: &mut CommandParser,
        input: &'a [u8],
        limits: &Limits,
        count_max: usize,
    ) -> Rest {
        let mut at = 0;
        for _ in 0..count_max.min(KEYS_WARMED_AT_ONCE) {
            let input = input.get(at..).unwrap_or_default();
            match input.first() {
                None => return Rest::Unfinished,
                Some(b'*') => {}
                Some(_) => return Rest::Inline,
            }
            match self.parse_one(parser, input, limits) {
                Ok(Progress::Command { consumed_bytes } | Progress::Empty { consumed_bytes }) => {
                    at += consumed_bytes;
                    self.commands.push(Bounds {
                        arguments_end: self.arguments.len(),
                        input_end: at,
                    });
                }
                Ok(Progress::Incomplete { missing_bytes_hint }) => {
                    self.missing_bytes = missing_bytes_hint;
                    return Rest::Unfinished;
                }
                Err(error) => {
                    parser.reset();
                    return Rest::Malformed(error);
                }
            }
        }
        Rest::More
    }

    /// Parses the array at the front of `input`, and keeps its arguments if it is complete.
    #[inline]
    fn parse_one(
        &mut self,
        parser: &mut CommandParser,
        input: &'a [u8],
        limits: &Limits,
    ) -> Result<Progress, ProtocolError> {
        let kept_count = self.arguments.len();
        let small = parser.parse_small(input, limits, |argument| self.arguments.push(argument));
        if let Some(consumed_bytes) = small {
            return Ok(Progress::Command { consumed_bytes });
        }
        self.arguments.truncate(kept_count);
        let progress = parser.parse(input, limits)?;
        if matches!(progress, Progress::Command { .. }) {
            self.arguments.extend(parser.arguments_in_input(input));
        }
        Ok(progress)
    }

    /// Whether no command is complete.
    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Prefetches the first key of each command, and what payments look up, into the CPU cache. A wrong guess about which
    /// argument is the key costs only a lookup.
    pub(crate) fn prefetch(&self, keyspace: &Keyspace, database: DatabaseIndex) {
        if self.commands.len() > 1 {
            let keys = self
                .iter()
                .filter_map(|(arguments, _)| first_key(arguments));
            keyspace.warm(database, keys);
            ledger::warm(keyspace, database, self.iter().map(|it| it.0));
        }
    }

    /// Each command's arguments and its end in the input. An empty command gets no reply.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[&'a [u8]], usize)> {
        let mut start = 0;
        self.commands.iter().map(move |bounds| {
            let arguments = self.arguments.get(start..bounds.arguments_end);
            start = bounds.arguments_end;
            (arguments.unwrap_or_default(), bounds.input_end)
        })
    }
}

/// Guesses the first key without a command lookup: the third argument of a script call, and
/// otherwise the first.
fn first_key<'a>(arguments: &[&'a [u8]]) -> Option<&'a [u8]> {
    let (name, rest) = arguments.split_first()?;
    let calls_a_script = name.get(..4).is_some_and(|start| {
        start.eq_ignore_ascii_case(b"eval") || start.eq_ignore_ascii_case(b"fcal")
    });
    rest.get(if calls_a_script { 2 } else { 0 }).copied()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn parsed(input: &[u8], count_max: usize) -> (Vec<(usize, usize)>, Rest) {
        let mut parser = CommandParser::new();
        let mut pipeline = Pipeline::new();
        let rest = pipeline.parse(&mut parser, input, &Limits::default(), count_max);
        let found = pipeline
            .iter()
            .map(|(arguments, end)| (arguments.len(), end));
        (found.collect(), rest)
    }

    #[test]
    fn complete_commands_are_parsed_and_the_rest_is_classified() {
        let ping = b"*1\r\n$4\r\nPING\r\n";
        let two = [&ping[..], ping].concat();
        assert_matches!(parsed(&two, 9), (found, Rest::Unfinished) if found == [(1, 14), (1, 28)]);
        assert_matches!(parsed(&two, 1), (found, Rest::More) if found == [(1, 14)]);
        let with_nothing = [&ping[..], b"*0\r\n*1\r\n$1"].concat();
        assert_matches!(parsed(&with_nothing, 9),
            (found, Rest::Unfinished) if found == [(1, 14), (0, 18)]);
        let inline = [&ping[..], b"PING\r\n"].concat();
        assert_matches!(parsed(&inline, 9), (found, Rest::Inline) if found == [(1, 14)]);
        let malformed = [&ping[..], b"*1\r\n!4\r\n"].concat();
        assert_matches!(parsed(&malformed, 9), (found, Rest::Malformed(_)) if found == [(1, 14)]);
    }

    #[test]
    fn the_first_key_of_a_script_follows_its_name_and_key_count() {
        let key = |line: &'static str| {
            let arguments: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            first_key(&arguments).map(String::from_utf8_lossy)
        };
        assert_eq!(key("get a").as_deref(), Some("a"));
        assert_eq!(key("EvalSha sha 1 a b").as_deref(), Some("a"));
        assert_eq!(key("fcall f 2 a b").as_deref(), Some("a"));
        assert_eq!(key("eval text 0"), None);
        assert_eq!(key("ping"), None);
    }
}

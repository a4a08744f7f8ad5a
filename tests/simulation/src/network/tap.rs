//! Reads along on every client's connection, whichever workload has opened it: for the replies whose
//! outcome is unknown, and for the commands that have no reply yet.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_resp::{ReplyError, Token, fold_reply, read_command};

use super::{CLIENTS, End, Network};

/// The commands that may end in `UNKNOWN` without any wait, or make others do so. Their effects are
/// not all in the log, or they concern users, whose sessions end with them.
const ADMINISTRATIVE: [&str; 9] = [
    "ACL", "AUTH", "CONFIG", "DEBUG", "HOLDFAST", "KILL", "MIGRATE", "RAFT", "SHARD",
];
/// Deeper than any reply.
const DEPTH_MAX: usize = 256;

/// What has passed on a client's connection.
#[derive(Debug, Default)]
pub(super) struct Tap {
    is_administrative: bool,
    /// Whether replies and commands no longer pair up, as after CLIENT REPLY.
    is_unpaired: bool,
    /// Oldest first.
    unanswered: VecDeque<Command>,
    /// When the oldest of them has become that.
    since_ms: u64,
    /// The start of a reply.
    output: Vec<u8>,
}

#[derive(Debug)]
struct Command {
    name: String,
    /// For how long it may block, or `None` if it has no limit.
    blocks_ms: Option<u64>,
}

/// A command that a node has yet to answer.
#[derive(Debug)]
pub(crate) struct Unanswered {
    /// When its turn has come.
    pub(crate) since_ms: u64,
    pub(crate) blocks_ms: u64,
    pub(crate) name: String,
}

pub(crate) fn is_administrative(word: &[u8]) -> bool {
    ADMINISTRATIVE
        .iter()
        .any(|it| word.eq_ignore_ascii_case(it.as_bytes()))
}

impl Network {
    /// The nodes that have answered `UNKNOWN` since the last call, to a client that has sent no
    /// administrative command.
    pub(crate) fn take_unknowns(&self) -> Vec<u64> {
        std::mem::take(&mut self.lock().unknowns)
    }

    /// The command whose reply is due first, of those on a node's open connections.
    pub(crate) fn unanswered_at(&self, node: u64) -> Option<Unanswered> {
        let state = self.lock();
        let open = state.connections.values();
        let open = open.filter(|it| it.nodes == [CLIENTS, node] && it.ends == [End::Open; 2]);
        open.filter_map(|it| it.tap.unanswered())
            .min_by_key(|it| it.since_ms + it.blocks_ms)
    }
}

impl Tap {
    /// Takes whole commands.
    pub(super) fn note_input(&mut self, mut bytes: &[u8], now_ms: u64) {
        if self.unanswered.is_empty() {
            self.since_ms = now_ms;
        }
        while !bytes.is_empty() {
            let mut words = Vec::new();
            let Ok(length) = read_command(bytes, &mut words) else {
                self.is_unpaired = true;
                return;
            };
            bytes = &bytes[length..];
            self.is_administrative |= words.iter().any(|it| is_administrative(it));
            let upper = |word: &&[u8]| String::from_utf8_lossy(word).to_ascii_uppercase();
            let words = Vec::from_iter(words.iter().map(upper));
            let words = Vec::from_iter(words.iter().map(String::as_str));
            self.is_unpaired |= matches!(words[..], ["CLIENT", "REPLY", ..] | ["MONITOR"]);
            self.unanswered.push_back(Command {
                name: words[0].to_owned(),
                blocks_ms: blocking_ms(&words),
            });
        }
    }

    /// Takes what the node sends. Returns whether [`Network::take_unknowns`] must report it.
    pub(super) fn note_output(&mut self, bytes: &[u8], now_ms: u64) -> bool {
        self.output.extend(bytes);
        let (mut rest, mut is_unknown) = (&self.output[..], false);
        let is_push = |token: Token<'_>, _| Some(matches!(token, Token::Push(_)));
        loop {
            let mut after = rest;
            match fold_reply(&mut after, DEPTH_MAX, is_push) {
                Ok(is_push) => {
                    let answers = |it: &mut Command| !is_push || it.name.ends_with("SUBSCRIBE");
                    if self.unanswered.pop_front_if(answers).is_some() {
                        self.since_ms = now_ms;
                    }
                }
                Err(error) => {
                    self.is_unpaired |= !matches!(error, ReplyError::Incomplete);
                    break;
                }
            }
            is_unknown |= rest.starts_with(b"-UNKNOWN ");
            rest = after;
        }
        self.output.drain(..self.output.len() - rest.len());
        is_unknown && !self.is_administrative
    }

    fn unanswered(&self) -> Option<Unanswered> {
        let command = self.unanswered.front().filter(|_| !self.is_unpaired)?;
        Some(Unanswered {
            since_ms: self.since_ms,
            blocks_ms: command.blocks_ms?,
            name: command.name.clone(),
        })
    }
}

/// For how long a command may wait for something other than a leader or a commit.
pub(crate) fn blocking_ms(words: &[&str]) -> Option<u64> {
    let (timeout, per_second) = match *words {
        ["ONCE", _, _, ref command @ ..] => return blocking_ms(command),
        ["BLPOP" | "BRPOP" | "BZPOPMIN" | "BZPOPMAX", .., seconds]
        | ["BLMOVE" | "BRPOPLPUSH", .., seconds]
        | ["BLMOVEM", _, _, _, _, seconds, ..]
        | ["BZMOVE", _, _, _, seconds, ..]
        | ["BLMPOP" | "BZMPOP", seconds, ..] => (seconds, 1.0),
        ["WAIT" | "WAITAOF", .., ms] => (ms, 1000.0),
        ["XREAD" | "XREADGROUP", ..]
            if let Some(it) = words.windows(2).find(|it| it[0] == "BLOCK") =>
        {
            (it[1], 1000.0)
        }
        // They end with work that has its own limits, or none.
        [
            "RAFT" | "SHARD" | "HOLDFAST" | "MIGRATE" | "DEBUG" | "SAVE" | "SHUTDOWN",
            ..,
        ] => return None,
        _ => return Some(0),
    };
    let time = Duration::try_from_secs_f64(timeout.parse::<f64>().ok()? / per_second).ok()?;
    let ms = u32::try_from(time.as_millis()).ok()?;
    (ms > 0).then_some(ms.into())
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;

    #[test]
    fn a_command_waits_from_the_reply_before_it_and_no_push_answers_it() {
        let (mut tap, mut input) = (Tap::default(), BytesMut::new());
        for command in ["GET a", "once k 9 blpop a 1.5", "BLPOP a 0"] {
            holdfast_resp::encode_command(&Vec::from_iter(command.split(' ')), &mut input);
        }
        tap.note_input(&input, 10);
        for (now_ms, output, wanted) in [
            (20, ">1\r\n+a\r\n$1\r\n", Some((10, 0))),
            (30, "v\r\n", Some((30, 1500))),
            (40, "_\r\n", None),
        ] {
            assert!(!tap.note_output(output.as_bytes(), now_ms));
            let found = tap.unanswered().map(|it| (it.since_ms, it.blocks_ms));
            assert_eq!(found, wanted, "{output}");
        }
        assert!(tap.note_output(b"-UNKNOWN why\r\n", 50));
    }
}

//! What happens to blocked commands when this node steps down: they move to the next leader with
//! their remaining timeout, or they fail.

use std::time::Instant;

use bytes::BytesMut;
use holdfast_engine::command::Flags;
use holdfast_resp::encode_command;

use super::{forget_blocked, unblock_with_error};
use crate::client::forwarding::frame::FrameKind;
use crate::client::registry::{Found, Registered};
use crate::client::session::{Blocked, Closing, OwnedCommand, SessionId};
use crate::node::core::Core;
use crate::node::forward::send;

/// Moves all commands that are blocked on data to the next leader.
pub(crate) fn move_all_to_leader(core: &mut Core) {
    for id in blocked_on_data(core) {
        move_to_leader(core, id);
    }
}

/// Moves a session's blocked command to the next leader. A forwarded command goes back to its
/// follower.
pub(crate) fn move_to_leader(core: &mut Core, id: SessionId) {
    let Some(mut session) = core.clients.sessions_mut().take(id) else {
        return;
    };
    let command = session.blocked.as_mut().map(Blocked::take_for_retry);
    forget_blocked(core, &mut session);
    match command {
        Some(command) if session.is_forwarded() => {
            let mut encoded = BytesMut::new();
            encode_command(&command, &mut encoded);
            session.out.reply.raw(&encoded);
            session.out.finish_as(FrameKind::Changed, 0, 0);
            session.out.finish_as(FrameKind::Moved, 0, 0);
            session.closing = Closing::AfterReplies;
        }
        Some(command) => {
            let is_silent = send::take_silence(&mut session);
            let upstream = session.upstream.get_or_insert_default();
            upstream.retry(command, is_silent);
        }
        None => {}
    }
    session.wake();
    core.clients.sessions_mut().put_back(session);
}

/// Fails all commands that are blocked on data.
pub(crate) fn fail_all(core: &mut Core, error: &str) {
    for id in blocked_on_data(core) {
        unblock_with_error(core, id, error);
    }
}

/// The blocked sessions whose commands belong on the next leader. Local commands, scripts and
/// migrations keep waiting here.
fn blocked_on_data(core: &Core) -> Vec<SessionId> {
    let waits = |id: &SessionId| {
        let session = core.clients.sessions().get(*id);
        let Some(blocked) = session.and_then(|session| session.blocked.as_ref()) else {
            return false;
        };
        let arguments: Vec<&[u8]> = blocked.command.iter().map(AsRef::as_ref).collect();
        // A membership change gets its own answer, whichever node leads.
        let stays_here = |command: &Registered| {
            command.has(Flags::LOCAL) || command.has(Flags::OUTLASTS_LEADERSHIP)
        };
        let found = core.execution.registry().find(&arguments);
        !matches!(found, Found::Command(command) if stays_here(command))
            && !core.execution.scripts().runs_for(*id)
            && !core.transfers.migrations().is_running_for(*id)
    };
    let mut ids = core.clients.sessions().ids();
    ids.retain(waits);
    ids
}

impl Blocked {
    /// Takes the command for a retry on another leader, with its timeout reduced to the remaining
    /// time.
    pub(crate) fn take_for_retry(&mut self) -> OwnedCommand {
        let mut command = std::mem::take(&mut self.command);
        if let Some(deadline) = self.deadline
            && let Some((at, unit)) = timeout_of(&command)
            && let Some(argument) = command.get_mut(at)
        {
            // A timeout of zero would mean no timeout.
            let left = deadline.saturating_duration_since(Instant::now());
            let ms = left.as_millis().max(1);
            let text = match unit {
                TimeoutUnit::Seconds => format!("{}.{:03}", ms / 1000, ms % 1000),
                TimeoutUnit::Milliseconds => ms.to_string(),
            };
            *argument = text.into_bytes().into();
        }
        command
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TimeoutUnit {
    Seconds,
    Milliseconds,
}

/// The index and unit of a blocking command's timeout argument.
fn timeout_of(command: &[Box<[u8]>]) -> Option<(usize, TimeoutUnit)> {
    let name = command.first()?.to_ascii_lowercase();
    match name.as_slice() {
        b"blpop" | b"brpop" | b"brpoplpush" | b"blmove" | b"bzpopmin" | b"bzpopmax" => {
            Some((command.len() - 1, TimeoutUnit::Seconds))
        }
        b"blmpop" | b"bzmpop" => Some((1, TimeoutUnit::Seconds)),
        b"xread" | b"xreadgroup" => Some((block_option_of(command)?, TimeoutUnit::Milliseconds)),
        _ => None,
    }
}

/// The index of the BLOCK value of XREAD or XREADGROUP. Options come in any order, and a group or
/// key may be named like an option.
fn block_option_of(command: &[Box<[u8]>]) -> Option<usize> {
    let mut at = 1;
    loop {
        at += match command.get(at)?.to_ascii_lowercase().as_slice() {
            b"block" => return Some(at + 1),
            b"group" => 3,
            b"count" => 2,
            b"noack" => 1,
            _ => return None,
        };
    }
}

#[cfg(test)]
mod tests {
    use holdfast_engine::OnTimeout;
    use holdfast_engine::keyspace::DatabaseIndex;

    use super::*;

    #[test]
    fn a_retried_command_keeps_only_its_remaining_timeout() {
        let retried = |text: &str| {
            let mut blocked = Blocked {
                command: text
                    .split(' ')
                    .map(|argument| argument.as_bytes().into())
                    .collect(),
                database: DatabaseIndex(0),
                keys: Vec::new(),
                // Already expired, so the smallest nonzero timeout remains.
                deadline: Some(Instant::now()),
                on_timeout: OnTimeout::Null,
                is_work: false,
            };
            let arguments = blocked.take_for_retry();
            let arguments = arguments
                .iter()
                .map(|argument| String::from_utf8_lossy(argument));
            arguments.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(retried("BLPOP a b 5"), "BLPOP a b 0.001");
        assert_eq!(retried("blmpop 5 1 a LEFT"), "blmpop 0.001 1 a LEFT");
        let read = retried("XREAD COUNT 1 BLOCK 500 STREAMS block 0");
        assert_eq!(read, "XREAD COUNT 1 BLOCK 1 STREAMS block 0");
        let group = retried("XREADGROUP GROUP block c BLOCK 9 STREAMS s >");
        assert_eq!(group, "XREADGROUP GROUP block c BLOCK 1 STREAMS s >");
        let later = retried("XREADGROUP NOACK BLOCK 9 GROUP block c STREAMS block >");
        assert_eq!(
            later,
            "XREADGROUP NOACK BLOCK 1 GROUP block c STREAMS block >"
        );
        assert_eq!(retried("RAFT REMOVE 1"), "RAFT REMOVE 1");
    }
}

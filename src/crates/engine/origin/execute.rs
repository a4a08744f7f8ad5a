//! Runs a command of an append-only file, for imports and the doctor.
//!
//! As when Redis loads such a file, nothing expires, and relative TTLs and generated ids count from
//! the time of the replay. Keys that are still overdue at the end expire afterwards.

use holdfast_resp::Reply;

use crate::clock::Now;
use crate::commands::CommandTable;
use crate::keyspace::DatabaseIndex;
use crate::{Caller, CommandError, Engine};

impl Engine<'_> {
    /// Runs a command with expiry paused, and writes its reply. `None` if the command is unknown.
    pub fn execute_logged(
        &mut self,
        table: &CommandTable,
        words: &[&[u8]],
        database: DatabaseIndex,
        caller: Caller,
        reply: &mut Reply,
    ) -> Option<Result<(), CommandError>> {
        let Some((command, skip)) = table.resolve(words) else {
            let Now { log_ms, clock } = self.keyspace.now();
            return answer_keyless(words, clock.wall_ms_at(log_ms), reply).map(Ok);
        };
        if !command.spec.arity.accepts(words.len()) {
            let error = CommandError::WrongArity(command.spec.name.into());
            reply.error(error.text(self.keyspace.compatibility()));
            return Some(Err(error));
        }
        self.keyspace.pause_expiry();
        let outcome = self.execute(command.run, words, skip, database, caller, reply);
        self.keyspace.resume_expiry();
        Some(outcome.error.map_or(Ok(()), Err))
    }
}

/// Answers the server commands that files and their scripts use, and that change no data.
fn answer_keyless(words: &[&[u8]], now_ms: i64, reply: &mut Reply) -> Option<()> {
    let (name, arguments) = words.split_first()?;
    match (name.to_ascii_lowercase().as_slice(), arguments) {
        (b"ping", []) => reply.simple("PONG"),
        (b"ping" | b"echo", &[text]) => reply.bulk(text),
        (b"publish" | b"spublish", [_, _]) => reply.integer(0),
        (b"time", []) => {
            reply.array(2);
            reply.bulk((now_ms / 1000).to_string().as_bytes());
            reply.bulk((now_ms % 1000 * 1000).to_string().as_bytes());
        }
        _ => return None,
    }
    Some(())
}

/// Whether a command of this name runs a script or a function.
#[must_use]
pub fn is_script_call(name: &[u8]) -> bool {
    let calls: [&[u8]; 3] = [b"eval", b"evalsha", b"fcall"];
    calls.iter().any(|call| name.eq_ignore_ascii_case(call))
}

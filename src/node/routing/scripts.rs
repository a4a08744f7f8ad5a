//! Gives the leader a script that a connection keeps, ahead of the first command on the link that
//! names it. Only the leader can tell whether a SCRIPT FLUSH has come between.

use holdfast_engine::scripts::ScriptSha;

use crate::client::calls::Call;
use crate::client::requests::Purpose;
use crate::client::session::Session;
use crate::node::exec::scripts::kept::ScriptUse;

/// How a command line is on its way to the leader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// It is sent now, alone or with its transaction.
    Sent,
    /// It waits on this node for EXEC, which may never come.
    Queued,
}

/// Queues the requests that must precede a command line.
pub(super) fn send_ahead(session: &mut Session, call: &Call<'_>, stage: Stage) {
    if session.scripts.is_empty() {
        return;
    }
    match ScriptUse::of(call) {
        Some(ScriptUse::Sends(body)) => note_sent(session, body, stage),
        Some(ScriptUse::Names(names)) if stage == Stage::Sent => {
            for sha in names.iter().filter_map(|it| ScriptSha::read(it)) {
                supply(session, sha);
            }
        }
        Some(ScriptUse::Names(_)) | None => {}
    }
}

/// Asks for the count of SCRIPT FLUSH, as of a script that the client sends itself.
fn note_sent(session: &mut Session, body: &[u8], stage: Stage) {
    let Some(script) = session.scripts.by_body(body) else {
        return;
    };
    script.is_at_leader = stage == Stage::Sent;
    let purpose = Purpose::FlushesCount(script.source.sha);
    session.send_to_leader(purpose, &[&[b"RAFT", b"SCRIPT"]]);
}

/// Sends a script that the leader may lack.
fn supply(session: &mut Session, sha: ScriptSha) {
    let Some(script) = session.scripts.named(&sha).filter(|it| !it.is_at_leader) else {
        return;
    };
    script.is_at_leader = true;
    let body = &script.source.body.clone();
    let count = script.flushes_count.to_string();
    let command: &[&[u8]] = &[b"RAFT", b"SCRIPT", body, count.as_bytes()];
    session.send_to_leader(Purpose::Internal, &[command]);
}

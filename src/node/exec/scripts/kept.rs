//! Keeps the scripts that a connection sends, whether or not they run, and finds them again when
//! this node's cache lacks them. `routing::scripts` takes them to the leader.

use std::cmp::Reverse;
use std::rc::Rc;

use holdfast_engine::command::Flags;
use holdfast_engine::scripts::ScriptSha;

use crate::client::calls::Call;
use crate::client::script_sources::ScriptSource;
use crate::client::session::Session;
use crate::client::session::kept_scripts::{KeptScript, KeptScripts};
use crate::node::access::users;
use crate::node::core::Core;

/// What a command line has to do with the script cache.
pub(crate) enum ScriptUse<'a> {
    /// It carries this script.
    Sends(&'a [u8]),
    /// It names scripts by their SHA-1.
    Names(&'a [&'a [u8]]),
}

impl<'a> ScriptUse<'a> {
    pub(crate) fn of(call: &Call<'a>) -> Option<Self> {
        let call = call.unwrapped();
        let (command, [_, second, rest @ ..]) = (call.command, call.arguments) else {
            return None;
        };
        if command.has(Flags::RUNS_SCRIPT.with(Flags::SENDS_SCRIPT)) {
            (!rest.is_empty()).then_some(Self::Sends(second))
        } else if command.has(Flags::RUNS_SCRIPT.with(Flags::NAMES_SCRIPT)) {
            Some(Self::Names(std::slice::from_ref(second)))
        } else {
            command
                .has(Flags::NAMES_SCRIPT)
                .then_some(Self::Names(rest))
        }
    }
}

/// Keeps the script of a command line that may yet be refused, discarded or forwarded. A user who
/// may only run EVALSHA must not get a script in this way.
#[inline(never)]
pub(crate) fn note(core: &mut Core, session: &mut Session, call: &Call<'_>) {
    let script = call.unwrapped();
    if let Some(ScriptUse::Sends(body)) = ScriptUse::of(call)
        && session.may_run_commands()
        && users::check(core, session, script.command, script.arguments).is_ok()
    {
        keep(core, session, body);
    }
}

/// Keeps a script for a session until the next SCRIPT FLUSH. Returns its SHA-1, unless it is too
/// large to keep.
pub(crate) fn keep(core: &mut Core, session: &mut Session, body: &[u8]) -> Option<ScriptSha> {
    let flushes_count = core.group.keyspace().scripts.flushes_count();
    let bytes_max = core.config.script_kept_bytes_max;
    if let Some(script) = session.scripts.by_body(body) {
        script.flushes_count = script.flushes_count.max(flushes_count);
        script.is_at_leader = false;
        return Some(script.source.sha);
    }
    if body.len() >= bytes_max / 2 {
        return None;
    }
    let source = core.execution.scripts().sources.share(body);
    let sha = source.sha;
    session.scripts.insert(KeptScript {
        source,
        flushes_count,
        is_at_leader: false,
        is_named: false,
    });
    if core.execution.scripts().sources.bytes() > bytes_max {
        // With room to spare, so that the sessions are seldom sorted.
        shrink_to(core, session, bytes_max - bytes_max / 4);
    }
    Some(sha)
}

/// Takes scripts from the connections that have sent the most, one-off scripts first. A library with
/// a fixed set thus loses none to an application that builds one for each call.
fn shrink_to(core: &mut Core, running: &mut Session, bytes_max: usize) {
    let sources = &core.execution.scripts().sources;
    let sessions = core.clients.sessions_mut().iter_mut().chain([running]);
    let mut all: Vec<_> = sessions.map(|session| &mut session.scripts).collect();
    all.sort_by_key(|scripts| Reverse(scripts.churn()));
    for scripts in all.iter_mut().take_while(|_| sources.bytes() > bytes_max) {
        scripts.evict_one_offs();
    }
    for scripts in all {
        scripts.evict_while(|_| sources.bytes() > bytes_max);
    }
}

/// A script that the session has sent since the last SCRIPT FLUSH.
pub(crate) fn find(
    core: &Core,
    session: &mut Session,
    sha: &ScriptSha,
) -> Option<Rc<ScriptSource>> {
    let script = session.scripts.named(sha)?;
    (!is_flushed(core, script.flushes_count)).then(|| Rc::clone(&script.source))
}

/// Whether SCRIPT FLUSH has run since its count was `flushes_count`.
pub(crate) fn is_flushed(core: &Core, flushes_count: u64) -> bool {
    flushes_count < core.group.keyspace().scripts.flushes_count()
}

/// Drops the scripts of all sessions on this node.
pub(crate) fn flush(core: &mut Core, running: &mut Session) {
    for session in core.clients.sessions_mut().iter_mut().chain([running]) {
        session.scripts = KeptScripts::default();
    }
}

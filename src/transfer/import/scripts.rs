//! Scripts in append-only files: servers before Redis 5 logged the call, not what it did.
//!
//! Always holds: a script that fails does not end the import. It was logged because it had written something before it failed at
//! its time, and does so again.

use std::rc::Rc;

use holdfast_engine::Caller;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_net::Stream;
use tokio::net::UnixStream;
use tracing::warn;

use super::ImportError;
use crate::client::acl::users::User;
use crate::client::registry::Found;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::call;

/// Whether a command runs a script or a function.
pub(super) fn is_call(command: &[&[u8]]) -> bool {
    let calls: [&[u8]; 3] = [b"eval", b"evalsha", b"fcall"];
    let name = command.first().copied().unwrap_or_default();
    calls.iter().any(|call| name.eq_ignore_ascii_case(call))
}

/// A session without a client, which may do everything.
pub(super) fn own_session(core: &mut Core) -> Result<Session, ImportError> {
    let (stream, _nobody) = UnixStream::pair().map_err(ImportError::Session)?;
    let user = Rc::new(User::unrestricted(core.execution.registry()));
    let id = core.clients.sessions_mut().next_id();
    let mut session = Session::new(id, Rc::new(Stream::Unix(stream)), user);
    session.is_authenticated = true;
    Ok(session)
}

/// Runs it in a session of its own. One that takes long goes on by itself: nothing else is executed
/// meanwhile.
///
/// # Errors
/// The script was not in the file, or no session can be made.
pub(super) fn run(
    core: &mut Core,
    database: DatabaseIndex,
    command: &[&[u8]],
) -> Result<(), ImportError> {
    let registry = Rc::clone(core.execution.registry());
    let name = || String::from_utf8_lossy(command.first().copied().unwrap_or_default());
    let found = match registry.find(command) {
        Found::Command(found) if found.spec.arity.accepts(command.len()) => found,
        _ => return Err(ImportError::unknown(command)),
    };
    let mut session = own_session(core)?;
    session.database = database;
    call::call(core, &mut session, found, command, Caller::default());
    let reply = session.out.reply.joined();
    if reply.starts_with(b"-NOSCRIPT") {
        let sha = String::from_utf8_lossy(command.get(1).copied().unwrap_or_default());
        return Err(ImportError::Unknown(format!("{} {sha}", name())));
    }
    if reply.starts_with(b"-") {
        let error = reply.escape_ascii();
        warn!(%error, "a script of the file failed, as it may have at its time");
    }
    Ok(())
}

//! Script calls in append-only files. Before version 5, Redis logged the call, not its effects.
//!
//! A failing script does not fail the import. It was logged because it wrote something before it
//! failed, and the replay does the same.

use std::rc::Rc;

use holdfast_engine::Caller;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::origin::{Doubt, Origin, is_script_call};
use holdfast_net::Stream;
use tokio::net::UnixStream;
use tracing::warn;

use super::ImportError;
use super::modules::Unsupported;
use crate::client::acl::users::User;
use crate::client::registry::Found;
use crate::client::session::{self, Session};
use crate::migration::state::queue::LoggedScript;
use crate::node::core::Core;
use crate::node::exec::call;

/// Whether a command runs a script or a function.
pub(super) fn is_call(command: &[&[u8]]) -> bool {
    command.first().is_some_and(|name| is_script_call(name))
}

/// Creates an internal session with all permissions and no client.
pub(super) fn internal_session(core: &mut Core) -> Result<Session, ImportError> {
    let (stream, _peer) = UnixStream::pair().map_err(ImportError::Session)?;
    let user = Rc::new(User::unrestricted(core.execution.registry()));
    let id = core.clients.sessions_mut().next_id();
    let mut session = Session::new(id, Rc::new(Stream::Unix(stream)), user);
    session.is_authenticated = true;
    session.origin = session::Origin::Server;
    Ok(session)
}

/// Runs a script call in a new session. A slow script continues in the background, and nothing else
/// is executed until it ends.
///
/// # Errors
/// The script was never loaded or was stopped, or the session cannot be created.
pub(super) fn run(
    core: &mut Core,
    origin: Origin,
    database: DatabaseIndex,
    command: &[&[u8]],
) -> Result<(), ImportError> {
    let registry = Rc::clone(core.execution.registry());
    let name = || String::from_utf8_lossy(command.first().copied().unwrap_or_default());
    let found = match registry.find(command) {
        Found::Command(found) if found.spec.arity.accepts(command.len()) => found,
        _ => return Err(ImportError::unknown(command)),
    };
    let mut session = internal_session(core)?;
    session.database = database;
    core.features.migration.queue_mut().script = Some(LoggedScript {
        session: session.id,
        origin,
        stopped_at: None,
    });
    call::call(core, &mut session, found, command, Caller::default());
    check_last(core)?;
    let reply = session.out.reply.joined();
    if reply.starts_with(b"-NOSCRIPT") {
        let sha = String::from_utf8_lossy(command.get(1).copied().unwrap_or_default());
        return Err(ImportError::Unknown(format!("{} {sha}", name())));
    }
    if reply.starts_with(b"-") {
        let error = reply.escape_ascii();
        warn!(%error, "an imported script failed; it may also have failed originally");
    }
    Ok(())
}

/// Fails if the last script was stopped at a command whose meaning is in doubt.
pub(super) fn check_last(core: &Core) -> Result<(), ImportError> {
    let script = core.features.migration.queue().script.as_ref();
    let Some(name) = script.and_then(|script| script.stopped_at) else {
        return Ok(());
    };
    Err(ImportError::Unsupported {
        name: name.to_uppercase(),
        source: Unsupported::command(Doubt::Unreproducible("this command in a script")),
    })
}

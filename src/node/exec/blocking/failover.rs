//! Which blocked commands leave this node when it steps down, and in what form.

use holdfast_engine::command::Flags;

use super::forget_blocked;
use crate::client::blocked_timeout;
use crate::client::registry::{Found, Registered};
use crate::client::session::{OwnedCommand, Session, SessionId};
use crate::node::core::Core;
use crate::platform::clock;
use crate::platform::rare::Rare;

/// The blocked sessions whose commands belong on the next leader. Local commands, scripts and
/// migrations keep waiting here.
pub(crate) fn waiting_for_data(core: &Core) -> Vec<SessionId> {
    let waits = |id: &SessionId| {
        let session = core.clients.sessions().get(*id);
        // A command that waits for its file has run already.
        let session = session.filter(|session| session.progress.unwritten().is_empty());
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
            && !core.jobs.migrations().is_running_for(*id)
    };
    let mut ids = core.clients.sessions().ids();
    ids.retain(waits);
    ids
}

/// Ends a session's wait without a reply. Returns its command, with the remaining timeout.
pub(crate) fn take_for_retry(core: &mut Core, session: &mut Session) -> Option<OwnedCommand> {
    let blocked = session.blocked.as_mut()?;
    let mut command = std::mem::take(&mut blocked.command);
    if let Some(deadline) = blocked.deadline {
        let remaining = deadline.saturating_duration_since(clock::now());
        blocked_timeout::set(&mut command, remaining);
    }
    Rare::BlockedCommandMoved.note();
    forget_blocked(core, session);
    Some(command)
}

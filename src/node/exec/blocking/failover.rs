//! Which blocked commands leave this node when it steps down, and in what form.

use holdfast_engine::command::Flags;

use super::forget_blocked;
use crate::client::blocked_timeout;
use crate::client::registry::{Found, Registered};
use crate::client::session::{OwnedCommand, Session, SessionId};
use crate::node::core::Core;
use crate::node::features;
use crate::platform::clock;
use crate::platform::rare::Rare;

/// The blocked sessions whose commands belong on the next leader.
pub(crate) fn waiting_for_data(core: &Core) -> Vec<SessionId> {
    let sessions = core.clients.sessions();
    let mut ids = sessions.ids();
    ids.retain(|&id| sessions.get(id).is_some_and(|it| waits_for_data(core, it)));
    ids
}

/// Whether this is one of them. Local commands, scripts and migrations keep waiting here.
pub(crate) fn waits_for_data(core: &Core, session: &Session) -> bool {
    let Some(blocked) = &session.blocked else {
        return false;
    };
    let arguments: Vec<&[u8]> = blocked.command.iter().map(AsRef::as_ref).collect();
    // A membership change gets its own answer, whichever node leads.
    let stays_here = |it: &Registered| it.has(Flags::LOCAL) || it.has(Flags::OUTLASTS_LEADERSHIP);
    let found = core.execution.registry().find(&arguments);
    !matches!(found, Found::Command(command) if stays_here(command))
        && !session.requests.awaits_files()
        && !core.execution.scripts().runs_for(session.id)
        && !features::migrating_keys(core).is_running_for(session.id)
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
    session.requests.end_current();
    Some(command)
}

//! Parks a command until what it needs from files is there. `files::inputs` does the reading.

use crate::client::calls::Call;
use crate::client::requests::Wait;
use crate::client::session::Session;
use crate::node::admission::waiting;
use crate::node::core::Core;
use crate::node::exec::flow::Flow;
use crate::node::exec::inspect;
use crate::node::files::inputs::{AnySlot, Plan, release, start_fetch};

/// Parks a command until its inputs are there, and then lets it go on with `run`.
#[cold]
pub(crate) fn fetch_then(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
    run: fn(&mut Core, &mut Session, &Call<'_>) -> Flow,
) -> Flow {
    let Some(shared) = core.files.shared() else {
        return run(core, session, call);
    };
    let id = session.id;
    if !std::mem::replace(&mut session.requests.current_mut().has_fetched, true) {
        release(core, id);
    }
    let missing = missing(core, session, call);
    let flow = if missing.is_empty() {
        run(core, session, call)
    } else {
        start_fetch(core, shared, id, missing);
        // A new leader may take the command over, and the disk may never answer.
        waiting::park(core, session, Wait::File)
    };
    // A suspended EXEC goes on later, and so does a CONFIG SET that waits for the leader.
    let is_unfinished =
        flow == Flow::Park || session.blocked.is_some() || session.requests.has_forwarded();
    if !is_unfinished {
        release(core, id);
    }
    flow
}

fn missing(core: &Core, session: &Session, call: &Call<'_>) -> Vec<Box<dyn AnySlot>> {
    let mut plan = Plan::new(core, session);
    inspect::for_each_about_to_run(session, call, |it, words| plan.declare(it, words));
    plan.into_missing()
}

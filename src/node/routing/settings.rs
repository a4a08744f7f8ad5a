//! Routes CONFIG SET, SET-LOCAL and UNSET on a node that does not lead. This node forwards the
//! replicated options as an ordinary write, and applies the node-local ones if that succeeds.
//!
//! An election only delays the command. Once this node has been without a leader for longer than
//! commands wait, it runs the command itself, which then refuses replicated options.

use std::time::Duration;

use holdfast_engine::CommandError;
use holdfast_engine::command::Routing;
use tracing::warn;

use super::barrier;
use super::send::forward;
use crate::client::calls::Call;
use crate::client::forwarding::mirror::ConfigSet;
use crate::client::requests::Wait;
use crate::client::session::Session;
use crate::node::admission::waiting;
use crate::node::cluster::questions;
use crate::node::core::Core;
use crate::node::exec::flow;
use crate::node::exec::flow::Flow;
use crate::node::settings::change;
use crate::node::settings::change::{expects_leader, needs_leader, option_names};

/// How often a command that waits for a leader checks its timeout.
const RECHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Handles a client's command that changes settings. Returns `None` for any other command, and for
/// one that runs on this node now.
pub(super) fn route(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Option<Flow> {
    let (command, arguments) = (call.command, call.arguments);
    if !option_names(command, arguments).any(change::may_be_logged) {
        return None;
    }
    if let Some(flow) = waiting::for_replies(session) {
        return Some(flow);
    }
    let is_write = needs_leader(core, session, command, arguments);
    if !core.group.hears_leader() {
        // While the node is loading, it cannot tell which options are logged.
        let may_be_write = core.group.is_loading()
            && command.rules.routing != Routing::SetsLocalOptions
            && expects_leader(core);
        return (is_write || may_be_write)
            .then(|| waiting::park(core, session, Wait::Leader(Some(RECHECK_INTERVAL))));
    }
    if !is_write {
        // Entries that are already committed may define the default user, or would replace a local
        // value.
        let can_catch_up = core.group.is_following() && questions::trunk(core).is_some();
        return can_catch_up.then(|| barrier::attempt(core, session))?;
    }
    if command.rules.routing != Routing::SetsOptions {
        return Some(forward(core, session, call));
    }
    Some(match check(core, session, arguments) {
        Ok(()) => forward(core, session, call),
        Err(error) => {
            let (reply_start, text) = (session.out.reply.len(), error.to_string());
            core.stats.count_error_for(session, &text);
            session.out.reply.error(&text);
            flow::finish(core, session, reply_start, 0)
        }
    })
}

/// Checks that this node could apply a CONFIG SET, and changes nothing.
fn check(core: &Core, session: &Session, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let pairs = change::pairs(arguments.get(2..).unwrap_or_default())?;
    let changed = change::validate(core, session, pairs)?;
    change::check_installable(core, session, pairs, &changed)
}

/// Applies the node-local options of a CONFIG SET that the leader has accepted.
pub(super) fn apply_local_part(
    core: &mut Core,
    session: &Session,
    config_set: &ConfigSet,
) -> Result<(), CommandError> {
    let words: Vec<&[u8]> = config_set
        .command
        .iter()
        .skip(2)
        .map(AsRef::as_ref)
        .collect();
    let pairs = change::pairs(&words)?;
    change::set_local_part(core, session, pairs)
        .inspect_err(|error| warn!(%error, "cannot apply the node-local options of a CONFIG SET"))
}

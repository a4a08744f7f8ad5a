//! `holdfast-self-repair`: a node whose directory is empty, damaged or outdated is replaced without an
//! operator. See "Self-repair" in `docs/internals/invariants.md`.
//!
//! - `applicant`: asks for this node's replacement
//! - `old_files`: deletes its old files afterwards, if the cluster has their data
//! - `leader`: answers such requests, and completes the repairs that have begun
//! - `rules`: which repair may begin
//! - `info`: the fields of INFO
//!
//! `server::self_repair` does the same for a node that cannot start.

pub(crate) mod applicant;
pub(crate) mod info;
pub(crate) mod leader;
mod old_files;
mod rules;

use std::rc::Rc;

use holdfast_engine::repairs::Stage;
use holdfast_http::report::Repairs;
use tokio::sync::Notify;

use crate::client::session::SessionId;
use crate::node::core::Core;

/// The exit code with which a node asks to be started again: `EX_TEMPFAIL`.
pub(crate) const RESTART_CODE: i32 = 75;

/// The leader's work that is not in the log yet.
#[derive(Debug, Default)]
pub(crate) struct RepairWork {
    /// The nodes that RAFT REMOVE has named during their repair, with the waiting sessions.
    removals: Vec<(u64, SessionId)>,
    /// Whether the nodes that `--force-new-cluster` has dropped have yet to be recorded as awaited.
    pub(crate) must_invite: bool,
    due: Rc<Notify>,
}

/// Wakes the leader's task if it has work. Called by the cron task.
pub(crate) fn plan(core: &Core) {
    let mut repairs = core.group.keyspace().repairs.values();
    let has_work = must_invite(core) || repairs.any(|it| it.stage != Stage::Ended);
    if has_work && core.group.is_leading() {
        core.features.repair.due.notify_one();
    }
}

fn must_invite(core: &Core) -> bool {
    core.features.repair.must_invite
}

/// Whether node `id` would become a member again by itself.
pub(crate) fn is_open(core: &Core, id: u64) -> bool {
    let repair = core.group.keyspace().repairs.get(&id);
    repair.is_some_and(|it| it.stage != Stage::Ended)
}

/// Gives up a node's repair, removes the node, and then answers the session.
pub(crate) fn request_removal(core: &mut Core, id: u64, session: SessionId) {
    let work = &mut core.features.repair;
    work.removals.push((id, session));
    work.due.notify_one();
}

/// The nodes whose repair is at this stage.
pub(crate) fn nodes_at(core: &Core, stage: Stage) -> impl Iterator<Item = u64> {
    let repairs = core.group.keyspace().repairs.values();
    repairs.filter_map(move |it| (it.stage == stage).then_some(it.node))
}

/// The figures for the metrics.
pub(crate) fn report(core: &Core) -> Repairs {
    let records = core.group.keyspace().repairs.values();
    Repairs {
        running_count: nodes_at(core, Stage::Running).count() as u64,
        halted_count: nodes_at(core, Stage::Halted).count() as u64,
        begun_count: Some(records.map(|it| it.began_ms.len() as u64).sum()),
    }
}

//! Rolls back a transaction or script that reaches a limit which Redis lacks, or that fails beside a payment
//! which nothing has announced.
//!
//! An ordinary one saves nothing but its position in the open batch, and holds back what it
//! publishes. Its rollback rebuilds the keyspace, which takes as long as a restart. So for a while
//! afterwards, the same script runs under a savepoint. See "Rollbacks" in `docs/internals/commits.md`.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use holdfast_engine::effects::Mark;
use tracing::{info, warn};

use super::atomic::{Held, Scope};
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::features;
use crate::node::push::publish;
use crate::platform::clock;
use crate::raft_group::savepoint;

/// The name of all transactions, among those of scripts and functions.
pub(super) const TRANSACTION: &str = "a transaction";
/// How long a name gets savepoints after it has caused a rebuild.
const SUSPECT_TIME: Duration = Duration::from_secs(3600);
const SUSPECTS_MAX: usize = 64;

/// What is needed to roll back at a limit.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    /// The outermost transaction or script that is running or suspended.
    open: Option<Open>,
    /// The names that have caused or risked a rebuild, and when. The oldest is first.
    suspects: VecDeque<(Box<str>, Instant)>,
}

#[derive(Debug)]
struct Open {
    scope: Scope,
    start: Mark,
    held: Held,
    has_reached_limit: bool,
}

impl Limits {
    /// Whether effects may still be dropped.
    pub(crate) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    pub(crate) fn held(&self) -> Option<&Held> {
        self.open.as_ref().map(|open| &open.held)
    }

    pub(crate) fn held_mut(&mut self) -> Option<&mut Held> {
        self.open.as_mut().map(|open| &mut open.held)
    }

    /// Records that the running transaction has to end and roll back.
    pub(super) const fn note_reached(&mut self) {
        if let Some(open) = &mut self.open {
            open.has_reached_limit = true;
        }
    }

    pub(super) fn is_reached(&self) -> bool {
        self.open.as_ref().is_some_and(|it| it.has_reached_limit)
    }

    /// Whether this script or function should take a savepoint.
    pub(super) fn is_suspect(&self, name: &str) -> bool {
        let mut suspects = self.suspects.iter();
        suspects.any(|(it, since)| **it == *name && clock::elapsed(*since) < SUSPECT_TIME)
    }

    pub(super) fn suspect(&mut self, name: &str) {
        self.suspects.retain(|(it, _)| **it != *name);
        if self.suspects.len() == SUSPECTS_MAX {
            self.suspects.pop_front();
        }
        self.suspects.push_back((name.into(), clock::now()));
    }
}

/// Starts a transaction or script, unless it is inside another.
pub(super) fn begin(core: &mut Core, scope: Scope) {
    if core.execution.limits().is_open() {
        return;
    }
    // What has happened so far is not part of it.
    publish::notifications(core);
    if core.group.keyspace().has_pending_changes() && core.group.is_leading() {
        holdfast_engine::changes::append_entries(&mut core.group.engine());
    }
    core.execution.limits_mut().open = Some(Open {
        scope,
        start: core.group.replication().effects.mark(),
        held: Held::default(),
        has_reached_limit: false,
    });
}

/// Ends it, and delivers its messages.
pub(super) fn end(core: &mut Core, scope: Scope) {
    if let Some(open) = take(core, scope) {
        open.held.deliver(core);
    }
    if !core.execution.limits().is_open() {
        features::end_payments(core);
    }
}

/// Delivers the messages so far, before a command that may change who receives them.
pub(super) fn deliver_held(core: &mut Core) {
    if let Some(held) = core.execution.limits_mut().held_mut().map(std::mem::take) {
        held.deliver(core);
    }
}

/// Drops the messages of one that needs no other rollback. [`end`] must follow.
pub(super) fn drop_held(core: &mut Core) {
    if let Some(held) = core.execution.limits_mut().held_mut() {
        *held = Held::default();
    }
}

/// Ends one that has no savepoint: takes back its changes and drops its messages.
pub(super) fn roll_back(core: &mut Core, scope: Scope, name: &str) {
    let Some(open) = take(core, scope) else {
        return;
    };
    // A node that has stepped down drops the whole batch.
    if !core.group.is_leading() || !core.group.replication().effects.has_grown_since(open.start) {
        return;
    }
    warn!(
        name,
        "a script or transaction has reached a limit after a write, or failed beside a payment; reloading the data to roll it back"
    );
    let began = clock::now();
    savepoint::roll_back_by_replay(&mut core.group, open.start)
        .expect("a leader can replay its own log");
    users::sync_users(core);
    info!(took = ?clock::elapsed(began), "data reloaded");
    core.execution.limits_mut().suspect(name);
}

fn take(core: &mut Core, scope: Scope) -> Option<Open> {
    let open = &mut core.execution.limits_mut().open;
    open.take_if(|open| open.scope == scope)
}

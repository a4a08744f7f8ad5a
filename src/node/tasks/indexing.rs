//! Builds search indexes in slices, on every node, and holds the commands that need an index until
//! it is complete and has few expired keys left.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_engine::commands::search::{self, Usage};
use holdfast_engine::{Engine, Keyspace};
use tokio::sync::Notify;

use super::timed;
use crate::client::registry::Registered;
use crate::client::replicas::Grouping;
use crate::client::session::{Session, SessionId};
use crate::node::core::{Core, Shared};
use crate::node::exec::{blocking, completion, inspect};
use crate::node::{changes, log_space, push};
use crate::platform::clock;

/// How long a build runs before clients are served again.
const SLICE: Duration = Duration::from_millis(1);
/// How many keys a build visits between two clock reads.
const STEP_COUNT: usize = 64;
/// How many expired keys are removed per time slice for a command that waits.
const EXPIRED_PER_SLICE: usize = 256;

/// The state of the task.
#[derive(Debug, Default)]
pub(crate) struct Indexing {
    has_work: Rc<Notify>,
    /// Since when each session has waited for a build.
    waiting: BTreeMap<SessionId, Instant>,
}

/// The task that builds indexes, and wakes the commands that [`holds`] has stopped.
pub(crate) async fn run(shared: Shared) {
    let has_work = Rc::clone(&shared.borrow().process.indexing().has_work);
    loop {
        has_work.notified().await;
        tokio::task::yield_now().await;
        let mut core = shared.borrow_mut();
        if build_slice(core.group.keyspace_mut()) {
            has_work.notify_one();
        } else {
            core.process.indexing_mut().waiting.clear();
        }
        core.clients.wake_parked();
    }
}

/// Starts the builds that no command has waited for yet. Called on each cron tick.
pub(crate) fn plan(core: &Core) {
    if core.group.keyspace().unbuilt_indexes().next().is_some() {
        core.process.indexing().has_work.notify_one();
    }
}

/// Returns whether more may be left to build.
fn build_slice(keyspace: &mut Keyspace) -> bool {
    let began = clock::now();
    while clock::elapsed(began) < SLICE {
        let Some(name) = keyspace.unbuilt_indexes().next().map(<[u8]>::to_vec) else {
            return false;
        };
        keyspace.build_index(&name, STEP_COUNT);
    }
    true
}

/// Whether a command must wait for an index.
#[cold]
pub(crate) fn holds(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    let is_held =
        awaits_build(core, session, arguments) || expires_slice(core, session, command, arguments);
    if is_held {
        core.process.indexing().has_work.notify_one();
    }
    is_held
}

/// After `holdfast-leader-wait-ms` the command runs, and fails with LOADING.
fn awaits_build(core: &mut Core, session: &Session, arguments: &[&[u8]]) -> bool {
    let keyspace = core.group.keyspace();
    let needs_build = keyspace
        .unbuilt_indexes()
        .any(|name| arguments.get(1) == Some(&name))
        && matches!(
            search::usage(keyspace, arguments),
            Some((_, Usage::Searches | Usage::Deletes))
        );
    let waiting = &mut core.process.indexing_mut().waiting;
    let waits = needs_build && {
        let since = *waiting.entry(session.id).or_insert_with(clock::now);
        clock::elapsed(since) < core.config.forwarding.leader_wait
    };
    if !waits {
        waiting.remove(&session.id);
    }
    waits
}

/// If an index that the command reads has too many expired keys to remove at once, removes some.
fn expires_slice(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    let keyspace = core.group.keyspace();
    let mut found = None;
    inspect::any_about_to_run(
        core.execution.registry(),
        session,
        command,
        arguments,
        |_, words| {
            found = search::usage(keyspace, words).filter(|(index, usage)| {
                matches!(usage, Usage::Searches | Usage::Counts)
                    && keyspace.has_expiry_backlog(index.name(), EXPIRED_PER_SLICE)
            });
            found.is_some()
        },
    );
    let Some((index, _)) = found.filter(|_| keyspace.hides_only || may_expire(core)) else {
        return false;
    };
    core.clients.replicas_mut().set_grouping(Grouping::Separate);
    timed::part(core, "index-expiry", |core| {
        let Engine { keyspace, effects } = core.group.engine();
        keyspace.expire_indexed(effects, index.name(), EXPIRED_PER_SLICE);
    });
    if !core.group.keyspace().hides_only {
        completion::propagate(core);
        blocking::serve_touched_keys(core);
        push::deliver_pending(core, session);
    }
    true
}

/// On a tight disk the command itself finds out how many entries of change streams fit.
fn may_expire(core: &Core) -> bool {
    core.may_write_in_background() && !(changes::are_captured(core) && log_space::is_tight(core))
}

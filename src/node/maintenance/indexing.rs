//! Builds search indexes in slices, on every node, and holds the commands that need an index until
//! it is complete and has few expired keys left.
//!
//! A new index is pending: its build pauses at `maxmemory` on every node. The leader accepts it if it
//! fits, and [`eviction`] fails it if it does not.

use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::Engine;
use holdfast_engine::commands::search::{self, Usage};
use tokio::sync::Notify;

use crate::client::calls::Call;
use crate::client::replicas::Grouping;
use crate::client::requests::Wait;
use crate::client::session::Session;
use crate::node::core::{Core, Shared};
use crate::node::effects::changes;
use crate::node::effects::completion;
use crate::node::exec::memory::eviction;
use crate::node::exec::{blocking, inspect};
use crate::node::log_space;
use crate::node::push;
use crate::node::timed;
use crate::platform::{allocator, clock};
use crate::raft_group::role::Space;

/// How long a build runs before clients are served again.
const SLICE: Duration = Duration::from_millis(1);
/// How often a build that waits for memory looks again.
const PAUSE: Duration = Duration::from_millis(2);
/// How many keys a build visits between two clock reads.
const STEP_COUNT: usize = 64;
/// How many expired keys are removed per time slice for a command that waits.
const EXPIRED_PER_SLICE: usize = 256;

/// The state of the task.
#[derive(Debug, Default)]
pub(crate) struct Indexing {
    has_work: Rc<Notify>,
}

/// What is left to do after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Unfinished,
    /// Until memory is free, or the leader has decided.
    Paused,
    Finished,
}

/// The task that builds indexes, and wakes the commands that [`holds`] has stopped.
pub(crate) async fn run(shared: Shared) {
    let has_work = Rc::clone(&shared.borrow().indexing.has_work);
    loop {
        has_work.notified().await;
        tokio::task::yield_now().await;
        let progress = build_slice(&mut shared.borrow_mut());
        if progress == Progress::Paused {
            tokio::time::sleep(PAUSE).await;
        }
        if progress != Progress::Finished {
            has_work.notify_one();
        }
        shared.borrow_mut().clients.wake_parked();
    }
}

/// Starts the builds that no command has waited for yet. Called on each cron tick.
pub(crate) fn plan(core: &Core) {
    let mut indexes = core.group.keyspace().index_statuses();
    if indexes.any(|it| it.build_progress.is_some() || it.is_pending) {
        core.indexing.has_work.notify_one();
    }
}

fn build_slice(core: &mut Core) -> Progress {
    let began = clock::now();
    loop {
        let progress = build_step(core);
        if progress != Progress::Unfinished || clock::elapsed(began) >= SLICE {
            return progress;
        }
    }
}

/// Accepted indexes come first, so that a pending one is measured on top of them.
fn build_step(core: &mut Core) -> Progress {
    let keyspace = core.group.keyspace();
    let has_pending = keyspace.index_statuses().any(|it| it.is_pending);
    let unbuilt = keyspace
        .index_statuses()
        .filter(|it| it.build_progress.is_some());
    let next = unbuilt.min_by_key(|it| it.is_pending);
    let is_accepted_next = next.is_some_and(|it| !it.is_pending);
    let name = next.map(|it| it.name.to_vec());
    let has_room = match is_accepted_next {
        true => !eviction::awaits_lazy_free(core),
        false => !has_pending || check_pending(core),
    };
    if !has_room {
        return Progress::Paused;
    }
    let Some(name) = name else {
        return Progress::Finished;
    };
    let keyspace = core.group.keyspace_mut();
    keyspace.build_index_measured(&name, STEP_COUNT, allocator::thread_bytes);
    if !is_accepted_next {
        // If that was the last step, the decision precedes the searches that have waited.
        check_pending(core);
    }
    Progress::Unfinished
}

/// Returns whether the pending indexes fit so far. The leader then accepts the complete ones. Unlike
/// expiry, that also happens while data arrives from an import or a primary.
fn check_pending(core: &mut Core) -> bool {
    let has_room = eviction::make_room_for_build(core);
    if has_room && core.group.may_serve() && core.may_log(Space::Reserve) {
        core.tick();
        let Engine { keyspace, effects } = core.group.engine();
        holdfast_engine::search::accept_built(keyspace, effects);
        completion::propagate(core);
    }
    has_room
}

/// Whether a command must wait for an index.
#[cold]
pub(crate) fn holds(core: &mut Core, session: &mut Session, call: &Call<'_>) -> bool {
    let is_held = awaits_build(core, session, call.arguments) || expires_slice(core, session, call);
    if is_held {
        core.indexing.has_work.notify_one();
    }
    is_held
}

/// After `holdfast-leader-wait-ms` the command runs, and fails with LOADING.
fn awaits_build(core: &Core, session: &Session, arguments: &[&[u8]]) -> bool {
    let keyspace = core.group.keyspace();
    let needs_build = keyspace
        .unbuilt_indexes()
        .any(|name| arguments.get(1) == Some(&name))
        && matches!(
            search::usage(keyspace, arguments),
            Some((_, Usage::Searches | Usage::Deletes))
        );
    needs_build && session.requests.waited_for(Wait::Index) < core.config.forwarding.leader_wait
}

/// If an index that the command reads has too many expired keys to remove at once, removes some.
fn expires_slice(core: &mut Core, session: &mut Session, call: &Call<'_>) -> bool {
    let keyspace = core.group.keyspace();
    let found = inspect::find_about_to_run(session, call, |_, words| {
        search::usage(keyspace, words).filter(|(index, usage)| {
            matches!(usage, Usage::Searches | Usage::Counts)
                && keyspace.has_expiry_backlog(index.name(), EXPIRED_PER_SLICE)
        })
    });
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
    core.may_log_in_background(Space::Reserve)
        && !(changes::are_captured(core) && log_space::is_tight(core))
}

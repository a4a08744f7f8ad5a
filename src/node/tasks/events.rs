//! The task that applies Raft's events in log order: commits, elections, rollbacks and snapshots
//! from the leader. It releases the replies whose batches have committed.
//!
//! When this node stops leading, `routing::step_down` leaves each client in a state that the next
//! leader can continue from. A write waits for its outcome, or is told that this is unknown.

use std::time::Duration;

use holdfast_raft::{Event, Events};
use tokio::sync::Mutex;
use tracing::{error, info};

use super::load::{self, StartupLoad};
use super::{commit, reload, snapshot};
use crate::node::access::users;
use crate::node::admission::waiting;
use crate::node::core::{Core, Shared};
use crate::node::effects::changes;
use crate::node::effects::completion;
use crate::node::effects::hiding;
use crate::node::exec::file_writes;
use crate::node::exec::memory::eviction;
use crate::node::exec::memory::process_memory;
use crate::node::exec::pause;
use crate::node::exec::scripts::suspended;
use crate::node::logins::restart;
use crate::node::push::replicas;
use crate::node::routing::briefing;
use crate::node::routing::resolve;
use crate::node::routing::{resume, step_down};
use crate::node::settings;
use crate::node::{features, logins};
use crate::platform::clock::now;
use crate::raft_group::leadership::TransferStage;
use crate::raft_group::replication::{Change, ReplicationError};
use crate::raft_group::snapshots::capture;
use crate::raft_group::{clock, format_level, read_index};

/// How long a backlog of entries is applied before clients are served again.
const TIME_SLICE: Duration = Duration::from_millis(2);

/// Loads the snapshot, if there is one, and then applies events until the process exits.
pub(crate) async fn run(shared: Shared, events: Events, startup: Option<StartupLoad>) {
    if let Some(startup) = startup
        && !load::at_startup(&shared, startup).await
    {
        return;
    }
    logins::restart::begin(&shared);
    let turn = Mutex::new(());
    let Err(error) = tokio::select! {
        biased;
        failed = apply_events(&shared, events, &turn) => failed,
        failed = complete_reloads(&shared, &turn) => failed,
    };
    error!(%error, "replication failed; this node must exit");
    features::on_replication_failure(&shared, &error).await;
    shared
        .borrow_mut()
        .process
        .request_shutdown(1, "replication failed");
}

/// Applies events in time slices. A snapshot among them is accepted at its position in the sequence.
async fn apply_events(
    shared: &Shared,
    mut events: Events,
    turn: &Mutex<()>,
) -> Result<!, ReplicationError> {
    let is_install = |event: &Event| matches!(event, Event::Install { .. });
    let mut ready = Vec::new();
    loop {
        commit::await_events(shared, &events).await;
        let _guard = turn.lock().await;
        events.drain(&mut ready);
        let mut rest = ready.drain(..).peekable();
        while rest.peek().is_some() {
            process_memory::pace_replay(shared).await;
            features::pace_replay(shared).await;
            let due = now() + TIME_SLICE;
            let slice = std::iter::from_fn(|| rest.next_if(|it| !is_install(it) && now() < due));
            apply(&mut shared.borrow_mut(), slice)?;
            if let Some(Event::Install {
                position,
                path,
                ticket,
            }) = rest.next_if(is_install)
            {
                load::from_leader(shared, position.index, path, ticket).await;
            } else if rest.peek().is_some() || now() >= due {
                tokio::task::yield_now().await;
            }
        }
    }
}

async fn complete_reloads(shared: &Shared, turn: &Mutex<()>) -> Result<!, ReplicationError> {
    loop {
        let (_guard, deferred) = reload::next(shared, turn).await?;
        let core = &mut *shared.borrow_mut();
        apply(core, deferred)?;
        core.clients.wake_parked();
    }
}

fn apply(core: &mut Core, events: impl IntoIterator<Item = Event>) -> Result<(), ReplicationError> {
    // No write would ever commit again.
    assert!(
        !core.group.replication().is_held_open() || core.execution.scripts().is_busy(),
        "the batch is held open without a suspended script"
    );
    resolve::listen(&mut core.group, core.clients.trunks());
    for event in events {
        // The term may have ended during a load. Its first batch would then force a rollback.
        if matches!(event, Event::LeaderStarted { term } if !core.group.raft().leads_in(term)) {
            continue;
        }
        let names_leader = matches!(event, Event::LeaderKnown { .. });
        let joins = matches!(event, Event::Joined(_));
        let position = match &event {
            Event::Committed(entry) => Some((entry.term, entry.index)),
            _ => None,
        };
        if let Event::LeaderStarted { term }
        | Event::LeaderKnown {
            term,
            leader: Some(_),
        } = &event
        {
            waiting::on_leader(core, *term);
        }
        if position.is_some() {
            users::end_read_ahead_if_due(core);
        }
        let change = core.group.apply(event)?;
        if let Some((term, index)) = position {
            core.clients.backlog_mut().note_entry(term, index);
        }
        on_change(core, change);
        step_down::end_wait_if_due(core);
        if joins {
            features::sync_source(core);
        }
        if names_leader {
            on_leader_known(core);
        }
    }
    resolve::take_logged(&mut core.group, core.clients.trunks());
    features::sync_source(core);
    settings::sync(core);
    settings::members::limit_databases(core);
    settings::edits::settle(core);
    read_index::wake_caught_up(&mut core.group, |id| core.clients.wake(id));
    completion::release_committed(core);
    if !core.group.keyspace().discarded.is_empty() {
        completion::propagate(core);
    }
    replicas::feed(core);
    if !core.group.replication().effects.is_empty() {
        core.group.group_commit_mut().schedule();
    }
    features::plan_volumes(core);
    snapshot::start_if_requested(core);
    Ok(())
}

/// Fences or resumes this leader according to its lease. Called by the cron task.
pub(crate) fn check_lease(core: &mut Core) {
    // During a transfer the lease is given up on purpose, and commands wait for the outcome.
    if core.group.leadership().stage() != Some(TransferStage::Told)
        && let Some(change) = core.group.check_lease()
    {
        on_change(core, Some(change));
    }
    step_down::end_wait_if_due(core);
}

fn on_change(core: &mut Core, change: Option<Change>) {
    match change {
        None | Some(Change::Committed) => capture::fix_position(&mut core.group),
        Some(Change::Leading) => start_leading(core),
        Some(Change::Frozen) => stop_leading(core),
        Some(Change::RolledBack) => {
            capture::abort_if_uncommitted(&mut core.group);
            features::abort_unlogged_moves(core);
            step_down::return_forwarded(core);
            suspended::discard(core);
            file_writes::give_up_uncommitted(core);
            step_down::settle_sessions(core);
            resume::detach_own(core);
        }
    }
}

fn on_leader_known(core: &mut Core) {
    if core.group.hears_leader() {
        // CLIENT PAUSE does not outlive the leadership in which it was issued.
        pause::end(core);
    }
    core.clients.trunks().on_leader_change();
    core.clients.wake_parked_and_forwarding();
    features::announce_leader(core);
}

fn start_leading(core: &mut Core) {
    let found_level = format_level::start_leading(&mut core.group);
    briefing::start_leading(core);
    settings::sync(core);
    settings::compatibility::log_if_due(core);
    features::sync_source(core);
    features::start_leading_shard(core);
    hiding::update(core);
    features::announce_leader(core);
    features::begin_promotion(core);
    core.clients.wake_parked_and_forwarding();
    if clock::term::start(&mut core.group, found_level, core.config.clock_ahead_max).is_err() {
        core.process
            .request_shutdown(1, "the system clock is too far ahead of the log");
    } else {
        clock::log_record_if_due(&mut core.group);
    }
    core.tick();
    changes::log_recovery(core);
    eviction::on_limit_changed(core);
    let keys = core.group.keyspace().keys_count();
    restart::start_leading(core);
    features::sync_source(core);
    features::lead_source(core);
    resolve::advance(core);
    completion::propagate(core);
    info!(keys, "ready to accept commands");
    if core.config.is_called_redis_server {
        info!("Ready to accept connections");
    }
}

fn stop_leading(core: &mut Core) {
    step_down::return_forwarded(core);
    let cuts_script = core.execution.scripts().is_busy();
    if cuts_script {
        suspended::discard(core);
        core.group.discard_open_batch();
    }
    features::abort_unlogged_moves(core);
    core.clients.close_replicas();
    file_writes::give_up_uncommitted(core);
    match cuts_script {
        // Its output waits for a batch that will not have its effects.
        true => step_down::settle_sessions(core),
        false => step_down::interrupt_sessions(core),
    }
    resume::detach_own(core);
    core.clients.wake_paused();
    features::migrating_keys_mut(core).abort_all();
    features::sync_source(core);
}

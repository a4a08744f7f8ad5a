//! MIGRATE: sends keys to another server, and deletes them once that server has them.
//!
//! 1. `migration/commands/migrate.rs` captures the keys, queues a [`MigrationRequest`] and blocks its
//!    session.
//! 2. A task waits until the captured values are committed. A separate thread (`target`) then sends
//!    them, so that other clients do not wait for the network.
//! 3. A logged DEL removes the keys that the target has acknowledged, and the session gets its
//!    reply.
//!
//! A key is deleted only if the target has acknowledged its current value. Commands that name such
//! a key and may write therefore wait. A key that changes anyway, through a script that did not
//! declare it, stays on this node, and MIGRATE replies with an error.

mod target;

use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::CommandError;
use tokio::sync::oneshot;

use crate::client::replicas::Grouping;
use crate::client::session::SessionId;
use crate::migration::state::migrating_keys::{Migration, MigrationRequest, Name, Originals};
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::effects::internal;
use crate::node::exec::blocking;
use crate::platform::allocator;
use target::Sent;

const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Runs migrations until the process exits.
pub(crate) async fn run(shared: Shared) {
    let mut receiver = shared
        .borrow_mut()
        .features
        .migration
        .migrating_keys_mut()
        .take_requests();
    while let Some(request) = receiver.recv().await {
        tokio::task::spawn_local(migrate(Rc::clone(&shared), request));
    }
}

async fn migrate(shared: Shared, request: MigrationRequest) {
    let (id, originals) = (request.id, request.originals);
    wait_until(&shared, |core| {
        core.group
            .replication()
            .is_applied_through(request.required_seq)
            || core.features.migration.migrating_keys().is_aborted(id)
    })
    .await;
    let may_send = {
        let core = shared.borrow();
        !core.features.migration.migrating_keys().is_aborted(id) && core.group.may_serve()
    };
    let sent = if may_send {
        send(request).await
    } else {
        Sent::failed(CommandError::MigrateLeaderLost)
    };
    // The DEL must not run during a script, a pause or a leadership transfer.
    wait_until(&shared, |core| {
        !core.execution.scripts().is_busy()
            && !core.clients.pause().is_active()
            && !core.group.leadership().holds_commands()
    })
    .await;
    end_migration(&mut shared.borrow_mut(), id, sent, originals);
}

/// Sends the keys from a detached thread, so that shutdown does not wait for the target.
async fn send(request: MigrationRequest) -> Sent {
    let (sender, receiver) = oneshot::channel();
    let thread = std::thread::Builder::new().name("migrate".to_owned());
    let spawned = thread.spawn(move || sender.send(allocator::exempt(|| target::send(&request))));
    let failed = || Sent::failed(CommandError::MigrateNotWritten);
    match spawned {
        Ok(_) => receiver.await.unwrap_or_else(|_| failed()),
        Err(_) => failed(),
    }
}

/// Deletes the keys that the target has acknowledged, and replies to the client.
fn end_migration(core: &mut Core, id: SessionId, sent: Sent, originals: Originals) {
    core.tick();
    if core.group.keyspace().interest.any_touched() {
        blocking::serve_touched_keys(core);
    }
    let Some(migration) = core.features.migration.migrating_keys_mut().finish(id) else {
        return;
    };
    for name in &migration.names {
        core.group
            .keyspace_mut()
            .interest
            .release(migration.database, name);
    }
    let is_aborted = migration.is_aborted || !core.group.is_leading();
    let mut result = sent.failure.map_or(Ok(()), Err);
    let mut required_seq = 0;
    if is_aborted {
        result = Err(CommandError::MigrateLeaderLost);
    } else if originals == Originals::Removed {
        let removed = remove_migrated(core, id, &migration, &sent.acknowledged);
        result = result.and(removed);
        required_seq = core.group.keyspace().dirty.need_of_all();
    }
    blocking::unblock_after_commit(core, required_seq, id, |reply| match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error.to_string()),
    });
    for waiting in core.features.migration.migrating_keys_mut().take_waiting() {
        if let Some(session) = core.clients.sessions().get(waiting) {
            session.wake();
        }
    }
    core.clients.wake_pending();
}

fn remove_migrated(
    core: &mut Core,
    id: SessionId,
    migration: &Migration,
    acknowledged: &[Name],
) -> Result<(), CommandError> {
    let mut command: Vec<&[u8]> = vec![b"DEL"];
    let mut result = Ok(());
    for name in acknowledged {
        let key = core.group.keyspace().key(name);
        let exists = core
            .group
            .keyspace()
            .stored(migration.database, key)
            .is_some();
        let rules = &core.group.keyspace().change_rules;
        // CHANGES CREATE may have adopted a stream meanwhile.
        if exists && migration.changed.contains(name) || rules.is_stream(migration.database, name) {
            result = Err(CommandError::MigrateChanged);
        } else if exists {
            command.push(name);
        }
    }
    if command.len() > 1 {
        core.clients.replicas_mut().set_grouping(Grouping::Atomic);
        internal::execute(core, migration.database, &command)?;
        let user = core.clients.sessions().get(id).map(|it| &*it.user.name);
        core.group.keyspace_mut().attribute_changes(user);
        blocking::serve_touched_keys(core);
        completion::propagate(core);
    }
    result
}

async fn wait_until(shared: &Shared, condition: impl Fn(&Core) -> bool) {
    while !condition(&shared.borrow()) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

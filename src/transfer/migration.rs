//! MIGRATE: keys that are sent to another server, and removed here once that has them.
//!
//! 1. `commands/migrate.rs` captures the keys and leaves an [`MigrationRequest`]; its session waits as a blocked one.
//! 2. A task waits until what was captured is committed. A thread sends it (`target`), so that nobody
//!    else waits for the network.
//! 3. What the target has acknowledged is removed by a logged DEL, and the session is answered.
//!
//! What always holds: a key goes only if the target acknowledged what it held at that moment. So commands that
//! name such a key and may write wait meanwhile; and a key that something else changes (a script that did not
//! declare it) stays here, which the reply says.

mod target;

use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::CommandError;
use tokio::sync::oneshot;

use crate::client::replicas::Grouping;
use crate::client::session::SessionId;
use crate::node::core::{Core, Shared};
use crate::node::exec::{blocking, completion, reload};
use crate::node::transfers::migrations::{MigrationRequest, Name, Originals, Underway};
use crate::shard::replication::Phase;
use target::Sent;

const POLL: Duration = Duration::from_millis(1);

/// Removes what the target has, and answers.
fn end_migration(core: &mut Core, id: SessionId, sent: Sent, originals: Originals) {
    core.tick();
    if core.shard.keyspace().interest.any_touched() {
        blocking::serve_touched_keys(core);
    }
    let Some(underway) = core.transfers.migrations_mut().finish(id) else {
        return;
    };
    for name in &underway.names {
        core.shard
            .keyspace_mut()
            .interest
            .release(underway.database, name);
    }
    let is_void = underway.is_void || core.shard.phase() != Phase::Leading;
    let mut result = sent.failure.map_or(Ok(()), Err);
    let mut need = 0;
    if is_void {
        result = Err(CommandError::MigrateLeaderLost);
    } else if originals == Originals::Removed {
        let removed = remove_migrated(core, &underway, &sent.taken);
        result = result.and(removed);
        need = core.shard.keyspace().dirty.need_of_all();
    }
    blocking::unblock_needing(core, need, id, |reply| match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error.to_string()),
    });
    for waiting in core.transfers.migrations_mut().take_waiting() {
        if let Some(session) = core.clients.sessions().get(waiting) {
            session.wake();
        }
    }
    core.clients.wake_pending();
}

fn remove_migrated(
    core: &mut Core,
    underway: &Underway,
    taken: &[Name],
) -> Result<(), CommandError> {
    let mut words: Vec<&[u8]> = vec![b"DEL"];
    let mut result = Ok(());
    for name in taken {
        let key = core.shard.keyspace().key(name);
        let is_there = core
            .shard
            .keyspace()
            .stored(underway.database, key)
            .is_some();
        if is_there && underway.changed.contains(name) {
            result = Err(CommandError::MigrateChanged);
        } else if is_there {
            words.push(name);
        }
    }
    if words.len() > 1 {
        core.clients.replicas_mut().set_grouping(Grouping::Atomic);
        reload::execute(core, underway.database, &words)?;
        blocking::serve_touched_keys(core);
        completion::propagate(core);
    }
    result
}

/// Carries orders out until the process ends.
pub(crate) async fn run(shared: Shared) {
    let mut receiver = shared.borrow_mut().transfers.migrations_mut().take_orders();
    while let Some(order) = receiver.recv().await {
        tokio::task::spawn_local(carry_out(Rc::clone(&shared), order));
    }
}

async fn carry_out(shared: Shared, order: MigrationRequest) {
    let (id, originals) = (order.id, order.originals);
    until(&shared, |core| {
        core.shard.replication().is_applied_through(order.need)
            || core.transfers.migrations().is_void(id)
    })
    .await;
    let may_send = {
        let core = shared.borrow();
        !core.transfers.migrations().is_void(id) && core.shard.replication().may_serve()
    };
    let sent = if may_send {
        send(order).await
    } else {
        Sent::failed(CommandError::MigrateLeaderLost)
    };
    // What the DEL must not come in between.
    until(&shared, |core| {
        !core.execution.scripts().is_busy()
            && !core.clients.pause().is_active()
            && !core.shard.leadership().holds_commands()
    })
    .await;
    end_migration(&mut shared.borrow_mut(), id, sent, originals);
}

/// Sends an order from a thread of its own, for which the end of the process does not wait.
async fn send(order: MigrationRequest) -> Sent {
    let (answer, answered) = oneshot::channel();
    let thread = std::thread::Builder::new().name("migrate".to_owned());
    let begun = thread.spawn(move || answer.send(target::send(&order)));
    let failed = || Sent::failed(CommandError::MigrateNotWritten);
    match begun {
        Ok(_) => answered.await.unwrap_or_else(|_| failed()),
        Err(_) => failed(),
    }
}

async fn until(shared: &Shared, is_so: impl Fn(&Core) -> bool) {
    while !is_so(&shared.borrow()) {
        tokio::time::sleep(POLL).await;
    }
}

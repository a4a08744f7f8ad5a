//! Parks a ledger's command until the old entries that it needs have been read on another thread.
//!
//! Only a few commands have a [`Turn`] at a time, which bounds the threads, the reads of the disk and the memory.
//! The others queue, and keep nothing meanwhile. Writes have a queue of their own.

use std::cell::RefCell;
use std::mem::take;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use holdfast_engine::CommandError;
use holdfast_engine::command::Reach;
use holdfast_engine::commands::ledger;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::calls::writes;
use crate::client::calls::Call;
use crate::client::requests::Turn;
use crate::client::session::{Session, SessionId};
use crate::node::core::{Core, Shared};
use crate::node::exec::inspect;
use crate::platform::thread;

/// How long a turn waits for its command, which something else may hold up.
const OFFER_TIME: Duration = Duration::from_millis(100);
/// How often a waiting command is dispatched again. A new leader may take it over, and the disk may never answer.
const WAKE_INTERVAL: Duration = Duration::from_millis(100);

/// Whether the command must wait. If not, its findings are in the keyspace until `calls::end_recall`.
pub(crate) fn holds(core: &mut Core, session: &mut Session, call: &Call<'_>) -> bool {
    let keyspace = core.group.keyspace();
    let mut turn = None;
    if let Some(offer) = session.requests.current().and_then(|it| it.turn.upgrade()) {
        turn = offer.take();
        let Some(turn) = &mut turn else {
            return true;
        };
        session.requests.current_mut().turn = Weak::new();
        keyspace.ledger_recall.replace(take(&mut turn.recall));
    }
    prepare(core, session, call);
    if !keyspace.ledger_recall.borrow().has_questions() {
        return false;
    }
    // No reply depends on what the preparation has seen.
    keyspace.observed.take_need();
    let recall = keyspace.ledger_recall.take();
    let seats = Arc::clone(match writes(core, session, call) {
        true => &core.files.writers_seats,
        false => &core.files.seats,
    });
    let free_seat = || Arc::clone(&seats).try_acquire_owned().ok();
    let mut turn = turn.or_else(|| free_seat().map(Turn::new));
    if let Some(turn) = &mut turn {
        turn.recall = recall;
    }
    let offer = Rc::default();
    session.requests.current_mut().turn = Rc::downgrade(&offer);
    tokio::task::spawn_local(serve(core.files.core(), session.id, seats, turn, offer));
    true
}

/// Whether a write that has run without preparation must wait, and then run again.
#[cold]
pub(crate) fn holds_after(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
    error: &CommandError,
) -> bool {
    call.command.writes_ledger && ledger::is_unprepared(error) && holds(core, session, call)
}

/// Notes the questions of a command, or of the commands that it runs.
fn prepare(core: &Core, session: &Session, call: &Call<'_>) {
    let (keyspace, mut database) = (core.group.keyspace(), session.database);
    let prepare = match session.transaction {
        Some(_) => ledger::prepare_queued,
        None => ledger::prepare,
    };
    inspect::for_each_about_to_run(session, call, |command, line| match line {
        _ if command.rules.reach == Reach::Ledger => prepare(keyspace, database, line),
        [_, index] if command.selects_database() => {
            database = keyspace.database_named(index).unwrap_or(database);
        }
        _ => {}
    });
}

/// Answers the questions of a turn, or waits for a turn if there is none, and offers it to its command.
async fn serve(
    shared: Shared,
    id: SessionId,
    seats: Arc<Semaphore>,
    turn: Option<Turn>,
    offer: Rc<RefCell<Option<Turn>>>,
) {
    let mut next = pin!(next_turn(&shared, seats, turn));
    loop {
        let turn = timeout(WAKE_INTERVAL, &mut next).await.ok();
        if Rc::weak_count(&offer) == 0 {
            return;
        }
        shared.borrow().clients.wake(id);
        if turn.is_some() {
            offer.replace(turn);
            return sleep(OFFER_TIME).await;
        }
    }
}

async fn next_turn(shared: &Shared, seats: Arc<Semaphore>, turn: Option<Turn>) -> Turn {
    let Some(mut turn) = turn else {
        return Turn::new(seats.acquire_owned().await.expect("it is never closed"));
    };
    let store = shared.borrow().group.volumes().clone();
    let read = move || {
        store.suspect(turn.memory.cover(|| turn.recall.read(&store.indexes())));
        turn
    };
    thread::run_on_pool(read).await
}

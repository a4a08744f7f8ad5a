//! When a turn ends: what its commands changed becomes one batch, so one frame of the log and one sync.
//!
//! A batch costs the same whatever it holds: three threads are woken and the disk is written once. Clients that wait for the same
//! sync write again at about the same time, so a batch is left open for as long as each look at the sockets brings another write,
//! within [`GATHERED_FOR_MAX`]. 50 clients that write one by one get more done so, and the slowest replies come earlier
//! (docs/internals/performance.md). Many that write without a pause are better off in two groups that take turns: see `halves`.

mod double_buffer;

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use holdfast_raft::Events;
use holdfast_wal::Lookout;
use tokio::sync::Notify;

pub(crate) use double_buffer::Counted;
use double_buffer::Halves;

use crate::client::session::Session;
use crate::node::core::{Core, Shared};

/// The first write of a batch waits no longer than this for others: about what a sync takes.
const GATHERED_FOR_MAX: Duration = Duration::from_micros(500);

/// A half that is not complete is waited for while its clients follow each other within this time.
const GAP_MAX: Duration = Duration::from_micros(100);

/// So many clients that wait for a commit are few: the core looks out for it rather than sleep.
const FEW_SESSIONS: usize = 4;
/// How long the core looks out for a commit before it sleeps.
const LOOK_TIME: Duration = Duration::from_micros(700);

/// How long a nap takes at most: about two syncs of a fast disk. Whoever wants to read waits no longer for a disk that hangs.
const NAP_TIME: Duration = Duration::from_micros(300);
/// Clients that send more commands at a time than this, on average, pipeline: they have work for the core while a batch is synced.
const NAP_COMMANDS_MAX: u64 = 3;

/// What the core knows of the running turn.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    /// Runs at its end.
    closer: Option<Waker>,
    closer_is_due: bool,
    /// How often a client was served since the last turn was closed.
    served_count: usize,
    /// How many commands there had been then.
    lull_commands: u64,
    /// What this thread does while the log writes what that turn changed, if it is not to serve others.
    lull: Option<Lull>,
    /// Tells that there is such a lull.
    lull_begins: Rc<Notify>,
    /// Whether it pays to look out for a commit.
    lookout: Lookout,
    halves: Halves,
}

/// What the core's thread does after a turn, while those who wrote wait for the log, rather than to serve or to sleep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lull {
    /// A few clients wait, and the last commits came soon: it looks for the next again and again for a moment. Being woken would
    /// cost them a quarter of the whole way. Where other nodes take part, the way is longer, and they need the processor.
    LookOut,
    /// All clients that it has served wait: it sleeps for a moment even if something arrives. Those that write again meanwhile
    /// are served together afterwards, which costs less than to be woken for each.
    Nap,
}

/// Ends each turn: runs after all tasks that were ready when the turn's first effect was made.
pub(crate) async fn close_all(shared: Shared) {
    loop {
        poll_fn(|context| {
            if shared.borrow_mut().await_close(context.waker()) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
        gather(&shared).await;
        shared.borrow_mut().close_turn();
    }
}

/// Waits for Raft, and spends the lulls that follow turns.
pub(crate) async fn await_events(shared: &Shared, events: &Events) {
    let lull_begins = Rc::clone(&shared.borrow().turns.lull_begins);
    // Between two halves the gaps are short, and who wakes this thread in each takes it to its own processor while another is idle.
    if shared.borrow().serves_halves() && shared.borrow_mut().looks_out() {
        look_out(shared, events).await;
    }
    loop {
        tokio::select! {
            biased;
            () = events.ready() => {
                // What the turn waits for may be there: a lull that has not begun is over.
                shared.borrow_mut().turns.lull = None;
                return;
            }
            () = lull_begins.notified() => {}
        }
        let lull = shared.borrow_mut().turns.lull.take();
        match lull {
            Some(Lull::LookOut) => look_out(shared, events).await,
            Some(Lull::Nap) => events.nap(NAP_TIME),
            None => {}
        }
    }
}

/// See [`Lull::LookOut`].
async fn look_out(shared: &Shared, events: &Events) {
    let began = Instant::now();
    while !events.is_ready() {
        if began.elapsed() >= LOOK_TIME {
            return shared.borrow_mut().turns.lookout.note(false);
        }
        if !shared.borrow().few_wait() && !shared.borrow().serves_halves() {
            return;
        }
        std::thread::yield_now();
        tokio::task::yield_now().await;
    }
    shared.borrow_mut().turns.lookout.note(true);
}

/// Returns when nobody has anything to add to the batch.
async fn gather(shared: &Shared) {
    let began = Instant::now();
    let (mut seen_bytes, mut grew) = (0, began);
    while began.elapsed() < GATHERED_FOR_MAX {
        let gathered = shared.borrow().gathered_bytes();
        match gathered {
            Some(bytes) if bytes > seen_bytes => (seen_bytes, grew) = (bytes, Instant::now()),
            Some(_) if grew.elapsed() < GAP_MAX && shared.borrow().awaits_half() => {
                std::thread::yield_now();
            }
            _ => return,
        }
        // The runtime looks at the sockets before it comes back.
        tokio::task::yield_now().await;
    }
}

impl Core {
    /// A connection has run so many commands in its share of the turn.
    pub(crate) fn end_share(&mut self, session: &mut Session, commands_count: usize) {
        self.turns.served_count += 1;
        if commands_count == 0 || !session.out.is_holding() {
            return;
        }
        let (halves, batch) = (&mut self.turns.halves, self.keyspace.dirty.filling());
        if halves.add(
            &mut session.counted,
            commands_count,
            batch,
            self.command_began,
        ) {
            self.feed_replicas();
            self.replication.close_early(&mut self.keyspace);
        }
    }

    /// There are new effects.
    pub(crate) fn schedule_close(&mut self) {
        if self.replication.batch_is_large() {
            self.replication.close(&mut self.keyspace);
        }
        self.wake_closer();
    }

    /// Lets the turn be closed once all tasks that are ready now have run.
    pub(crate) fn wake_closer(&mut self) {
        if !self.turns.closer_is_due
            && let Some(closer) = &self.turns.closer
        {
            self.turns.closer_is_due = true;
            closer.wake_by_ref();
        }
    }

    /// The turn has ended: proposes what it filled.
    pub fn close_turn(&mut self) {
        assert!(!self.is_amid_command, "a turn ends between commands");
        self.turns.closer_is_due = false;
        self.feed_replicas();
        if self.tracking.has_broadcast() {
            self.broadcast_invalidations();
            self.flush_others();
        }
        self.replication.close(&mut self.keyspace);
        self.turns.lull = self.lull_after();
        if self.turns.lull.is_some() {
            self.turns.lull_begins.notify_one();
        }
        self.begin_save_if_due();
    }

    /// Whether some clients wait for a commit, and only a few.
    fn few_wait(&self) -> bool {
        (1..=FEW_SESSIONS).contains(&self.waiting_count())
    }

    fn serves_halves(&self) -> bool {
        self.turns.halves.take_turns(Instant::now())
    }

    /// Whether more of a half are expected in the batch. Other nodes would need the processor meanwhile.
    fn awaits_half(&self) -> bool {
        let is_filled = self.turns.halves.is_filled(self.keyspace.dirty.filling());
        self.replication.decides_alone() && self.serves_halves() && !is_filled
    }

    /// Whether this occasion to look out for a commit is taken.
    fn looks_out(&mut self) -> bool {
        self.replication.decides_alone() && self.turns.lookout.is_due()
    }

    /// Registers the task that calls [`Core::close_turn`]. Returns whether it is to do so now.
    fn await_close(&mut self, waker: &Waker) -> bool {
        if self.turns.closer_is_due {
            return true;
        }
        if !self
            .turns
            .closer
            .as_ref()
            .is_some_and(|known| known.will_wake(waker))
        {
            self.turns.closer = Some(waker.clone());
        }
        false
    }

    /// How much the batch holds, if it could be closed now, and others could add to it.
    fn gathered_bytes(&self) -> Option<usize> {
        let may_grow = self.waiting_count() < self.sessions.len();
        (may_grow && self.replication.may_close()).then(|| self.replication.effects.bytes())
    }

    /// What follows a turn.
    fn lull_after(&mut self) -> Option<Lull> {
        let served_count = std::mem::take(&mut self.turns.served_count);
        let commands = self.stats.commands.saturating_sub(self.turns.lull_commands);
        self.turns.lull_commands = self.stats.commands;
        if self.few_wait() {
            return self.looks_out().then_some(Lull::LookOut);
        }
        let all_wait = served_count <= self.waiting_count();
        let pipelines = commands > served_count as u64 * NAP_COMMANDS_MAX;
        (all_wait && served_count > 0 && !pipelines).then_some(Lull::Nap)
    }
}

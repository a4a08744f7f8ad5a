//! MIGRATE: keys that are sent to another server, and removed here once that has them.
//!
//! 1. `commands/migrate.rs` captures the keys and leaves an [`Order`]; its session waits as a blocked one.
//! 2. A task waits until what was captured is committed. A thread sends it (`target`), so that nobody
//!    else waits for the network.
//! 3. What the target has acknowledged is removed by a logged DEL, and the session is answered.
//!
//! What always holds: a key goes only if the target acknowledged what it held at that moment. So commands that
//! name such a key and may write wait meanwhile; and a key that something else changes (a script that did not
//! declare it) stays here, which the reply says.

mod target;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_engine::CommandError;
use holdfast_engine::captured::CapturedKeys;
use holdfast_engine::keyspace::{DatabaseIndex, Interest};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use crate::client::keys;
use crate::client::registry::Registered;
use crate::client::session::{Session, SessionId};
use crate::commands::transactions;
use crate::node::core::{Core, Shared};
use crate::node::exec::reload;
use crate::shard::replication::Phase;

use target::Sent;
pub(crate) use target::{Existing, Login, Target};

const POLL: Duration = Duration::from_millis(1);

type Name = Box<[u8]>;

/// What becomes of the keys here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Originals {
    /// They are removed once the target has them.
    Removed,
    /// They stay (COPY).
    Kept,
}

/// What is to be sent, and where.
#[derive(Debug)]
pub(crate) struct Order {
    id: SessionId,
    database: DatabaseIndex,
    keys: CapturedKeys,
    target: Target,
    originals: Originals,
    /// The batch that must be committed before anybody else may see the keys.
    need: u64,
    /// When the keys were captured, by the leader's clock and by the processor's.
    captured_ms: i64,
    captured_at: Instant,
}

impl Order {
    /// Captures those of the keys that are there.
    pub(crate) fn new(
        core: &Core,
        session: &Session,
        names: &[&[u8]],
        target: Target,
        originals: Originals,
    ) -> Self {
        Self {
            id: session.id,
            database: session.database,
            keys: CapturedKeys::of(&core.keyspace, session.database, names),
            target,
            originals,
            need: session.need,
            captured_ms: core.keyspace.now_ms(),
            captured_at: Instant::now(),
        }
    }

    /// Whether none of the keys is there.
    pub(crate) const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// How long a key with this deadline has to live still.
    fn remaining_ms(&self, expires_at_ms: i64) -> i64 {
        let passed = i64::try_from(self.captured_at.elapsed().as_millis()).unwrap_or(i64::MAX);
        let now_ms = self.captured_ms.saturating_add(passed);
        // 0 would mean for ever.
        expires_at_ms.saturating_sub(now_ms).max(1)
    }
}

#[derive(Debug)]
struct Underway {
    database: DatabaseIndex,
    names: HashSet<Name>,
    changed: HashSet<Name>,
    /// The leadership under which it began is over.
    is_void: bool,
}

/// Keys on their way, and the sessions that wait until they have gone.
#[derive(Debug)]
pub struct Migrations {
    underway: HashMap<SessionId, Underway>,
    waiting: BTreeSet<SessionId>,
    orders: UnboundedSender<Order>,
    receiver: Option<UnboundedReceiver<Order>>,
}

impl Default for Migrations {
    fn default() -> Self {
        let (orders, receiver) = unbounded_channel();
        Self {
            underway: HashMap::new(),
            waiting: BTreeSet::new(),
            orders,
            receiver: Some(receiver),
        }
    }
}

impl Migrations {
    /// Takes an order, if fewer than `count_max` are under way; its session is to wait.
    pub(crate) fn begin(
        &mut self,
        interest: &mut Interest,
        names: &[&[u8]],
        order: Order,
        count_max: usize,
    ) -> Result<(), CommandError> {
        if self.underway.len() >= count_max {
            return Err(CommandError::MigratesTooMany);
        }
        let names: HashSet<Name> = names.iter().map(|&name| name.into()).collect();
        for name in &names {
            interest.register(order.database, name);
        }
        let underway = Underway {
            database: order.database,
            names,
            changed: HashSet::new(),
            is_void: false,
        };
        self.underway.insert(order.id, underway);
        // The task that receives lives as long as the core.
        drop(self.orders.send(order));
        Ok(())
    }

    /// Whether this session waits for keys to be gone: nothing else ends its wait.
    pub(crate) fn runs_for(&self, id: SessionId) -> bool {
        self.underway.contains_key(&id)
    }

    /// Notes that a key has changed.
    pub(crate) fn touch(&mut self, (database, name): &(DatabaseIndex, Name)) {
        for underway in self.underway.values_mut() {
            if underway.database == *database && underway.names.contains(name) {
                underway.changed.insert(name.clone());
            }
        }
    }

    /// The leadership is over: what is under way removes nothing any more.
    pub(crate) fn void_all(&mut self) {
        for underway in self.underway.values_mut() {
            underway.is_void = true;
        }
    }

    fn is_void(&self, id: SessionId) -> bool {
        self.underway
            .get(&id)
            .is_none_or(|underway| underway.is_void)
    }

    /// Whether a key of this name is on its way, in whatever database.
    fn has(&self, name: &[u8]) -> bool {
        self.underway
            .values()
            .any(|underway| underway.names.contains(name))
    }
}

impl Core {
    /// Whether a command may change a key that is on its way; then its session waits.
    pub(crate) fn must_wait_for_migration(
        &mut self,
        session: &Session,
        command: &Registered,
        words: &[&[u8]],
    ) -> bool {
        if self.migrations.underway.is_empty() {
            return false;
        }
        let may_change =
            |command: &Registered, words: &[&[u8]]| self.may_change_migrating(command, words);
        let is_held = transactions::any_about_to_run(self, session, command, words, may_change);
        if is_held {
            self.migrations.waiting.insert(session.id);
        }
        is_held
    }

    fn may_change_migrating(&self, command: &Registered, words: &[&[u8]]) -> bool {
        let names_one = || {
            let keys = keys::accesses(command, words).into_iter();
            keys.filter_map(|(at, _)| words.get(at))
                .any(|name| self.migrations.has(name))
        };
        self.writes_or_publishes(command, words) && names_one()
    }

    /// Removes what the target has, and answers.
    fn end_migration(&mut self, id: SessionId, sent: Sent, originals: Originals) {
        self.tick();
        if self.keyspace.interest.any_touched() {
            self.after_touch();
        }
        let Some(underway) = self.migrations.underway.remove(&id) else {
            return;
        };
        for name in &underway.names {
            self.keyspace.interest.release(underway.database, name);
        }
        let is_void = underway.is_void || self.replication.phase() != Phase::Leading;
        let mut result = sent.failure.map_or(Ok(()), Err);
        let mut need = 0;
        if is_void {
            result = Err(CommandError::MigrateLeaderLost);
        } else if originals == Originals::Removed {
            let removed = self.remove_migrated(&underway, &sent.taken);
            result = result.and(removed);
            need = self.keyspace.dirty.need_of_all();
        }
        self.unblock_needing(need, id, |reply| match result {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(error.to_string()),
        });
        for waiting in std::mem::take(&mut self.migrations.waiting) {
            if let Some(session) = self.sessions.get(waiting) {
                session.wake();
            }
        }
        self.flush_others();
    }

    fn remove_migrated(&mut self, underway: &Underway, taken: &[Name]) -> Result<(), CommandError> {
        let mut words: Vec<&[u8]> = vec![b"DEL"];
        let mut result = Ok(());
        for name in taken {
            let key = self.keyspace.key(name);
            let is_there = self.keyspace.stored(underway.database, key).is_some();
            if is_there && underway.changed.contains(name) {
                result = Err(CommandError::MigrateChanged);
            } else if is_there {
                words.push(name);
            }
        }
        if words.len() > 1 {
            self.replicas.unit_only_reads = false;
            reload::execute(self, underway.database, &words)?;
            self.after_touch();
            self.settle_effects();
        }
        result
    }
}

/// Carries orders out until the process ends.
pub(crate) async fn attend(shared: Shared) {
    let receiver = shared.borrow_mut().migrations.receiver.take();
    let Some(mut receiver) = receiver else {
        return;
    };
    while let Some(order) = receiver.recv().await {
        tokio::task::spawn_local(carry_out(Rc::clone(&shared), order));
    }
}

async fn carry_out(shared: Shared, order: Order) {
    let (id, originals) = (order.id, order.originals);
    until(&shared, |core| {
        core.replication.committed_all(order.need) || core.migrations.is_void(id)
    })
    .await;
    let may_send = {
        let core = shared.borrow();
        !core.migrations.is_void(id) && core.replication.may_serve()
    };
    let sent = if may_send {
        send(order).await
    } else {
        Sent::failed(CommandError::MigrateLeaderLost)
    };
    // What the DEL must not come in between.
    until(&shared, |core| {
        !core.scripts.is_busy() && !core.pause.is_active() && !core.is_handing_over()
    })
    .await;
    shared.borrow_mut().end_migration(id, sent, originals);
}

/// Sends an order from a thread of its own, for which the end of the process does not wait.
async fn send(order: Order) -> Sent {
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

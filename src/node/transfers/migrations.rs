//! The keys that MIGRATE is sending, and the sessions that wait to write them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_engine::CommandError;
use holdfast_engine::captured::CapturedKeys;
use holdfast_engine::keyspace::{DatabaseIndex, Interest};
use rustls::ClientConfig;
use tokio::sync::mpsc::UnboundedReceiver;

use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
use crate::platform::mailbox::Mailbox;

pub(crate) type Name = Box<[u8]>;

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
pub(crate) struct MigrationRequest {
    pub(crate) id: SessionId,
    pub(crate) database: DatabaseIndex,
    pub(crate) keys: CapturedKeys,
    pub(crate) target: Target,
    pub(crate) originals: Originals,
    /// The batch that must be committed before anybody else may see the keys.
    pub(crate) need: u64,
    /// When the keys were captured, by the leader's clock and by the processor's.
    pub(crate) captured_ms: i64,
    pub(crate) captured_at: Instant,
}

impl MigrationRequest {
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
            keys: CapturedKeys::of(core.shard.keyspace(), session.database, names),
            target,
            originals,
            need: session.need,
            captured_ms: core.shard.keyspace().now_ms(),
            captured_at: Instant::now(),
        }
    }

    /// Whether none of the keys is there.
    pub(crate) const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// How long a key with this deadline has to live still.
    pub(crate) fn remaining_ms(&self, expires_at_ms: i64) -> i64 {
        let passed = i64::try_from(self.captured_at.elapsed().as_millis()).unwrap_or(i64::MAX);
        let now_ms = self.captured_ms.saturating_add(passed);
        // 0 would mean for ever.
        expires_at_ms.saturating_sub(now_ms).max(1)
    }
}

#[derive(Debug)]
pub(crate) struct Underway {
    pub(crate) database: DatabaseIndex,
    pub(crate) names: HashSet<Name>,
    pub(crate) changed: HashSet<Name>,
    /// The leadership under which it began is over.
    pub(crate) is_void: bool,
}

/// Keys on their way, and the sessions that wait until they have gone.
#[derive(Debug, Default)]
pub struct Migrations {
    underway: HashMap<SessionId, Underway>,
    waiting: BTreeSet<SessionId>,
    orders: Mailbox<MigrationRequest>,
}

impl Migrations {
    /// Takes an order, if fewer than `count_max` are under way; its session is to wait.
    pub(crate) fn begin(
        &mut self,
        interest: &mut Interest,
        names: &[&[u8]],
        order: MigrationRequest,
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
        self.orders.send(order);
        Ok(())
    }

    /// Whether this session waits for keys to be gone: nothing else ends its wait.
    pub(crate) fn is_running_for(&self, id: SessionId) -> bool {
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
    pub(crate) fn abort_all(&mut self) {
        for underway in self.underway.values_mut() {
            underway.is_void = true;
        }
    }

    pub(crate) fn is_void(&self, id: SessionId) -> bool {
        self.underway
            .get(&id)
            .is_none_or(|underway| underway.is_void)
    }

    /// Whether a key of this name is on its way, in whatever database.
    pub(crate) fn has(&self, name: &[u8]) -> bool {
        self.underway
            .values()
            .any(|underway| underway.names.contains(name))
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.underway.is_empty()
    }

    /// Registers a session whose command may write a key that is being sent.
    pub(crate) fn add_waiting(&mut self, id: SessionId) {
        self.waiting.insert(id);
    }

    pub(crate) fn take_waiting(&mut self) -> BTreeSet<SessionId> {
        std::mem::take(&mut self.waiting)
    }

    /// Removes the migration that this session started.
    pub(crate) fn finish(&mut self, id: SessionId) -> Option<Underway> {
        self.underway.remove(&id)
    }

    pub(crate) const fn take_orders(&mut self) -> UnboundedReceiver<MigrationRequest> {
        self.orders.take_receiver()
    }
}

/// As whom to log in.
#[derive(Debug)]
pub(crate) struct Login {
    /// `None` for the default user.
    pub(crate) user: Option<Box<[u8]>>,
    pub(crate) password: Box<[u8]>,
}

/// What becomes of keys that the target has already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Existing {
    /// They stay, and so does what was to take their place.
    Kept,
    /// They are overwritten.
    Replaced,
}

/// Where the keys go.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) host: String,
    /// `None` for what is no number.
    pub(crate) port: Option<i64>,
    pub(crate) database: i64,
    /// How long each step may take.
    pub(crate) timeout: Duration,
    pub(crate) login: Option<Login>,
    pub(crate) existing: Existing,
    /// What TLS is spoken with; `None` for a plain connection.
    pub(crate) tls: Option<Arc<ClientConfig>>,
}

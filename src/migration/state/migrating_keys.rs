//! The keys that MIGRATE is sending, and the sessions that wait to write them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_engine::CommandError;
use holdfast_engine::captured::CapturedKeys;
use holdfast_engine::clock::ClockRecord;
use holdfast_engine::keyspace::{DatabaseIndex, Interest};
use rustls::ClientConfig;
use tokio::sync::mpsc::UnboundedReceiver;

use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
use crate::platform::allocator::{self, Exemption};
use crate::platform::mailbox::Mailbox;

pub(crate) type Name = Box<[u8]>;

/// What MIGRATE does with the local keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Originals {
    /// They are removed once the target has them.
    Removed,
    /// They stay (COPY).
    Kept,
}

/// The keys that one MIGRATE sends, and their target.
#[derive(Debug)]
pub(crate) struct MigrationRequest {
    pub(crate) id: SessionId,
    database: DatabaseIndex,
    pub(crate) keys: CapturedKeys,
    /// It follows `keys`, so that it ends after they are freed.
    _keys_memory: Exemption,
    pub(crate) target: Target,
    pub(crate) originals: Originals,
    /// The batch that must commit before the keys may leave this node.
    pub(crate) required_seq: u64,
    /// When the keys were captured, by the leader clock and by the monotonic clock.
    captured_ms: i64,
    captured_at: Instant,
    clock: ClockRecord,
}

impl MigrationRequest {
    /// Captures those of the named keys that exist.
    pub(crate) fn new(
        core: &Core,
        session: &Session,
        names: &[&[u8]],
        target: Target,
        originals: Originals,
    ) -> Self {
        let capture = || CapturedKeys::of(core.group.keyspace(), session.database, names);
        let (keys, keys_memory) = allocator::with_exemption(capture);
        Self {
            id: session.id,
            database: session.database,
            keys,
            _keys_memory: keys_memory,
            target,
            originals,
            required_seq: session.need,
            captured_ms: core.group.keyspace().now_ms(),
            captured_at: Instant::now(),
            clock: core.group.keyspace().wall_clock,
        }
    }

    /// Whether none of the keys exists.
    pub(crate) const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The remaining TTL of a key with this expiry time.
    pub(crate) fn remaining_ms(&self, expires_at_ms: i64) -> i64 {
        let elapsed_ms = i64::try_from(self.captured_at.elapsed().as_millis()).unwrap_or(i64::MAX);
        let remaining_ms = self.clock.remaining_ms(self.captured_ms, expires_at_ms);
        // To RESTORE, 0 means no TTL.
        remaining_ms.saturating_sub(elapsed_ms).max(1)
    }
}

/// A running migration.
#[derive(Debug)]
pub(crate) struct Migration {
    pub(crate) database: DatabaseIndex,
    pub(crate) names: HashSet<Name>,
    /// The keys that have changed since they were captured.
    pub(crate) changed: HashSet<Name>,
    /// This node has lost leadership since the migration started.
    pub(crate) is_aborted: bool,
}

/// The running migrations, and the sessions that wait for them.
#[derive(Debug, Default)]
pub(crate) struct MigratingKeys {
    running: HashMap<SessionId, Migration>,
    waiting: BTreeSet<SessionId>,
    requests: Mailbox<MigrationRequest>,
}

impl MigratingKeys {
    /// Starts a migration unless `count_max` are running. The caller must then block the session.
    pub(crate) fn begin(
        &mut self,
        interest: &mut Interest,
        names: &[&[u8]],
        request: MigrationRequest,
        count_max: usize,
    ) -> Result<(), CommandError> {
        if self.running.len() >= count_max {
            return Err(CommandError::MigratesTooMany);
        }
        let names: HashSet<Name> = names.iter().map(|&name| name.into()).collect();
        for name in &names {
            interest.register(request.database, name);
        }
        let migration = Migration {
            database: request.database,
            names,
            changed: HashSet::new(),
            is_aborted: false,
        };
        self.running.insert(request.id, migration);
        self.requests.send(request);
        Ok(())
    }

    /// Whether this session is blocked in MIGRATE. Only the end of the migration may unblock it.
    pub(crate) fn is_running_for(&self, id: SessionId) -> bool {
        self.running.contains_key(&id)
    }

    /// Records that a key has changed.
    pub(crate) fn touch(&mut self, (database, name): &(DatabaseIndex, Name)) {
        for migration in self.running.values_mut() {
            if migration.database == *database && migration.names.contains(name) {
                migration.changed.insert(name.clone());
            }
        }
    }

    /// Aborts all migrations after a loss of leadership, so that they delete no keys.
    pub(crate) fn abort_all(&mut self) {
        for migration in self.running.values_mut() {
            migration.is_aborted = true;
        }
    }

    pub(crate) fn is_aborted(&self, id: SessionId) -> bool {
        self.running
            .get(&id)
            .is_none_or(|migration| migration.is_aborted)
    }

    /// Whether a key of this name is being migrated, in any database.
    pub(crate) fn has(&self, name: &[u8]) -> bool {
        self.running
            .values()
            .any(|migration| migration.names.contains(name))
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    /// Registers a session whose command may write a key that is being sent.
    pub(crate) fn add_waiting(&mut self, id: SessionId) {
        self.waiting.insert(id);
    }

    pub(crate) fn take_waiting(&mut self) -> BTreeSet<SessionId> {
        std::mem::take(&mut self.waiting)
    }

    /// Removes the migration that this session started.
    pub(crate) fn finish(&mut self, id: SessionId) -> Option<Migration> {
        self.running.remove(&id)
    }

    pub(crate) const fn take_requests(&mut self) -> UnboundedReceiver<MigrationRequest> {
        self.requests.take_receiver()
    }
}

/// The credentials for the target.
#[derive(Debug)]
pub(crate) struct Login {
    /// `None` for the default user.
    pub(crate) user: Option<Box<[u8]>>,
    pub(crate) password: Box<[u8]>,
}

/// What MIGRATE does with keys that already exist on the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Existing {
    /// They stay, and so do the local keys of the same names.
    Kept,
    /// They are overwritten.
    Replaced,
}

/// The server that receives the keys.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) host: String,
    /// `None` if the argument is not a number.
    pub(crate) port: Option<i64>,
    pub(crate) database: i64,
    /// The timeout of each network operation.
    pub(crate) timeout: Duration,
    pub(crate) login: Option<Login>,
    pub(crate) existing: Existing,
    /// The TLS configuration, or `None` for a plain connection.
    pub(crate) tls: Option<Arc<ClientConfig>>,
}

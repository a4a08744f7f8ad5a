//! WATCH: which sessions watch which keys, and whose next transaction must fail.

use std::collections::{HashMap, HashSet};

use holdfast_engine::Keyspace;
use holdfast_engine::command::Routing;
use holdfast_engine::keyspace::{DatabaseIndex, Touch};
use holdfast_wal::mutants::{Mutant, has};

use crate::client::forwarding::handback::WatchedKeys;
use crate::client::registry::Registered;
use crate::client::session::{Session, SessionId, Watched};
use crate::platform::rare::Rare;
use crate::raft_group::RaftGroup;

type QualifiedKey = (DatabaseIndex, Box<[u8]>);

/// The watched keys, and the sessions for which one of them has changed.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    watchers: HashMap<QualifiedKey, Watchers>,
    failed: HashSet<SessionId>,
}

/// The sessions that watch one key.
#[derive(Debug, Default)]
struct Watchers {
    waiting: HashMap<SessionId, Watcher>,
    /// Those that a change of the key has failed, and that further changes skip.
    failed: HashSet<SessionId>,
}

#[derive(Clone, Copy, Debug)]
struct Watcher {
    /// The key held an unexpired value when the session began to watch it.
    was_alive: bool,
    /// The last batch that was logged before the WATCH.
    since: u64,
}

impl Watches {
    /// The number of keys that at least one session watches.
    pub(crate) fn keys_count(&self) -> usize {
        self.watchers.len()
    }

    /// Fails every watch, because this node can no longer tell what happened to the keys.
    pub(crate) fn fail_all(&mut self) {
        self.fail_where(|_| true);
    }

    /// Fails the watches on the keys that `is_failed` accepts.
    pub(crate) fn fail_where(&mut self, is_failed: impl Fn(&[u8]) -> bool) {
        let keys = self.watchers.iter().filter(|((_, key), _)| is_failed(key));
        self.failed
            .extend(keys.flat_map(|(_, watchers)| watchers.waiting.keys().copied()));
    }

    /// Fails a session's next transaction, because its keys went unwatched for a while.
    pub(crate) fn fail(&mut self, id: SessionId) {
        self.failed.insert(id);
    }

    /// Whether a key that the session watches is known to have changed.
    pub(crate) fn has_failed(&self, id: SessionId) -> bool {
        self.failed.contains(&id)
    }
}

/// Starts to watch a key of the session's database.
pub(crate) fn add(group: &mut RaftGroup, session: &mut Session, key: &[u8]) {
    let since = group.replication.last_logged_seq();
    let database = session.database;
    add_since(group, session, (database, key), since);
}

/// Fails the next transaction if `command` is a WATCH that was refused. Clients do not wait for its reply,
/// so that transaction would run unguarded. A forwarded session's own node does this.
pub(crate) fn on_refused(group: &mut RaftGroup, session: &Session, command: &Registered) {
    if command.rules.routing == Routing::Watches && !session.is_forwarded() {
        group.watches.fail(session.id);
    }
}

/// Continues a watch that began at another leader, or on another link, after batch `since`. It
/// fails unless the key has certainly not changed.
pub(crate) fn resume(group: &mut RaftGroup, session: &mut Session, key: QualifiedKey, since: u64) {
    let (database, keyspace) = (key.0, &mut group.keyspace);
    if !keyspace.provide_database(database) {
        return group.watches.fail(session.id);
    }
    if has(Mutant::WatchEndsWithTerm) {
        return group.watches.fail(session.id);
    }
    let hashed = keyspace.key(&key.1);
    let stored = keyspace.stored(database, hashed);
    // An expiry that is not logged yet may have come after the WATCH.
    let mut is_unchanged = keyspace.dirty.is_unchanged_since(since, database, hashed)
        && !stored.is_some_and(|entry| entry.is_expired(keyspace.now_ms()));
    if has(Mutant::WatchSkipsGap) {
        is_unchanged = true;
    }
    if !is_unchanged {
        group.watches.fail(session.id);
    }
    Rare::WatchResumed.note();
    add_since(group, session, (database, &*key.1), since);
}

/// Takes a session's watches from this node, for the next leader. Failed ones stay.
pub(crate) fn take(group: &mut RaftGroup, session: &mut Session) -> WatchedKeys {
    let mut keys = WatchedKeys::default();
    if session.watched.is_empty() || group.watches.has_failed(session.id) {
        return keys;
    }
    for watched in &session.watched {
        let key = (watched.database, watched.key.clone());
        let watchers = group.watches.watchers.get(&key);
        let watcher = watchers.and_then(|watchers| watchers.waiting.get(&session.id));
        keys.add(key, watcher.map_or(0, |watcher| watcher.since));
    }
    clear(group, session);
    keys
}

fn add_since(
    group: &mut RaftGroup,
    session: &mut Session,
    (database, key): (DatabaseIndex, &[u8]),
    since: u64,
) {
    let was_alive = is_alive(&group.keyspace, database, key);
    let watchers = group.watches.watchers.entry((database, key.into()));
    let watchers = watchers.or_default();
    if watchers.waiting.contains_key(&session.id) || watchers.failed.contains(&session.id) {
        return;
    }
    watchers
        .waiting
        .insert(session.id, Watcher { was_alive, since });
    group.keyspace.interest.register(database, key);
    session.watched.push(Watched {
        database,
        key: key.into(),
        was_alive,
    });
}

/// Ends all watches of a session, including those that it has at the leader.
pub(crate) fn clear(group: &mut RaftGroup, session: &mut Session) {
    let watches = &mut group.watches;
    for Watched { database, key, .. } in session.watched.drain(..) {
        group.keyspace.interest.release(database, &key);
        let key = (database, key);
        if let Some(watchers) = watches.watchers.get_mut(&key) {
            if watchers.waiting.remove(&session.id).is_none() {
                watchers.failed.remove(&session.id);
            }
            if watchers.waiting.is_empty() && watchers.failed.is_empty() {
                watches.watchers.remove(&key);
            }
        }
    }
    watches.failed.remove(&session.id);
    session.unwatch_at_leader();
}

/// Fails the watches on a key that has changed. Removing a key that had already expired when it
/// was watched is no change.
pub(crate) fn on_touch(group: &mut RaftGroup, key: &QualifiedKey, touch: Touch) {
    let Watches { watchers, failed } = &mut group.watches;
    let Some(watchers) = watchers.get_mut(key) else {
        return;
    };
    let is_gone = touch == Touch::Gone && !is_alive(&group.keyspace, key.0, &key.1);
    let is_affected = |_: &SessionId, watcher: &mut Watcher| !is_gone || watcher.was_alive;
    for (id, _) in watchers.waiting.extract_if(is_affected) {
        watchers.failed.insert(id);
        failed.insert(id);
    }
}

/// Whether a key that the session watches has changed, or has expired since it was watched.
pub(crate) fn is_violated(group: &RaftGroup, session: &Session) -> bool {
    let keyspace = &group.keyspace;
    let has_expired = |watched: &Watched| {
        let stored = keyspace.stored(watched.database, keyspace.key(&watched.key));
        watched.was_alive && stored.is_some_and(|entry| entry.is_expired(keyspace.now_ms()))
    };
    // This node cannot judge keys that are watched at another.
    let is_elsewhere = session.upstream.as_ref().is_some_and(|it| it.watches());
    is_elsewhere || group.watches.has_failed(session.id) || session.watched.iter().any(has_expired)
}

fn is_alive(keyspace: &Keyspace, database: DatabaseIndex, key: &[u8]) -> bool {
    let stored = keyspace.stored(database, keyspace.key(key));
    stored.is_some_and(|entry| !entry.is_expired(keyspace.now_ms()))
}

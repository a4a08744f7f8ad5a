//! The table of sessions. A session that runs a command is taken out and put back afterwards, so
//! that the command can borrow it and the rest of the server's state at the same time.
//!
//! Quiet sessions are *settled*: their census is kept, so that INFO visits only the others. Every
//! method that lets a session change first unsettles it.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasherDefault;
use std::time::Instant;

use crate::client::census::Census;
use crate::client::session::{Session, SessionId};

/// In a cluster, the bits of a session id from this one up hold the node id, which makes session
/// ids unique across nodes.
const NODE_SHIFT: u32 = 32;

impl SessionId {
    /// Whether member `node` has allocated this id.
    pub(crate) const fn belongs_to(self, node: u64) -> bool {
        self.0 >> NODE_SHIFT << NODE_SHIFT == node << NODE_SHIFT
    }
}

/// Redis's reply to a client beyond `maxclients`.
pub(crate) const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";

/// The sessions by id.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    // Boxed, so that taking a session out moves only a pointer.
    all: HashMap<SessionId, Option<Box<Session>>, BuildHasherDefault<IdHasher>>,
    settlement: Settlement,
    newest: u64,
    /// The session that ran commands last.
    last_active: Option<SessionId>,
    /// The memory of all sessions. Maintained only while `maxmemory-clients` is set.
    pub(crate) counted_bytes: usize,
}

#[derive(Debug, Default)]
struct Settlement {
    /// The census of the settled sessions.
    census: Census,
    /// All others.
    unsettled: HashSet<SessionId, BuildHasherDefault<IdHasher>>,
}

impl Settlement {
    #[inline]
    fn unsettle<'s>(&mut self, session: &'s mut Session) -> &'s mut Session {
        if session.is_settled {
            session.is_settled = false;
            self.census.remove(session);
            self.unsettled.insert(session.id);
        }
        session
    }
}

/// A multiplicative hash for session ids. Clients cannot choose ids, so they cannot force
/// collisions.
#[derive(Clone, Copy, Debug, Default)]
struct IdHasher(u64);

impl std::hash::Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.write_u64(u64::from(byte));
        }
    }

    fn write_u64(&mut self, id: u64) {
        self.0 = (self.0 ^ id)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(32);
    }
}

impl Sessions {
    /// Allocates further ids from the range that belongs to this cluster node.
    pub(crate) fn use_id_range_of(&mut self, node: u64) {
        self.newest = node << NODE_SHIFT;
    }

    /// Allocates the id for a new session.
    pub(crate) fn next_id(&mut self) -> SessionId {
        self.newest += 1;
        SessionId(self.newest)
    }

    /// Notes that a session has run commands. Returns whether another one did so last.
    pub(crate) fn note_active(&mut self, id: SessionId) -> bool {
        self.last_active.replace(id).is_some_and(|last| last != id)
    }

    /// Adds a session.
    pub(crate) fn add(&mut self, session: Session) {
        self.settlement.unsettled.insert(session.id);
        if let Some(Some(mut replaced)) = self.all.insert(session.id, Some(Box::new(session))) {
            self.settlement.unsettle(&mut replaced);
        }
    }

    /// Takes a session out. Its id stays in the table.
    pub(crate) fn take(&mut self, id: SessionId) -> Option<Box<Session>> {
        let mut session = self.all.get_mut(&id)?.take()?;
        self.settlement.unsettle(&mut session);
        Some(session)
    }

    /// Puts back a session that was taken out.
    pub(crate) fn put_back(&mut self, session: Box<Session>) {
        if let Some(entry) = self.all.get_mut(&session.id) {
            *entry = Some(session);
        }
    }

    /// Removes a session and its id.
    pub(crate) fn remove(&mut self, id: SessionId) -> Option<Box<Session>> {
        let mut session = self.all.remove(&id)??;
        self.settlement.unsettle(&mut session);
        self.settlement.unsettled.remove(&id);
        self.counted_bytes -= session.usage.counted_bytes();
        Some(session)
    }

    /// The session with this id, unless it is taken out.
    pub(crate) fn get_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        let session = self.all.get_mut(&id)?.as_deref_mut()?;
        Some(self.settlement.unsettle(session))
    }

    /// The session with this id, unless it is taken out.
    pub(crate) fn get(&self, id: SessionId) -> Option<&Session> {
        self.all.get(&id)?.as_deref()
    }

    /// Whether the session exists, even if it is taken out.
    pub(crate) fn contains(&self, id: SessionId) -> bool {
        self.all.contains_key(&id)
    }

    /// The number of sessions, including those that are taken out.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// All ids, oldest first, including those of sessions that are taken out.
    pub(crate) fn ids(&self) -> Vec<SessionId> {
        let mut ids: Vec<_> = self.all.keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    /// The sessions that are not taken out, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.all.values().filter_map(|entry| entry.as_deref())
    }

    /// The sessions that are not taken out, in no particular order.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Session> {
        self.all
            .values_mut()
            .filter_map(|entry| Some(self.settlement.unsettle(entry.as_deref_mut()?)))
    }

    /// Like [`Self::iter`], without the settled sessions. No replica is settled.
    pub(crate) fn unsettled(&self) -> impl Iterator<Item = &Session> {
        let ids = self.settlement.unsettled.iter();
        ids.filter_map(|&id| self.get(id))
    }

    /// Visits the sessions that are not taken out, and then settles each that is quiet.
    pub(crate) fn visit_and_settle(&mut self, now: Instant, mut visit: impl FnMut(&mut Session)) {
        let mut settlement = Settlement::default();
        for (&id, entry) in &mut self.all {
            let Some(session) = entry else {
                settlement.unsettled.insert(id);
                continue;
            };
            visit(session);
            session.is_settled = Census::is_quiet(session, now) && !session.is_replica();
            if session.is_settled {
                settlement.census.add(session, now);
            } else {
                settlement.unsettled.insert(id);
            }
        }
        self.settlement = settlement;
    }

    /// The census of the table, and of the `running` session, which is taken out.
    pub(crate) fn census(&self, running: &Session, now: Instant) -> Census {
        let add = |mut census: Census, session| {
            census.add(session, now);
            census
        };
        let census = self.unsettled().fold(self.settlement.census, add);
        debug_assert_eq!(census, self.iter().fold(Census::default(), add));
        add(census, running)
    }

    /// Whether a session is blocked in the command of this name.
    pub(crate) fn is_blocked_in(&self, id: SessionId, name: &str) -> bool {
        let blocked = self.get(id).and_then(|session| session.blocked.as_ref());
        let first = blocked.and_then(|blocked| blocked.command.first());
        first.is_some_and(|first| first.eq_ignore_ascii_case(name.as_bytes()))
    }
}

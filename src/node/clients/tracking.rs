//! Client-side caching: which sessions are to hear that a key, as they read it, is out of date.
//!
//! - `cacher` what one session asked for · `table` keys, prefixes and who is to hear of them
//!
//! What always holds: a message that a key is out of date stands in its receiver's one queue, behind
//! what the session was told before, and waits for the commit of the change (RULES.md 5). When a
//! leadership ends all is out of date: changes that were told of may be undone, and others come.

use std::rc::Rc;

use bytes::Bytes;
use holdfast_engine::command::Flags;

pub(crate) use crate::client::tracking::options::{Cacher, Choice, Mode};
pub(crate) use crate::client::tracking::table::Tracking;

use crate::client::keys;
use crate::client::pubsub::Message;
use crate::client::registry::{Found, Registered};
use crate::client::session::{Closing, Session, SessionId};
use crate::node::core::Core;

/// The channel on which sessions in RESP2 hear of what others have cached.
pub(crate) const CHANNEL: &[u8] = b"__redis__:invalidate";

/// Who is to hear of which keys; none: of all.
pub(crate) type Due = (SessionId, Option<Vec<Bytes>>);

impl Core {
    /// Lets a session hear, from now on, of changes as it asked for.
    pub(crate) fn begin_tracking(&mut self, session: &mut Session, cacher: Cacher) {
        let cacher = Rc::new(cacher);
        self.tracking.add(session.id, Rc::clone(&cacher));
        session.tracking = Some(cacher);
        self.keyspace.changed.follow(true);
    }

    /// Ends that.
    pub(crate) fn end_tracking(&mut self, session: &mut Session) {
        if session.tracking.take().is_some() {
            self.forget_tracking(session.id);
        }
    }

    /// Forgets a session that is gone.
    pub(crate) fn forget_tracking(&mut self, id: SessionId) {
        self.tracking.remove(id);
        if self.tracking.is_empty() {
            self.keyspace.changed.follow(false);
        }
    }

    /// Remembers the keys that a session has read by a command.
    pub(crate) fn remember_read(
        &mut self,
        session: &Session,
        cacher: &Cacher,
        command: &Registered,
        arguments: &[&[u8]],
    ) {
        let runs_script = matches!(command.spec.name, "eval_ro" | "evalsha_ro" | "fcall_ro");
        if !command.has(Flags::READONLY) || runs_script || !cacher.remembers() {
            return;
        }
        for (at, _) in keys::accesses(command, arguments) {
            if let Some(key) = arguments.get(at) {
                self.remember_key(session.id, key);
            }
        }
        if session.is_script {
            for key in cacher.declared.borrow().iter() {
                self.remember_key(session.id, key);
            }
        }
        self.limit_tracking();
    }

    fn remember_key(&mut self, id: SessionId, key: &[u8]) {
        let sessions = &self.sessions;
        self.tracking.remember(key, id, |id| sessions.contains(id));
    }

    /// A session that caches begins a script: as soon as that reads anything, all keys that the command declares
    /// count as read.
    pub(crate) fn declare_keys(&self, cacher: &Cacher, words: &[&[u8]]) {
        let Found::Command(command) = self.registry.find(words) else {
            return;
        };
        let places = keys::accesses(command, words).into_iter();
        let declared = places.filter_map(|(at, _)| Some(Box::from(*words.get(at)?)));
        cacher.declared.replace(declared.collect());
    }

    /// Forgets keys beyond `tracking-table-max-keys`: whoever has cached them is told so.
    pub(crate) fn limit_tracking(&mut self) {
        self.tracking
            .forget_beyond(self.config.tracking_keys_count_max);
    }

    /// Takes in which keys have changed; `writer` is the session whose command changed them.
    pub(crate) fn note_changed_keys(&mut self, writer: Option<SessionId>) {
        let changes = self.keyspace.changed.take();
        if changes.all {
            self.tracking.invalidate_all();
        }
        for key in changes.names {
            self.tracking.invalidate(&key, writer);
        }
    }

    /// Tells those who have read changed keys.
    pub(crate) fn send_invalidations(&mut self) {
        for (id, keys) in self.tracking.take_due() {
            self.send_invalidation(id, keys);
        }
    }

    /// Tells those who listen to prefixes of the keys that changed in this turn.
    pub(crate) fn broadcast_invalidations(&mut self) {
        for (id, keys) in self.tracking.take_broadcast() {
            self.send_invalidation(id, keys);
        }
    }

    fn send_invalidation(&mut self, id: SessionId, keys: Option<Vec<Bytes>>) {
        let Some(cacher) = self.tracking.cacher(id) else {
            return;
        };
        let redirect = cacher.redirect;
        let receiver = redirect.unwrap_or(id);
        let message = if self.sessions.contains(receiver) {
            Message::Invalidate {
                keys,
                is_redirected: redirect.is_some(),
            }
        } else {
            cacher.is_broken.set(true);
            Message::RedirectionBroken(receiver)
        };
        let to = match message {
            Message::RedirectionBroken(_) => id,
            _ => receiver,
        };
        self.deliver(to, message);
    }

    /// The leadership has ended: everything that was cached is out of date, from now on. The next leader will not know who
    /// caches, so those clients are closed, and begin anew; other nodes do that to theirs.
    pub(crate) fn end_all_caching(&mut self) {
        self.tracking.invalidate_all();
        self.tracking.drop_broadcast();
        for (id, keys) in self.tracking.take_due() {
            let redirect = self.tracking.cacher(id).and_then(|cacher| cacher.redirect);
            let receiver = redirect.unwrap_or(id);
            let Some(session) = self.sessions.get_mut(receiver) else {
                continue;
            };
            // Those who held replies, and subscribers, are being closed: that tells them enough.
            if session.closing == Closing::No && !session.out.is_holding() {
                let message = Message::Invalidate {
                    keys,
                    is_redirected: redirect.is_some(),
                };
                message.write_to(session);
                session.out.release_all();
                session.wake();
            }
        }
        for session in self.sessions.iter_mut() {
            if session.tracking.is_some()
                && session.passed.is_none()
                && session.closing == Closing::No
            {
                session.closing = Closing::AfterReplies;
                session.wake();
            }
        }
    }
}

//! Keys and prefixes, and the sessions that are to hear of their changes. Names of keys count whatever
//! the database, as in Redis.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use bytes::Bytes;

use super::options::TrackingOptions;
use crate::client::session::SessionId;

/// Who is to hear of what.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    cachers: BTreeMap<SessionId, Rc<TrackingOptions>>,
    /// Keys that were read, and by whom. A change takes its key out: whoever reads it again comes back.
    keys: HashMap<Box<[u8]>, Vec<SessionId>>,
    prefixes: BTreeMap<Box<[u8]>, Prefix>,
    /// What is to be told once the running command has its reply.
    due: Vec<Due>,
}

/// A prefix that somebody listens to.
#[derive(Debug, Default)]
struct Prefix {
    ids: Vec<SessionId>,
    /// The keys that changed in this turn, with who changed them last.
    changed: BTreeMap<Box<[u8]>, Option<SessionId>>,
}

impl Tracking {
    /// Adds a session, or changes what it hears of.
    pub(crate) fn add(&mut self, id: SessionId, options: Rc<TrackingOptions>) {
        for prefix in options.prefixes() {
            let ids = &mut self.prefixes.entry(prefix.clone()).or_default().ids;
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        self.cachers.insert(id, options);
    }

    /// Removes a session. What it has read is forgotten when it changes.
    pub(crate) fn remove(&mut self, id: SessionId) {
        self.cachers.remove(&id);
        self.prefixes.retain(|_, prefix| {
            prefix.ids.retain(|known| *known != id);
            !prefix.ids.is_empty()
        });
        if self.cachers.is_empty() {
            *self = Self::default();
        }
    }

    /// What a session asked for.
    pub(crate) fn options_of(&self, id: SessionId) -> Option<&Rc<TrackingOptions>> {
        self.cachers.get(&id)
    }

    /// Whether nobody caches.
    pub(crate) fn is_empty(&self) -> bool {
        self.cachers.is_empty()
    }

    /// How many sessions cache.
    pub(crate) fn sessions_count(&self) -> usize {
        self.cachers.len()
    }

    /// How many keys were read by sessions that cache.
    pub(crate) fn keys_count(&self) -> usize {
        self.keys.len()
    }

    /// The same, each as often as different sessions have read it.
    pub(crate) fn items_count(&self) -> usize {
        self.keys.values().map(Vec::len).sum()
    }

    /// How many prefixes are listened to.
    pub(crate) fn prefixes_count(&self) -> usize {
        self.prefixes.len()
    }

    /// Remembers that a session has read a key. `is_there` says whether a session still is.
    pub(crate) fn remember(
        &mut self,
        key: &[u8],
        id: SessionId,
        is_there: impl Fn(SessionId) -> bool,
    ) {
        let Some(ids) = self.keys.get_mut(key) else {
            self.keys.insert(key.into(), vec![id]);
            return;
        };
        if ids.contains(&id) {
            return;
        }
        if ids.len() == ids.capacity() {
            // Before it grows: sessions that are gone would make it grow for ever.
            ids.retain(|&known| is_there(known));
        }
        ids.push(id);
    }

    /// Forgets keys until there are no more than this, 0 for any number; their readers are told.
    pub(crate) fn forget_beyond(&mut self, keys_count_max: usize) {
        if keys_count_max == 0 || self.keys.len() <= keys_count_max {
            return;
        }
        let excess = self.keys.len() - keys_count_max;
        let gone: Vec<_> = self.keys.extract_if(|_, _| true).take(excess).collect();
        for (key, ids) in gone {
            self.tell(&key, ids, None);
        }
    }

    /// A key has changed.
    pub(crate) fn invalidate(&mut self, key: &[u8], writer: Option<SessionId>) {
        for (prefix, listened) in &mut self.prefixes {
            if key.starts_with(prefix) {
                listened.changed.insert(key.into(), writer);
            }
        }
        if let Some(ids) = self.keys.remove(key) {
            self.tell(key, ids, writer);
        }
    }

    fn tell(&mut self, key: &[u8], ids: Vec<SessionId>, writer: Option<SessionId>) {
        let key = Bytes::copy_from_slice(key);
        for id in ids {
            // It may have ended its caching, or gone over to prefixes, since it read the key.
            let hears = self.cachers.get(&id).is_some_and(|options| {
                let is_own = writer == Some(id);
                !(options.is_broadcast() || options.no_loop && is_own)
            });
            if hears {
                self.due.push((id, Some(vec![key.clone()])));
            }
        }
    }

    /// Every key has changed.
    pub(crate) fn invalidate_all(&mut self) {
        self.keys.clear();
        let all = self.cachers.keys();
        self.due.extend(all.map(|&id| (id, None)));
    }

    /// What is to be told now.
    pub(crate) fn take_due(&mut self) -> Vec<Due> {
        std::mem::take(&mut self.due)
    }

    /// Whether something is to be told now.
    pub(crate) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Whether something is to be told to those who listen to prefixes.
    pub(crate) fn has_broadcast(&self) -> bool {
        let mut prefixes = self.prefixes.values();
        prefixes.any(|prefix| !prefix.changed.is_empty())
    }

    /// What is to be told to those who listen to prefixes: one message for each of these.
    pub(crate) fn take_broadcast(&mut self) -> Vec<Due> {
        let mut due = Vec::new();
        for prefix in self.prefixes.values_mut() {
            let changed = std::mem::take(&mut prefix.changed);
            if changed.is_empty() {
                continue;
            }
            for &id in &prefix.ids {
                let no_loop = self.cachers.get(&id).is_some_and(|options| options.no_loop);
                let others = changed
                    .iter()
                    .filter(|(_, writer)| !(no_loop && **writer == Some(id)));
                let keys: Vec<_> = others.map(|(key, _)| Bytes::copy_from_slice(key)).collect();
                if !keys.is_empty() {
                    due.push((id, Some(keys)));
                }
            }
        }
        due
    }

    /// Forgets what was to be told to those who listen to prefixes.
    pub(crate) fn drop_broadcast(&mut self) {
        for prefix in self.prefixes.values_mut() {
            prefix.changed.clear();
        }
    }
}

/// Who is to hear of which keys; none: of all.
pub(crate) type Due = (SessionId, Option<Vec<Bytes>>);

#[cfg(test)]
mod tests;

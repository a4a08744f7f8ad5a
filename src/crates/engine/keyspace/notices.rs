//! Collects keyspace notifications of the enabled classes. The server publishes them after the
//! command.

use std::collections::BTreeMap;

use super::{DatabaseIndex, Keyspace};
use crate::notify::{Notice, NotifyClasses, SUBKEY};
use crate::subkey::Subkey;

impl Keyspace {
    /// Queues a keyspace notification if its class is enabled.
    pub(crate) fn notice(
        &mut self,
        index: DatabaseIndex,
        class: NotifyClasses,
        event: &'static str,
        key: &[u8],
    ) {
        if self.notify.has(class) {
            // Queue the command's earlier misses first, to preserve the order of events.
            let missing = self.observed.take_missing();
            let missing = missing.into_iter().map(|met| Notice {
                database: met.database,
                event: "keymiss",
                key: met.key,
            });
            self.notices.extend(missing);
            self.notices.push(Notice {
                database: index,
                event,
                key: key.into(),
            });
        }
    }

    /// Notes an event with the fields or members that it concerns. `fields` is not read unless a
    /// subkey class is enabled.
    pub(crate) fn notice_fields(
        &mut self,
        index: DatabaseIndex,
        (subkey, event): (Subkey, &'static str),
        key: &[u8],
        fields: impl IntoIterator<Item: AsRef<[u8]>>,
    ) {
        self.notice(index, subkey.words().class, event, key);
        if self.notices_fields(subkey) {
            self.notices.extend(fields.into_iter().map(|field| Notice {
                database: index,
                event: SUBKEY,
                key: field.as_ref().into(),
            }));
        }
    }

    /// Orders the expired fields in the notices from `first` on as a command names them, because
    /// Redis expires them one by one in that order. Other fields come last.
    #[cold]
    pub(crate) fn order_expired_fields(&mut self, first: usize, named: &[&[u8]]) {
        let notices = self.notices.get_mut(first..).unwrap_or_default();
        for event in notices.chunk_by_mut(|_, next| next.event == SUBKEY) {
            if let [head, fields @ ..] = event
                && head.event == "hexpired"
            {
                let mut ranks = BTreeMap::new();
                for (rank, &name) in named.iter().enumerate() {
                    ranks.entry(name).or_insert(rank);
                }
                fields.sort_by_cached_key(|field| {
                    ranks.get(&*field.key).copied().unwrap_or(usize::MAX)
                });
            }
        }
    }

    /// Whether subscribers are told which fields or members an event concerns.
    pub(crate) const fn notices_fields(&self, subkey: Subkey) -> bool {
        self.notify.has(subkey.words().class) && self.notify.has_any(NotifyClasses::SUBKEYS)
    }
}

//! Accounts for the large lists and streams that a snapshot or a slot move shares with the keyspace.
//!
//! The shared nodes are live data, and count against `maxmemory`. Only what the live value has lost since
//! is the job's own memory. That is an estimate: a renamed key, for one, counts as lost.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use super::{DatabaseIndex, Entry, Key, Keyspace};
use crate::value::ValueRef;

/// A smaller value counts as a copy. This bounds the number of loans.
const LOAN_BYTES_MIN: usize = 8 << 20;
/// A clone has its own index of the nodes, which takes at most this fraction of the value.
const INDEX_DIVISOR: usize = 128;
/// About what LSET copies: one node of the default size.
const LIST_NODE_BYTES: usize = 8 << 10;

/// A job holds this for as long as its clone of the value.
#[derive(Debug)]
pub(crate) struct Loan(Arc<()>);

#[derive(Debug, Default)]
pub(super) struct Loans(RefCell<Vec<Account>>);

#[derive(Debug)]
struct Account {
    loan: Weak<()>,
    database: DatabaseIndex,
    key: Box<[u8]>,
    lent: Extent,
    /// The live value before its last change, and what it had lost until then.
    seen: Extent,
    removed_bytes: usize,
    has_changed: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Extent {
    bytes: usize,
    list_len: Option<usize>,
    /// Of a stream, whose size hides what XADD has trimmed.
    entry_bytes: usize,
    removed_entries: u64,
}

impl Extent {
    fn of(entry: &Entry) -> Option<Self> {
        let (list_len, len, removed_entries) = match entry.value() {
            ValueRef::List(it) => (Some(it.len()), 0, 0),
            ValueRef::Stream(it) => (None, it.len(), it.entries_added().saturating_sub(it.len())),
            _ => return None,
        };
        let bytes = entry.value().allocated_bytes();
        Some(Self {
            bytes,
            list_len,
            entry_bytes: bytes.div_ceil(len.max(1) as usize),
            removed_entries,
        })
    }
}

impl Account {
    fn update(&mut self, keyspace: &Keyspace) {
        let stored = |database| keyspace.stored(database, keyspace.key(&self.key));
        // The end of a move takes a staged key to database 0.
        let was_staged = self.database == super::STAGING && keyspace.slots.is_some();
        let entry =
            stored(self.database).or_else(|| stored(DatabaseIndex(0)).filter(|_| was_staged));
        let live = entry.and_then(Extent::of).unwrap_or_default();
        let shrinkage = self.seen.bytes.saturating_sub(live.bytes);
        let is_overwritten = std::mem::take(&mut self.has_changed)
            && live.list_len.is_some()
            && live.list_len == self.seen.list_len;
        let copied = usize::from(is_overwritten) * LIST_NODE_BYTES;
        self.removed_bytes = self.removed_bytes.saturating_add(shrinkage + copied);
        self.seen = live;
    }

    fn unshared_bytes(&self) -> usize {
        let Self { lent, seen, .. } = self;
        let trimmed = seen.removed_entries.saturating_sub(lent.removed_entries);
        let trimmed_bytes = lent.entry_bytes.saturating_mul(trimmed as usize);
        self.removed_bytes.max(trimmed_bytes).min(lent.bytes) + lent.bytes / INDEX_DIVISOR
    }
}

impl Loans {
    pub(super) fn is_empty(&mut self) -> bool {
        self.0.get_mut().is_empty()
    }
}

impl Keyspace {
    /// Opens an account for a value that is about to be cloned, if it is a large list or stream.
    pub(super) fn lend(&self, database: DatabaseIndex, entry: &Entry) -> Option<Loan> {
        let lent = Extent::of(entry).filter(|it| it.bytes >= LOAN_BYTES_MIN)?;
        let loan = Loan(Arc::default());
        self.loans.0.borrow_mut().push(Account {
            loan: Arc::downgrade(&loan.0),
            database,
            key: entry.key().into(),
            lent,
            seen: lent,
            removed_bytes: 0,
            has_changed: false,
        });
        Some(loan)
    }

    /// Call before each change, so that a push does not hide the pop before it.
    pub(super) fn note_for_loans(&self, key: Key<'_>) {
        self.loans.0.borrow_mut().retain_mut(|account| {
            if *account.key == *key.bytes {
                account.update(self);
                account.has_changed = true;
            }
            account.loan.strong_count() > 0
        });
    }

    /// The memory of large lists and streams that only a snapshot or a slot move still holds.
    pub fn unshared_bytes(&self) -> usize {
        let mut accounts = self.loans.0.borrow_mut();
        accounts.retain(|it| it.loan.strong_count() > 0);
        accounts.iter_mut().for_each(|it| it.update(self));
        accounts.iter().map(Account::unshared_bytes).sum()
    }
}

//! Removed values and databases, which the server frees on another thread.

use super::database::Database;
use super::outgoing::Outgoing;
use crate::captured::{CapturedKeys, LargeKey};
use crate::search::Maintained;
use crate::value::Value;

/// Large removed data. It is freed on the thread that drops this wrapper.
#[derive(Debug)]
pub struct Discarded(Garbage);

impl Discarded {
    pub(super) const fn value(value: Value) -> Self {
        Self(Garbage::Value(value))
    }

    pub(super) const fn database(database: Box<Database>) -> Self {
        Self(Garbage::Database(database))
    }

    pub(super) const fn outgoing(copy: Box<Outgoing>) -> Self {
        Self(Garbage::Outgoing(copy))
    }

    pub(super) fn index(index: Maintained) -> Self {
        Self(Garbage::Index(Box::new(index)))
    }

    pub(super) fn captured(keys: CapturedKeys, large: Vec<LargeKey>) -> Self {
        Self(Garbage::Captured(Box::new((keys, large))))
    }

    /// How many values it holds.
    pub fn objects_count(&self) -> u64 {
        match &self.0 {
            Garbage::Value(_) | Garbage::Outgoing(_) => 1,
            Garbage::Captured(it) => (it.0.len() + it.1.len()) as u64,
            Garbage::Index(it) => it.index.documents_count() as u64,
            Garbage::Database(database) => database.len() as u64,
        }
    }
}

#[derive(Debug)]
enum Garbage {
    #[expect(
        dead_code,
        reason = "held only so that its drop happens where the owner wants it"
    )]
    Value(Value),
    #[expect(dead_code, reason = "as above")]
    Outgoing(Box<Outgoing>),
    Database(Box<Database>),
    Index(Box<Maintained>),
    /// What an aborted snapshot has not written.
    Captured(Box<(CapturedKeys, Vec<LargeKey>)>),
}

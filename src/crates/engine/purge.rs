//! [`Purge`]: the last purge of the history, as the log and snapshots store it.

use std::fmt;

use crate::control::PURGE;
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace};

/// A request to purge the history on every node.
#[derive(Debug)]
pub struct Purge {
    /// The leader's wall time. Nodes tell purges apart by it.
    pub time_ms: i64,
    /// The user and the address of its client, as text. Old logs lack it.
    pub sender: Option<String>,
}

impl Purge {
    /// Reads the argument of its effect, or its field in a snapshot.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut parts = std::str::from_utf8(text).ok()?.splitn(2, ' ');
        let time_ms = parts.next()?.parse().ok()?;
        let sender = parts.next().map(str::to_owned);
        Some(Self { time_ms, sender })
    }

    /// On the leader, logs it.
    pub fn log(mut self, keyspace: &mut Keyspace, effects: &mut Effects) {
        self.time_ms = self.time_ms.max(keyspace.last_purge_ms.saturating_add(1));
        keyspace.dirty.mark_batch();
        effects.push(DatabaseIndex(0), &[PURGE, self.to_string().as_bytes()]);
        self.store(keyspace);
    }

    pub(crate) fn last_of(keyspace: &Keyspace) -> Option<Self> {
        let (time_ms, sender) = (keyspace.last_purge_ms, keyspace.last_purge_sender.clone());
        (time_ms != 0).then_some(Self { time_ms, sender })
    }

    pub(crate) fn store(self, keyspace: &mut Keyspace) {
        (keyspace.last_purge_ms, keyspace.last_purge_sender) = (self.time_ms, self.sender);
    }
}

impl fmt::Display for Purge {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.sender {
            Some(sender) => write!(formatter, "{} {sender}", self.time_ms),
            None => write!(formatter, "{}", self.time_ms),
        }
    }
}

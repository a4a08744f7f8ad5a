//! The replication stream in one format, which all replicas of that format share.

use bytes::{Bytes, BytesMut};
use holdfast_config::ReplicaFormat;
use holdfast_engine::Keyspace;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::saved::Beyond;
use tracing::warn;

use super::Grouping;
use super::encode::{encode_unit, select};
use super::options::StreamFormat;
use super::translate::translate;
use crate::client::types::SessionId;
use crate::storage::losses::Losses;

/// The position and the readers of one stream.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) format: StreamFormat,
    pub(super) sessions: Vec<SessionId>,
    /// The database that the stream has selected.
    pub(super) selected: Option<DatabaseIndex>,
    /// The replication offset: the length of the stream so far.
    pub(super) offset: u64,
    /// The kinds of loss that were logged since a replica last attached.
    pub(super) logged: Vec<Beyond>,
    /// The sessions that lack data which the format cannot hold.
    pub(super) incomplete: Vec<SessionId>,
}

/// What one command, transaction or script adds to the stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unit<'a> {
    /// The database that applies until the effects select another.
    pub(super) database: Option<DatabaseIndex>,
    pub(super) effects: &'a [u8],
    pub(super) grouping: Grouping,
    /// Encoded PUBLISH commands, which follow the effects.
    pub(super) published: &'a [Bytes],
}

impl Stream {
    pub(super) const fn new(format: StreamFormat, offset: u64) -> Self {
        Self {
            format,
            sessions: Vec::new(),
            selected: None,
            offset,
            logged: Vec::new(),
            incomplete: Vec::new(),
        }
    }

    /// The next chunk of the stream. `keyspace` is in the state after the unit.
    pub(super) fn encode(&mut self, keyspace: &Keyspace, unit: Unit<'_>) -> Bytes {
        let mut chunk = self.encode_effects(keyspace, unit);
        for message in unit.published {
            if self.selected.is_none() {
                select(DatabaseIndex::default(), &mut self.selected, &mut chunk);
            }
            chunk.extend_from_slice(message);
        }
        self.offset += chunk.len() as u64;
        chunk.freeze()
    }

    fn encode_effects(&mut self, keyspace: &Keyspace, unit: Unit<'_>) -> BytesMut {
        let is_transaction = unit.grouping == Grouping::Atomic;
        let ReplicaFormat::For(target) = self.format.data else {
            return encode_unit(
                unit.database,
                unit.effects,
                is_transaction,
                keyspace.compatibility(),
                self.format.state,
                &mut self.selected,
            );
        };
        let mut translated = translate(target, self.format, keyspace, unit.database, unit.effects);
        for (beyond, key) in translated.losses {
            self.incomplete.clone_from(&self.sessions);
            if !self.logged.contains(&beyond) {
                self.logged.push(beyond);
                let mut losses = Losses::default();
                losses.add(beyond, &key);
                warn!(
                    format = target.name(),
                    first = losses.in_one_line(),
                    "replicas are not sent writes that their format cannot hold; see holdfast-replica-format"
                );
            }
        }
        let (database, effects) = translated.effects.take_unit();
        encode_unit(
            database,
            effects,
            is_transaction,
            keyspace.compatibility(),
            self.format.state,
            &mut self.selected,
        )
    }
}

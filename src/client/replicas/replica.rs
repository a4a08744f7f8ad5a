//! [`Replica`]: the part of a session whose client is a Redis replica.

use bytes::Bytes;

use super::options::StreamFormat;
use crate::platform::allocator::Exemption;

/// One replica.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(super) stage: Stage,
    pub(super) handshake: SyncCommand,
    pub(super) format: StreamFormat,
    /// The stream between the start of its snapshot and the end of the transfer, in chunks, each
    /// with the batch that it depends on.
    pub(super) backlog: Vec<(u64, Bytes)>,
    pub(super) backlog_bytes: usize,
    pub(super) backlog_memory: Exemption,
    /// The replication id under which it follows.
    pub(super) id: String,
    /// What to add to an offset of the stream to get its own.
    pub(super) offset_shift: i64,
    /// The offset that it has acknowledged.
    pub(crate) acknowledged: u64,
}

/// The command with which a replica asked for the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncCommand {
    Sync,
    /// It expects a FULLRESYNC line with the name and the offset of the stream.
    Psync,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    AwaitingSnapshot,
    SnapshotStarted,
    /// The snapshot is saved, and is being opened or converted.
    SnapshotSaved,
    ReceivingSnapshot,
    Online,
}

impl Replica {
    /// Takes the offset of a REPLCONF ACK.
    pub(crate) fn acknowledge(&mut self, offset: u64) {
        self.acknowledged = self
            .acknowledged
            .max(offset.saturating_sub_signed(self.offset_shift));
    }

    /// Whether it is a Holdfast.
    pub(crate) fn is_native(&self) -> bool {
        self.format.data == holdfast_config::ReplicaFormat::Native
    }

    /// Its state as INFO shows it.
    pub(crate) const fn state(&self) -> &'static str {
        match self.stage {
            Stage::AwaitingSnapshot | Stage::SnapshotStarted | Stage::SnapshotSaved => {
                "wait_bgsave"
            }
            Stage::ReceivingSnapshot => "send_bulk",
            Stage::Online => "online",
        }
    }
}

//! How openraft reads the log: for replication, for the state machine, and at startup.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

use futures_util::Stream;
use openraft::OptionalSend;
use openraft::storage::RaftLogReader;

use super::{GROUP, LogStore, READ_BYTES_MAX, Reading};
use crate::types::{EntryPayload, LogEntry, LogId, TypeConfig, Vote};

/// The most that the state machine reads at once. The log reads whole frames, of up to this size.
const APPLIED_BYTES_MAX: usize = 4 << 20;

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<LogEntry>, io::Error> {
        let (start, end) = self.bounds_of(&range);
        let reading = self.lock().reading;
        if reading == Reading::Memberships && end.saturating_sub(start) > 1 {
            return self.read_memberships(start, end);
        }
        if reading == Reading::Memberships && start < end && self.wal.is_skipped(GROUP, start) {
            // openraft bisects the log for the first entry of each term, and uses only the ids.
            let entry = self.term_at(start).map(|term| LogEntry {
                log_id: LogId::new(term.into(), start),
                payload: EntryPayload::Blank { leader: 0 },
            });
            return Ok(entry.into_iter().collect());
        }
        self.read_all(start, end)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.lock().record.vote)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<LogEntry>, io::Error> {
        let (start, end) = self.bounds_of(&(start..end));
        if start < end && self.wal.has_left_memory(GROUP, start) {
            return self.read_for_lagging(start, end).await;
        }
        self.read(start, end, READ_BYTES_MAX)
    }

    // The state machine reads through this, one bounded chunk at a time. Yielding between chunks
    // lets the other tasks on the raft thread run.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<LogEntry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = self.bounds_of(&range);
        let chunk = Vec::new().into_iter();
        futures_util::stream::try_unfold(
            (self.clone(), start, chunk),
            move |(store, next, mut chunk)| async move {
                if let Some(entry) = chunk.next() {
                    return Ok(Some((entry, (store, next, chunk))));
                }
                if next >= end {
                    return Ok(None);
                }
                if next > start {
                    tokio::task::yield_now().await;
                }
                let mut chunk = store.read(next, end, APPLIED_BYTES_MAX)?.into_iter();
                let Some(entry) = chunk.next() else {
                    return Err(io::Error::new(
                        io::ErrorKind::UnexpectedEof,
                        format!("entry {next} is not in the log"),
                    ));
                };
                let next = chunk
                    .as_slice()
                    .last()
                    .unwrap_or(&entry)
                    .log_id
                    .index
                    .saturating_add(1);
                store.wal.pin_from(GROUP, next);
                Ok(Some((entry, (store, next, chunk))))
            },
        )
    }
}

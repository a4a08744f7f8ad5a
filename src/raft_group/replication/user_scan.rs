//! Finds the users as of the end of this node's log, without replaying it. The last entries may be
//! uncommitted. It shares no data with the command thread, so any thread can do the work.

use std::ops::Range;

use holdfast_engine::Keyspace;
use holdfast_engine::effects::next_piece;
use holdfast_engine::lineage::{Lineage, Verdict};
use holdfast_engine::users::UserStore;
use holdfast_raft::{Entry, EntryKind, Raft};

use super::apply::check_chain;
use super::{Replication, ReplicationError};

/// A scan in progress.
#[derive(Debug)]
pub(crate) struct UserScan {
    raft: Raft,
    unread: Range<u64>,
    lineage: Lineage,
    users: UserStore,
}

impl Replication {
    /// Begins a scan of the entries that were in the log at the start. None may have been applied.
    pub(crate) fn scan_users(&self, keyspace: &Keyspace) -> UserScan {
        UserScan {
            raft: self.raft.clone(),
            unread: self.applied_end()..self.log_end_at_start,
            lineage: Lineage::from(self.lineage.last()),
            users: keyspace.users.clone(),
        }
    }
}

impl UserScan {
    pub(crate) fn is_complete(&self) -> bool {
        self.unread.is_empty()
    }

    pub(crate) fn into_users(self) -> UserStore {
        self.users
    }

    /// Reads the next few megabytes.
    ///
    /// # Errors
    /// The entries cannot be read, or are no longer in the log.
    pub(crate) fn advance(mut self) -> Result<Self, ReplicationError> {
        for Entry { term, index, kind } in self.raft.read_stored(self.unread.clone())? {
            self.unread.start = index + 1;
            if let EntryKind::Normal(payload) = kind
                && let Verdict::Valid { body, .. } =
                    check_chain(&mut self.lineage, index, term, &payload)?
            {
                self.apply(&body.joined());
            }
        }
        Ok(self)
    }

    /// The replay reports a malformed batch.
    fn apply(&mut self, mut body: &[u8]) {
        let mut arguments = Vec::new();
        while !body.is_empty()
            && let Ok((_, length)) = next_piece(body, &mut arguments)
        {
            self.users.apply_effect(&arguments);
            arguments.clear();
            body = body.get(length..).unwrap_or_default();
        }
    }
}

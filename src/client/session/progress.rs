//! [`Progress`]: the state of commands that take more than one dispatch.

use std::collections::BTreeSet;

use holdfast_engine::keyspace::DatabaseIndex;

use super::unwritten::Unwritten;
use crate::client::types::OwnedCommand;

/// What the statistics need to record a blocked command when its wait ends.
#[derive(Debug, Default)]
pub(crate) struct BlockedCall {
    /// The arguments as the client sent them, if the handler has rewritten them (`$` of XREAD).
    pub(crate) original: Option<OwnedCommand>,
    /// The execution time of all attempts so far, without the time spent waiting.
    pub(crate) nanos: u64,
}

/// What a session remembers about its queued, parked, blocked or retried command.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    queued_database: DatabaseIndex,
    is_retrying: bool,
    blocked_call: BlockedCall,
    expiring: BTreeSet<Box<[u8]>>,
    unwritten: Unwritten,
}

impl Progress {
    /// The database that is selected after the queued commands, if there are any.
    pub(super) const fn queued_database(&self) -> DatabaseIndex {
        self.queued_database
    }

    pub(crate) const fn set_queued_database(&mut self, database: DatabaseIndex) {
        self.queued_database = database;
    }

    /// Whether the running command is a retry of one that an earlier leader did not execute.
    pub(crate) const fn is_retrying(&self) -> bool {
        self.is_retrying
    }

    pub(crate) const fn begin_retry(&mut self) {
        self.is_retrying = true;
    }

    pub(crate) const fn end_retry(&mut self) {
        self.is_retrying = false;
    }

    /// Starts the statistics of a command that has blocked.
    pub(crate) fn begin_blocked_call(&mut self, original: Option<OwnedCommand>) {
        self.blocked_call = BlockedCall { original, nanos: 0 };
    }

    /// Whether the handler has rewritten the arguments of the blocked command.
    pub(crate) const fn is_rewritten(&self) -> bool {
        self.blocked_call.original.is_some()
    }

    pub(crate) const fn blocked_call_mut(&mut self) -> &mut BlockedCall {
        &mut self.blocked_call
    }

    pub(crate) fn end_blocked_call(&mut self) -> BlockedCall {
        std::mem::take(&mut self.blocked_call)
    }

    pub(crate) const fn unwritten(&self) -> &Unwritten {
        &self.unwritten
    }

    pub(crate) const fn unwritten_mut(&mut self) -> &mut Unwritten {
        &mut self.unwritten
    }

    /// The hashes whose expired fields must be removed before the next command runs.
    pub(crate) const fn expiring_mut(&mut self) -> &mut BTreeSet<Box<[u8]>> {
        &mut self.expiring
    }
}

//! [`Current`]: the record of the command that a session is dispatching, or in which it is parked or
//! blocked on this node.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Weak;
use std::time::Instant;

use holdfast_ledger::Recall;
use tokio::sync::OwnedSemaphorePermit;

use super::unwritten::Unwritten;
use super::wait::Wait;
use crate::client::audit::{Record, Sender};
use crate::client::forwarding::questions::Ticket;
use crate::client::types::OwnedCommand;
use crate::platform::allocator::Exemption;
use crate::platform::clock;

/// All that a command keeps from one dispatch to the next.
#[derive(Debug, Default)]
pub(crate) struct Current {
    /// What it waits for, and since when.
    pub(super) parked: Option<(Wait, Instant)>,
    /// Its wait for a leader ends `holdfast-leader-wait-ms` after this.
    pub(crate) leaderless_since: Option<Instant>,
    /// Whether it has come back from an earlier leader.
    pub(crate) is_retry: bool,
    pub(crate) login_check: LoginCheck,
    /// The client for which another shard sends it.
    pub(crate) sender: Option<Sender>,
    /// Its audit record while its work goes on, and whether the Raft log gets the end of that.
    pub(crate) started: Option<Box<(Record, bool)>>,
    /// Its question for the leader's read index.
    pub(crate) read_index: Option<Ticket>,
    /// For INFO: the leader's reply to RAFT COUNTS.
    pub(crate) leader_counts: Option<Vec<u8>>,
    /// Whether the files that were fetched for its session are its own.
    pub(crate) has_fetched: bool,
    /// The hashes whose expired fields must be removed before it runs.
    pub(crate) expiring: BTreeSet<Box<[u8]>>,
    /// Where its turn arrives. It dangles if none is on its way, or the command has not taken it in time.
    pub(crate) turn: Weak<RefCell<Option<Turn>>>,
    pub(crate) blocked_call: BlockedCall,
    pub(crate) unwritten: Unwritten,
}

/// A command's right to read a ledger's volumes, and what it has read.
#[derive(Debug)]
pub(crate) struct Turn {
    pub(crate) recall: Recall,
    pub(crate) memory: Exemption,
    _seat: OwnedSemaphorePermit,
}

impl Turn {
    pub(crate) fn new(seat: OwnedSemaphorePermit) -> Self {
        Self {
            recall: Recall::default(),
            memory: Exemption::default(),
            _seat: seat,
        }
    }
}

/// What a command has to do with the latest check of its session's login.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LoginCheck {
    /// That check is an earlier command's.
    #[default]
    Earlier,
    Begun,
    /// The node had the committed rules when the command was last dispatched.
    Passed,
}

/// What the statistics need to record a blocked command when its wait ends.
#[derive(Debug, Default)]
pub(crate) struct BlockedCall {
    /// The arguments as the client sent them, if the handler has rewritten them (`$` of XREAD).
    pub(crate) original: Option<OwnedCommand>,
    /// The execution time of all attempts so far, without the time spent waiting.
    pub(crate) nanos: u64,
}

impl Current {
    /// The command cannot start yet.
    pub(crate) fn park(&mut self, wait: Wait) {
        self.parked.take_if(|(reason, _)| *reason != wait);
        self.parked.get_or_insert_with(|| (wait, clock::now()));
    }

    /// The command has started, and blocks.
    pub(crate) fn block(&mut self, original: Option<OwnedCommand>) {
        self.parked = None;
        self.blocked_call = BlockedCall { original, nanos: 0 };
    }
}

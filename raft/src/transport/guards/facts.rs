//! All that a decision of the guards depends on.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::transport::membership_status::MembershipAt;
use crate::types::inquiry::Case;
use crate::types::replies::Replies;
use crate::{Listed, Node, Presence};

pub(crate) type Members = BTreeMap<u64, Node>;
/// Peer addresses, none of which is empty.
pub(super) type Addresses<'a> = BTreeSet<&'a str>;

/// What this process is, and what it has heard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts<'a> {
    pub(crate) own: &'a Presence,
    pub(crate) list: &'a [Listed],
    /// If its directory is marked as a copy: the addresses of the original cluster.
    pub(crate) originals: Option<&'a [String]>,
    pub(crate) replies: &'a Replies,
}

/// Whom a decision is about.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject<'a> {
    Own(&'a Start),
    Peer(&'a Peer<'a>),
}

/// This process as a member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Start {
    /// The latest membership when it started.
    pub(crate) first: Members,
    /// The last one that was certainly committed then. After a forced start, that of the former cluster.
    pub(crate) former: Members,
    pub(crate) latest: Members,
    pub(crate) committed: Members,
    /// The member that an earlier start has found forced out of this cluster.
    pub(crate) forced_out: Option<u64>,
    /// Whether the time is up for which a start waits for answers.
    pub(crate) has_waited: bool,
}

/// A process at the other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Peer<'a> {
    pub(crate) presence: &'a Presence,
    pub(crate) test: Test<'a>,
    /// Where this node has heard of the peer's group.
    pub(crate) known: &'a [String],
    /// Of the peer and of this process, as far as both ends have one directory in their memberships.
    pub(crate) placements: &'a [Placement],
    pub(crate) case: Case,
}

/// What a peer has to pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Test<'a> {
    /// Its list names a known address.
    Listed,
    /// The same for a caller, which also answers at its own address, or at one of these.
    Caller(&'a [String]),
    /// It has moved, as an operator or a recovery says.
    Moved,
}

/// Where two logs of one cluster have a process's directory.
#[derive(Clone, Debug)]
pub(crate) struct Placement {
    /// The process's own entry in its list.
    pub(crate) listed: String,
    /// Another address at which it has found itself.
    pub(crate) found_at: Option<String>,
    /// In the latest membership of its own log.
    pub(crate) logged: Place,
    /// Whether that membership was committed.
    pub(crate) is_logged_committed: bool,
    /// In the last membership that the other end must take for committed.
    pub(crate) committed: Place,
}

/// A member's peer address in one membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) at: MembershipAt,
    pub(crate) address: String,
}

impl<'a> Facts<'a> {
    pub(super) fn listed(&self) -> Addresses<'a> {
        addresses(self.list.iter().map(|it| &it.peer_address))
    }
}

pub(super) fn addresses<'a>(all: impl IntoIterator<Item = &'a String>) -> Addresses<'a> {
    let named = all.into_iter().filter(|it| !it.is_empty());
    named.map(String::as_str).collect()
}

pub(super) fn addresses_of(members: &Members) -> Addresses<'_> {
    addresses(members.values().map(|it| &it.address))
}

pub(super) fn lists_any(process: &Presence, addresses: &Addresses<'_>) -> bool {
    (process.list.iter()).any(|it| addresses.contains(it.as_str()))
}

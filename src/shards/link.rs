//! Requests to other shards. Each is a command, usually `SHARD PEER verb ...`, that runs in a
//! session at that shard's leader. So its reply is held until it is committed, like any other.
//!
//! A request has a connection to itself, so a large or slow one delays no other. It is sent again
//! only if it is known not to have run.
//!
//! - here: finding the leader, and the pool of connections
//! - `wire`, `answer`: one connection, and the replies on it
//! - `copies`: how both sides keep copies out

mod answer;
pub(crate) mod copies;
pub(crate) mod wire;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use holdfast_raft::Presence;
use holdfast_resp::encode_command;
use thiserror::Error;
use tokio::sync::Notify;

use crate::node::core::{Core, Shared};
use crate::platform::allocator::Exemption;
use crate::platform::clock;
use crate::shards::members;
pub(crate) use answer::Answer;
use wire::{Destination, Greeting, Introduction, Purpose, Wire};

/// The error code of a node that does not lead. The command has not run.
pub(crate) const NOT_LEADER: &str = "NOTLEADER";
/// The greeting for polls, from the leader of another group than the wanted shard.
pub(super) const STRANGER: &str = "STRANGER this node leads another group";
/// The error code of a node that considers the caller a copy, or that the caller considers one.
pub(super) const COPY: &str = "COPY";
/// The greeting of a node without `requirepass`, if the caller needs one.
pub(crate) const NO_PASSWORD: &str = "NOPASSWORD this node has no `requirepass`";
/// Why a deployment that was restored at new addresses cannot reach one of its shards.
const NO_ADDRESS: &str =
    "its address is unknown since the restore; restore it too, and name it with SHARD ADD";
/// The errors that replace the reply of a command that may have run.
const UNDECIDED: [&str; 2] = ["UNKNOWN ", "CLUSTERDOWN no leader"];
/// The most unused connections that are kept for each shard.
const IDLE_COUNT_MAX: usize = 4;
/// A request gets the link timeout once more for each such part. The other leader is silent while it
/// restores and commits a large value.
const BYTES_PER_TIMEOUT: usize = 4 << 20;
/// The pause after no node of a shard has turned out to lead.
const SEARCH_PAUSE: Duration = Duration::from_millis(50);
/// How often a wait for a commit checks that this node still leads.
const LEADERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Why a request has no answer.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum LinkError {
    /// It has not run.
    #[error("no leader is reachable: {0}")]
    Unreachable(String),
    /// It may have run.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// The error that it replied with.
    #[error("{0}")]
    Refused(String),
}

/// The connections to the leaders of other shards.
#[derive(Debug, Default)]
pub(crate) struct Links {
    idle: BTreeMap<Destination, Vec<Wire>>,
    /// Wakes the tasks in [`committed`].
    commits: Rc<Notify>,
}

impl Links {
    /// Closes the unused connections to a shard, whose leader has changed.
    pub(super) fn close(&mut self, to: Destination) {
        self.idle.remove(&to);
    }

    /// Called when batches have committed.
    #[inline]
    pub(crate) fn note_commit(&self) {
        if Rc::strong_count(&self.commits) > 1 {
            self.commits.notify_waiters();
        }
    }

    fn take(&mut self, to: Destination) -> Option<Wire> {
        let idle = self.idle.get_mut(&to)?;
        idle.retain_mut(Wire::is_open);
        idle.pop()
    }

    fn put_back(&mut self, to: Destination, wire: Wire) {
        let idle = self.idle.entry(to).or_default();
        if idle.len() < IDLE_COUNT_MAX {
            idle.push(wire);
        }
    }
}

/// Runs `SHARD PEER` with these arguments at a shard's leader. It may be cancelled at any time.
///
/// The arguments must reveal nothing uncommitted: see [`committed`].
pub(crate) async fn call(
    shared: &Shared,
    shard: u32,
    arguments: &[&[u8]],
) -> Result<Answer, LinkError> {
    call_command(shared, shard, &peer_command(arguments)).await
}

/// Like [`call`], for any command.
pub(crate) async fn call_command(
    shared: &Shared,
    shard: u32,
    command: &[&[u8]],
) -> Result<Answer, LinkError> {
    let to = destination(&shared.borrow(), shard);
    let to = to.ok_or_else(|| LinkError::Unreachable(format!("there is no shard {shard}")))?;
    let addresses = |core: &Core| members::addresses(core, shard);
    if addresses(&shared.borrow()).is_empty() {
        return Err(LinkError::Unreachable(NO_ADDRESS.to_owned()));
    }
    request(shared, Some(to), &addresses, command).await
}

/// Like [`call`], for a group that need not be a shard. `address` is a peer port of any member.
pub(crate) async fn call_group(
    shared: &Shared,
    address: &str,
    arguments: &[&[u8]],
) -> Result<Answer, LinkError> {
    let addresses = |_: &Core| vec![address.to_owned()];
    request(shared, None, &addresses, &peer_command(arguments)).await
}

/// Like [`call`], for a group that is no shard yet, and knows the shard's peer addresses from a file.
pub(crate) async fn call_from_outside(
    shared: &Shared,
    to: Destination,
    addresses: &[String],
    arguments: &[&[u8]],
) -> Result<Answer, LinkError> {
    let addresses = |_: &Core| addresses.to_vec();
    let answer = request(shared, Some(to), &addresses, &peer_command(arguments)).await;
    // The other side has not admitted this connection as one of a shard.
    shared.borrow_mut().features.shards.links.close(to);
    answer
}

/// Checks that a node with the same `cluster-secret` listens for peers at `address`.
/// Returns its presence.
pub(crate) async fn knock(shared: &Shared, address: &str) -> io::Result<Presence> {
    let (_, greeting) = open(shared, address, None).await?;
    Ok(greeting.presence)
}

/// Whether a node of this shard answers at a peer address.
pub(crate) async fn belongs_to(shared: &Shared, address: &str, to: Destination) -> bool {
    let opened = open(shared, address, Some(to)).await;
    match opened.map(|(_, greeting)| greeting.answer) {
        Ok(Answer::Error(text)) => text.starts_with(NOT_LEADER) || text.starts_with(COPY),
        opened => opened.is_ok(),
    }
}

/// Whether the node at a peer address says that it has no `requirepass`.
pub(crate) async fn lacks_password(shared: &Shared, address: &str) -> bool {
    let Ok(mut introduction) = Introduction::new(&shared.borrow(), Purpose::Commands, None) else {
        return false;
    };
    introduction.needs_password = true;
    let limit = timeout(&shared.borrow());
    let opened = Wire::open(shared, address, introduction, limit).await;
    opened.is_ok_and(|(_, it)| matches!(it.answer, Answer::Error(text) if text == NO_PASSWORD))
}

/// Waits until everything that this leader has executed so far is committed. Returns false if it
/// stops leading first.
pub(crate) async fn committed(shared: &Shared) -> bool {
    let (term, required_seq, commits) = {
        let core = shared.borrow();
        let required_seq = core.group.keyspace().dirty.need_of_all();
        let commits = Rc::clone(&core.features.shards.links.commits);
        (core.group.leading_term(), required_seq, commits)
    };
    loop {
        {
            let group = &shared.borrow().group;
            if term.is_none() || group.leading_term() != term {
                return false;
            }
            if group.committed() >= required_seq && group.may_serve() {
                return true;
            }
        }
        drop(tokio::time::timeout(LEADERSHIP_CHECK_INTERVAL, commits.notified()).await);
    }
}

fn peer_command<'a>(arguments: &[&'a [u8]]) -> Vec<&'a [u8]> {
    [&[b"SHARD".as_slice(), b"PEER"][..], arguments].concat()
}

fn destination(core: &Core, shard: u32) -> Option<Destination> {
    let map = core.group.keyspace().slots.as_ref()?;
    let deployment = map.deployment;
    map.shards
        .get(shard)
        .map(|_| Destination { deployment, shard })
}

/// How long the other side of a connection may make no progress.
pub(crate) fn timeout(core: &Core) -> Duration {
    let raft = core.group.raft();
    raft.scale_timeout(core.config.sharding.link_timeout)
}

async fn request(
    shared: &Shared,
    to: Option<Destination>,
    addresses: &dyn Fn(&Core) -> Vec<String>,
    command: &[&[u8]],
) -> Result<Answer, LinkError> {
    let (mut encoded, mut memory) = (BytesMut::new(), Exemption::default());
    memory.cover(|| encode_command(command, &mut encoded));
    let (began, limit) = (clock::now(), timeout(&shared.borrow()));
    loop {
        let mut reason = "the leader has just changed".to_owned();
        let mut found = to.and_then(|to| shared.borrow_mut().features.shards.links.take(to));
        if found.is_none() {
            let addresses = addresses(&shared.borrow());
            let searched = find_leader(shared, to, addresses).await;
            found = searched.map_err(|failure| reason = failure).ok();
        }
        if let Some(mut wire) = found {
            let timeouts_count = u32::try_from(1 + encoded.len() / BYTES_PER_TIMEOUT);
            wire.silence_max = limit.saturating_mul(timeouts_count.unwrap_or(u32::MAX));
            if let Some(result) = exchange(shared, to, wire, &encoded).await {
                return result;
            }
        }
        if clock::elapsed(began) >= limit {
            return Err(LinkError::Unreachable(reason));
        }
        tokio::time::sleep(SEARCH_PAUSE).await;
    }
}

/// Sends a command and reads its reply. Returns `None` if the node no longer leads.
async fn exchange(
    shared: &Shared,
    to: Option<Destination>,
    mut wire: Wire,
    command: &[u8],
) -> Option<Result<Answer, LinkError>> {
    let received = match wire.send(command).await {
        Ok(()) => wire.receive().await,
        Err(error) => Err(error),
    };
    let is_undecided = |text: &str| UNDECIDED.iter().any(|start| text.starts_with(start));
    let result = match received {
        Ok(Answer::Error(text)) if text.starts_with(NOT_LEADER) => None,
        Ok(Answer::Error(text)) if is_undecided(&text) => Some(Err(LinkError::Unknown(text))),
        Ok(Answer::Error(text)) => Some(Err(LinkError::Refused(text))),
        Ok(answer) => Some(Ok(answer)),
        Err(error) => Some(Err(LinkError::Unknown(error.to_string()))),
    };
    let links = &mut shared.borrow_mut().features.shards.links;
    match (to, &result) {
        (Some(to), Some(Ok(_) | Err(LinkError::Refused(_)))) => links.put_back(to, wire),
        (Some(to), _) => links.close(to),
        (None, _) => {}
    }
    result
}

/// Tries each address once, and before the others the one that a node names as its leader's.
async fn find_leader(
    shared: &Shared,
    to: Option<Destination>,
    addresses: Vec<String>,
) -> Result<Wire, String> {
    let (mut untried, mut tried) = (VecDeque::from(addresses), Vec::new());
    let mut failure = "it has no known node".to_owned();
    while let Some(address) = untried.pop_front() {
        if tried.contains(&address) {
            continue;
        }
        let opened = open(shared, &address, to).await;
        match opened.map(|(wire, greeting)| (wire, greeting.answer)) {
            Ok((_, Answer::Error(text))) => match text.strip_prefix(NOT_LEADER).map(str::trim) {
                Some("") if to.is_none() => {
                    failure = format!("{address} knows no leader; a new group may need RAFT INIT");
                }
                Some("") => failure = format!("{address} knows no leader"),
                Some(leader) => untried.push_front(leader.to_owned()),
                None => failure = format!("{address}: {text}"),
            },
            Ok((wire, _)) => return Ok(wire),
            Err(error) => failure = format!("{address}: {error}"),
        }
        tried.push(address);
    }
    Err(failure)
}

async fn open(
    shared: &Shared,
    address: &str,
    to: Option<Destination>,
) -> io::Result<(Wire, Greeting)> {
    let introduction = Introduction::new(&shared.borrow(), Purpose::Commands, to)?;
    let limit = timeout(&shared.borrow());
    Wire::open(shared, address, introduction, limit).await
}

//! Tells a peer that has moved from a copy of one. Both ends of a connection check, before either
//! records anything. See "Copies and moves" in `docs/internals/invariants.md`.
//!
//! The only evidence is the *question*: a handshake that any process answers with its directory and
//! its process id, and that changes neither side.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;

use crate::transport::announced::Announced;
use crate::transport::frame::Link;
use crate::transport::handshake::{self, NodeInfo};
use crate::transport::{CONNECT_MAX, PeerOptions, Purpose};
use crate::types::ElectionTimeout;
use crate::types::process::Process;
use crate::{FORMAT_LEVEL_MAX, Presence};

/// How long the answer to the question may take. It is less than a restarted node waits before it
/// votes, and both ends of a handshake can ask within the time for connecting.
const ANSWER_MAX: Duration = Duration::from_millis(700);
/// The limit on the bytes of the node list in a handshake, whose frames have a size limit.
const LIST_BYTES_MAX: usize = 1 << 10;
/// The page that explains each refusal.
pub(crate) const RUNBOOK: &str = "docs/runbooks/clone.md";

/// A node as it checks its peers. It needs no log, and works on any runtime.
#[derive(Clone, Debug)]
pub struct PeerCheck {
    pub(crate) id: u64,
    pub(crate) dir_id: [u8; 16],
    pub(crate) peers: PeerOptions,
    pub(crate) election_timeout: ElectionTimeout,
}

impl PeerCheck {
    /// What this process says about itself.
    #[must_use]
    pub fn presence(&self) -> Presence {
        let mut listed = Vec::from_iter(&self.peers.list);
        listed.sort_by_key(|it| it.id != self.id);
        let mut bytes = 0;
        let addresses = listed.into_iter().map(|it| it.peer_address.clone());
        let fitting = addresses.take_while(|it| {
            bytes += it.len() + r#""","#.len();
            bytes <= LIST_BYTES_MAX
        });
        Presence {
            dir_id: self.dir_id,
            cluster: self.peers.belonging.cluster(),
            is_copy: self.process().is_copy(),
            was_forced: self.process().was_forced,
            process: self.process().id().to_owned(),
            list: fitting.collect(),
        }
    }

    /// Admits a peer whose node list names an address in this node's list or in `known`. Any other
    /// may have moved. `None` stands for a release that sends no list.
    ///
    /// # Errors
    /// The reason why the peer is refused.
    pub async fn admit(&self, peer: Option<&Presence>, known: &[String]) -> Result<(), String> {
        let Some(peer) = peer else {
            return match self.process().is_copy() {
                true => Err(handshake::TOO_OLD_FOR_COPY.to_owned()),
                false => Ok(()),
            };
        };
        let is_known = peer.lists_any(known) || peer.lists_any(&self.listed());
        if is_known && !self.process().is_copy_of(peer) {
            return Ok(());
        }
        if self.process().is_strict || self.process().is_copy() || peer.is_copy {
            return Err(format!(
                "the `cluster` list of the node at {} names no address that the node at {} knows, \
                 so one of them may run on a copy of a data directory; see {RUNBOOK}",
                peer.address(),
                self.presence().address()
            ));
        }
        if let Some(verdict) = self.process().verdict_on(peer) {
            return verdict;
        }
        let verdict = self.admit_move(peer, known).await;
        self.process().remember(peer, verdict.clone());
        verdict
    }

    /// Admits a peer with new addresses, unless some directory runs both there and at `known`.
    ///
    /// # Errors
    /// The reason why it is a copy.
    pub async fn admit_move(&self, peer: &Presence, known: &[String]) -> Result<(), String> {
        let own = self.presence();
        if peer.is_copy != own.is_copy {
            let address = if peer.is_copy { peer } else { &own }.address();
            return Err(format!(
                "the node at {address} has found that its directory is a copy; see {RUNBOOK}"
            ));
        }
        let addresses = [known, &own.list, &peer.list].concat();
        let answers = self.ask_all(addresses).await;
        let mut running = Vec::from_iter(answers.iter().map(|(_, it)| it.presence()));
        running.extend([own, peer.clone()]);
        let double = doubles(&running).next();
        double.map_or(Ok(()), |(one, other)| {
            Err(format!(
                "one data directory runs both at {} and at {}, so one of them is a copy; see {RUNBOOK}",
                one.address(),
                other.address()
            ))
        })
    }

    /// With strict addresses, a caller must also answer at an address of its own. A copy that
    /// still has the node list of its original does not.
    pub(super) async fn call_back(&self, peer: &Presence, known: &[String]) -> Result<(), String> {
        if !self.process().is_strict || self.process().verdict_on(peer).is_some() {
            return Ok(());
        }
        // The task outlives this wait, so that a late answer admits the peer's next connection.
        let calling = tokio::spawn(self.clone().confirm(peer.clone(), known.to_vec()));
        drop(tokio::time::timeout(self.election_timeout.scale(ANSWER_MAX), calling).await);
        if self.process().verdict_on(peer).is_some() {
            return Ok(());
        }
        Err(format!(
            "the process that lists itself at {} does not answer there; check its entry in `cluster` \
             and the network, or see {RUNBOOK}",
            peer.address()
        ))
    }

    /// Remembers a peer that answers at one of its addresses, in the time that any connection has.
    async fn confirm(self, peer: Presence, known: Vec<String>) {
        let mut addresses = BTreeSet::from_iter(known);
        addresses.insert(peer.address().to_owned());
        let calls = addresses.iter().map(|it| self.ask(it, CONNECT_MAX));
        let mut answers = FuturesUnordered::from_iter(calls);
        while let Some(answer) = answers.next().await {
            if answer.is_some_and(|it| it.presence().process == peer.process) {
                self.process().remember(&peer, Ok(()));
                return;
            }
        }
    }

    /// The answers to the question, each with the address that was called.
    pub(crate) async fn ask_all(&self, mut addresses: Vec<String>) -> Vec<(String, NodeInfo)> {
        addresses.retain(|it| !it.is_empty());
        addresses.sort_unstable();
        addresses.dedup();
        let answers = join_all(addresses.iter().map(|it| self.ask(it, ANSWER_MAX))).await;
        let answers = addresses.into_iter().zip(answers);
        answers.filter_map(|(at, it)| Some((at, it?))).collect()
    }

    async fn ask(&self, address: &str, limit: Duration) -> Option<NodeInfo> {
        let announced = Announced {
            is_question: true,
            ..Announced::default()
        };
        let limit = self.election_timeout.scale(limit);
        let asked = tokio::time::timeout(limit, self.knock(0, address, announced)).await;
        asked.ok()?.ok().map(|(_, info)| info)
    }

    /// Runs a handshake that changes neither node, with whichever node listens at `address`.
    pub(super) async fn knock(
        &self,
        to: u64,
        address: &str,
        announced: Announced,
    ) -> io::Result<(Link, NodeInfo)> {
        let announced = Announced {
            level: FORMAT_LEVEL_MAX,
            ..announced
        };
        let mut link = Link::new(self.peers.dial.dial(address).await?);
        let (secrets, own) = (self.peers.secrets(), (announced, self.info()));
        let called = handshake::call(&mut link, secrets, (self.id, to), Purpose::Repair, own).await;
        let found = called.inspect_err(|_| self.peers.dial.note_refusal(address))?;
        Ok((link, found))
    }

    /// What this node can say without its log.
    pub(super) fn info(&self) -> NodeInfo {
        let presence = self.presence();
        NodeInfo {
            dir_id: self.dir_id,
            cluster: presence.cluster,
            peer_address: presence.address().to_owned(),
            presence: Some(presence),
            ..NodeInfo::default()
        }
    }

    /// The peer addresses in this node's list.
    pub(crate) fn listed(&self) -> Vec<String> {
        let list = self.peers.list.iter();
        list.map(|it| it.peer_address.clone()).collect()
    }

    pub(crate) fn process(&self) -> &Process {
        &self.peers.belonging.process
    }
}

/// Each pair of processes that run on one directory, in both orders.
pub(crate) fn doubles(running: &[Presence]) -> impl Iterator<Item = (&Presence, &Presence)> {
    let pairs = running
        .iter()
        .flat_map(|one| running.iter().map(move |other| (one, other)));
    pairs.filter(|(one, other)| one.dir_id == other.dir_id && one.process != other.process)
}

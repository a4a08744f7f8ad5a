//! Checks a peer by the rules of `guards`. Both ends of a connection do, before either records anything.
//!
//! The only evidence is the *question*: a handshake that any process answers with its directory and
//! its process id, and that changes neither side. An attempt to ask it has the time of any
//! connection, and outlives whoever waits for it.

use std::collections::BTreeSet;
use std::io;

use tokio::sync::futures::Notified;
use tokio::time::Instant;

use crate::Presence;
use crate::transport::announced::Announced;
use crate::transport::frame::Link;
use crate::transport::guards::{
    self, Decision, Facts, Peer, Placement, Refusal, Subject, Test, Verdict,
};
use crate::transport::handshake::{self, NodeInfo};
use crate::transport::{CONNECT_MAX, PeerOptions, Purpose};
use crate::types::ElectionTimeout;
use crate::types::inquiry::Turn;
use crate::types::process::Process;
use crate::types::replies::Moment;

/// The limit on the bytes of the node list in a handshake, whose frames have a size limit.
const LIST_BYTES_MAX: usize = 1 << 10;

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

    /// Admits a peer whose node list names an address in this node's list or in `known`.
    ///
    /// # Errors
    /// The reason why the peer is refused.
    pub async fn admit(&self, peer: &Presence, known: &[String]) -> Result<(), String> {
        self.judge(peer, Test::Listed, known, &[]).await
    }

    /// Admits a peer with new addresses, unless some directory runs both there and at `known`.
    ///
    /// # Errors
    /// The reason why it is a copy.
    pub async fn admit_move(&self, peer: &Presence, known: &[String]) -> Result<(), String> {
        self.judge(peer, Test::Moved, known, &[]).await
    }

    /// Asks until the guards have decided. If the connection ends first, the peer's next one goes on from there.
    pub(super) async fn judge(
        &self,
        presence: &Presence,
        test: Test<'_>,
        known: &[String],
        placements: &[Placement],
    ) -> Result<(), String> {
        let id = (
            presence.process.clone(),
            if test == Test::Moved { "move" } else { "list" },
        );
        let mut peer = Peer {
            presence,
            test,
            known,
            placements,
            case: self.process().inquiry().case(&id),
        };
        loop {
            let ended = self.process().attempt_ended.notified();
            let Decision { verdict, ask } = self.decide(Subject::Peer(&peer));
            if !ask.is_empty() {
                self.process().inquiry().remember(&id, peer.case.clone());
            }
            let due = self.ask(&ask, peer.case.since);
            let refusal = match verdict {
                Verdict::Proceed => return Ok(()),
                Verdict::Refuse(refusal) => refusal,
                _ => {
                    next_event(ended, due).await;
                    continue;
                }
            };
            match (&refusal, test) {
                // An operator stops the old process, and repeats the command.
                (_, Test::Moved) => self.process().inquiry().forget(&id),
                (Refusal::Double(double), _) => {
                    peer.case.double = Some(double.clone());
                    self.process().inquiry().remember(&id, peer.case);
                }
                _ => {}
            }
            return Err(refusal.to_string());
        }
    }

    /// What the guards make of the facts as they are now.
    pub(crate) fn decide(&self, subject: Subject<'_>) -> Decision {
        let (own, originals) = (self.presence(), self.process().originals());
        let facts = Facts {
            own: &own,
            list: &self.peers.list,
            originals: originals.as_deref(),
            replies: &self.process().inquiry().replies,
        };
        guards::decide(&facts, subject)
    }

    /// Begins an attempt at each address that has neither one nor a pause. Returns when the first pause ends.
    pub(crate) fn ask(&self, addresses: &BTreeSet<String>, since: Moment) -> Option<Instant> {
        let pauses = addresses.iter().filter_map(|address| {
            let turn = self.process().inquiry().begin(address, since);
            if let Turn::Begun(_) = turn {
                let (check, address) = (self.clone(), address.clone());
                tokio::spawn(Attempt { check, address }.run());
            }
            match turn {
                Turn::PausedUntil(at) => Some(at),
                Turn::Begun(_) | Turn::Running => None,
            }
        });
        pauses.min()
    }

    /// Runs a handshake that changes neither node, with whichever node listens at `address`.
    pub(super) async fn knock(
        &self,
        to: u64,
        address: &str,
        announced: Announced,
    ) -> io::Result<(Link, NodeInfo)> {
        let connecting = async {
            let mut link = Link::new(self.peers.dial.dial(address).await?);
            let (secrets, own) = (self.peers.secrets(), (announced, self.info()));
            let calling = handshake::call(&mut link, secrets, (self.id, to), Purpose::Repair, own);
            let found = (calling.await).inspect_err(|_| self.peers.dial.note_refusal(address))?;
            Ok((link, found))
        };
        self.in_time(connecting).await
    }

    /// Asks the question at `address`.
    pub(super) async fn question(&self, address: &str) -> io::Result<(Link, NodeInfo)> {
        let announced = Announced {
            is_question: true,
            ..Announced::of_this_version()
        };
        self.knock(0, address, announced).await
    }

    /// What node `to` announces. Every release answers this, and none learns who has asked.
    pub(super) async fn announcement(&self, to: u64, address: &str) -> io::Result<Announced> {
        let connecting = async {
            let mut link = Link::new(self.peers.dial.dial(address).await?);
            let (secrets, own) = (self.peers.secrets(), Announced::of_this_version());
            handshake::greet(&mut link, secrets, (self.id, to), Purpose::Probe, own).await?;
            Ok(link.announced())
        };
        self.in_time(connecting).await
    }

    async fn in_time<T>(&self, connecting: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        tokio::time::timeout(self.election_timeout.scale(CONNECT_MAX), connecting)
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    }

    /// What this node can say without its log.
    pub(super) fn info(&self) -> NodeInfo {
        let presence = self.presence();
        NodeInfo {
            dir_id: self.dir_id,
            cluster: presence.cluster,
            peer_address: presence.address().to_owned(),
            presence,
            ..NodeInfo::default()
        }
    }

    pub(crate) fn process(&self) -> &Process {
        &self.peers.belonging.process
    }
}

/// Waits for the end of an attempt, or until `due`.
pub(crate) async fn next_event(ended: Notified<'_>, due: Option<Instant>) {
    match due {
        Some(at) => drop(tokio::time::timeout_at(at, ended).await),
        None => ended.await,
    }
}

/// The one attempt at an address. It also ends with its runtime.
struct Attempt {
    check: PeerCheck,
    address: String,
}

impl Attempt {
    async fn run(self) {
        let began = Instant::now();
        let outcome = match self.check.question(&self.address).await {
            Ok((_, info)) => {
                let members_at = info.members_at.iter().map(|(_, it)| it.clone());
                Ok((info.presence, members_at.collect()))
            }
            Err(error) => Err(error.to_string()),
        };
        let process = self.check.process();
        process.inquiry().end(&self.address, began, outcome);
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let process = self.check.process();
        process.inquiry().release(&self.address);
        process.attempt_ended.notify_waiters();
    }
}

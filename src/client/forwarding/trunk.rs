//! A *trunk* is the one multiplexed connection from a follower to its leader. Each forwarded client
//! has a channel on it. This module has the trunk's messages and the follower's side.
//!
//! A trunk has a random id, and its commands execute only in the term in which the leader accepted
//! it. When it breaks, the follower asks the current leader to log an end mark with that id. Once
//! the follower has applied the mark, it has every receipt of the trunk: a command without one has
//! had no effect and never will.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use holdfast_net::Stream;
use holdfast_net::mux::{Channel, Multiplexer};
use holdfast_wal::mutants::{Mutant, has};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::busy_script::BusyScript;
use super::questions::{Questions, ReadGrant, UserAnswer};
use super::read_lease::{LeaseGrant, Notice, ReadLease};
use super::receipt::{Receipt, Undelivered};
use super::survey::{Found, Survey};
use crate::client::acl::edits::Changes;

/// How often each end of a trunk sends a keep-alive.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(100);

/// Identifies a trunk in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TrunkId(pub(crate) u64);

/// What the two ends of a trunk tell each other, as JSON.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Message {
    /// From the leader, first: it executes this trunk's commands in its current term.
    Accepted,
    /// From the leader: it has stepped down, and only delivers the remaining replies.
    Retired,
    /// From the leader, in place of a keep-alive: nothing has arrived for a long time.
    Unheard,
    /// From the leader: a script of this trunk has exceeded `busy-reply-threshold`, or has ended.
    Busy(Option<BusyScript>),
    /// From the follower: end this earlier trunk, and log its end mark.
    Resolve(TrunkId),
    /// A survey, with a number that its answer repeats.
    Survey(u64, Survey),
    /// The answer to a survey.
    Found(u64, Vec<Found>),
    /// From the follower: it needs the read index and the time.
    ReadRound,
    /// The answer to a `ReadRound`.
    ReadGrant(ReadGrant),
    /// From the leader: it is about to transfer leadership.
    Transferring,
    /// The answer to `Transferring`, if no client of the follower listens to Sentinel's events.
    NoListeners,
    /// From the follower: a user's name, and the digest of its logged rules if that is of use.
    CheckUser(Vec<u8>, Option<String>),
    /// The answer to the oldest `CheckUser`.
    UserChecked(UserAnswer),
    /// From the follower: it wants a read lease, or a renewal.
    AskForLease,
    /// The answer to `AskForLease`.
    Lease(Option<LeaseGrant>),
    /// From the leader to a holder: it has sealed a batch.
    Notice(Notice),
    /// The answer to the `Notice` of this batch.
    Noticed(u64),
    /// From the leader: it wants the lease back.
    RecallLease,
    /// From the follower: it uses no lease that it has asked for so far.
    ReturnLease,
    /// From the follower: the edits of its configuration, after a digest of the state by which it has judged them.
    EditUsers(String, Changes),
    /// From the leader: its log cannot grow, so it wants to publish without receipts.
    AskForWaiver,
    /// The answer to `AskForWaiver`.
    Waiver,
    /// From the leader: messages get receipts again.
    EndWaiver,
}

impl Message {
    pub(crate) fn send(&self, multiplexer: &Multiplexer) {
        multiplexer.send(&self.encode());
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("numbers and strings always serialize")
    }

    /// Returns `None` for a message that only another release knows.
    pub(crate) fn parse(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }
}

/// Whom a follower has asked to log a trunk's end mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resolver {
    /// The leader at the other end of this trunk.
    Leader(TrunkId),
    /// This node, as the leader of this term.
    ThisNode(u64),
}

/// How far the follower is in finding out what a broken trunk has executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resolution {
    /// No client needs to know.
    NotNeeded,
    /// Clients wait for the end mark.
    Awaited {
        since: Instant,
        asked: Option<Resolver>,
    },
    /// The end mark has been applied.
    Resolved,
    /// The end mark did not come in time.
    Failed,
}

/// The follower's side of a trunk.
#[derive(Debug)]
pub(crate) struct Trunk {
    pub(crate) id: TrunkId,
    /// The node at the other end.
    pub(crate) leader: u64,
    pub(crate) multiplexer: Multiplexer,
    pub(crate) questions: Questions,
    pub(crate) read_lease: RefCell<ReadLease>,
    pub(crate) busy_script: RefCell<Option<BusyScript>>,
    is_retired: Cell<bool>,
    resolution: Cell<Resolution>,
    /// By channel.
    undelivered: RefCell<BTreeMap<u64, Undelivered>>,
    /// How often this node has skipped log entries, and with them receipts, by installing a
    /// snapshot.
    skips_count: Cell<u64>,
    /// How many waivers this node has granted, and how many of them have ended.
    waivers_count: Cell<u64>,
    ended_waivers_count: Cell<u64>,
}

impl Trunk {
    pub(crate) fn new(id: TrunkId, leader: u64, multiplexer: Multiplexer) -> Self {
        Self {
            id,
            leader,
            multiplexer,
            questions: Questions::default(),
            read_lease: RefCell::default(),
            busy_script: RefCell::default(),
            is_retired: Cell::new(false),
            resolution: Cell::new(Resolution::NotNeeded),
            undelivered: RefCell::default(),
            skips_count: Cell::new(0),
            waivers_count: Cell::new(0),
            ended_waivers_count: Cell::new(0),
        }
    }

    /// Whether new channels may be opened.
    pub(crate) fn is_usable(&self) -> bool {
        !self.is_retired.get() && !self.multiplexer.is_broken()
    }

    /// Stops opening channels. The existing ones still get their replies.
    pub(crate) fn retire(&self) {
        self.is_retired.set(true);
    }

    pub(crate) fn resolution(&self) -> Resolution {
        self.resolution.get()
    }

    /// Records that `resolver` has been asked for the end mark.
    pub(crate) fn note_asked(&self, resolver: Resolver) {
        if let Resolution::Awaited { since, .. } = self.resolution() {
            let asked = Some(resolver);
            self.resolution.set(Resolution::Awaited { since, asked });
        }
    }

    /// Ends the wait for the end mark, and wakes the clients.
    pub(crate) fn end_resolution(&self, outcome: Resolution) {
        self.resolution.set(outcome);
        self.multiplexer.wake_channels();
    }

    /// Keeps what a committed receipt has beyond the bytes that its channel has received.
    pub(crate) fn add_receipt(&self, receipt: &Receipt<'_>) {
        if let Some(received) = self.multiplexer.received_on(receipt.channel) {
            let mut undelivered = self.undelivered.borrow_mut();
            let of_channel = undelivered.entry(receipt.channel).or_default();
            of_channel.add(receipt, received);
        }
    }

    /// Lets the leader publish without receipts.
    pub(crate) fn grant_waiver(&self) {
        self.waivers_count.set(self.waivers_count.get() + 1);
        Message::Waiver.send(&self.multiplexer);
    }

    pub(crate) fn end_waiver(&self) {
        self.ended_waivers_count.set(self.waivers_count.get());
    }

    /// Records that receipts for the commands sent so far may have been skipped.
    pub(crate) fn note_skipped_entries(&self) {
        self.skips_count.set(self.skips_count.get() + 1);
        self.multiplexer.wake_channels();
    }
}

/// One client's channel on a trunk, at the follower.
#[derive(Debug)]
pub(crate) struct TrunkChannel {
    trunk: Rc<Trunk>,
    channel: Channel,
    stream: Stream,
    /// The trunk's `skips_count` when no command was unanswered.
    skips_count: u64,
    /// Its `ended_waivers_count` at that time.
    ended_waivers_count: u64,
}

/// What the log says about the unanswered commands of a broken channel.
#[derive(Debug)]
pub(super) enum Recovery {
    /// The end mark has not been applied yet.
    Pending,
    /// It cannot tell.
    Impossible,
    /// The leader's frames continue with `bytes`. If these are complete, no later command has had
    /// an effect.
    Frames { bytes: Vec<u8>, is_complete: bool },
}

impl TrunkChannel {
    /// Opens a channel.
    pub(crate) fn open(trunk: &Rc<Trunk>, introduction: &[u8]) -> Self {
        let channel = trunk.multiplexer.open(introduction);
        Self {
            trunk: Rc::clone(trunk),
            stream: channel.stream(),
            channel,
            skips_count: trunk.skips_count.get(),
            ended_waivers_count: trunk.ended_waivers_count.get(),
        }
    }

    pub(super) const fn stream(&self) -> &Stream {
        &self.stream
    }

    pub(super) fn trunk(&self) -> &Trunk {
        &self.trunk
    }

    /// The script of this channel that was busy when the leader was last heard.
    pub(super) fn busy_script(&self) -> Option<BusyScript> {
        if has(Mutant::BusyScriptRetried) {
            return None;
        }
        let script = self.trunk.busy_script.borrow().clone();
        script.filter(|it| it.channel == self.channel.id())
    }

    /// Passes the client's half-close on to the leader.
    pub(super) fn half_close(&self) {
        self.channel.half_close();
    }

    /// No command is unanswered, so receipts that were skipped or waived do not matter.
    pub(super) fn note_all_answered(&mut self) {
        self.skips_count = self.trunk.skips_count.get();
        self.ended_waivers_count = self.trunk.ended_waivers_count.get();
    }

    /// Whether an unanswered command may have published without a receipt.
    pub(super) fn is_waived(&self) -> bool {
        self.trunk.waivers_count.get() > self.ended_waivers_count
    }

    /// Looks up what the broken channel did not deliver. The first call makes the trunk await its
    /// end mark.
    pub(super) fn recover(&self) -> Recovery {
        let trunk = &self.trunk;
        if self.skips_count != trunk.skips_count.get() {
            return Recovery::Impossible;
        }
        if has(Mutant::NoEndMark) {
            trunk.resolution.set(Resolution::Resolved);
        }
        match trunk.resolution() {
            Resolution::NotNeeded => {
                let (since, asked) = (Instant::now(), None);
                trunk.resolution.set(Resolution::Awaited { since, asked });
                Recovery::Pending
            }
            Resolution::Awaited { .. } => Recovery::Pending,
            Resolution::Failed => Recovery::Impossible,
            Resolution::Resolved => {
                let undelivered = trunk.undelivered.borrow_mut().remove(&self.channel.id());
                let (bytes, is_complete) = undelivered
                    .unwrap_or_default()
                    .after(self.channel.consumed());
                Recovery::Frames { bytes, is_complete }
            }
        }
    }
}

impl Drop for TrunkChannel {
    fn drop(&mut self) {
        let mut undelivered = self.trunk.undelivered.borrow_mut();
        undelivered.remove(&self.channel.id());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_of_receipts_read_rounds_and_user_checks_keep_their_encoding() {
        let granted = ReadGrant::Granted { end: 7, time_ms: 9 };
        for (json, message) in [
            (r#""AskForWaiver""#, Message::AskForWaiver),
            (r#""Waiver""#, Message::Waiver),
            (r#""EndWaiver""#, Message::EndWaiver),
            (r#""ReadRound""#, Message::ReadRound),
            (
                r#"{"CheckUser":[[97],"0f"]}"#,
                Message::CheckUser(b"a".into(), Some("0f".into())),
            ),
            (
                r#"{"UserChecked":"Same"}"#,
                Message::UserChecked(UserAnswer::Same),
            ),
            (
                r#"{"UserChecked":{"At":7}}"#,
                Message::UserChecked(UserAnswer::At(7)),
            ),
            (
                r#"{"ReadGrant":"Declined"}"#,
                Message::ReadGrant(ReadGrant::Declined),
            ),
            (
                r#"{"ReadGrant":{"Granted":{"end":7,"time_ms":9}}}"#,
                Message::ReadGrant(granted),
            ),
        ] {
            assert_eq!(Message::parse(json.as_bytes()), Some(message));
        }
    }

    #[test]
    fn the_messages_of_read_leases_keep_their_encoding() {
        let grant = LeaseGrant {
            length_ms: 3,
            floor: 7,
            time_ms: 9,
        };
        let notice = |cells| Message::Notice(Notice { batch: 8, cells });
        for (json, message) in [
            (r#""AskForLease""#, Message::AskForLease),
            (r#"{"Lease":null}"#, Message::Lease(None)),
            (
                r#"{"Lease":{"length_ms":3,"floor":7,"time_ms":9}}"#,
                Message::Lease(Some(grant)),
            ),
            (
                r#"{"Notice":{"batch":8,"cells":[5]}}"#,
                notice(Some(vec![5])),
            ),
            (r#"{"Notice":{"batch":8,"cells":null}}"#, notice(None)),
            (r#"{"Noticed":8}"#, Message::Noticed(8)),
            (r#""RecallLease""#, Message::RecallLease),
            (r#""ReturnLease""#, Message::ReturnLease),
        ] {
            assert_eq!(message.encode(), json.as_bytes());
        }
    }
}

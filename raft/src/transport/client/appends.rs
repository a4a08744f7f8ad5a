//! One pipelined replication stream to a follower.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use tokio::time::{Instant, Sleep};

use super::{Peer, Rpc, expect};
use crate::state::promises::Promise;
use crate::state::quorum_followers::LagThreshold;
use crate::transport::frame::{Frame, malformed};
use crate::transport::membership_status::Confirmed;
use crate::transport::message::{self, SentAppend, kind};
use crate::transport::{LocalNode, Purpose};
use crate::types::{LogId, TypeConfig};

/// The limit on unacknowledged bytes, which wait in the follower's memory for its disk.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;
/// The limit on unacknowledged requests, which matches what the receiver queues.
const IN_FLIGHT_COUNT_MAX: usize = 64;

/// An unacknowledged append.
pub(super) struct InFlight {
    seq: u64,
    asked: SentAppend,
    bytes: usize,
    has_entries: bool,
    sent_at: Instant,
}

/// How long a request that only updates the commit index waits for one with entries, which carries
/// the index too.
///
/// Under load this saves nearly all such requests. Each would make the follower wake, apply and
/// respond, and wake this node while a client waits for its reply. The cost is that follower reads
/// are this much staler.
const COMMIT_HOLD: Duration = Duration::from_millis(1);

/// Under continuous writes, a follower learns the commit index only this often, and applies several
/// batches at once. Waking its server thread for each batch would take a CPU from the next sync.
const COMMIT_INTERVAL: Duration = Duration::from_millis(16);

/// A request that waits for [`COMMIT_HOLD`].
struct Held {
    request: AppendEntriesRequest<TypeConfig>,
    due: Instant,
}

/// How long entries accumulate for a follower that is not one of the
/// [`QuorumFollowers`](crate::state::quorum_followers::QuorumFollowers). It then gets them in one
/// request.
const BATCH_INTERVAL: Duration = Duration::from_millis(16);

/// A running [`BATCH_INTERVAL`].
struct Batching {
    until: Instant,
    /// When to check next whether the quorum needs this follower.
    next_check: Instant,
}

/// One stream of appends over a peer's link.
pub(super) struct Appends<'s, S> {
    peer: &'s mut Peer,
    input: S,
    input_ended: bool,
    /// The last entry that this stream has sent.
    last_sent: Option<LogId>,
    held: Option<Held>,
    /// The commit index in the last request, and when it was first sent.
    sent_commit: Option<(Option<LogId>, Instant)>,
    batching: Option<Batching>,
    lag_threshold: LagThreshold,
    /// This stream's unacknowledged requests.
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: usize,
    /// The acknowledgements that wait for the holders of read leases, oldest first.
    withheld: VecDeque<Option<LogId>>,
    /// When the request of the latest response was sent.
    last_answered_sent_at: Instant,
    /// Fires at or before the next deadline of this stream.
    timer: Pin<Box<Sleep>>,
    is_timer_set: bool,
    ended: bool,
}

impl<S> Drop for Appends<'_, S> {
    fn drop(&mut self) {
        // Without a stream this follower acknowledges nothing, yet would never count as lagging.
        // Heartbeat streams send no entries, so their end does not matter.
        if self.last_sent.is_some() {
            self.peer
                .leadership
                .quorum_followers
                .leave(self.peer.target);
        }
        if self.peer.purpose == Purpose::Control {
            self.peer.unanswered = std::mem::take(&mut self.in_flight);
        }
    }
}

impl<'s, S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Appends<'s, S> {
    /// The peer must be connected.
    pub(super) fn new(peer: &'s mut Peer, input: S) -> Self {
        let in_flight = std::mem::take(&mut peer.unanswered);
        Self {
            peer,
            input,
            input_ended: false,
            last_sent: None,
            held: None,
            sent_commit: None,
            batching: None,
            lag_threshold: LagThreshold::default(),
            in_flight_bytes: in_flight.iter().map(|request| request.bytes).sum(),
            in_flight,
            withheld: VecDeque::new(),
            last_answered_sent_at: Instant::now(),
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            is_timer_set: false,
            ended: false,
        }
    }

    pub(super) const fn peer(&self) -> &Peer {
        self.peer
    }

    /// When the request was sent that the latest response answers.
    pub(super) const fn last_answered_sent_at(&self) -> Instant {
        self.last_answered_sent_at
    }

    /// When the follower is considered gone, if requests are in flight.
    fn deadline(&self) -> Option<Instant> {
        let oldest = self.in_flight.front()?;
        Some(oldest.sent_at.max(self.peer.answered_at) + self.peer.silence_max())
    }

    /// Whether openraft has yet to get a response.
    fn is_waiting(&self) -> bool {
        !self.in_flight.is_empty() || !self.withheld.is_empty()
    }

    /// The next response. `None` once the input has ended and every request is answered.
    pub(super) async fn next(&mut self) -> Option<Rpc<AppendResult<TypeConfig>>> {
        if self.ended || (self.input_ended && !self.is_waiting() && self.held.is_none()) {
            return None;
        }
        match self.advance().await {
            Ok(Some(result)) => {
                if result.is_err() {
                    // The follower ends its stream too, so later requests on this link would go
                    // unanswered.
                    self.peer.link = None;
                    self.ended = true;
                }
                Some(Ok(result))
            }
            Ok(None) => None,
            Err(error) => {
                self.ended = true;
                Some(Err(self.peer.drop_link(&error)))
            }
        }
    }

    async fn advance(&mut self) -> io::Result<Option<AppendResult<TypeConfig>>> {
        loop {
            if self.input_ended {
                self.send_held()?;
            }
            if self.input_ended && !self.is_waiting() {
                return Ok(None);
            }
            self.set_timer();
            let link = self.peer.link.as_mut().ok_or(io::ErrorKind::NotConnected)?;
            let may_take = !self.input_ended
                && self.batching.is_none()
                && link.has_capacity()
                && self.in_flight.len() < IN_FLIGHT_COUNT_MAX
                && self.in_flight_bytes < IN_FLIGHT_BYTES_MAX;
            let read_leases = &self.peer.leadership.read_leases;
            let oldest = self.withheld.front().map(|last| index_of(*last));
            tokio::select! {
                biased;
                () = read_leases.until_confirmed(oldest.unwrap_or(0)), if oldest.is_some() => {
                    return Ok(self.withheld.pop_front().map(Ok));
                }
                frame = link.exchange() => {
                    if let Some(result) = self.answered(frame?)?.and_then(|it| self.withhold(it)) {
                        return Ok(Some(result));
                    }
                }
                request = self.input.next(), if may_take => match request {
                    Some(request) => self.send_or_hold(request)?,
                    None => self.input_ended = true,
                },
                () = self.timer.as_mut(), if self.is_timer_set => {
                    self.is_timer_set = false;
                    self.on_timer()?;
                }
            }
        }
    }

    /// Keeps back an acknowledgement that could commit a batch before the holders of read leases know
    /// of it. Returns any other response. openraft commits nothing by the response to a heartbeat.
    fn withhold(&mut self, result: AppendResult<TypeConfig>) -> Option<AppendResult<TypeConfig>> {
        let read_leases = &self.peer.leadership.read_leases;
        match result {
            Ok(last)
                if self.peer.purpose == Purpose::Append
                    && (!self.withheld.is_empty() || read_leases.withholds(index_of(last))) =>
            {
                self.withheld.push_back(last);
                None
            }
            result => Some(result),
        }
    }

    /// Sets the timer for the earliest deadline. A timer that is already set earlier is left alone
    /// and rearmed when it fires: every reset wakes the runtime, and most held requests are sent
    /// before their deadline.
    fn set_timer(&mut self) {
        let answer_due = self.deadline();
        let held_due = self.held.as_ref().map(|held| held.due);
        let batching_due = self.batching.as_ref().map(|batching| batching.next_check);
        let all_due = [answer_due, held_due, batching_due];
        let Some(due) = all_due.into_iter().flatten().min() else {
            return;
        };
        if !self.is_timer_set || due < self.timer.deadline() {
            self.timer.as_mut().reset(due);
            self.is_timer_set = true;
        }
    }

    fn on_timer(&mut self) -> io::Result<()> {
        let now = Instant::now();
        if self.deadline().is_some_and(|deadline| now >= deadline) {
            if let Some(local) = &self.peer.local
                && self.peer.purpose == Purpose::Control
            {
                local.link_pool.note_lost(self.peer.target);
            }
            let reason = "timed out waiting for a response";
            return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
        }
        if let Some(batching) = &mut self.batching
            && now >= batching.next_check
        {
            batching.next_check = now + self.lag_threshold.duration();
            if now >= batching.until
                || self
                    .peer
                    .leadership
                    .quorum_followers
                    .needs_more_followers(now, self.lag_threshold)
            {
                self.batching = None;
            }
        }
        match &self.held {
            Some(held) if now >= held.due => self.send_held(),
            _ => Ok(()),
        }
    }

    /// Fails if the follower's heartbeat link has timed out while this link was idle. This one is
    /// then probably dead too, and entries should not wait to find out.
    fn check_idle_link(&self) -> io::Result<()> {
        let peer = &self.peer;
        let is_lost = |local: &LocalNode| {
            local
                .link_pool
                .was_lost_since(peer.target, peer.answered_at)
        };
        if peer.purpose == Purpose::Append && peer.local.as_ref().is_some_and(is_lost) {
            let reason = "the follower stopped answering while this connection was idle";
            return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
        }
        Ok(())
    }

    fn send_or_hold(&mut self, mut request: AppendEntriesRequest<TypeConfig>) -> io::Result<()> {
        // This request supersedes the held one.
        let held = self.held.take();
        let last = request.entries.last().map(|entry| entry.log_id);
        // A stream whose next entries are damaged continues with empty requests.
        let is_continued = self.peer.purpose == Purpose::Append && self.sent_commit.is_some();
        let index = last.or(request.prev_log_id).map_or(0, |it| it.index);
        if (last.is_some() || is_continued) && !self.peer.retention.reaches(index) {
            return Err(io::Error::other(
                "the follower needs entries that are being purged",
            ));
        }
        if let Some(last) = last {
            self.last_sent = Some(last);
            // A follower behind the commit index is catching up, and is not batched.
            let is_recent = Some(last) >= request.leader_commit;
            let now = Instant::now();
            // The commit index can be withheld here: these entries are uncommitted, so a later
            // request will carry a newer one.
            if Some(last) > request.leader_commit
                && let Some((committed, since)) = self.sent_commit
                && now < since + COMMIT_INTERVAL
                && !self.peer.leadership.quorum_followers.is_expedited(now)
            {
                request.leader_commit = committed;
            }
            self.send(&request)?;
            let may_batch = !self.peer.leadership.quorum_followers.sent(
                self.peer.target,
                now,
                self.lag_threshold,
            ) && is_recent;
            self.batching = may_batch.then(|| Batching {
                until: now + BATCH_INTERVAL,
                next_check: now + self.lag_threshold.duration(),
            });
            return Ok(());
        }
        // This is a probe for where the follower's log matches, so it cannot wait.
        if request.prev_log_id.is_none() || request.prev_log_id != self.last_sent {
            return self.send(&request);
        }
        let due = held.map_or_else(|| Instant::now() + COMMIT_HOLD, |held| held.due);
        self.held = Some(Held { request, due });
        Ok(())
    }

    fn send_held(&mut self) -> io::Result<()> {
        match self.held.take() {
            Some(held) => self.send(&held.request),
            None => Ok(()),
        }
    }

    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> io::Result<()> {
        if self.in_flight.is_empty() {
            self.check_idle_link()?;
        }
        if self
            .sent_commit
            .is_none_or(|(committed, _)| committed != request.leader_commit)
        {
            self.sent_commit = Some((request.leader_commit, Instant::now()));
        }
        if let Some(committed) = request.leader_commit {
            self.peer.leadership.announced_commit.note(committed.index);
        }
        let seq = self.peer.take_seq();
        let link = self.peer.link.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        let mut bytes = 0;
        link.push(kind::APPEND, seq, |out| {
            let before = out.len();
            message::put_append(out, request);
            bytes = out.len() - before;
        })?;
        self.in_flight.push_back(InFlight {
            seq,
            asked: SentAppend::of(request),
            bytes,
            has_entries: !request.entries.is_empty(),
            sent_at: Instant::now(),
        });
        self.in_flight_bytes += bytes;
        Ok(())
    }

    fn answered(&mut self, frame: Frame) -> io::Result<Option<AppendResult<TypeConfig>>> {
        if frame.kind == kind::UNAVAILABLE {
            expect(frame, kind::APPENDED)?;
            return Ok(None);
        }
        if matches!(frame.kind, kind::DISK_OK | kind::DISK_FULL) {
            let is_full = frame.kind == kind::DISK_FULL;
            self.peer
                .leadership
                .peer_disks
                .note_report(self.peer.target, is_full);
            return Ok(None);
        }
        // A lower sequence number is a response for a stream that was dropped.
        let Some(answered) = self
            .in_flight
            .pop_front_if(|oldest| oldest.seq <= frame.seq)
        else {
            return Ok(None);
        };
        if answered.seq != frame.seq {
            return Err(malformed(format!(
                "got response {}, expected {}",
                frame.seq, answered.seq
            )));
        }
        self.in_flight_bytes -= answered.bytes;
        self.last_answered_sent_at = answered.sent_at;
        self.peer.answered_at = Instant::now();
        let latency = self.peer.answered_at - answered.sent_at;
        if answered.has_entries {
            self.lag_threshold.note(latency);
        }
        let result = message::take_append_result(frame.kind, frame.body, &answered.asked)?;
        let term = answered.asked.vote.leader_id.term;
        match &result {
            Ok(Some(last)) => self.note_confirmed(term, last.index),
            Err(AppendError::Conflict { log_id: at, .. }) => self.check_conflict(term, at.index)?,
            Ok(None) => {}
            Err(AppendError::HigherVote(_)) => return Ok(Some(result)),
        }
        let link = self.peer.link.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        let promise = Promise {
            term,
            sent_at: answered.sent_at,
            latency,
            timeout: link.announced().election_timeout(),
        };
        self.peer
            .leadership
            .promises
            .note(self.peer.target, promise);
        Ok(Some(result))
    }

    fn note_confirmed(&self, term: u64, index: u64) {
        let oldest = self.in_flight.front().map(|oldest| oldest.sent_at);
        self.peer
            .leadership
            .quorum_followers
            .answered(self.peer.target, oldest);
        if let Some(local) = &self.peer.local {
            local
                .membership_status
                .confirm(self.peer.node.dir_id, Confirmed { term, index });
        }
    }

    /// openraft assumes that a follower keeps what it has acknowledged, so it must not see this
    /// conflict. The follower stops at its next handshake.
    fn check_conflict(&self, term: u64, index: u64) -> io::Result<()> {
        let local = self.peer.local.as_ref();
        let confirmed =
            local.and_then(|local| local.membership_status.confirmed_by(&self.peer.node.dir_id));
        if confirmed >= Some(Confirmed { term, index }) {
            return Err(malformed(format!(
                "the follower is missing entry {index}, which it acknowledged"
            )));
        }
        Ok(())
    }
}

fn index_of(last: Option<LogId>) -> u64 {
    last.map_or(0, |last| last.index)
}

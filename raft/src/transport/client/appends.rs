//! One stream of entries to a follower.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use tokio::time::{Instant, Sleep};

use super::{Peer, Rpc, expect};
use crate::state::quorum_followers::LagThreshold;
use crate::transport::SILENCE_MAX;
use crate::transport::frame::{Frame, malformed};
use crate::transport::membership_status::Confirmed;
use crate::transport::message::{self, SentAppend, kind};
use crate::types::{LogId, TypeConfig};

/// Bytes of requests without an answer, at most. Each answer, a heartbeat's too, waits until all before it is on the follower's disk:
/// more than a slow disk writes within a lease would have a large write fence its own leader.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;
/// Requests without an answer, at most: as many as openraft's other end takes in.
const IN_FLIGHT_COUNT_MAX: usize = 64;

/// An append that has no answer yet.
struct InFlight {
    seq: u64,
    asked: SentAppend,
    bytes: usize,
    has_entries: bool,
    sent_at: Instant,
}

/// While the oldest request has waited for longer than this, no other is taken from openraft.
///
/// openraft counts an answer for each request in flight that ends no later than what the answer confirms, and takes the sending
/// time of the newest of them for the lease. After a pause of the process, the answer to a request from before it thus vouched
/// for one from behind it, which no follower had seen: a leader that had been replaced meanwhile answered reads. This bounds
/// the error; it lies well within the part of the lease that is not used.
const LATE: Duration = Duration::from_millis(100);

/// The next request. None comes while an answer is late: then the answer wakes this task.
async fn next_unless_late<S: Stream + Unpin>(
    input: &mut S,
    sent_at: Option<Instant>,
) -> Option<S::Item> {
    std::future::poll_fn(|context| {
        if sent_at.is_some_and(|sent_at| sent_at.elapsed() > LATE) {
            return std::task::Poll::Pending;
        }
        input.poll_next_unpin(context)
    })
    .await
}

/// A request without entries only tells the follower what is committed. So long it waits for one with entries, which tells that, too.
///
/// Under load nearly all of them are saved: for each of them the follower would wake, execute, answer, and wake this node, while
/// a client waits here for its reply. A follower's own reads are behind by this much more.
const COMMIT_HOLD: Duration = Duration::from_millis(1);

/// While entries follow each other closely, a follower hears of commits this often, and executes several batches at once:
/// to wake its core for each takes a processor from the next sync.
const COMMIT_INTERVAL: Duration = Duration::from_millis(16);

/// A request that waits for [`COMMIT_HOLD`].
struct Held {
    request: AppendEntriesRequest<TypeConfig>,
    due: Instant,
}

/// For how long nothing is taken from openraft for a follower that has just got entries, and that no majority needs
/// ([`QuorumFollowers`](crate::state::quorum_followers::QuorumFollowers)): then it gets several in one request.
const BATCH_INTERVAL: Duration = Duration::from_millis(16);

/// See [`BATCH_INTERVAL`].
struct Batching {
    until: Instant,
    /// When it is asked whether the follower is needed.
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
    /// What the last request said is committed, and since when requests say that.
    sent_commit: Option<(Option<LogId>, Instant)>,
    batching: Option<Batching>,
    lag_threshold: LagThreshold,
    /// The requests of this stream that have no answer yet.
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: usize,
    /// When the other end is taken for gone, while it owes answers.
    deadline: Instant,
    /// Comes when something of this stream is due, or earlier.
    timer: Pin<Box<Sleep>>,
    is_timer_set: bool,
    ended: bool,
}

impl<S> Drop for Appends<'_, S> {
    fn drop(&mut self) {
        // Until there is another stream this follower confirms nothing, and is never late.
        // A heartbeat's stream says nothing of that.
        if self.last_sent.is_some() {
            self.peer.quorum_followers.leave(self.peer.target);
        }
    }
}

impl<'s, S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Appends<'s, S> {
    /// The peer has a link.
    pub(super) fn new(peer: &'s mut Peer, input: S) -> Self {
        Self {
            peer,
            input,
            input_ended: false,
            last_sent: None,
            held: None,
            sent_commit: None,
            batching: None,
            lag_threshold: LagThreshold::default(),
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            deadline: Instant::now(),
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            is_timer_set: false,
            ended: false,
        }
    }

    /// The next answer; `None` when the input has ended and all is answered.
    pub(super) async fn next(&mut self) -> Option<Rpc<StreamAppendResult<TypeConfig>>> {
        if self.ended || (self.input_ended && self.in_flight.is_empty() && self.held.is_none()) {
            return None;
        }
        match self.advance().await {
            Ok(Some(result)) => {
                if result.is_err() {
                    // The other end stops here, too; what follows on this link would not be answered.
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

    async fn advance(&mut self) -> io::Result<Option<StreamAppendResult<TypeConfig>>> {
        loop {
            if self.input_ended {
                self.send_held()?;
            }
            let is_waiting = !self.in_flight.is_empty();
            if self.input_ended && !is_waiting {
                return Ok(None);
            }
            let sent_at = self.in_flight.front().map(|oldest| oldest.sent_at);
            self.set_timer();
            let link = self.peer.link.as_mut().ok_or(io::ErrorKind::NotConnected)?;
            let may_take = !self.input_ended
                && self.batching.is_none()
                && link.has_capacity()
                && self.in_flight.len() < IN_FLIGHT_COUNT_MAX
                && self.in_flight_bytes < IN_FLIGHT_BYTES_MAX;
            tokio::select! {
                biased;
                frame = link.exchange() => {
                    if let Some(result) = self.answered(frame?)? {
                        return Ok(Some(result));
                    }
                }
                request = next_unless_late(&mut self.input, sent_at), if may_take => match request {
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

    /// Sets the alarm for what is due first. One that is set for an earlier time stays, and is set again when it has come: each
    /// change wakes this thread's runtime, and nearly all that is held leaves before its time.
    fn set_timer(&mut self) {
        let answer_due = (!self.in_flight.is_empty()).then_some(self.deadline);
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
        if !self.in_flight.is_empty() && now >= self.deadline {
            let reason = "no answer for too long";
            return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
        }
        if let Some(batching) = &mut self.batching
            && now >= batching.next_check
        {
            batching.next_check = now + self.lag_threshold.duration();
            if now >= batching.until
                || self
                    .peer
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

    /// A request that was taken in time may come from behind a pause of the process all the same: sent or held, an older
    /// answer would vouch for it (see [`LATE`]).
    fn check_for_pause(&self) -> io::Result<()> {
        let oldest = self.in_flight.front();
        if oldest.is_none_or(|oldest| oldest.sent_at.elapsed() <= 2 * LATE) {
            return Ok(());
        }
        let reason = "this process was paused";
        Err(io::Error::new(io::ErrorKind::TimedOut, reason))
    }

    fn send_or_hold(&mut self, mut request: AppendEntriesRequest<TypeConfig>) -> io::Result<()> {
        self.check_for_pause()?;
        // What is held is older, and says nothing that this one does not say.
        let held = self.held.take();
        if let Some(last) = request.entries.last().map(|entry| entry.log_id) {
            if !self.peer.retention.reaches(last.index) {
                return Err(io::Error::other("it lags further than the log is kept"));
            }
            self.last_sent = Some(last);
            // One that is behind what is committed has to catch up.
            let is_recent = Some(last) >= request.leader_commit;
            let now = Instant::now();
            // These entries are still to be committed, and the request that says so makes up for what is left out here.
            if Some(last) > request.leader_commit
                && let Some((committed, since)) = self.sent_commit
                && now < since + COMMIT_INTERVAL
                && !self.peer.quorum_followers.is_expedited(now)
            {
                request.leader_commit = committed;
            }
            self.send(&request)?;
            let may_batch =
                !self
                    .peer
                    .quorum_followers
                    .sent(self.peer.target, now, self.lag_threshold)
                    && is_recent;
            self.batching = may_batch.then(|| Batching {
                until: now + BATCH_INTERVAL,
                next_check: now + self.lag_threshold.duration(),
            });
            return Ok(());
        }
        // Others ask how far the follower's log is like this one.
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
        self.check_for_pause()?;
        if self
            .sent_commit
            .is_none_or(|(committed, _)| committed != request.leader_commit)
        {
            self.sent_commit = Some((request.leader_commit, Instant::now()));
        }
        let seq = self.peer.take_seq();
        let link = self.peer.link.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        let mut bytes = 0;
        link.push(kind::APPEND, seq, |out| {
            let before = out.len();
            message::put_append(out, request);
            bytes = out.len() - before;
        })?;
        if self.in_flight.is_empty() {
            self.deadline = Instant::now() + SILENCE_MAX;
        }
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

    fn answered(&mut self, frame: Frame) -> io::Result<Option<StreamAppendResult<TypeConfig>>> {
        if frame.kind == kind::UNAVAILABLE {
            expect(frame, kind::APPENDED)?;
            return Ok(None);
        }
        if matches!(frame.kind, kind::DISK_OK | kind::DISK_FULL) {
            let is_full = frame.kind == kind::DISK_FULL;
            self.peer.peer_disks.note_report(self.peer.target, is_full);
            return Ok(None);
        }
        // Otherwise it is the answer to a request of a stream that was dropped.
        let Some(answered) = self
            .in_flight
            .pop_front_if(|oldest| oldest.seq <= frame.seq)
        else {
            return Ok(None);
        };
        if answered.seq != frame.seq {
            return Err(malformed(format!(
                "answer {} came before answer {}",
                frame.seq, answered.seq
            )));
        }
        self.in_flight_bytes -= answered.bytes;
        if answered.has_entries {
            self.lag_threshold.note(answered.sent_at.elapsed());
        }
        self.deadline = Instant::now() + SILENCE_MAX;
        let result = message::take_append_result(frame.kind, frame.body, &answered.asked)?;
        let term = answered.asked.vote.leader_id.term;
        match &result {
            Ok(Some(last)) => self.note_confirmed(term, last.index),
            Err(StreamAppendError::Conflict(at)) => self.check_conflict(term, at.index)?,
            Ok(None) | Err(StreamAppendError::HigherVote(_)) => {}
        }
        Ok(Some(result))
    }

    fn note_confirmed(&self, term: u64, index: u64) {
        self.peer.flush_notifier.confirmed(index);
        let oldest = self.in_flight.front().map(|oldest| oldest.sent_at);
        self.peer
            .quorum_followers
            .answered(self.peer.target, oldest);
        if let Some(local) = &self.peer.local {
            local
                .membership_status
                .confirm(self.peer.node.dir_id, Confirmed { term, index });
        }
    }

    /// openraft takes for granted that a follower keeps what it has confirmed. One that has not stops at the next greeting.
    fn check_conflict(&self, term: u64, index: u64) -> io::Result<()> {
        let local = self.peer.local.as_ref();
        let confirmed =
            local.and_then(|local| local.membership_status.confirmed_by(&self.peer.node.dir_id));
        if confirmed >= Some(Confirmed { term, index }) {
            return Err(malformed(format!(
                "it lacks entry {index}, which it has confirmed"
            )));
        }
        Ok(())
    }
}

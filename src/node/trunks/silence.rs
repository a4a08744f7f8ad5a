//! Finds out that a trunk carries nothing although it is open, as behind a proxy that has failed.
//!
//! Silence alone proves nothing: a command thread sends no keep-alive during a long command, and
//! ending its trunk would fail that command. So the other end must be known to run. Only the
//! follower ends a trunk, because only it can open the next one.

use std::time::Duration;

use bytes::BytesMut;
use holdfast_net::Stream;
use holdfast_net::mux::Driver;
use holdfast_raft::Raft;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::Instant;

use crate::client::forwarding::trunk::{KEEP_ALIVE_INTERVAL, Message, Trunk, TrunkId};
use crate::node::cluster::introduction::Introduction;
use crate::node::core::Shared;

/// After this much silence a follower probes its leader. It waits as long for an answer.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How long a keep-alive of a running node may take to arrive.
const KEEP_ALIVE_WAIT: Duration = KEEP_ALIVE_INTERVAL.saturating_mul(3);
/// How many keep-alives a leader sends without receiving anything before it reports the silence.
const UNHEARD_COUNT_MIN: u32 = 10;
/// How long the follower's keep-alives must stay unheard after that.
const COMPLAINT_MAX: Duration = Duration::from_secs(2);
/// A complaint that the leader has not repeated for this long has ended.
const COMPLAINT_GAP_MAX: Duration = Duration::from_secs(1);

/// The follower's watch over one trunk.
#[derive(Debug, Default)]
pub(super) struct Watchdog {
    /// When the running probe began, and its result: whether the leader is merely stalled.
    probe: Option<(Instant, oneshot::Receiver<bool>)>,
    /// When the leader last said that it hears nothing.
    complained_at: Option<Instant>,
    /// The keep-alives sent during its complaint. Unlike time, they stop while this node stalls.
    unheard_count: u32,
}

impl Watchdog {
    /// The leader says that it hears nothing.
    pub(super) fn note_complaint(&mut self) {
        self.complained_at = Some(Instant::now());
    }

    /// Called with each keep-alive. Returns whether the trunk has stopped carrying data in either
    /// direction.
    pub(super) fn is_dead(&mut self, shared: &Shared, trunk: &Trunk, silence: Duration) -> bool {
        let raft = shared.borrow().group.raft().clone();
        let complains = self
            .complained_at
            .is_some_and(|at| at.elapsed() < COMPLAINT_GAP_MAX);
        self.unheard_count = if complains { self.unheard_count + 1 } else { 0 };
        if KEEP_ALIVE_INTERVAL * self.unheard_count >= raft.scale_timeout(COMPLAINT_MAX) {
            return true;
        }
        if let Some((began, mut result)) = self.probe.take() {
            match result.try_recv() {
                Err(TryRecvError::Empty) => self.probe = Some((began, result)),
                is_stalled => return is_stalled == Ok(false) && silence >= began.elapsed(),
            }
        } else if silence >= raft.scale_timeout(SILENCE_MAX) {
            let (done, result) = oneshot::channel();
            let probe = is_stalled(raft, trunk.leader, trunk.id);
            tokio::task::spawn_local(async { done.send(probe.await) });
            self.probe = Some((Instant::now(), result));
        }
        false
    }
}

/// Probes the leader: whether it can be reached, but its command thread does not answer.
async fn is_stalled(raft: Raft, leader: u64, trunk: TrunkId) -> bool {
    let (done, connecting) = oneshot::channel();
    let introduction = Introduction::Probe { probe: trunk }.encode();
    raft.connect_client(leader, introduction, |result| drop(done.send(result)));
    // The Raft thread accepts a connection, so a long command cannot make this fail.
    let connected = connecting.await.ok().and_then(Result::ok);
    let Some(Ok(stream)) = connected.map(Stream::of_peer) else {
        return false;
    };
    let mut driver = Driver::new(stream, BytesMut::new());
    let closed = tokio::time::timeout(raft.scale_timeout(SILENCE_MAX), driver.next());
    let has_answered = closed.await.is_ok();
    tokio::time::sleep(raft.scale_timeout(KEEP_ALIVE_WAIT)).await;
    !has_answered
}

/// Answers a probe by closing it, once the trunks have sent a keep-alive.
pub(super) async fn answer_probe(stream: Stream) {
    tokio::time::sleep(KEEP_ALIVE_INTERVAL * 2).await;
    stream.end();
}

/// The leader's keep-alives on one trunk.
#[derive(Debug, Default)]
pub(super) struct KeepAlives {
    /// How many were sent since anything arrived.
    unanswered_count: u32,
}

impl KeepAlives {
    /// Sends the next keep-alive. After a long silence of the follower, it reports that silence.
    pub(super) fn send(&mut self, driver: &Driver) {
        self.unanswered_count = match driver.silence() > KEEP_ALIVE_INTERVAL {
            true => self.unanswered_count.saturating_add(1),
            false => 0,
        };
        match self.unanswered_count >= UNHEARD_COUNT_MIN {
            true => Message::Unheard.send(driver.multiplexer()),
            false => driver.multiplexer().send(&[]),
        }
    }
}

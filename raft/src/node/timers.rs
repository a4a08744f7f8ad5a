//! The timers that this node runs beside openraft's.
//!
//! openraft campaigns after the election timeout plus a random wait of up to as much again. That
//! wait rides out a leader that is only slow. A leader whose process has died is different: its
//! connections close. Then the followers campaign as soon as their promises have expired, in the
//! order of their ids, and those that are loading last. A pre-vote comes first, so a false alarm
//! deposes nobody.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_wal::Wal;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::{Instant, sleep, sleep_until};

use crate::Node;
use crate::node::restart_delay;
use crate::state::leader_contact::LeaderContact;
use crate::state::leadership::Leadership;
use crate::storage::state_machine::OpenRaft;
use crate::transport::{LocalNode, Purpose};
use crate::types::runtime::run_blocking;

/// How many turns to campaign fit into an election timeout. A turn is long enough for a pre-vote on
/// a local network.
const TURNS_PER_TIMEOUT: u32 = 20;
/// How many heartbeats a follower gets per election timeout, if its timeout is below the leader's.
const HEARTBEATS_PER_TIMEOUT: u32 = 6;
/// The shortest time between such heartbeats.
const HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// How often a leader looks for such a follower.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// For how many heartbeats a leader without a quorum keeps trying, and then pauses. A follower
/// campaigns within two election timeouts.
const PAUSED_HEARTBEATS: u32 = HEARTBEATS_PER_TIMEOUT * 5 / 2;

/// The state that the timers use.
pub(super) struct Timers {
    pub(super) raft: OpenRaft,
    pub(super) local: LocalNode,
    pub(super) wal: Wal,
    pub(super) leadership: Arc<Leadership>,
    pub(super) leader_contact: LeaderContact,
}

impl Timers {
    /// Runs until it is aborted.
    pub(super) async fn run(self) {
        let is_paused = AtomicBool::new(false);
        tokio::join!(
            self.end_restart_delay(),
            self.campaign_after_disconnects(),
            self.pause_heartbeats_without_quorum(&is_paused),
            self.send_extra_heartbeats(&is_paused),
        );
    }

    async fn end_restart_delay(&self) {
        sleep_until(self.local.vote_gate.restart_delay_ends()).await;
        let (dir, timeout) = (self.local.options.dir.clone(), self.local.election_timeout);
        let removing = run_blocking(move || restart_delay::forget_earlier_runs(&dir, timeout));
        if let Err(error) = removing.await {
            tracing::warn!("cannot remove the record of an earlier election timeout: {error}");
        }
    }

    async fn campaign_after_disconnects(&self) {
        let mut handled = None;
        loop {
            self.leader_contact.disconnect().await;
            // The leader's other connection closes at about the same time.
            sleep(self.local.election_timeout.duration() / TURNS_PER_TIMEOUT).await;
            let disconnected_at = self.leader_contact.disconnected_at();
            if let Some(at) = disconnected_at.filter(|_| disconnected_at != handled) {
                handled = disconnected_at;
                self.campaign_unless_leader_returns(at).await;
            }
        }
    }

    /// All followers count from the disconnect rather than from their last contact, so that their
    /// turns do not overlap.
    async fn campaign_unless_leader_returns(&self, disconnected_at: Instant) {
        let timeout = self.local.election_timeout.duration();
        let turn = timeout / TURNS_PER_TIMEOUT;
        sleep_until(disconnected_at + timeout / 4).await;
        let Some(others) = self.other_survivors(disconnected_at) else {
            return;
        };
        let mut own_turn = disconnected_at + timeout + turn / 3;
        for (id, node) in &others {
            self.local.prepare_spare(*id, node, Purpose::Append);
            self.local.prepare_spare(*id, node, Purpose::Control);
            if *id < self.local.id {
                own_turn += turn;
            }
        }
        sleep_until(own_turn).await;
        if self.leadership.is_loading() {
            sleep(timeout / 2).await;
        }
        if self.other_survivors(disconnected_at).is_some() && !self.wal.is_exhausted() {
            // If openraft has stopped, the metrics watcher reports why.
            drop(self.raft.trigger().elect(true).await);
        }
    }

    /// The voters other than this node and the lost leader. `None` if this node should not
    /// campaign: it has no vote, the leader is back, or an election has begun.
    fn other_survivors(&self, disconnected_at: Instant) -> Option<Vec<(u64, Node)>> {
        let lost = self.leader_contact.leader();
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let may_campaign = self.leader_contact.disconnected_at().is_some()
            && metrics.current_leader == Some(lost)
            && self
                .local
                .vote_gate
                .granted_since(disconnected_at)
                .is_none()
            && self.leadership.has_yielded()
            && members.voter_ids().any(|id| id == self.local.id)
            && (members.get_node(&self.local.id)).is_some_and(|it| it.dir_id == self.local.dir_id);
        let others = members
            .voter_ids()
            .filter(|id| ![lost, self.local.id].contains(id));
        let others = others.filter_map(|id| Some((id, members.get_node(&id)?.clone())));
        may_campaign.then(|| others.collect())
    }

    /// A leader's heartbeats keep the followers that it still reaches from electing another one. So
    /// without a quorum, it sends them only half of the time. It begins by sending, and counts ticks
    /// rather than time, so that a short stall of any node does not cost an election.
    async fn pause_heartbeats_without_quorum(&self, is_paused: &AtomicBool) {
        let (server, data) = (self.raft.server_metrics(), self.raft.data_metrics());
        let (mut last_seen, mut missed_count) = (None, 0_u32);
        loop {
            sleep(self.local.election_timeout.duration() / HEARTBEATS_PER_TIMEOUT).await;
            let acked_at = data.borrow_watched().last_quorum_acked;
            let metrics = server.borrow_watched();
            let mut voters = metrics.membership_config.membership().voter_ids();
            let needs_acks = metrics.state.is_leader() && voters.any(|id| id != self.local.id);
            let seen = (metrics.vote.leader_id.term, acked_at);
            missed_count = match last_seen.replace(seen) == Some(seen) && needs_acks {
                true => missed_count.wrapping_add(1),
                false => 0,
            };
            let pauses = (missed_count / PAUSED_HEARTBEATS) % 2 == 1;
            if is_paused.swap(pauses, Ordering::Relaxed) != pauses {
                self.raft.runtime_config().heartbeat(!pauses);
            }
        }
    }

    /// Keeps a follower with a shorter election timeout from timing out between two heartbeats, and
    /// renews the lease that it shortens.
    async fn send_extra_heartbeats(&self, is_paused: &AtomicBool) {
        loop {
            self.local.link_pool.close_expired();
            let Some(timeout) = self.leadership.shorter_timeout() else {
                sleep(CHECK_INTERVAL).await;
                continue;
            };
            if !is_paused.load(Ordering::Relaxed) && self.raft.trigger().heartbeat().await.is_err()
            {
                return;
            }
            sleep((timeout.duration() / HEARTBEATS_PER_TIMEOUT).max(HEARTBEAT_INTERVAL_MIN)).await;
        }
    }
}

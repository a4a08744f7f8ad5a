//! Scripted fault sequences for cases that random faults rarely reach. They depend on timing, so
//! each scenario is run with several delays.

use super::*;

/// The time after which an isolated leader's lease has expired, in openraft too, but no new leader
/// has been elected yet.
const LEASE_OVER_MS: u64 = 650;
/// How long the node that is cut off from the leader campaigns before the third node restarts.
const CAMPAIGN_MS: u64 = 1200;
/// How long the founders wait before they bootstrap the cluster.
const FORMATION_MS: u64 = 1400;
/// With a delay below this, a leadership transfer is cut off after a fixed time. Otherwise it is
/// cut off when the successor campaigns, which lasts only a tick or two and is easy to miss.
const TIMED_MOMENTS_MS: u64 = 260;
/// Long enough for all work in progress to finish.
const REST_MS: u64 = 1500;

/// A scripted fault sequence that endangers a leader which executes before it commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// A leader with an expired lease proposes a batch, which is rejected. A late reply renews the
    /// lease, and the leader proposes the next batch before its core sees the rejection. That batch
    /// depends on one that is not in the log.
    GapInAnEpoch,
    /// A follower restarts right after promising not to vote, while another node campaigns. The
    /// leader still serves reads under the lease that rests on that promise.
    LeaseAfterRestart,
    /// A leader starts a leadership transfer and is then isolated. Another node is elected before
    /// the old lease would have expired.
    ReadsAfterHandOver,
    /// A leader is paused until a new leader has written. It then gets a read before hearing from
    /// any peer.
    ReadsAfterPause,
    /// The leader is killed while clients of all nodes are busy.
    LeaderKilled,
    /// The same, but its machine loses power, so its connections stay open.
    LeaderLosesPower,
    /// The connections between the leader and a follower break while forwarded writes are uncommitted.
    ConnectionsBreak,
    /// A forwarded write reaches a leader in its next term, after another leader has executed it.
    LeaderReturns,
    /// A follower's connections to the leader stay open, but carry nothing.
    LinksFallSilent,
    /// A follower hears the leader, but cannot open a connection.
    FollowerCannotDial,
    /// The leader goes while it runs an endless script of a follower's client.
    EndlessScript,
    /// Slots move between two shards.
    Moves(Hazard),
    /// Nodes repair themselves.
    Repairs(Mishap),
    /// Followers read under leases.
    Leases(LeaseCase),
    /// Sessions expire while all nodes read them, on drifting clocks and across a failover.
    SessionsExpire,
    /// A follower shows a write before the leader has applied it. Then the other follower is read.
    FollowerAppliesFirst,
    /// A node loses power after it has saved a snapshot, and before its log has dropped the entries
    /// that conflict with it.
    SnapshotOvertakesLog,
    /// A disk is lost while a learner's promotion is in one log only.
    PromotionInOneLog,
    /// A user changes while a follower is behind, down or cut off, and while the leader sleeps.
    UsersChange,
    /// The first password is set while one follower is behind. The other restarts without a quorum.
    FirstPassword,
    /// Subscribers of all nodes meet a transfer, a follower's pause, a partition and a crash.
    SubscribersMove,
    /// So do clients that watch keys.
    WatchesMove,
    /// So do tracking clients.
    CachesMove,
    /// Nodes restart, lead and join with different `databases`, limits and encodings.
    OptionsDiffer,
    /// CONFIG SET runs without a quorum, which then returns.
    SettingsWithoutQuorum,
    /// All wall clocks are corrected forward. Then locks meet restarts and a transfer.
    ClocksCorrected,
    /// One wall clock is hours off, on the old leader and then on the new one.
    OneClockWrong,
    /// All nodes start once with their wall clocks hours ahead.
    StartedAhead,
    /// The leader's wall clock is hours off, after a step, a transfer and a restart. Then all clocks step.
    LeaderOutvoted,
    /// Clients send writes to a paused leader. Some stay, and others resend to the next one.
    ClientsLeavePausedLeader,
    /// Sentinel clients close and resend when they hear of a transfer.
    ClientsLeaveInTransfer,
    /// A follower's clients close and resend during an election.
    ClientsLeaveFollower,
}

impl Scenario {
    /// All scenarios but those of [`LeaseCase::ALL`].
    pub const ALL: &[Self] = &[
        Self::GapInAnEpoch,
        Self::LeaseAfterRestart,
        Self::ReadsAfterHandOver,
        Self::ReadsAfterPause,
        Self::LeaderKilled,
        Self::LeaderLosesPower,
        Self::ConnectionsBreak,
        Self::LeaderReturns,
        Self::LinksFallSilent,
        Self::FollowerCannotDial,
        Self::EndlessScript,
        Self::SessionsExpire,
        Self::FollowerAppliesFirst,
        Self::SnapshotOvertakesLog,
        Self::PromotionInOneLog,
        Self::UsersChange,
        Self::FirstPassword,
        Self::SubscribersMove,
        Self::WatchesMove,
        Self::CachesMove,
        Self::OptionsDiffer,
        Self::SettingsWithoutQuorum,
        Self::ClocksCorrected,
        Self::OneClockWrong,
        Self::StartedAhead,
        Self::LeaderOutvoted,
        Self::ClientsLeavePausedLeader,
        Self::ClientsLeaveInTransfer,
        Self::ClientsLeaveFollower,
        Self::Repairs(Mishap::DisksFail),
        Self::Repairs(Mishap::TwinAsks),
        Self::Repairs(Mishap::RemovedNodeAsks),
        Self::Repairs(Mishap::AllDisksFail),
        Self::Repairs(Mishap::DiskKeepsFailing),
        Self::Repairs(Mishap::OldCopiesElect),
        Self::Moves(Hazard::SourceDies),
        Self::Moves(Hazard::TargetDies),
        Self::Moves(Hazard::WritesDuringMove),
        Self::Moves(Hazard::OfferRepeated),
        Self::Moves(Hazard::TargetLosesQuorum),
        Self::Moves(Hazard::SourceLosesQuorum),
        Self::Moves(Hazard::GiveCommitsLate),
        Self::Moves(Hazard::ShardsCutOff),
    ];

    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        match self {
            Self::Moves(hazard) => format!("{hazard:?}"),
            Self::Repairs(mishap) => format!("{mishap:?}"),
            Self::Leases(case) => format!("{case:?}"),
            _ => format!("{self:?}"),
        }
    }
}

impl World {
    /// Turns off clock drift, core lag and unscripted client traffic.
    pub(super) fn quieten(&mut self) {
        self.tick_ms = 2;
        for machine in self.machines.values_mut() {
            machine.lag_percent = 0;
            machine.rate_permille = 1000;
        }
        for client in &mut self.clients {
            client.rest_until(u64::MAX);
        }
    }

    /// Runs a scenario with its critical step delayed by `late_ms`.
    pub(super) fn stage(&mut self, scenario: Scenario, late_ms: u64) {
        if let Scenario::Moves(hazard) = scenario {
            return self.stage_moves(hazard, late_ms);
        }
        self.pass(FORMATION_MS + REST_MS);
        let Some(leader) = self.leader_of(0) else {
            return self.observer.oracle.violated("nobody leads".to_owned());
        };
        self.write(0, leader, "before");
        self.pass(REST_MS);
        match scenario {
            Scenario::GapInAnEpoch => self.gap_in_an_epoch(leader, late_ms),
            Scenario::LeaseAfterRestart => self.lease_after_restart(leader, late_ms),
            Scenario::ReadsAfterHandOver => self.reads_after_hand_over(leader, late_ms),
            Scenario::ReadsAfterPause => self.reads_after_pause(leader, late_ms),
            Scenario::LeaderKilled => self.leader_dies(leader, Parting::Process, late_ms),
            Scenario::LeaderLosesPower => self.leader_dies(leader, Parting::Machine, late_ms),
            Scenario::ConnectionsBreak => self.connections_break(leader, late_ms),
            Scenario::LeaderReturns => self.leader_returns(leader, late_ms),
            Scenario::LinksFallSilent => self.links_fall_silent(leader, late_ms),
            Scenario::FollowerCannotDial => self.follower_cannot_dial(leader, late_ms),
            Scenario::EndlessScript => self.endless_script(leader, late_ms),
            Scenario::SessionsExpire => self.sessions_expire(leader, late_ms),
            Scenario::FollowerAppliesFirst => self.follower_applies_first(leader, late_ms),
            Scenario::SnapshotOvertakesLog => self.snapshot_overtakes_log(leader, late_ms),
            Scenario::PromotionInOneLog => self.promotion_in_one_log(leader, late_ms),
            Scenario::UsersChange => self.users_change(leader, late_ms),
            Scenario::FirstPassword => self.first_password(leader, late_ms),
            Scenario::SubscribersMove => self.subscribers_move(late_ms),
            Scenario::WatchesMove => self.watches_move(late_ms),
            Scenario::CachesMove => self.caches_move(late_ms),
            Scenario::OptionsDiffer => self.options_differ(leader),
            Scenario::SettingsWithoutQuorum => self.settings_without_quorum(),
            Scenario::ClocksCorrected => self.clocks_corrected(leader, late_ms),
            Scenario::OneClockWrong => self.one_clock_wrong(leader, late_ms),
            Scenario::StartedAhead => self.started_ahead(late_ms),
            Scenario::LeaderOutvoted => self.leader_outvoted(leader, late_ms),
            Scenario::ClientsLeavePausedLeader => self.clients_leave_paused_leader(leader, late_ms),
            Scenario::ClientsLeaveInTransfer => self.clients_leave_in_transfer(leader, late_ms),
            Scenario::ClientsLeaveFollower => self.clients_leave_follower(leader, late_ms),
            Scenario::Repairs(mishap) => self.stage_repairs(mishap, leader, late_ms),
            Scenario::Leases(case) => self.stage_leases(case, leader, late_ms),
            Scenario::Moves(_) => {}
        }
        self.pass(REST_MS);
    }

    fn gap_in_an_epoch(&mut self, leader: u64, late_ms: u64) {
        // This stands for a lease that expires between the check and the proposal.
        Regression::choose_for_this_thread(Some(Regression::WriteWithoutLease));
        let id = FOUNDERS_COUNT + 1;
        let peer_address = address_of(id);
        self.change(leader, Change::Add { id, peer_address });
        // The login of a later connection would wait for the lease.
        self.write(1, leader, "connected");
        self.write(2, leader, "connected too");
        self.pass(REST_MS);
        let others = self.nodes().into_iter().filter(|id| *id != leader);
        let cuts = others.flat_map(|other| faults::cut_between(leader, other));
        let heals_ms = self.now_ms + LEASE_OVER_MS + self.tick_ms;
        self.add(Kind::Partition, heals_ms, None, cuts.collect());
        self.pass(LEASE_OVER_MS / 2);
        // Use a membership change, because a batch would count against the limit on batches in
        // flight.
        self.change(leader, Change::Remove { id });
        self.lag(leader, 100);
        self.pass(heals_ms - self.tick_ms - self.now_ms);
        self.ask(1, write_of("refused"));
        self.pass(self.tick_ms);
        self.heal();
        self.pass(late_ms);
        self.ask(2, write_of("behind"));
        self.pass(self.tick_ms);
        self.lag(leader, 0);
    }

    fn lease_after_restart(&mut self, leader: u64, late_ms: u64) {
        let others = (1..=FOUNDERS_COUNT).filter(|id| *id != leader);
        let [candidate, third] = others.collect::<Vec<u64>>()[..] else {
            return self.observer.oracle.violated("not three nodes".to_owned());
        };
        let cut = faults::cut_between(leader, candidate);
        self.add(Kind::PairCut, u64::MAX, None, cut);
        self.pass(CAMPAIGN_MS + late_ms);
        self.stop(third, Parting::Process);
        let cut = faults::cut_between(leader, third);
        self.add(Kind::PairCut, u64::MAX, None, cut);
        self.restart(third);
        self.write_then_read(candidate, leader);
        self.pass(REST_MS);
        self.heal();
    }

    fn reads_after_hand_over(&mut self, leader: u64, late_ms: u64) {
        let Some(to) = (1..=FOUNDERS_COUNT).find(|id| *id != leader) else {
            return;
        };
        self.change(leader, Change::Transfer { to });
        if late_ms < TIMED_MOMENTS_MS {
            self.pass(late_ms / 5);
        } else {
            self.lose_first_vote_request(to, leader);
        }
        self.isolate(leader);
        self.write_then_read(to, leader);
        self.pass(REST_MS);
        self.heal();
    }

    /// Waits until a node campaigns, and drops its messages in flight to the leader.
    fn lose_first_vote_request(&mut self, candidate: u64, leader: u64) {
        let term = |world: &Self| {
            let raft = world.machines.get(&candidate).and_then(Machine::raft);
            raft.map(|raft| raft.status().term)
        };
        let (before, until_ms) = (term(self), self.now_ms + REST_MS);
        while term(self) == before && self.now_ms < until_ms {
            self.tick();
        }
        self.network.reset(candidate, leader);
    }

    fn reads_after_pause(&mut self, leader: u64, late_ms: u64) {
        self.isolate(leader);
        let wakes_ms = self.now_ms + 3 * REST_MS;
        if let Some(machine) = self.machines.get_mut(&leader) {
            machine.paused_until_ms = wakes_ms;
        }
        self.pass(REST_MS + late_ms);
        let is_new = |id: &u64| *id != leader && self.may_serve(*id);
        if let Some(new) = (1..=FOUNDERS_COUNT).find(is_new) {
            self.write_then_read(new, leader);
        }
        self.pass(wakes_ms - self.now_ms + REST_MS);
        self.heal();
    }

    /// Cuts a node off from the other founders of its group.
    pub(super) fn isolate(&mut self, node: u64) {
        let founders = (1..=FOUNDERS_COUNT).map(|id| host_of(group_of(node), id));
        let others = founders.filter(|id| *id != node);
        let cuts = others.flat_map(|other| faults::cut_between(node, other));
        self.add(Kind::Partition, u64::MAX, None, cuts.collect());
    }

    /// Writes at one node as soon as it leads, and then reads at another that led before.
    fn write_then_read(&mut self, new: u64, old: u64) {
        let until_ms = self.now_ms + LEASE_OVER_MS;
        while self.now_ms < until_ms && !self.may_serve(new) {
            self.tick();
        }
        self.write(1, new, "new");
        while self.now_ms < until_ms && !self.rests(1) {
            self.tick();
        }
        // Wait a tick, or the checker would treat the write and the read as concurrent.
        self.tick();
        let keys = vec![b"register0".to_vec()];
        self.tell(2, old, vec![Request::Plain(Act::Read { keys })]);
    }

    pub(super) fn change(&mut self, leader: u64, change: Change) {
        if let Some(raft) = self.machines.get(&leader).and_then(Machine::raft) {
            raft.change(change, drop);
        }
    }

    pub(super) fn pass(&mut self, time_ms: u64) {
        let until_ms = self.now_ms + time_ms;
        while self.now_ms < until_ms && self.is_well() {
            self.tick();
        }
    }

    pub(super) fn heal(&mut self) {
        let ended = std::mem::take(&mut self.active);
        self.end_faults(&ended);
    }

    /// Makes the node's core defer Raft events in this percentage of ticks.
    pub(super) fn lag(&mut self, node: u64, percent: u64) {
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.lag_percent = percent;
        }
    }

    pub(super) fn may_serve(&self, node: u64) -> bool {
        self.machines.get(&node).is_some_and(Machine::may_serve)
    }

    pub(super) fn rests(&self, client: usize) -> bool {
        self.clients.get(client).is_some_and(Client::rests)
    }

    pub(super) fn write(&mut self, client: usize, node: u64, value: &str) {
        self.tell(client, node, write_of(value));
    }
}

pub(super) fn write_of(value: &str) -> Vec<Request> {
    let (keys, value) = (vec![b"register0".to_vec()], value.as_bytes().to_vec());
    vec![Request::Plain(Act::Write { keys, value })]
}

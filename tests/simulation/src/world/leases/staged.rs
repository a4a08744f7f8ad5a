//! Staged faults, each of which needs one rule of read leases. A holder that applies nothing shows
//! whether it knows of a write, and delays on its trunk decide what it hears.

use super::super::options::{STEP_MS_MAX, followers_of};
use super::super::staged::write_of;
use super::*;
use crate::clients::Reply;

/// Long enough for a commit, a read or a grant.
const STEP_MS: u64 = 60;
/// A delay that no lease outlasts.
const LONG_MS: u64 = 1000;
/// A delay that a lease outlasts.
const SHORT_MS: u64 = 100;
/// After this, a follower without readers has returned its lease.
const IDLE_MS: u64 = 2500;
/// Clock rates: the world's milliseconds in 1,000 of the node's.
const FAST: u64 = 850;
const SLOW: u64 = 1190;
/// The node that is added as a learner.
const SPARE: u64 = FOUNDERS_COUNT + 1;

/// What happens to a holder or its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseCase {
    /// A notice arrives after its batch has reached a quorum.
    NoticeIsLate,
    /// A read names a changed key after an unchanged one.
    SecondKeyChanges,
    /// A batch changes keys without naming them.
    DatabasesSwap,
    /// A follower gets a lease while a batch is in flight.
    GrantDuringBatch,
    /// A follower misses a write between two leases.
    WriteBetweenLeases,
    /// A grant arrives late, and no further request arrives.
    GrantIsLate,
    /// The holder's clock is slow and the leader's fast, and no further request arrives.
    HolderClockIsSlow,
    /// The leader loses its voters, and still reaches a learner.
    LeaderKeepsLearner,
    /// The voters shrink to one, and a learner reads.
    VotersShrink,
    /// A higher term deposes the leader, which could then elect a successor.
    HigherTerm,
    /// Leadership is transferred while a learner is cut off.
    TransferPastHolder,
    /// A trunk ends at the leader only.
    TrunkEndsAtLeader,
    /// The option is turned off, which the holder hears late.
    OptionTurnedOff,
    /// A recall crosses a request.
    RecallCrossesRequest,
    /// CLIENT PAUSE runs while a holder is far away.
    ClientsPause,
    /// A holder answers notices late, and then another loses power.
    HoldersDelayWrites,
    /// A key expires, which the holder hears late.
    KeyExpires,
}

/// The nodes of a case.
#[derive(Clone, Copy, Debug)]
struct Cast {
    leader: u64,
    holder: u64,
    third: u64,
}

impl LeaseCase {
    /// All cases.
    pub const ALL: [Self; 17] = [
        Self::NoticeIsLate,
        Self::SecondKeyChanges,
        Self::DatabasesSwap,
        Self::GrantDuringBatch,
        Self::WriteBetweenLeases,
        Self::GrantIsLate,
        Self::HolderClockIsSlow,
        Self::LeaderKeepsLearner,
        Self::VotersShrink,
        Self::HigherTerm,
        Self::TransferPastHolder,
        Self::TrunkEndsAtLeader,
        Self::OptionTurnedOff,
        Self::RecallCrossesRequest,
        Self::ClientsPause,
        Self::HoldersDelayWrites,
        Self::KeyExpires,
    ];
}

impl World {
    pub(in crate::world) fn stage_leases(&mut self, case: LeaseCase, leader: u64, late_ms: u64) {
        let [mut holder, third] = followers_of(leader);
        if matches!(
            case,
            LeaseCase::LeaderKeepsLearner | LeaseCase::VotersShrink | LeaseCase::TransferPastHolder
        ) {
            self.order(0, &format!("RAFT ADD {SPARE} {}:1", address_of(SPARE)));
            self.pass(LONG_MS);
            holder = SPARE;
        }
        let cast = Cast {
            leader,
            holder,
            third,
        };
        if case != LeaseCase::GrantDuringBatch {
            // The first batch after the first grant counts as changing all keys.
            self.read_at(holder, STEP_MS);
            self.write_and_read(cast, "first");
            self.await_leased_read(holder);
            self.read_at(holder, late_ms % SHORT_MS);
        }
        match case {
            LeaseCase::NoticeIsLate => self.notice_is_late(cast),
            LeaseCase::SecondKeyChanges => self.second_key_changes(cast),
            LeaseCase::DatabasesSwap => self.databases_swap(cast),
            LeaseCase::GrantDuringBatch => self.grant_during_batch(cast),
            LeaseCase::WriteBetweenLeases => self.write_between_leases(cast),
            LeaseCase::GrantIsLate => self.grant_is_late(cast),
            LeaseCase::HolderClockIsSlow => self.holder_clock_is_slow(cast),
            LeaseCase::LeaderKeepsLearner => self.leader_keeps_learner(cast),
            LeaseCase::VotersShrink => self.voters_shrink(cast),
            LeaseCase::HigherTerm => self.higher_term(cast),
            LeaseCase::TransferPastHolder => self.transfer_past_holder(cast),
            LeaseCase::TrunkEndsAtLeader => self.trunk_ends_at_leader(cast),
            LeaseCase::OptionTurnedOff => self.option_turned_off(cast),
            LeaseCase::RecallCrossesRequest => self.recall_crosses_request(cast),
            LeaseCase::ClientsPause => self.clients_pause(cast),
            LeaseCase::HoldersDelayWrites => self.holders_delay_writes(cast),
            LeaseCase::KeyExpires => self.key_expires(cast),
        }
        self.lag(holder, 0);
        self.delay_trunk(cast, Direction::Requests, 0);
        self.delay_trunk(cast, Direction::Replies, 0);
        self.heal();
    }

    fn notice_is_late(&mut self, cast: Cast) {
        self.lag(cast.holder, 100);
        self.delay_trunk(cast, Direction::Replies, SHORT_MS);
        self.write_and_read(cast, "new");
    }

    fn second_key_changes(&mut self, cast: Cast) {
        self.lag(cast.holder, 100);
        self.write_and_read(cast, "new");
        let reply = self.run_at(cast.holder, &["MGET register1 register0"]);
        self.verify(reply.to_string() == "[nil new]", "no key is stale");
    }

    fn databases_swap(&mut self, cast: Cast) {
        self.run_at(cast.leader, &["SELECT 1", "SET far-swapped 1"]);
        self.read_at(cast.holder, STEP_MS);
        self.lag(cast.holder, 100);
        self.run_at(cast.leader, &["SWAPDB 0 1"]);
        let reply = self.run_at(cast.holder, &["GET far-swapped"]);
        self.verify(reply.to_string() == "1", "no key is stale");
        self.run_at(cast.leader, &["SWAPDB 0 1"]);
    }

    fn grant_during_batch(&mut self, cast: Cast) {
        self.lag(cast.holder, 100);
        for machine in self.machines.values_mut() {
            machine.sync_ms = (STEP_MS / 2, STEP_MS / 2);
        }
        self.write_and_read(cast, "new");
    }

    fn write_between_leases(&mut self, cast: Cast) {
        self.pass(IDLE_MS);
        self.verify(!self.holds_lease(cast.holder), "an idle lease is returned");
        self.lag(cast.holder, 100);
        self.write(0, cast.leader, "new");
        self.pass(STEP_MS);
        self.read_at(cast.holder, SHORT_MS);
    }

    fn grant_is_late(&mut self, cast: Cast) {
        self.delay_trunk(cast, Direction::Replies, 2 * SHORT_MS);
        self.read_at(cast.holder, SHORT_MS);
        self.requests_stop(cast);
    }

    fn holder_clock_is_slow(&mut self, cast: Cast) {
        self.set_rates(&[cast.leader], FAST);
        self.set_rates(&[cast.holder], SLOW);
        self.read_at(cast.holder, SHORT_MS);
        self.requests_stop(cast);
    }

    fn requests_stop(&mut self, cast: Cast) {
        self.delay_trunk(cast, Direction::Requests, LONG_MS);
        self.read_at(cast.holder, LONG_MS);
    }

    fn leader_keeps_learner(&mut self, cast: Cast) {
        let voters = followers_of(cast.leader);
        self.set_rates(&voters, FAST);
        self.set_rates(&[cast.leader, cast.holder], SLOW);
        // This renews their promises.
        self.write(0, cast.leader, "new");
        self.read_at(cast.holder, STEP_MS / 4);
        for voter in voters {
            self.cut(voter, &[cast.leader, cast.holder]);
            // They campaign as soon as their promises allow.
            self.network.reset(voter, cast.leader);
        }
        self.wait_for("end of the leader's lease", STEP_MS_MAX, |world| {
            world.send_reads(cast.holder);
            !world.may_serve(cast.leader)
        });
        // Otherwise it would be declined, and return its lease.
        self.isolate(cast.holder);
        self.read_at(cast.holder, LONG_MS);
    }

    fn voters_shrink(&mut self, cast: Cast) {
        let [first, last] = followers_of(cast.leader);
        self.order(0, &format!("RAFT REMOVE {first}"));
        self.await_leased_read(cast.holder);
        self.lag(cast.holder, 100);
        self.delay_trunk(cast, Direction::Replies, SHORT_MS);
        self.order(0, &format!("RAFT REMOVE {last}"));
        self.write_and_read(cast, "alone");
        self.lag(cast.holder, 0);
        self.read_at(cast.holder, 4 * SHORT_MS);
        self.lag(cast.holder, 100);
        self.write_and_read(cast, "still alone");
    }

    fn higher_term(&mut self, cast: Cast) {
        // Its log must stay complete, so the leader first logs what follows a write.
        self.read_at(cast.holder, 2 * LONG_MS);
        self.isolate(cast.third);
        self.read_at(cast.holder, LONG_MS + 4 * SHORT_MS);
        self.raise_term(cast.third);
        self.read_at(cast.holder, STEP_MS);
        self.heal();
        self.isolate(cast.holder);
        self.wait_for("step-down", STEP_MS_MAX, |world| {
            !world.machines[&cast.leader].leads()
        });
        self.raise_term(cast.third);
        self.read_at(cast.holder, LONG_MS);
    }

    fn transfer_past_holder(&mut self, cast: Cast) {
        self.isolate(cast.holder);
        self.change(cast.leader, Change::Transfer { to: cast.third });
        self.read_at(cast.holder, LONG_MS);
        self.verify(self.may_serve(cast.third), "the transfer succeeds");
    }

    fn trunk_ends_at_leader(&mut self, cast: Cast) {
        self.lag(cast.holder, 100);
        self.network.reset_callee(cast.holder, cast.leader);
        self.write_and_read(cast, "new");
    }

    fn option_turned_off(&mut self, cast: Cast) {
        self.delay_trunk(cast, Direction::Replies, SHORT_MS);
        self.command_leader(cast.leader, "CONFIG SET holdfast-read-leases no");
        self.read_at(cast.holder, LONG_MS);
        self.verify(!self.holds_lease(cast.holder), "the lease is returned");
    }

    fn recall_crosses_request(&mut self, cast: Cast) {
        self.delay_trunk(cast, Direction::Requests, STEP_MS / 4);
        // These find the holder at all points of a renewal.
        for pause_ms in (0..STEP_MS).step_by(4) {
            self.await_leased_read(cast.holder);
            self.read_at(cast.holder, pause_ms);
            let commands = ["MULTI", "CLIENT PAUSE 1", "CLIENT UNPAUSE", "EXEC"];
            let console = Console::send_all(self.machine(cast.leader), &commands, u64::MAX);
            self.read_at(cast.holder, STEP_MS);
            drop(console);
        }
    }

    fn clients_pause(&mut self, cast: Cast) {
        self.delay_trunk(cast, Direction::Replies, SHORT_MS);
        self.run_at(cast.leader, &["CLIENT PAUSE 500"]);
        self.verify(!self.holds_lease(cast.holder), "a pause holds all reads");
    }

    fn holders_delay_writes(&mut self, cast: Cast) {
        self.delay_trunk(cast, Direction::Requests, SHORT_MS);
        self.expect_one_slow_write(cast, "slow");
        let holder = cast.third;
        self.await_leased_read(holder);
        self.stop(holder, Parting::Machine);
        self.expect_one_slow_write(Cast { holder, ..cast }, "dead");
        self.restart(holder);
    }

    /// The writes after the first may still meet the lease, until its holder hears of its suspension.
    fn expect_one_slow_write(&mut self, cast: Cast, name: &str) {
        let [first, _, rest @ ..] =
            [1, 2, 3, 4].map(|it| self.write_and_read(cast, &format!("{name}{it}")));
        let is_bounded = first < LEASE_OVER_MS && rest.iter().all(|ms| *ms < STEP_MS);
        let what = format!("a {name} holder delays writes once, not for {first} and {rest:?} ms");
        self.verify(is_bounded, &what);
    }

    fn key_expires(&mut self, cast: Cast) {
        let mut console = self.connect(cast.holder);
        self.exchange(&mut console, "GET session");
        self.run_at(cast.leader, &[&format!("SET session alive PX {LONG_MS}")]);
        self.read_at(cast.holder, LONG_MS - STEP_MS);
        self.delay_trunk(cast, Direction::Replies, SHORT_MS);
        self.read_at(cast.holder, STEP_MS + self.tick_ms);
        let reply = self.exchange(&mut console, "GET session");
        self.verify(reply == Reply::Value(None), "no key outlives its TTL");
    }

    /// Writes at the leader, and reads at the holder until after the reply. Returns how long that took.
    fn write_and_read(&mut self, cast: Cast, value: &str) -> u64 {
        let began_ms = self.now_ms;
        self.tell(0, cast.leader, write_of(value));
        self.wait_for("write", STEP_MS_MAX, |world| {
            world.send_reads(cast.holder);
            world.rests(0)
        });
        let took_ms = self.now_ms - began_ms;
        self.read_at(cast.holder, STEP_MS);
        took_ms
    }

    fn await_leased_read(&mut self, node: u64) {
        let before = self.leased_reads_count();
        self.wait_for("read under a lease", STEP_MS_MAX, |world| {
            world.send_reads(node);
            world.leased_reads_count() > before && world.holds_lease(node)
        });
    }

    /// Lets time pass while a node's readers read.
    fn read_at(&mut self, node: u64, time_ms: u64) {
        let until_ms = self.now_ms + time_ms;
        while self.now_ms < until_ms && self.is_well() {
            self.send_reads(node);
            self.tick();
        }
    }

    fn send_reads(&mut self, node: u64) {
        for number in 0..self.clients.len() {
            let client = &self.clients[number];
            let is_reader = matches!(client.habit(), Habit::Reads | Habit::ReadsHere);
            if is_reader && client.node() == node && client.rests() {
                let keys = vec![b"register0".to_vec()];
                self.ask(number, vec![Request::Plain(Act::Read { keys })]);
            }
        }
    }

    fn holds_lease(&self, node: u64) -> bool {
        let core = self.machines[&node].core();
        core.is_some_and(|core| core.read_lease().is_some())
    }

    fn delay_trunk(&self, cast: Cast, direction: Direction, extra_ms: u64) {
        self.network
            .delay(cast.holder, cast.leader, direction, extra_ms);
    }

    fn set_rates(&mut self, nodes: &[u64], rate_permille: u64) {
        let now_ms = self.now_ms;
        for node in nodes {
            self.machine(*node).set_rate(now_ms, rate_permille);
        }
    }

    fn cut(&mut self, node: u64, others: &[u64]) {
        let cuts = others.iter().flat_map(|it| faults::cut_between(node, *it));
        self.add(Kind::Partition, u64::MAX, None, cuts.collect());
    }
}

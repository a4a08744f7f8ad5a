//! Staged faults that hit forwarded commands. In each of them a quorum stays up, so clients of
//! the followers must see no error at all.

use super::*;

/// The pauses of busy clients.
const BUSY_PAUSE_MS: (u64, u64) = (5, 60);
/// How long the clients are busy before the fault, at least.
const WARM_UP_MS: u64 = 200;
/// Longer than an election and the resolution of what was in flight.
const FAILOVER_MS: u64 = 1800;
/// Syncs that take long enough for some batch to be uncommitted at any moment.
const SLOW_SYNC_MS: (u64, u64) = (20, 40);
/// How often the connections are reset, and the time between two resets.
const RESETS_COUNT: u64 = 3;
const RESET_INTERVAL_MS: u64 = 300;
/// A connection is slowed down by this many steps of this length.
const DELAY_STEPS_COUNT: u64 = 4;
const DELAY_STEP_MS: u64 = 300;
/// How long a leadership transfer may take.
const TRANSFER_MS: u64 = 1000;

impl World {
    /// The leader crashes while all clients are busy.
    pub(super) fn leader_dies(&mut self, leader: u64, parting: Parting, late_ms: u64) {
        self.set_pace(BUSY_PAUSE_MS);
        self.pass_busy(WARM_UP_MS + late_ms);
        self.stop(leader, parting);
        let kind = match parting {
            Parting::Exit | Parting::Process => Kind::Kill,
            Parting::Machine => Kind::PowerLoss,
        };
        self.add(kind, u64::MAX, Some(leader), Vec::new());
        self.pass_busy(FAILOVER_MS);
        self.expect_no_errors(|node| node != leader);
        self.heal();
    }

    /// The leader's connections break while it has uncommitted writes, and it goes on leading.
    pub(super) fn connections_break(&mut self, leader: u64, late_ms: u64) {
        for machine in self.machines.values_mut() {
            machine.sync_ms = SLOW_SYNC_MS;
        }
        self.set_pace(BUSY_PAUSE_MS);
        self.pass_busy(WARM_UP_MS + late_ms);
        for follower in (1..=FOUNDERS_COUNT).filter(|id| *id != leader) {
            for _ in 0..RESETS_COUNT {
                self.note(format_args!("n{follower} and n{leader} are disconnected"));
                self.network.reset(follower, leader);
                self.pass_busy(RESET_INTERVAL_MS);
            }
        }
        self.expect_no_errors(|_| true);
    }

    /// A forwarded write is held up in the network. Another leader resolves and executes it. It
    /// arrives when the first leader leads again.
    pub(super) fn leader_returns(&mut self, leader: u64, late_ms: u64) {
        let others = (1..=FOUNDERS_COUNT).filter(|id| *id != leader);
        let [follower, interim] = others.collect::<Vec<u64>>()[..] else {
            return self.observer.oracle.violated("not three nodes".to_owned());
        };
        // On a new connection, the login's check would be delayed in place of the write.
        self.tell(1, follower, Vec::new());
        self.pass(WARM_UP_MS + late_ms);
        // In steps, so that the leader never misses the keep-alives for long enough to hang up.
        for step in 1..=DELAY_STEPS_COUNT {
            self.network
                .slow_down(follower, leader, step * DELAY_STEP_MS);
            self.pass(2 * DELAY_STEP_MS);
        }
        let arrives_ms = self.now_ms + DELAY_STEPS_COUNT * DELAY_STEP_MS;
        self.ask(1, staged::write_of("delayed"));
        self.pass(2 * self.tick_ms);
        // A new trunk would replace the old one, so the follower must not reach the first leader.
        let cut = faults::cut_between(leader, follower);
        self.add(Kind::PairCut, u64::MAX, None, cut);
        self.hand_over(leader, interim);
        while !self.rests(1) && self.now_ms < arrives_ms {
            self.tick();
        }
        self.hand_over(interim, leader);
        if self.now_ms >= arrives_ms {
            let what = "the write arrived before the first leader was back".to_owned();
            return self.observer.oracle.violated(what);
        }
        self.pass(arrives_ms - self.now_ms + DELAY_STEP_MS);
        self.heal();
        self.expect_no_errors(|_| true);
    }

    fn hand_over(&mut self, from: u64, to: u64) {
        if let Some(core) = self.machines.get(&from).and_then(Machine::core) {
            core.request_transfer(to);
        }
        let until_ms = self.now_ms + TRANSFER_MS;
        while !self.may_serve(to) && self.now_ms < until_ms {
            self.tick();
        }
        if !self.may_serve(to) {
            let what = format!("node {from} did not hand its leadership to node {to}");
            self.observer.oracle.violated(what);
        }
    }

    pub(super) fn pass_busy(&mut self, time_ms: u64) {
        let until_ms = self.now_ms + time_ms;
        while self.now_ms < until_ms && self.is_well() {
            self.send(|_| true);
            self.tick();
        }
    }

    /// Waits for all replies. Each command at a chosen node must have its result, without a retry.
    fn expect_no_errors(&mut self, is_chosen: impl Fn(u64) -> bool) {
        let until_ms = self.now_ms + CALM_MS;
        while !self.clients.iter().all(Client::rests) && self.now_ms < until_ms && self.is_well() {
            self.send(|client| !client.rests());
            self.tick();
        }
        if !self.is_well() {
            return;
        }
        for operation in self.operations.iter().filter(|it| is_chosen(it.node)) {
            let has_failed = matches!(operation.answer, Answer::Unknown | Answer::Refused(_));
            if has_failed || operation.is_repeated {
                let what = format!("{operation:?} saw the fault, although its node survived");
                self.observer.oracle.violated(what);
            }
        }
    }
}

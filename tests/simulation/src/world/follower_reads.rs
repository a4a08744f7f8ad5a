//! Staged faults that hit linearizable reads on followers.

use super::*;
use crate::sessions::READING_MS;

/// The clock rates of the founders, in random order.
const RATES_PERMILLE: [u64; 3] = [850, 1000, 1190];
/// With these, a new TTL is still uncommitted when the old one ends.
const SLOW_SYNC_MS: (u64, u64) = (30, 50);
/// How long sessions are used under each condition. It is longer than a failover.
const PHASE_MS: u64 = 8 * READING_MS;
/// Long enough for a commit or a read.
const STEP_MS: u64 = 60;

impl World {
    /// Sessions expire on drifting clocks: undisturbed, with slow commits, and across a failover.
    pub(super) fn sessions_expire(&mut self, leader: u64, late_ms: u64) {
        let mut rates = RATES_PERMILLE;
        self.chance.shuffle(&mut rates);
        for (machine, rate) in self.machines.values_mut().zip(rates) {
            machine.set_rate(self.now_ms, rate);
        }
        self.pass_with_sessions(PHASE_MS);
        for machine in self.machines.values_mut() {
            machine.sync_ms = SLOW_SYNC_MS;
        }
        self.pass_with_sessions(PHASE_MS + late_ms);
        self.isolate(leader);
        self.pass_with_sessions(PHASE_MS);
        self.heal();
        self.pass_with_sessions(PHASE_MS);
        if self.sessions.expiries_count() == 0 {
            self.observer
                .oracle
                .violated("no session was seen to expire".to_owned());
        }
    }

    fn pass_with_sessions(&mut self, time_ms: u64) {
        let until_ms = self.now_ms + time_ms;
        while self.now_ms < until_ms && self.is_well() {
            // This period is no multiple of that of active expiry.
            self.use_sessions(READING_MS + 30);
            self.tick();
        }
    }

    /// One follower applies a write and shows it, before the leader and the other follower have
    /// applied it. Then the other follower is read.
    pub(super) fn follower_applies_first(&mut self, leader: u64, late_ms: u64) {
        let others = (1..=FOUNDERS_COUNT).filter(|id| *id != leader);
        let [quick, slow] = others.collect::<Vec<u64>>()[..] else {
            return self.observer.oracle.violated("not three nodes".to_owned());
        };
        self.pass(late_ms);
        self.lag(leader, 100);
        self.lag(slow, 100);
        self.write(0, leader, "new");
        self.pass(STEP_MS);
        for node in [quick, slow] {
            let reads_there = |it: &Client| it.habit() == Habit::ReadsHere && it.node() == node;
            let client = self.clients.iter().position(reads_there);
            let keys = vec![b"register0".to_vec()];
            self.ask(
                client.expect("each founder has a reader"),
                vec![Request::Plain(Act::Read { keys })],
            );
            self.pass(STEP_MS);
        }
        self.lag(leader, 0);
        self.lag(slow, 0);
    }
}

//! Staged faults that leave a node with outdated users.

use super::*;
use crate::clients::{Console, PATIENCE_MS};

/// How long logins go on under each condition. Several changes fit into it.
const PHASE_MS: u64 = 1500;
/// Longer than a node waits for a leader.
const NO_QUORUM_MS: u64 = 4500;

impl World {
    /// A user changes while a follower is behind, down and cut off, and while the leader sleeps.
    pub(super) fn users_change(&mut self, leader: u64, late_ms: u64) {
        let follower = leader % FOUNDERS_COUNT + 1;
        self.pass_with_logins(PHASE_MS + late_ms);
        for _ in 0..3 {
            self.lag(follower, 100);
            self.pass_with_logins(PHASE_MS);
            self.lag(follower, 0);
            self.pass_with_logins(PHASE_MS / 2);
        }
        self.stop(follower, Parting::Process);
        self.pass_with_logins(PHASE_MS);
        self.isolate(follower);
        self.restart(follower);
        self.pass_with_logins(NO_QUORUM_MS);
        self.heal();
        self.pass_with_logins(PHASE_MS);
        self.isolate(leader);
        if let Some(machine) = self.machines.get_mut(&leader) {
            machine.paused_until_ms = self.now_ms + 2 * PHASE_MS;
        }
        self.pass_with_logins(3 * PHASE_MS);
        self.heal();
        self.pass_with_logins(PHASE_MS);
        if let (0, _) | (_, 0) = self.logins.counts {
            let what = format!("not staged: writes and refusals {:?}", self.logins.counts);
            self.observer.oracle.violated(what);
        }
    }

    fn pass_with_logins(&mut self, time_ms: u64) {
        let until_ms = self.now_ms + time_ms;
        while self.now_ms < until_ms && self.is_well() {
            self.use_logins();
            self.tick();
        }
    }

    /// Sends the due command of the login workload.
    pub(super) fn use_logins(&mut self) {
        let nodes = self.observer.member_hosts(0);
        self.logins.send(self.now_ms, &nodes, &mut self.machines);
    }

    /// The cluster gets its first password while one follower is behind. The other restarts without
    /// a quorum, and without a snapshot that has the password.
    pub(super) fn first_password(&mut self, leader: u64, late_ms: u64) {
        let slow = leader % FOUNDERS_COUNT + 1;
        let absent = slow % FOUNDERS_COUNT + 1;
        self.lag(slow, 100);
        self.expect(leader, &[("CONFIG SET requirepass first", "OK")]);
        let early = [("SET register0 open", "NOAUTH"), ("DBSIZE", "NOAUTH")];
        let console = self.open(slow, &early);
        self.pass(PHASE_MS / 10 + late_ms);
        self.lag(slow, 0);
        self.check_replies(slow, console, &early);

        self.pass(PHASE_MS);
        self.stop(absent, Parting::Process);
        self.isolate(absent);
        self.restart(absent);
        self.pass(NO_QUORUM_MS);
        let operator = [
            ("ECHO in", "NOAUTH"),
            ("AUTH first", "OK"),
            ("ECHO in", "in"),
        ];
        self.expect(absent, &operator);
        self.heal();
        self.pass(PHASE_MS);
        for node in [slow, leader, absent] {
            let remove = [("AUTH first", "OK"), ("CONFIG SET requirepass ", "OK")];
            self.expect(node, &remove);
        }
    }

    /// Sends commands as a pipeline, and requires that their replies contain these texts.
    fn expect(&mut self, node: u64, dialogue: &[(&str, &str)]) {
        let console = self.open(node, dialogue);
        self.check_replies(node, console, dialogue);
    }

    fn open(&mut self, node: u64, dialogue: &[(&str, &str)]) -> Console {
        let machine = self.machines.get_mut(&node).expect("a node of this run");
        let commands = Vec::from_iter(dialogue.iter().map(|(command, _)| command));
        Console::send_all(machine, &commands, self.now_ms + PATIENCE_MS)
    }

    fn check_replies(&mut self, node: u64, mut console: Console, dialogue: &[(&str, &str)]) {
        for (command, wanted) in dialogue {
            let reply = loop {
                match console.receive(self.now_ms) {
                    Ok(None) => self.tick(),
                    Ok(Some(reply)) => break reply.to_string(),
                    Err(what) => break what,
                }
            };
            if !reply.contains(wanted) {
                let what = format!("n{node} answers {command} with {reply}, and not {wanted}");
                self.observer.oracle.violated(what);
            }
        }
    }
}

//! Staged leader changes with clients that leave for the new leader, as go-redis and node-redis do.
//!
//! Each write increments a counter of its own. A client that hears of a new leader closes its
//! connection, and resends its write if that is unanswered. None of those writes has started by then,
//! so a counter at 2 shows that one started after its client had gone. A counter at 0 shows that a
//! client was not served although it stayed, had turned its replies off, or met no leader change.

use super::*;
use crate::clients::{Console, Reply};

/// Longer than any step of a scenario.
const PATIENCE_MS: u64 = 15_000;
/// Long enough for an election, and for the clients to leave after it.
const PAUSE_MS: u64 = 4000;
/// Long enough for a node to run all that it has received, and longer than the Sentinel hold.
const REST_MS: u64 = 1500;
/// Long enough for a message to arrive.
const DELIVERY_MS: u64 = 20;
/// The time between two writes during a transfer.
const WRITE_INTERVAL_MS: u64 = 10;

/// The ways to increment `KEY`.
const FORMS: [&[&str]; 3] = [
    &["INCR KEY"],
    &["MULTI", "INCR KEY", "EXEC"],
    &["EVAL return(redis.call('INCR',KEYS[1])) 1 KEY"],
];

/// A write that has been sent on a connection of its own.
struct Write {
    key: String,
    commands: Vec<String>,
    console: Console,
    missing_replies_count: usize,
}

impl World {
    /// The leader is paused while its clients send writes, and until some have left.
    pub(super) fn clients_leave_paused_leader(&mut self, leader: u64, late_ms: u64) {
        let consoles = [(); 7].map(|()| self.console_at(leader, &[]));
        self.pass(DELIVERY_MS);
        let wakes_ms = self.now_ms + PAUSE_MS;
        if let Some(machine) = self.machines.get_mut(&leader) {
            machine.paused_until_ms = wakes_ms;
        }
        self.pass(late_ms);
        let [silent, consoles @ ..] = consoles;
        silent.send_more(&["CLIENT REPLY OFF", "INCR silent"]);
        let mut leaving = Vec::from_iter(consoles.into_iter().zip(0..).map(send_write));
        let staying = leaving.split_off(FORMS.len());
        leaving.push(send_write((self.console_at(leader, &[]), 6)));
        drop(silent);

        let new = self.await_successor(leader);
        let mut keys = self.leave_for(new, leaving);
        self.pass(wakes_ms.saturating_sub(self.now_ms) + REST_MS);
        keys.extend(staying.into_iter().map(|write| self.await_replies(write)));
        drop(self.console_at(leader, &["INCR hasty"]));
        keys.extend(["silent", "hasty"].map(String::from));
        self.check_counters(new, &keys);
    }

    /// Leadership is transferred under a steady stream of writes. Their clients leave `late_ms`
    /// after a follower has announced it.
    pub(super) fn clients_leave_in_transfer(&mut self, leader: u64, late_ms: u64) {
        let successor = leader % FOUNDERS_COUNT + 1;
        let mut listener = self.console_at(successor, &["SUBSCRIBE +switch-master"]);
        self.next_reply(&mut listener);
        let _operator = self.console_at(leader, &[&format!("RAFT TRANSFER {successor}")]);
        let (mut writes, mut leaves_ms) = (Vec::new(), u64::MAX);
        // A client that has heard the news opens no further connection to the old leader.
        let pool = (0..late_ms.div_ceil(WRITE_INTERVAL_MS)).map(|_| self.console_at(leader, &[]));
        let mut pool = Vec::from_iter(pool);
        while self.now_ms < leaves_ms && self.is_well() {
            let console = match leaves_ms {
                u64::MAX => self.console_at(leader, &[]),
                _ => pool.pop().expect("one for each write after the news"),
            };
            writes.push(send_write((console, writes.len())));
            self.pass(WRITE_INTERVAL_MS);
            if leaves_ms == u64::MAX && listener.receive(self.now_ms) != Ok(None) {
                leaves_ms = self.now_ms + late_ms;
            }
        }
        let keys = self.leave_for(successor, writes);
        self.check_counters(successor, &keys);
    }

    /// The leader falls silent with a follower's writes in its input, and the follower's clients
    /// give up before the election.
    pub(super) fn clients_leave_follower(&mut self, leader: u64, late_ms: u64) {
        let follower = leader % FOUNDERS_COUNT + 1;
        self.stop(leader, Parting::Machine);
        self.add(Kind::PowerLoss, u64::MAX, Some(leader), Vec::new());
        self.pass(late_ms / 2);
        let send = |number| send_write((self.console_at(follower, &[]), number));
        let leaving = Vec::from_iter((0..FORMS.len()).map(send));
        self.pass(DELIVERY_MS);
        let keys = self.leave_for(follower, leaving);
        self.check_counters(follower, &keys);
        self.heal();
    }

    fn console_at(&mut self, node: u64, commands: &[&str]) -> Console {
        let machine = self.machines.get_mut(&node).expect("a node of this run");
        Console::send_all(machine, commands, self.now_ms + PATIENCE_MS)
    }

    fn await_successor(&mut self, old: u64) -> u64 {
        let until_ms = self.now_ms + PAUSE_MS;
        while self.now_ms < until_ms {
            if let Some(new) = (1..=FOUNDERS_COUNT).find(|id| *id != old && self.may_serve(*id)) {
                return new;
            }
            self.tick();
        }
        self.observer.oracle.violated("nobody leads".to_owned());
        old
    }

    /// Closes the connections, and resends the unanswered writes to `node`. Returns all keys.
    fn leave_for(&mut self, node: u64, writes: Vec<Write>) -> Vec<String> {
        let mut resent = Vec::new();
        for mut write in writes {
            while write.missing_replies_count > 0
                && let Ok(Some(reply)) = write.console.receive(self.now_ms)
            {
                self.note_reply(&mut write, &reply);
            }
            if write.missing_replies_count > 0 {
                write.console = self.console_at(node, &[]);
                write.console.send_more(&write.commands);
                write.missing_replies_count = write.commands.len();
            }
            resent.push(write);
        }
        Vec::from_iter(resent.into_iter().map(|write| self.await_replies(write)))
    }

    /// Returns the key.
    fn await_replies(&mut self, mut write: Write) -> String {
        while write.missing_replies_count > 0 {
            let reply = self.next_reply(&mut write.console);
            self.note_reply(&mut write, &reply);
        }
        write.key
    }

    fn note_reply(&mut self, write: &mut Write, reply: &Reply) {
        write.missing_replies_count -= 1;
        if let Reply::Error(text) = reply {
            let what = format!("{:?} is answered with {text}", write.commands);
            self.observer.oracle.violated(what);
        }
    }

    fn next_reply(&mut self, console: &mut Console) -> Reply {
        loop {
            match console.receive(self.now_ms) {
                Ok(None) => self.tick(),
                Ok(Some(reply)) => return reply,
                Err(what) => return Reply::Error(what),
            }
        }
    }

    /// Requires that each write has run exactly once, after all nodes have had time to run it.
    fn check_counters(&mut self, node: u64, keys: &[String]) {
        self.pass(REST_MS);
        let mut console = self.console_at(node, &[]);
        for key in keys {
            console.send_more(&[format!("INCRBY {key} 0")]);
        }
        for key in keys {
            let what = match self.next_reply(&mut console) {
                Reply::Number(1) => continue,
                Reply::Number(2) => format!("the write to {key} started after its client had gone"),
                other => format!("the write to {key} has left {other}"),
            };
            self.observer.oracle.violated(what);
        }
    }
}

fn send_write((console, number): (Console, usize)) -> Write {
    let key = format!("leaving{number}");
    let form = FORMS[number % FORMS.len()];
    let commands = Vec::from_iter(
        form.iter()
            .map(|line| line.replace(" KEY", &format!(" {key}"))),
    );
    console.send_more(&commands);
    Write {
        key,
        missing_replies_count: commands.len(),
        commands,
        console,
    }
}

//! Staged faults that leave a node unable to serve although Raft works.

use super::*;
use crate::clients::{Console, PATIENCE_MS};
use crate::network::Muted;

/// Long enough for an election, and for the followers to connect to its winner.
const FAILOVER_MS: u64 = 2500;
/// How long a silent trunk may delay a command.
const REPLACEMENT_MS: u64 = 4500;
const ENDLESS: &str = "EVAL redis.call('SET',KEYS[1],1)while(true)do\tend 1 endless";

impl World {
    /// A follower's connections to the leader stay open but carry nothing: in both directions, and in
    /// each one alone. Its clients must see only a delay, and each write must run once.
    pub(super) fn links_fall_silent(&mut self, leader: u64, late_ms: u64) {
        let follower = leader % FOUNDERS_COUNT + 1;
        for (count, muted) in [Muted::Both, Muted::Replies, Muted::Requests]
            .iter()
            .enumerate()
        {
            self.pass(late_ms);
            self.note(format_args!("n{follower} to n{leader} is muted: {muted:?}"));
            self.network.mute(follower, leader, *muted);
            let mut console = self.console(follower, &["APPEND silent x"], REPLACEMENT_MS);
            self.expect_reply(&mut console, &(count + 1).to_string());
            self.pass(FAILOVER_MS);
        }
        let mut console = self.console(follower, &["DEL silent"], PATIENCE_MS);
        self.expect_reply(&mut console, "1");
    }

    /// A follower hears its leader, but cannot open a connection to it.
    pub(super) fn follower_cannot_dial(&mut self, leader: u64, late_ms: u64) {
        let follower = leader % FOUNDERS_COUNT + 1;
        self.expect_readiness(follower, None);
        self.network.set_unresolvable(Some(follower));
        self.network.reset(follower, leader);
        self.pass(FAILOVER_MS + late_ms);
        self.expect_readiness(follower, Some("cannot connect"));
        self.network.set_unresolvable(None);
        self.pass(FAILOVER_MS);
        self.expect_readiness(follower, None);
        // A trunk that falls silent cannot be replaced either.
        self.network.set_unresolvable(Some(follower));
        self.network.mute(follower, leader, Muted::Both);
        self.pass(REPLACEMENT_MS);
        self.expect_readiness(follower, Some("cannot connect"));
        self.network.set_unresolvable(None);
    }

    /// An endless script comes through a follower, behind a write whose reply it holds up. Its leader
    /// is killed, or is cut off and steps down.
    pub(super) fn endless_script(&mut self, leader: u64, late_ms: u64) {
        let follower = leader % FOUNDERS_COUNT + 1;
        let mut operator =
            self.console(leader, &["CONFIG SET busy-reply-threshold 1"], PATIENCE_MS);
        self.expect_reply(&mut operator, "OK");
        let pipeline = ["INCR before", ENDLESS, "EXISTS endless", "DEL before"];
        let mut caller = self.console(follower, &pipeline, 2 * PATIENCE_MS);
        self.pass(FAILOVER_MS / 10);
        let mut bystander = self.console(follower, &["GET other"], PATIENCE_MS);
        self.expect_reply(&mut bystander, "BUSY");
        if late_ms == 0 {
            self.stop(leader, Parting::Process);
            self.add(Kind::Kill, u64::MAX, Some(leader), Vec::new());
        } else {
            self.isolate(leader);
        }
        for wanted in ["1", "ERR Script stopped", "0", "1"] {
            self.expect_reply(&mut caller, wanted);
        }
        self.heal();
    }

    fn console(&mut self, node: u64, commands: &[&str], patience_ms: u64) -> Console {
        let machine = self.machines.get_mut(&node).expect("a node of this run");
        Console::send_all(machine, commands, self.now_ms + patience_ms)
    }

    fn expect_reply(&mut self, console: &mut Console, wanted: &str) {
        while self.is_well() {
            let reply = match console.receive(self.now_ms) {
                Ok(None) => {
                    self.tick();
                    continue;
                }
                Ok(Some(reply)) => reply.to_string(),
                Err(what) => what,
            };
            if !reply.starts_with(wanted) {
                let what = format!("a client gets {reply}, and not {wanted}");
                self.observer.oracle.violated(what);
            }
            return;
        }
    }

    /// Requires that `/ready` succeeds, or that it fails with this text.
    fn expect_readiness(&mut self, node: u64, wanted: Option<&str>) {
        let core = self.machines.get(&node).and_then(Machine::core);
        let found = core.and_then(Node::why_not_ready);
        let is_right = match (&found, wanted) {
            (Some(found), Some(wanted)) => found.contains(wanted),
            (found, wanted) => found.is_none() && wanted.is_none(),
        };
        if !is_right {
            let what = format!("the readiness of n{node} is {found:?}, and not {wanted:?}");
            self.observer.oracle.violated(what);
        }
    }
}

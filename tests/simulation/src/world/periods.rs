//! A random run with the [connection workload](crate::connections). Its periods promise clients less
//! and less: planned events, then single faults, then random faults with the other clients too.

use super::*;
use crate::connections::{SETUP, Scene};
use crate::network::Muted;

/// Runs of one group are such runs if their seed leaves this remainder, so any six in a row have one.
const SEED_DIVISOR: u64 = 6;
const SEED_REMAINDER: u64 = 5;
/// Lower seeds are pinned in tests of the other workloads.
const SEED_MIN: u64 = 300;
const PLANNED_EVENTS_COUNT: usize = 4;
/// The time before and after a planned event or a single fault. Sessions reach their leader in it.
const REST_MS: (u64, u64) = (300, 900);
const RANDOM_FAULTS_MS: u64 = 18_000;
/// The limit for an election, a restart, or a reply in a cluster without faults. The longest wait is that
/// for a silent trunk.
const STEP_MS_MAX: u64 = 10_000;

impl World {
    pub(super) fn has_connections(&self) -> bool {
        let seed = self.run.seed;
        let is_chosen = seed >= SEED_MIN && seed % SEED_DIVISOR == SEED_REMAINDER;
        is_chosen && self.run.staged.is_none() && !self.is_sharded()
    }

    pub(super) fn disturb_connections(&mut self) {
        self.wait_for("leader", CALM_MS, |world| world.leader_of(0).is_some());
        for command in SETUP {
            self.order(0, command);
        }
        self.connections.populate(&mut self.chance);
        self.period = Period::Planned { stopping: None };
        self.rest();
        for _ in 0..PLANNED_EVENTS_COUNT {
            match self.chance.percent(60) {
                true => self.transfer(),
                false => self.restart_gracefully(),
            }
            self.rest();
        }
        self.pause_leader();
        self.period = Period::Faults;
        let (follower, leader) = (self.some_follower(), self.observer.succession.leader);
        self.mute(follower, leader);
        self.rest();
        if self.run.only.is_none() {
            self.kinds.extend([Kind::Pause, Kind::Transfer]);
            self.kinds.extend(faults::FOR_CONNECTIONS);
        }
        let until_ms = self.now_ms + RANDOM_FAULTS_MS;
        while self.now_ms < until_ms && self.is_well() {
            self.change_faults();
            self.complete_members();
            self.send(|_| true);
            self.serve();
        }
        self.heal();
        self.wait_for("end of a shutdown", CALM_MS, |world| {
            !world.machines.values().any(Machine::is_stopping)
        });
    }

    /// Once the cluster is calm, requires that each open connection gets all that it is owed.
    pub(super) fn settle_connections(&mut self) {
        self.require_replies(Self::tick);
        let scene = self.observer.scene(self.period);
        self.connections.probe(scene);
        self.require_replies(Self::tick);
        self.audit_connections();
    }

    fn audit_connections(&mut self) {
        if !self.is_well() {
            return;
        }
        for what in self.connections.audit(&self.observer.oracle) {
            self.observer.oracle.violated(what);
        }
    }

    fn transfer(&mut self) {
        let (leader, to) = (self.observer.succession.leader, self.some_follower());
        self.note(format_args!("n{leader} is to hand over to n{to}"));
        self.counts.note(Kind::Transfer, []);
        if let Some(core) = self.machines.get(&leader).and_then(Machine::core) {
            core.request_transfer(to);
        }
        self.serve_until("transfer", |it| it.observer.succession.leader != leader);
    }

    fn restart_gracefully(&mut self) {
        let node = match self.chance.percent(50) {
            true => self.observer.succession.leader,
            false => self.some_follower(),
        };
        let stopping = Some(node);
        self.period = Period::Planned { stopping };
        self.machine(node).shut_down();
        self.add(Kind::Shutdown, self.now_ms, stopping, Vec::new());
        self.serve_until("exit", |world| !world.machines[&node].is_up());
        self.heal();
        self.serve_until("readiness", |world| world.machines[&node].is_ready());
        self.period = Period::Planned { stopping: None };
    }

    /// Pauses the leader until its clients have had time to leave for its successor.
    fn pause_leader(&mut self) {
        let (node, since_ms) = (self.observer.succession.leader, self.now_ms);
        self.period = Period::LeaderPaused { node, since_ms };
        self.machine(node).paused_until_ms = u64::MAX;
        self.add(Kind::Pause, since_ms, Some(node), Vec::new());
        self.serve_until("successor", |it| it.observer.succession.leader != node);
        self.machine(node).paused_until_ms = self.now_ms + self.chance.between(1, 1500);
        // Its core reads the clients before it learns from Raft that the term is over.
        let lag_percent = std::mem::replace(&mut self.machine(node).lag_percent, 100);
        self.serve_until("wake-up", |it| it.machines[&node].paused_until_ms == 0);
        self.lag(node, lag_percent);
        self.heal();
        self.rest();
    }

    /// Makes the connections that `caller` has opened to `callee` carry nothing from now on.
    pub(super) fn mute(&mut self, caller: u64, callee: u64) {
        let all = [Muted::Requests, Muted::Replies, Muted::Both];
        let muted = self.chance.one_of(&all).unwrap_or(Muted::Both);
        self.note(format_args!("n{caller} to n{callee} is muted: {muted:?}"));
        self.network.mute(caller, callee, muted);
    }

    fn some_follower(&mut self) -> u64 {
        let steps = self.chance.below(FOUNDERS_COUNT - 1);
        (self.observer.succession.leader + steps) % FOUNDERS_COUNT + 1
    }

    /// Lets some time pass, and requires a reply to all that was sent in it.
    fn rest(&mut self) {
        let until_ms = self.now_ms + self.chance.between(REST_MS.0, REST_MS.1);
        self.serve_until("rest", |world| world.now_ms >= until_ms);
        self.require_replies(Self::serve);
        self.audit_connections();
    }

    fn require_replies(&mut self, step: fn(&mut Self)) {
        let sent_ms = self.now_ms;
        while self.is_well()
            && let Some(what) = self.connections.unanswered(sent_ms)
        {
            if self.now_ms > sent_ms + STEP_MS_MAX {
                self.observer.oracle.violated(what);
            }
            step(self);
        }
    }

    fn serve_until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        self.wait_for(what, STEP_MS_MAX, |world| {
            world.use_connections();
            holds(world)
        });
    }

    fn serve(&mut self) {
        self.use_connections();
        self.tick();
    }

    /// Sends the due requests. In planned events a load balancer keeps clients from nodes that are not ready.
    fn use_connections(&mut self) {
        let is_planned = matches!(self.period, Period::Planned { .. });
        let may_use = |it: &Machine| {
            let is_member = self.observer.dir_id_of(it.id).is_some();
            is_member && it.is_up() && (!is_planned || it.is_ready())
        };
        let scene = self.observer.scene(self.period);
        self.connections.send(scene, &mut self.machines, may_use);
    }

    pub(super) fn read_connections(&mut self) {
        let observer = &mut self.observer;
        let scene = Scene {
            now_ms: self.now_ms,
            period: self.period,
            oracle: &observer.oracle,
            succession: &observer.succession,
        };
        for what in self.connections.receive(scene, &mut observer.trace) {
            observer.oracle.violated(what);
        }
    }
}

impl Observer {
    const fn scene(&self, period: Period) -> Scene<'_> {
        Scene {
            now_ms: self.now_ms,
            period,
            oracle: &self.oracle,
            succession: &self.succession,
        }
    }
}

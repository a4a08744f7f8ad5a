//! The operator of a deployment: joins the groups, keeps slots moving, and waits for the end.

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::slots::LAST_SLOT;

use super::*;
use crate::clients::{Console, Reply, TAGS};

/// The duration of fault injection. It is shorter because several groups cost more to simulate.
const SHARDED_FAULTS_MS: u64 = 20_000;
/// How long the operator waits for a reply, and for a command to succeed without faults.
pub(super) const ORDER_MS: u64 = 10_000;
/// The pause before a command is repeated.
const REPEAT_MS: u64 = 50;

/// The state of the resharding operator.
#[derive(Debug, Default)]
pub(super) struct Resharding {
    underway: Option<(Order, Console)>,
    next_ms: u64,
    /// Groups up to this one have been added.
    last_added: Group,
    /// Whether the next group may have joined in part.
    is_adding: bool,
    /// The group that SHARD REMOVE has named.
    removed: Option<Group>,
    is_cancelled: bool,
    /// Whether SHARD STATUS has said that no plan runs.
    is_stable: bool,
}

/// The commands whose replies matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    Add,
    FinalCancel,
    Status,
    Other,
}

impl World {
    /// Makes group 0 a shard, and adds the groups up to `last`. `option` ends the last SHARD ADD.
    pub(super) fn deploy(&mut self, last: Group, option: &str) {
        self.wait_for("leaders", ORDER_MS, |world| {
            world.groups().all(|group| world.leader_of(group).is_some())
        });
        self.order(0, "SHARD INIT");
        self.order(0, "SHARD MODE STRICT");
        for group in 1..=last {
            let option = if group < last { " NOREBALANCE" } else { option };
            let address = address_of(host_of(group, 1));
            self.order(0, &format!("SHARD ADD {address}{option}"));
        }
        self.resharding.last_added = last;
        for (client, tag) in self.clients.iter_mut().zip(TAGS.iter().cycle()) {
            client.use_tag(tag);
        }
    }

    /// Sends a command to a group's leader, retrying until it succeeds.
    pub(super) fn order(&mut self, group: Group, command: &str) {
        let until_ms = self.now_ms + ORDER_MS;
        while self.is_well() {
            let node = self.leader_of(group).unwrap_or(host_of(group, 1));
            self.command(node, Order::Other, command);
            let mut reply = None;
            while reply.is_none() && self.is_well() {
                self.tick();
                reply = self.take_reply();
            }
            match reply {
                Some(Reply::Error(text)) if self.now_ms > until_ms => {
                    let what = format!("{command} fails: {text}");
                    self.observer.oracle.violated(what);
                }
                Some(Reply::Error(_)) => self.pass(REPEAT_MS),
                _ => return,
            }
        }
    }

    /// Lets time pass until a condition holds. It is a violation if it does not.
    pub(super) fn wait_for(
        &mut self,
        what: &str,
        limit_ms: u64,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) {
        let until_ms = self.now_ms + limit_ms;
        while self.is_well() && !holds(self) {
            if self.now_ms > until_ms {
                let state = self.what_is_unsettled();
                let what = format!("no {what} within {limit_ms} ms; {state}");
                return self.observer.oracle.violated(what);
            }
            self.tick();
        }
    }

    /// Injects random faults while slots move and shards are added and removed.
    pub(super) fn disturb_shards(&mut self) {
        self.deploy(1, "");
        let until_ms = self.now_ms + SHARDED_FAULTS_MS;
        // Shards refuse moves once their clocks differ too much, so the drift begins late.
        let drift_ms = self.now_ms + self.chance.below(SHARDED_FAULTS_MS);
        let mut drift_ms = self.has_skew.then_some(drift_ms);
        while self.now_ms < until_ms && self.is_well() {
            if drift_ms.take_if(|at_ms| *at_ms <= self.now_ms).is_some() {
                self.let_clocks_drift();
            }
            self.change_faults();
            self.complete_members();
            self.reshard();
            self.bank.begin_transfers(self.now_ms);
            self.send(|_| true);
            self.tick();
        }
    }

    fn let_clocks_drift(&mut self) {
        let spread = self.chance.one_of(&[10, 40, 150]).unwrap_or(0);
        for machine in self.machines.values_mut() {
            let rate_permille = self.chance.between(1000 - spread, 1000 + spread);
            machine.set_rate(self.now_ms, rate_permille);
        }
    }

    /// Sends a random SHARD command to a random member when one is due. Any error is a valid reply.
    fn reshard(&mut self) {
        if !self.is_operator_free() {
            return;
        }
        self.resharding.next_ms = self.now_ms + self.chance.between(20, 400);
        let (group, node) = (self.some_shard(), self.some_member());
        let ownership = &self.observer.oracle.ownership;
        let shard = ownership.shard_of(group).unwrap_or(0);
        let (last_added, removed) = (self.resharding.last_added, self.resharding.removed);
        let command = match self.chance.below(100) {
            0..15 if last_added + 1 < self.groups().end => return self.add_next_group(),
            15..18 if last_added > 1 && removed.is_none() => {
                self.resharding.removed = Some(group);
                format!("SHARD REMOVE {shard}")
            }
            18..22 => "SHARD CANCEL".to_owned(),
            22..30 => format!("SHARD REBALANCE WEIGHT {shard} {}", self.chance.below(4)),
            _ => {
                let slot = u64::from(self.chance.one_of(TAGS).map_or(0, hash_slot));
                let reach = self.chance.one_of(&[1, 100, 6000]).unwrap_or(1);
                let first = slot.saturating_sub(self.chance.below(reach));
                let last = (slot + self.chance.below(reach)).min(LAST_SLOT.into());
                format!("SHARD MOVE {first} {last} {shard}")
            }
        };
        self.command(node, Order::Other, &command);
    }

    fn add_next_group(&mut self) {
        let hosts = self.observer.member_hosts(self.resharding.last_added + 1);
        if let Some(host) = self.chance.one_of(&hosts) {
            self.resharding.is_adding = true;
            let node = self.some_member();
            self.command(node, Order::Add, &format!("SHARD ADD {}", address_of(host)));
        }
    }

    /// A group that has been added, and that nobody has tried to remove.
    fn some_shard(&mut self) -> Group {
        let added = 0..=self.resharding.last_added;
        let groups: Vec<Group> = added
            .filter(|group| Some(*group) != self.resharding.removed)
            .collect();
        self.chance.one_of(&groups).unwrap_or(0)
    }

    fn some_member(&mut self) -> u64 {
        let group = self.some_shard();
        let hosts = self.observer.member_hosts(group);
        self.chance.one_of(&hosts).unwrap_or(host_of(group, 1))
    }

    /// Sends a command that starts a plan, and does not wait for the reply.
    pub(super) fn begin_plan(&mut self, node: u64, command: &str) {
        self.resharding.is_stable = false;
        self.command(node, Order::Other, command);
    }

    fn command(&mut self, node: u64, order: Order, command: &str) {
        self.note(format_args!("the operator tells n{node}: {command}"));
        if let Some(machine) = self.machines.get_mut(&node) {
            let console = Console::send(machine, command, self.now_ms + ORDER_MS);
            self.resharding.underway = Some((order, console));
        }
    }

    fn is_operator_free(&mut self) -> bool {
        self.take_reply();
        self.resharding.underway.is_none() && self.now_ms >= self.resharding.next_ms
    }

    /// The reply to the operator's command, if it has just come.
    fn take_reply(&mut self) -> Option<Reply> {
        let (order, console) = self.resharding.underway.as_mut()?;
        let (order, received) = (*order, console.receive(self.now_ms).transpose()?);
        let reply = received.unwrap_or_else(|what| {
            self.observer.oracle.violated(what.clone());
            Reply::Error(what)
        });
        // The rest of SHARD STATUS has the deployment's id, which does not come from the seed.
        let shown = reply.field("plans").unwrap_or(&reply);
        self.note(format_args!("the operator is told {shown}"));
        let state = &mut self.resharding;
        state.underway = None;
        match order {
            _ if matches!(reply, Reply::Error(_)) => {}
            Order::Add => (state.last_added, state.is_adding) = (state.last_added + 1, false),
            Order::FinalCancel => state.is_cancelled = true,
            Order::Status => {
                state.is_stable = reply
                    .field("state")
                    .is_some_and(|it| it.to_string() == "stable");
            }
            Order::Other => {}
        }
        Some(reply)
    }

    /// Takes the next step towards the end of all plans. Returns whether they have ended, no move
    /// is open, and every member knows the owner of every slot.
    pub(super) fn settle_shards(&mut self) -> bool {
        if !self.is_operator_free() {
            return false;
        }
        self.resharding.next_ms = self.now_ms + REPEAT_MS;
        let node = self.some_member();
        if self.resharding.is_adding {
            self.add_next_group();
        } else if self.has_skew && !self.resharding.is_cancelled {
            // A plan waits for as long as the clocks differ.
            self.command(node, Order::FinalCancel, "SHARD CANCEL");
        } else if !self.resharding.is_stable {
            self.command(node, Order::Status, "SHARD STATUS");
        } else {
            return !self.observer.oracle.ownership.is_moving() && self.outdated().is_empty();
        }
        false
    }

    /// The members of shards that have a wrong owner for some slot.
    fn outdated(&self) -> Vec<u64> {
        let (ownership, state) = (&self.observer.oracle.ownership, &self.resharding);
        let is_shard = |group| group <= state.last_added && Some(group) != state.removed;
        let is_current = |machine: &Machine| {
            let map = machine.core().and_then(Node::slot_map);
            map.is_some_and(|map| ownership.is_current(&map))
        };
        let members = self.members_here().filter(|it| is_shard(group_of(it.id)));
        members
            .filter(|machine| !is_current(machine))
            .map(|machine| machine.id)
            .collect()
    }

    pub(super) fn what_is_unsettled(&self) -> String {
        format!(
            "adding: {}, plans ended: {}, a move is open: {}, outdated maps at {:?}",
            self.resharding.is_adding,
            self.resharding.is_stable,
            self.observer.oracle.ownership.is_moving(),
            self.outdated()
        )
    }
}

//! The operator: sets the deployment up, and sends the plan's commands. An order is repeated at the current
//! leader until it succeeds or the operator gives up, while the plan goes on.

use std::collections::BTreeMap;

use holdfast::server::simulation::Node;

use super::{Traffic, World};
use crate::clients::{Console, Reply};
use crate::hosts::{Group, group_of, host_of};
use crate::plan::Change;
use crate::rules::Rule;
use crate::workloads::canaries::IMPORTED;

/// The limit for an election, a restart or a reply, unless the plan says otherwise.
pub(super) const STEP_MS_MAX: u64 = 15_000;
/// For how long an order is repeated, and how long each attempt may take.
const ORDER_MS: u64 = 3000;
/// The pause before a command is repeated.
pub(super) const REPEAT_MS: u64 = 50;

#[derive(Debug, Default)]
pub(super) struct Operator {
    orders: Vec<Order>,
    /// The connections whose replies only go into the trace, and how many each still expects.
    told: Vec<(Console, usize)>,
    node_commands: Vec<NodeCommand>,
    /// The connections that the plan has named.
    pub(super) consoles: BTreeMap<String, Console>,
}

#[derive(Debug)]
struct Order {
    change: Change,
    host: u64,
    attempt: Option<Console>,
    next_ms: u64,
    until_ms: u64,
}

/// A command that saves or stops a node. Nothing waits for its reply.
#[derive(Debug)]
struct NodeCommand {
    host: u64,
    console: Console,
    /// What a snapshot must include before the command may succeed.
    owed_index: Option<u64>,
}

impl Operator {
    pub(super) const fn is_busy(&self) -> bool {
        !self.orders.is_empty() || !self.told.is_empty()
    }
}

impl World<'_> {
    /// Waits for the groups to form, joins them as shards, and starts the workloads.
    pub(super) fn set_up(&mut self) {
        if self.traffic != Traffic::None {
            return;
        }
        self.heal();
        self.await_formation();
        self.renew_promises();
        let commands = Vec::from_iter(self.workloads.all().flat_map(|it| it.set_up()));
        for group in self.groups() {
            commands.iter().for_each(|it| self.insist(group, it));
        }
        if self.is_sharded() {
            self.join_shards();
        }
        if let Some(importer) = self.machines.values().find(|it| it.was_given("import")) {
            let canaries = &mut self.workloads.canaries;
            let imported = canaries.acknowledge(IMPORTED, importer.id, &self.oracle);
            self.oracle.judge(imported);
        }
        self.note(format_args!("the deployment is set up"));
        self.traffic = Traffic::Full;
    }

    fn await_formation(&mut self) {
        let is_formed = |world: &Self, group| {
            let ready = world.sound_members(group).filter(|it| it.is_ready());
            ready.count() as u64 >= world.plan.nodes_count
        };
        if !self.wait(STEP_MS_MAX, |world| {
            world.groups().all(|it| is_formed(world, it))
        }) {
            self.oracle.violated(
                Rule::Liveness,
                format!("the founders do not get ready; {}", self.describe_nodes()),
            );
        }
    }

    /// Group 0 keeps all slots.
    fn join_shards(&mut self) {
        self.groups().for_each(|it| self.grow(host_of(it, 1)));
        self.await_formation();
        self.insist(0, "SHARD INIT");
        self.insist(0, "SHARD MODE STRICT");
        for group in 1..self.plan.shards_count as Group {
            let address = self.network.address_of(host_of(group, 1));
            self.insist(0, &format!("SHARD ADD {address} NOREBALANCE"));
        }
    }

    /// Restarts a single node with a list that names only itself.
    pub(super) fn grow(&mut self, host: u64) {
        if self.machines[&host].list.is_empty() {
            self.update_list(host);
            self.start(host);
        }
    }

    /// Repeats a command at a group's leader until it succeeds, as it must.
    pub(super) fn insist(&mut self, group: Group, command: &str) {
        let mut reply = Reply::lost();
        let succeeds = |world: &mut Self| {
            reply = world.ask(
                world.leader_of(group).unwrap_or(host_of(group, 1)),
                &[command],
            );
            world.pass(if reply.code().is_empty() {
                0
            } else {
                REPEAT_MS
            });
            reply.code().is_empty()
        };
        if !self.wait(STEP_MS_MAX, succeeds) {
            self.oracle
                .violated(Rule::Liveness, format!("{command} fails: {reply}"));
        }
    }

    /// Sends commands on a new connection, and waits for the last reply.
    pub(super) fn ask(&mut self, host: u64, commands: &[impl AsRef<str>]) -> Reply {
        let mut console = Console::send_all(self.machine(host), commands, u64::MAX);
        commands.iter().fold(Reply::lost(), |_, _| {
            self.next_reply(&mut console, STEP_MS_MAX)
        })
    }

    pub(super) fn next_reply(&mut self, console: &mut Console, limit_ms: u64) -> Reply {
        let mut reply = None;
        self.wait(limit_ms, |world| {
            reply = world.read(console);
            reply.is_some()
        });
        reply.unwrap_or_else(Reply::silence)
    }

    fn read(&mut self, console: &mut Console) -> Option<Reply> {
        let reply = console.receive(self.now_ms).unwrap_or_else(|malformed| {
            self.oracle.violated(Rule::Reply, malformed);
            Some(Reply::lost())
        })?;
        // INFO and the like have figures of the real machine, which must stay out of the trace.
        if !matches!(reply, Reply::Value(Some(_)) | Reply::Array(_)) {
            self.note(format_args!("the operator is told {reply}"));
        }
        Some(reply)
    }

    /// Sends commands, and does not wait.
    pub(super) fn tell(&mut self, host: u64, commands: &[String]) {
        let until_ms = self.now_ms + ORDER_MS;
        let console = Console::send_all(self.machine(host), commands, until_ms);
        self.operator
            .told
            .extend((!commands.is_empty()).then_some((console, commands.len())));
    }

    pub(super) fn command_node(&mut self, host: u64, command: &str) {
        let until_ms = self.now_ms + STEP_MS_MAX;
        let machine = self.machine(host);
        let command = NodeCommand {
            host,
            owed_index: machine.applied_index().filter(|_| command == "SAVE"),
            console: Console::send(machine, command, until_ms),
        };
        self.operator.node_commands.push(command);
    }

    /// Returns whether the command still waits for its reply.
    fn follow_node_command(&mut self, command: &mut NodeCommand) -> bool {
        let Some(reply) = self.read(&mut command.console) else {
            return true;
        };
        let (host, owed) = (command.host, command.owed_index);
        let saved = self.machines[&host].core().map(Node::saved_index);
        if let Some(saved) = saved.filter(|it| reply.code().is_empty() && *it < owed) {
            let what = format!(
                "n{host} answers SAVE with a snapshot at {saved:?}, and had applied {owed:?}"
            );
            self.oracle.violated(Rule::Durability, what);
        }
        false
    }

    pub(super) fn order(&mut self, change: Change, host: u64) {
        if change == Change::Add && !self.hosts[&host].is_in_use() {
            self.start(host);
        }
        self.operator.orders.push(Order {
            change,
            host,
            attempt: None,
            next_ms: self.now_ms,
            until_ms: self.now_ms + ORDER_MS,
        });
        self.follow_orders();
    }

    /// Called in every tick.
    pub(super) fn follow_orders(&mut self) {
        let mut told = std::mem::take(&mut self.operator.told);
        told.retain_mut(|(console, count)| {
            *count -= usize::from(self.read(console).is_some());
            *count > 0
        });
        let mut commands = std::mem::take(&mut self.operator.node_commands);
        commands.retain_mut(|it| self.follow_node_command(it));
        self.operator.node_commands = commands;
        let mut orders = std::mem::take(&mut self.operator.orders);
        orders.retain_mut(|it| self.follow(it));
        (self.operator.told, self.operator.orders) = (told, orders);
    }

    /// Returns whether the order is still open.
    fn follow(&mut self, order: &mut Order) -> bool {
        if let Some(console) = &mut order.attempt {
            let Some(reply) = self.read(console) else {
                return true;
            };
            if reply.code().is_empty() && order.change == Change::Remove {
                self.repairs.note_removal(
                    &self.machines[&order.host],
                    order.next_ms.saturating_sub(ORDER_MS),
                );
            }
            (order.attempt, order.next_ms) = (None, self.now_ms + 2 * REPEAT_MS);
            return !reply.code().is_empty();
        }
        let group = if order.change == Change::AddShard {
            0
        } else {
            group_of(order.host)
        };
        if let Some(leader) = self
            .leader_of(group)
            .filter(|_| self.now_ms >= order.next_ms)
        {
            let (command, until_ms) = (self.command_for(order), self.now_ms + ORDER_MS);
            self.repairs
                .note_order(order.change, &self.machines[&order.host], self.now_ms);
            self.note(format_args!("the operator tells n{leader}: {command}"));
            order.attempt = Some(Console::send(self.machine(leader), &command, until_ms));
        }
        order.attempt.is_some() || self.now_ms < order.until_ms
    }

    fn command_for(&self, order: &Order) -> String {
        let (id, address) = (
            self.machines[&order.host].node_id,
            self.network.address_of(order.host),
        );
        match order.change {
            Change::Add => format!("RAFT ADD {id} {address}:1"),
            Change::Promote => format!("RAFT PROMOTE {id}"),
            Change::Remove => format!("RAFT REMOVE {id}"),
            Change::Replace => format!("RAFT REPLACE {id} {address}:1"),
            Change::Transfer => format!("RAFT TRANSFER {id}"),
            Change::AddShard => format!("SHARD ADD {address}"),
        }
    }
}

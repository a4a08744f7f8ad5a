//! Carries out the steps of a plan. A step that cannot act, such as a kill of a node that is down, does
//! nothing, so that the shrinker can delete steps freely.

use holdfast::platform::rare;
use holdfast::server::simulation::Node;
use holdfast_resp::read_command;
use holdfast_wal::storage::Crash;

use super::World;
use super::directories::Directory;
use super::faults::Effect;
use super::operator::STEP_MS_MAX;
use crate::clients::Console;
use crate::disk::Image;
use crate::hosts::group_of;
use crate::network::{CLIENTS, Link, Parting};
use crate::oracle::options::FAR;
use crate::plan::{Action, Change, LinkAction, NodeAction, NodeState, Step};
use crate::rules::{FOUND_REPLY, Rule};

/// How long `when` waits, unless the plan says otherwise.
const WHEN_MS: u64 = 3000;
/// After this much silence, a node has no promise left to keep.
const PROMISE_OVER_MS: u128 = 1300;

/// Where the run is in its plan.
#[derive(Debug, Default)]
pub(super) struct Cursor {
    pub(super) begun_count: usize,
    /// How many of those steps have had a node to act on.
    pub(super) events_count: usize,
    /// Those that have had none, or no file to damage.
    pub(super) skipped: Vec<String>,
    /// What `it` names.
    pub(super) last_nodes: Vec<u64>,
    /// The counts of the rare states when the previous step began.
    pub(super) earlier_counts: Vec<(&'static str, u64)>,
    /// The last reply that this step has looked at.
    pub(super) last_reply: Option<String>,
}

impl World<'_> {
    pub(super) fn take_steps(&mut self) {
        let repeats = |it: &Step| matches!(it.action, Action::Between(.., LinkAction::RepeatOffer));
        if self.plan.steps.iter().any(repeats) {
            self.network.record();
        }
        let mut counts = rare::counts();
        for step in &self.plan.steps {
            self.pass(step.delay_ms);
            if !self.is_well() {
                return;
            }
            self.cursor.begun_count += 1;
            if !self.hosts_of(&step.action).is_empty() {
                self.cursor.events_count += 1;
            } else if matches!(
                step.action,
                Action::At(..) | Action::Between(..) | Action::Clone(_)
            ) {
                self.cursor.skipped.push(step.text.clone());
            }
            self.cursor.earlier_counts = std::mem::replace(&mut counts, rare::counts());
            self.carry_out(step);
        }
    }

    pub(super) fn carry_out(&mut self, step: &Step) {
        let hosts = self.hosts_of(&step.action);
        self.note(format_args!("step: {} {hosts:?}", step.text));
        self.before_step(step, &hosts);
        self.note_disturbance(&step.action, &hosts);
        let is_met = self.act(&step.action, &hosts, step.lasts_ms);
        let reply = self.cursor.last_reply.take();
        if !is_met {
            let found =
                reply.map_or_else(|| self.describe_nodes(), |it| format!("{FOUND_REPLY}{it}"));
            let what = format!(
                "{}; that is step {}, and {found}",
                step.text, self.cursor.begun_count
            );
            self.oracle.violated(Rule::Expectation, what);
        }
        if matches!(step.action, Action::Between(..) | Action::At(..)) {
            self.cursor.last_nodes = hosts;
        }
    }

    /// The machines that an action names first.
    fn hosts_of(&self, action: &Action) -> Vec<u64> {
        let mut hosts = match action {
            Action::At(nodes, NodeAction::Configure(..)) | Action::Between(nodes, ..) => {
                self.resolve_with_spares(nodes)
            }
            Action::At(nodes, _)
            | Action::Clone(nodes)
            | Action::Send(_, nodes, _)
            | Action::Ask(_, nodes, ..) => self.resolve(nodes),
            _ => Vec::new(),
        };
        hosts.retain(|it| *it != CLIENTS);
        if let Action::At(_, NodeAction::Restore(name)) = action {
            hosts.retain(|it| self.hosts[it].kept.contains_key(name));
        }
        if let Action::At(_, NodeAction::BootOld) = action {
            hosts.retain(|it| self.has_old_machine(*it));
        }
        hosts
    }

    /// Returns whether what the step expects has come true.
    fn act(&mut self, action: &Action, hosts: &[u64], lasts_ms: Option<u64>) -> bool {
        let limit_ms = lasts_ms.unwrap_or(STEP_MS_MAX);
        match action {
            Action::Between(_, others, action) => {
                for to in self
                    .resolve_with_spares(others)
                    .into_iter()
                    .filter(|it| !hosts.contains(it))
                {
                    hosts
                        .iter()
                        .for_each(|from| self.act_between(*from, to, *action, lasts_ms));
                }
            }
            Action::At(_, NodeAction::Lead) => {
                return hosts.first().is_some_and(|it| self.make_leader(*it));
            }
            Action::At(_, action) => hosts
                .iter()
                .for_each(|it| self.act_at(*it, action, lasts_ms)),
            Action::Clone(_) => self.start_copies(hosts),
            Action::Quiet => {
                self.quiet_until_ms = lasts_ms.map_or(u64::MAX, |ms| self.now_ms + ms);
            }
            Action::Heal => self.heal(),
            Action::SetUp => self.set_up(),
            Action::When(condition) => {
                _ = self.wait(lasts_ms.unwrap_or(WHEN_MS), |it| it.holds(condition));
            }
            Action::Await(condition) => return self.wait(limit_ms, |it| it.holds(condition)),
            Action::Check(condition) => {
                return !self.wait(lasts_ms.unwrap_or(0), |it| !it.holds(condition));
            }
            Action::Send(name, _, commands) => return self.send_on(name, hosts, commands),
            Action::Expect(name, text) => return self.expect_on(name, text, limit_ms),
            Action::Ask(name, _, commands, text) => {
                return self.send_on(name, hosts, commands)
                    && (1..commands.len()).all(|_| self.expect_on(name, "", limit_ms))
                    && self.expect_on(name, text, limit_ms);
            }
            Action::Close(name) => return self.operator.consoles.remove(name).is_some(),
        }
        true
    }

    fn send_on(&mut self, name: &str, hosts: &[u64], commands: &[String]) -> bool {
        let Some(machine) = hosts.first().and_then(|it| self.machines.get_mut(it)) else {
            return false;
        };
        let console = self.operator.consoles.entry(name.to_owned());
        console
            .or_insert_with(|| Console::open(machine))
            .send_more(commands);
        true
    }

    fn expect_on(&mut self, name: &str, text: &str, limit_ms: u64) -> bool {
        let Some(mut console) = self.operator.consoles.remove(name) else {
            return false;
        };
        let reply = self.next_reply(&mut console, limit_ms);
        self.operator.consoles.insert(name.to_owned(), console);
        self.is_wanted(&reply, text)
    }

    fn act_between(&mut self, from: u64, to: u64, action: LinkAction, lasts_ms: Option<u64>) {
        match action {
            LinkAction::Both(link) => {
                self.add_fault(from, Effect::Link(to, link), lasts_ms);
                self.add_fault(to, Effect::Link(from, link), lasts_ms);
            }
            LinkAction::Block => self.add_fault(from, Effect::Link(to, Link::CUT), lasts_ms),
            LinkAction::Reset => self.network.reset(from, to),
            LinkAction::HalfReset => self.network.reset_callee(from, to),
            LinkAction::RepeatOffer => self.repeat_offer(from, to),
            LinkAction::Mute(direction) => self.network.mute(from, to, direction),
            LinkAction::Slow(direction, ms) => {
                self.network.delay(from, to, direction, ms);
                self.add_fault(from, Effect::Slow(to, direction), lasts_ms);
            }
        }
    }

    fn repeat_offer(&self, from: u64, to: u64) {
        let offer = self.network.take_recorded().iter().rev().find_map(|bytes| {
            let mut words = Vec::new();
            read_command(bytes, &mut words).ok()?;
            (*words.get(2)? == b"OFFER").then(|| words[2..].iter().map(|it| it.to_vec()).collect())
        });
        self.network.record();
        if let Some(offer) = offer
            && let Some(shard) = self.oracle.ownership.shard_of(group_of(to))
            && let Some(core) = self.machines[&from].core()
        {
            core.call_shard(shard, offer);
        }
    }

    fn act_at(&mut self, host: u64, action: &NodeAction, lasts_ms: Option<u64>) {
        use NodeAction::*;
        let machine = self.machines.get_mut(&host).expect("a machine of this run");
        match *action {
            Kill | PowerCut | HardCut | Stop(_) | Wipe | Damage(_) | Restore(_) | Move
            | Relocate => {
                self.take_down(host, action);
                self.add_fault(host, Effect::Down, lasts_ms);
            }
            Tear(count) => {
                let network = self.network.clone();
                machine
                    .disk
                    .tear_at(count, move || network.part(host, Parting::Machine));
            }
            Start(ref flags) => {
                machine.flags.clone_from(flags);
                self.start(host);
            }
            Pause => self.add_fault(host, Effect::Pause, lasts_ms),
            Lag => self.add_fault(host, Effect::Lag, lasts_ms),
            NoDial => self.add_fault(host, Effect::NoDial, lasts_ms),
            SlowDisk(ms) => self.add_fault(host, Effect::SlowDisk(ms), lasts_ms),
            NoNames => self.add_fault(host, Effect::NoNames, lasts_ms),
            SlowHandshake(it) => self.add_fault(host, Effect::Handshake(it), lasts_ms),
            Starve(ms) => self.add_fault(host, Effect::Starved(ms), lasts_ms),
            StallDisk => self.add_fault(host, Effect::StalledDisk, lasts_ms),
            BootOld => self.boot_old_machine(host, lasts_ms),
            FillDisk => self.add_fault(host, Effect::FullDisk, lasts_ms),
            Campaign => self.raise_term(host),
            ClockRate(rate) => machine.rate_permille = rate,
            ClockOffset(ms) => machine.set_wall_offset(ms),
            FailSync => machine.disk.fail_next_log_sync(),
            Save(None) => machine.core().into_iter().for_each(Node::request_save),
            Save(Some(ref command)) => self.command_node(host, command),
            Keep(ref name) => self.keep(host, name),
            Twin => self.start_twin(host),
            Grow => self.grow(host),
            Configure(ref name, Some(ref value)) => {
                _ = machine.options.insert(name.clone(), value.clone());
            }
            Configure(ref name, None) => _ = machine.options.remove(name),
            Member(change) => self.order(change, host),
            Lead => _ = self.make_leader(host),
            Tell(ref commands) => self.tell(host, commands),
            Write(size) => self.tell(
                host,
                &[format!("SET {{c}}{FAR}-large {}", "-".repeat(size << 10))],
            ),
            LimitMemory(count, ref policy) => self.tell(
                host,
                &[format!(
                    "CONFIG SET maxmemory {count}mb maxmemory-policy {policy}"
                )],
            ),
        }
    }

    fn take_down(&mut self, host: u64, action: &NodeAction) {
        let random = Crash::Random(self.plan.seed ^ self.now_ms ^ host);
        match action {
            NodeAction::PowerCut => self.end_process(host, Parting::Machine, random),
            NodeAction::HardCut => self.end_process(host, Parting::Machine, Crash::LosesAll),
            NodeAction::Stop(Some(command)) if self.machines[&host].is_up() => {
                self.command_node(host, command);
            }
            NodeAction::Stop(None) if let Some(core) = self.machines[&host].core() => {
                core.shut_down();
            }
            NodeAction::Wipe => {
                self.replace_directory(host, &Image::default(), Directory::default());
            }
            NodeAction::Damage(damage) => self.damage(host, *damage),
            NodeAction::Restore(name) if let Some(kept) = self.hosts[&host].kept.get(name) => {
                self.restore(host, kept.clone());
            }
            NodeAction::Move => {
                self.kill(host);
                self.network.change_address(host);
            }
            NodeAction::Relocate => self.relocate(host),
            _ => self.kill(host),
        }
    }

    pub(super) fn make_leader(&mut self, host: u64) -> bool {
        self.wait(STEP_MS_MAX, |world| {
            // The reply to a transfer can come before the successor's command thread leads.
            let is_elected = world.is_in(NodeState::Elected, &world.machines[&host]);
            if !world.operator.is_busy() && !is_elected {
                world.order(Change::Transfer, host);
            }
            !world.operator.is_busy() && world.machines[&host].may_serve()
        })
    }

    fn raise_term(&self, host: u64) {
        let machine = &self.machines[&host];
        if let Some((core, raft)) = machine.core().zip(machine.raft()) {
            let _entered = core.enter();
            if !machine.leads()
                && !machine.is_paused()
                && raft.leader_silence().as_millis() >= PROMISE_OVER_MS
            {
                holdfast_raft::simulation::campaign(raft);
            }
        }
    }
}

//! Starts each machine's process, and starts it again after it has ended, as a service manager does. It
//! also keeps the `cluster` lists current, as the manual tells an operator to.

use std::collections::BTreeMap;

use holdfast::server::simulation::{Exit, create_identity};
use holdfast_wal::storage::Crash;

use super::World;
use super::directories::{Directory, Flags, Kept};
use super::faults::Effect;
use crate::chance::Chance;
use crate::disk::Image;
use crate::hosts::{COPIES_FROM, TWIN, group_of, host_of, is_copy, member_of};
use crate::machine::{Machine, News};
use crate::network::Parting;
use crate::oracle::Database;

/// The pause before a process that has failed is started again.
const RETRY_MS: u64 = 1000;

/// What the world knows of a machine.
#[derive(Debug, Default)]
pub(super) struct Host {
    /// When it is started next, unless a fault keeps it down. A spare has no such time.
    start_ms: Option<u64>,
    /// When its process has last started.
    pub(super) started_ms: u64,
    /// When its process has last ended.
    pub(super) ended_ms: Option<u64>,
    /// When it has last lost its power.
    pub(super) lost_power_ms: Option<u64>,
    /// Until when a full disk explains its failure.
    pub(super) lacks_space_until_ms: u64,
    /// Why it has last failed, or waits to be replaced.
    pub(super) last_words: String,
    /// The database of its process, once that has committed an entry.
    pub(super) database: Option<Database>,
    /// The applied index at which its data was last checked.
    pub(super) inspected_index: Option<u64>,
    /// The first entry that its process has seen committed since its start, or the leader's last snapshot.
    pub(super) learned_from: Option<u64>,
    /// Whether its process has synced a purge of its log.
    pub(super) has_purged: bool,
    pub(super) directory: Directory,
    pub(super) flags: Flags,
    /// The copies of its directory, by name.
    pub(super) kept: BTreeMap<String, Kept>,
    pub(super) tears_count: u64,
}

impl Host {
    pub(super) const fn is_in_use(&self) -> bool {
        self.start_ms.is_some()
    }

    /// Its process is not started again.
    pub(super) const fn retire(&mut self) {
        self.start_ms = None;
    }
}

impl World<'_> {
    pub(super) fn host(&mut self, host: u64) -> &mut Host {
        self.hosts.get_mut(&host).expect("a machine of this run")
    }

    pub(super) fn add_machine(&mut self, host: u64) {
        let chance = Chance::named(self.plan.seed, &format!("n{host}"));
        let new = || Machine::new(host, self.network.clone(), self.plan.hardware, chance);
        self.machines.entry(host).or_insert_with(new);
        self.hosts.entry(host).or_default();
    }

    /// Gives the machines their options, and has the founders start in the first tick.
    pub(super) fn boot(&mut self) {
        self.plan.options.iter().for_each(|it| self.carry_out(it));
        for group in self.groups() {
            let founders = Vec::from_iter((1..=self.plan.nodes_count).map(|id| host_of(group, id)));
            for &host in &founders {
                self.host(host).start_ms = Some(0);
                self.repairs.note_founder(&self.machines[&host]);
                if founders.len() > 1 {
                    self.machine(host).list = self.list_of(&founders);
                } else if self.plan.level < holdfast_raft::FORMAT_LEVEL_MAX {
                    let disk = &self.machines[&host].disk;
                    disk.select();
                    create_identity(&disk.path(), self.plan.level).expect("the directory is empty");
                }
            }
        }
    }

    pub(super) fn start_due(&mut self) {
        let is_due = |it: &&Machine| {
            it.is_off()
                && !it.trouble.is_kept_down
                && self.hosts[&it.id]
                    .start_ms
                    .is_some_and(|ms| ms <= self.now_ms)
                || self.needs_new_list(it)
                || self.has_nobody_to_ask(it)
        };
        for host in Vec::from_iter(self.machines.values().filter(is_due).map(|it| it.id)) {
            self.start(host);
        }
    }

    /// Whether moves have left another member's list without any address of this one's. It
    /// refuses that member, so "Change an address" in the manual says to update its list.
    fn needs_new_list(&self, machine: &Machine) -> bool {
        let may_refuse = machine.is_up() && !machine.is_paused();
        if !may_refuse || machine.list.is_empty() || is_copy(machine.id) || !self.is_member(machine)
        {
            return false;
        }
        let is_stranger = |other: &Machine| {
            !other.list.is_empty() && !other.list.iter().any(|it| machine.list.contains(it))
        };
        self.sound_members(group_of(machine.id)).any(is_stranger)
    }

    /// Whether all other members have left the addresses that a node lists, while it waits for its repair.
    /// It accepts no peer, so it cannot learn the new ones.
    fn has_nobody_to_ask(&self, machine: &Machine) -> bool {
        let is_waiting = !machine.is_off() && !machine.is_up() && !machine.is_paused();
        if !is_waiting || machine.list.is_empty() || is_copy(machine.id) {
            return false;
        }
        let is_other = |it: &&Machine| it.node_id != machine.node_id && self.is_member(it);
        let others = self.machines_of(group_of(machine.id)).filter(is_other);
        let entries = self.list_of(&Vec::from_iter(others.map(|it| it.id)));
        !entries.is_empty() && !entries.iter().any(|it| machine.list.contains(it))
    }

    /// Starts a node now. One that runs is killed first.
    pub(super) fn start(&mut self, host: u64) {
        self.kill(host);
        self.end_faults(|it, _| it.host == host && it.effect == Effect::Down);
        let is_single = self.hosts[&host].is_in_use() && self.machines[&host].list.is_empty();
        if !is_single && !is_copy(host) {
            self.update_list(host);
        }
        if self.is_lone_twin(host) {
            return self.host(host).retire();
        }
        let now_ms = self.now_ms;
        self.host(host).start_ms = Some(now_ms);
        self.host(host).started_ms = now_ms;
        self.note(format_args!("n{host} starts"));
        self.note_flags(host);
        let news = self.machine(host).start(now_ms);
        self.note_start(host);
        self.take_news(host, news);
    }

    /// The twin of a sole member lists only itself. It would found a deployment of its own, as any first node does.
    fn is_lone_twin(&self, host: u64) -> bool {
        member_of(host) == TWIN
            && self.machines[&host].list.len() == 1
            && self.hosts[&host].directory.database.is_none()
    }

    /// Lists the node itself and the members, or the founders if there is no member yet.
    pub(super) fn update_list(&mut self, host: u64) {
        let (group, id) = (group_of(host), self.machines[&host].node_id);
        let is_listed = |it: &&Machine| match self.oracle.log_of(group) {
            Some(_) => self.has_members_id(it) || self.repairs.is_under_way(it),
            None => member_of(it.id) <= self.plan.nodes_count,
        };
        let mut listed = Vec::from_iter(self.machines_of(group).filter(is_listed));
        // Of two machines with one id, the later one counts.
        listed.sort_by_key(|it| (self.is_member(it), member_of(it.id) != TWIN));
        let by_id = BTreeMap::from_iter(
            listed
                .iter()
                .map(|it| (it.node_id, it.id))
                .chain([(id, host)]),
        );
        self.machine(host).list = self.list_of(&Vec::from_iter(by_id.into_values()));
    }

    /// The client port is never used, so it may equal the peer port.
    fn list_of(&self, hosts: &[u64]) -> Vec<String> {
        let entry = |host: &u64| {
            format!(
                "{}={}:1",
                self.machines[host].node_id,
                self.network.address_of(*host)
            )
        };
        hosts.iter().map(entry).collect()
    }

    /// Starts an empty node with the id of another.
    pub(super) fn start_twin(&mut self, original: u64) {
        let twin = host_of(group_of(original), TWIN);
        self.imitate(original, twin, &Image::default());
        self.start(twin);
    }

    /// Starts copies of running nodes, with a list that has only the copies' addresses.
    pub(super) fn start_copies(&mut self, originals: &[u64]) {
        for &original in originals.iter().filter(|it| !is_copy(**it)) {
            let (machine, copy) = (&self.machines[&original], original + COPIES_FROM);
            let of_copy = |id: &u64| {
                format!(
                    "{id}={}:1",
                    self.network.address_of(host_of(group_of(copy), *id))
                )
            };
            let Some(mut ids) = machine.raft().map(|it| it.membership().nodes) else {
                continue;
            };
            ids.entry(machine.node_id).or_default();
            let list = ids
                .keys()
                .filter(|_| !machine.list.is_empty())
                .map(of_copy)
                .collect();
            self.imitate(original, copy, &machine.disk.image(Crash::KeepsAll));
            self.machine(copy).list = list;
            self.start(copy);
        }
    }

    pub(super) fn imitate(&mut self, original: u64, host: u64, image: &Image) {
        self.add_machine(host);
        self.replace_directory(host, image, Directory::default());
        self.machine(host).node_id = self.machines[&original].node_id;
        self.machine(host).options = self.machines[&original].options.clone();
    }

    pub(super) fn take_news(&mut self, host: u64, news: News) {
        let parting = match news {
            News::Nothing => return,
            News::Started { forgotten } => return self.judge_start(host, forgotten),
            News::AwaitsRepair(why) => return self.fail(host, &why),
            News::Exited(Exit::Failed(why)) => {
                self.fail(host, &why);
                self.host(host).start_ms = Some(self.now_ms + RETRY_MS);
                Parting::Exit
            }
            News::Exited(_) => Parting::Exit,
            // The data of a failed sync is gone.
            News::LogFailed => Parting::Process,
            News::Torn => {
                self.host(host).tears_count += 1;
                Parting::Machine
            }
        };
        self.bury(host, parting, Crash::KeepsAll);
    }

    fn fail(&mut self, host: u64, why: &str) {
        let why = why.replace(&*self.machines[&host].disk.path().to_string_lossy(), "DIR");
        // The reason can have checksums, which differ from run to run.
        tracing::error!(host, why, "the node cannot go on");
        self.note(format_args!("n{host} cannot go on"));
        self.judge_failure(host, &why);
        self.host(host).last_words = why;
    }

    pub(super) fn kill(&mut self, host: u64) {
        self.end_process(host, Parting::Process, Crash::KeepsAll);
    }

    pub(super) fn end_process(&mut self, host: u64, parting: Parting, crash: Crash) {
        if !self.machines[&host].is_off() {
            self.bury(host, parting, crash);
        }
    }

    fn bury(&mut self, host: u64, parting: Parting, crash: Crash) {
        self.note(format_args!("n{host} ends: {parting:?}"));
        self.machine(host).end(parting, crash);
        self.end_faults(|it, _| {
            it.host == host
                && matches!(
                    it.effect,
                    Effect::Pause | Effect::Lag | Effect::SlowDisk(_) | Effect::StalledDisk
                )
        });
        self.oracle.restarted(host);
        self.workloads.all().for_each(|it| it.disconnect(host));
        let ended_ms = Some(self.now_ms);
        let state = self.host(host);
        (state.ended_ms, state.database, state.inspected_index) = (ended_ms, None, None);
        (state.learned_from, state.has_purged) = (None, false);
        if parting == Parting::Machine {
            state.lost_power_ms = ended_ms;
        }
    }
}

//! Staged faults that hit a slot move, while clients use the slots. It is a violation if the move
//! does not reach the step at which a fault is due, or does not end afterwards.

use holdfast_engine::hashing::hash_slot;
use holdfast_resp::read_command;

use super::shards::ORDER_MS;
use super::*;

pub(super) const GROUPS_COUNT: usize = 2;

/// The slots from the first of these hash tags to the second move.
const MOVED: [&[u8]; 2] = [b"{c}", b"{a}"];
/// Syncs that make every uncommitted step last for several ticks.
const SYNC_MS: (u64, u64) = (6, 12);
/// Syncs slow enough for the target to ask the source repeatedly, but shorter than the lease.
const SLOW_SYNC_MS: (u64, u64) = (300, 300);
/// The pauses of clients until the fault, and from then on.
const BUSY_PAUSE_MS: (u64, u64) = (2, 30);
const SLOW_PAUSE_MS: (u64, u64) = (100, 600);
/// A write during the copy, large enough that the source sends it before it freezes the slots.
const BACKLOG_BYTES: usize = 40 << 10;
/// How long clients write before a move.
const WARM_UP_MS: u64 = 100;
/// Longer than an election, and than a frozen range waits.
const ELECTION_MS: u64 = 2000;
/// Longer than a link takes to give up on all nodes of a shard.
const OUTAGE_MS: u64 = 5500;

/// The fault that is injected into a slot move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hazard {
    /// The source's leader dies, in one move for each step.
    SourceDies,
    /// The target's leader dies, in one move for each step.
    TargetDies,
    /// No fault, only concurrent writes to the slots.
    WritesDuringMove,
    /// The offer arrives again after the target has taken the slots.
    OfferRepeated,
    /// The target's leader receives the keys and cannot commit them.
    TargetLosesQuorum,
    /// The source's leader executes GIVE and cannot commit it.
    SourceLosesQuorum,
    /// The target asks for the outcome while GIVE is on its way to a quorum.
    GiveCommitsLate,
    /// The shards lose contact for a long time, just as GIVE commits.
    ShardsCutOff,
}

/// A moment in a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The source's leader is at this stage.
    Source(&'static str),
    /// The target's leader is at this stage.
    Target(&'static str),
    /// TAKE is committed, and DONE is not.
    Taken,
}

/// Every step, in the order of a move.
const STEPS: &[Step] = &[
    Step::Source("offer"),
    Step::Target("expect"),
    Step::Source("copy"),
    Step::Target("receive"),
    Step::Source("catch-up"),
    Step::Source("check"),
    Step::Source("give"),
    Step::Source("finish"),
    Step::Target("take"),
    Step::Taken,
];

/// The hosts that lead the two shards when a move begins.
#[derive(Clone, Copy, Debug)]
struct Leaders {
    source: u64,
    target: u64,
}

impl World {
    /// With an even `late_ms` processes are killed, and with an odd one machines lose power.
    pub(super) fn stage_moves(&mut self, hazard: Hazard, late_ms: u64) {
        self.deploy(GROUPS_COUNT - 1, " NOREBALANCE");
        let steps = match hazard {
            Hazard::SourceDies | Hazard::TargetDies => STEPS,
            Hazard::TargetLosesQuorum => &[Step::Source("copy")],
            Hazard::WritesDuringMove | Hazard::OfferRepeated => &[Step::Taken],
            Hazard::GiveCommitsLate => &[Step::Source("check")],
            Hazard::SourceLosesQuorum | Hazard::ShardsCutOff => &[Step::Source("give")],
        };
        for (step, number) in steps.iter().zip(late_ms..) {
            let Some(leaders) = self.begin_move() else {
                return;
            };
            if *step == Step::Source("catch-up") {
                self.reach(Step::Source("copy"), leaders);
                self.write_backlog(leaders.source, number);
            }
            self.reach(*step, leaders);
            self.set_pace(SLOW_PAUSE_MS);
            self.strike(hazard, leaders, number);
            self.end_move(leaders);
        }
    }

    /// Orders a move of the slots to the shard that does not own them.
    fn begin_move(&mut self) -> Option<Leaders> {
        self.set_sync(self.nodes(), SYNC_MS);
        self.set_pace(BUSY_PAUSE_MS);
        self.pass_busy(WARM_UP_MS);
        self.wait_for("leaders", ORDER_MS, |world| world.leaders().is_some());
        let leaders = self.leaders().filter(|_| self.is_well())?;
        let ownership = &self.observer.oracle.ownership;
        let shard = ownership.shard_of(group_of(leaders.target))?;
        let [first, last] = MOVED.map(hash_slot);
        self.network.record();
        self.begin_plan(
            leaders.source,
            &format!("SHARD MOVE {first} {last} {shard}"),
        );
        Some(leaders)
    }

    fn owner(&self) -> Option<Group> {
        self.observer.oracle.ownership.owner_of(hash_slot(MOVED[0]))
    }

    fn leaders(&self) -> Option<Leaders> {
        let source = self.owner()?;
        Some(Leaders {
            source: self.leader_of(source)?,
            target: self.leader_of(1 - source)?,
        })
    }

    fn reach(&mut self, step: Step, leaders: Leaders) {
        self.wait_for(&format!("step {step:?}"), ORDER_MS, |world| {
            world.send(|_| true);
            world.is_at(step, leaders)
        });
        self.note(format_args!("the move is at {step:?}"));
    }

    fn write_backlog(&mut self, source: u64, number: u64) {
        let keys = vec![[MOVED[0], b"register0"].concat()];
        let mut value = format!("backlog.{number}").into_bytes();
        value.resize(BACKLOG_BYTES, b'-');
        self.tell(0, source, vec![Request::Plain(Act::Write { keys, value })]);
    }

    fn is_at(&self, step: Step, leaders: Leaders) -> bool {
        let stage = |node| self.machines[&node].core().and_then(Node::move_stage);
        match step {
            Step::Source(name) => stage(leaders.source) == Some(name),
            Step::Target(name) => stage(leaders.target) == Some(name),
            Step::Taken => {
                let is_open = self.observer.oracle.ownership.is_moving();
                is_open && self.owner() == Some(group_of(leaders.target))
            }
        }
    }

    fn strike(&mut self, hazard: Hazard, Leaders { source, target }: Leaders, number: u64) {
        match hazard {
            Hazard::SourceDies => self.kill(source, number),
            Hazard::TargetDies => self.kill(target, number),
            Hazard::WritesDuringMove => {}
            Hazard::OfferRepeated => self.repeat_offer(source, target),
            Hazard::TargetLosesQuorum => self.outvote(target),
            Hazard::SourceLosesQuorum => self.outvote(source),
            Hazard::GiveCommitsLate => {
                let hosts = self.observer.member_hosts(group_of(source));
                self.set_sync(hosts.clone(), SLOW_SYNC_MS);
                self.pass_busy(4 * SLOW_SYNC_MS.1);
                self.set_sync(hosts, SYNC_MS);
            }
            Hazard::ShardsCutOff => {
                let [one, other] = [0, 1].map(|group| self.observer.member_hosts(group));
                let (kind, sides) = (Kind::Partition, [&one[..], &other]);
                let links = faults::links_between(kind, &[], sides, &mut self.chance);
                self.add(kind, u64::MAX, None, links);
                self.pass_busy(OUTAGE_MS);
                self.heal();
            }
        }
    }

    /// The node stays down until the move has ended.
    fn kill(&mut self, node: u64, number: u64) {
        let (kind, parting) = match number % 2 {
            0 => (Kind::Kill, Parting::Process),
            _ => (Kind::PowerLoss, Parting::Machine),
        };
        self.stop(node, parting);
        self.add(kind, u64::MAX, Some(node), Vec::new());
    }

    /// Isolates a leader from its own group for long enough that another is elected. It can still
    /// reach the other shard.
    fn outvote(&mut self, leader: u64) {
        self.isolate(leader);
        // Also drop the messages in flight to its followers.
        for follower in self.observer.member_hosts(group_of(leader)) {
            self.network.reset(leader, follower);
        }
        self.pass_busy(ELECTION_MS);
        self.heal();
    }

    fn repeat_offer(&mut self, source: u64, target: u64) {
        let recorded = self.network.take_recorded();
        let offer = recorded.iter().rev().find_map(|bytes| {
            let mut words = Vec::new();
            read_command(bytes, &mut words).ok()?;
            let arguments = words
                .get(2..)
                .filter(|it| it.first() == Some(&&b"OFFER"[..]))?;
            Some(arguments.iter().map(|word| word.to_vec()).collect())
        });
        let shard = self.observer.oracle.ownership.shard_of(group_of(target));
        match (offer, shard, self.machines[&source].core()) {
            (Some(offer), Some(shard), Some(core)) => core.call_shard(shard, offer),
            _ => self
                .observer
                .oracle
                .violated("no offer was seen".to_owned()),
        }
        self.pass_busy(WARM_UP_MS);
    }

    /// The plan must bring the slots to the target, however often it has to begin again.
    fn end_move(&mut self, leaders: Leaders) {
        self.wait_for("end of the move", CALM_MS, |world| {
            world.send(|_| true);
            world.owner() == Some(group_of(leaders.target))
                && !world.observer.oracle.ownership.is_moving()
        });
        self.heal();
        self.wait_for("end of the plan", CALM_MS, Self::settle_shards);
    }

    fn set_sync(&mut self, nodes: Vec<u64>, sync_ms: (u64, u64)) {
        for node in nodes {
            if let Some(machine) = self.machines.get_mut(&node) {
                machine.sync_ms = sync_ms;
            }
        }
    }
}

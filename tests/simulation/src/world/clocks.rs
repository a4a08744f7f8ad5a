//! Steps of the wall clocks, at random and staged, while locks are held.

use super::*;
use crate::clients::{Console, Reply};
use crate::locks::{self, Locks, TRYING_MS, TTL_MS};

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
/// The offsets from the true time that a random step chooses from.
const OFFSETS_MS: [i64; 8] = [
    0,
    0,
    -8 * HOUR_MS,
    -15 * MINUTE_MS,
    -7000,
    7000,
    15 * MINUTE_MS,
    8 * HOUR_MS,
];
/// The time between two locks of a random run.
const LOCK_PERIOD_MS: u64 = 1700;
/// A node that hears its leader has saved its clock's distance after this.
const SAVING_MS: u64 = 1300;
/// The limit for an election or a reply.
const STEP_MS_MAX: u64 = 6000;

/// The state of the wall clocks' faults. It has its own random choices, so runs without them stay as they are.
#[derive(Debug)]
pub(super) struct Clocks {
    pub(super) locks: Locks,
    next_lock_ms: u64,
    next_step_ms: u64,
    unsure: Option<Unsure>,
    gaps_count: u64,
    chance: Chance,
}

/// A node that may not have saved the step of its clock. No other clock steps meanwhile: nobody
/// could tell the steps of a majority from downtime.
#[derive(Clone, Copy, Debug)]
struct Unsure {
    node: u64,
    /// It has heard a leader since its start once it applies a later entry.
    index: Option<u64>,
    until_ms: u64,
}

impl Clocks {
    pub(super) fn new(mut chance: Chance) -> Self {
        Self {
            locks: Locks::new(chance.fork()),
            next_lock_ms: 0,
            next_step_ms: 3000,
            unsure: None,
            gaps_count: 0,
            chance,
        }
    }

    pub(super) const fn moment(&self, ms: u64) -> locks::Moment {
        let gaps_count = self.gaps_count;
        locks::Moment { ms, gaps_count }
    }
}

impl World {
    /// One tick of a random run: steps a clock, also that of a node that is down, and uses the locks.
    pub(super) fn disturb_clocks(&mut self) {
        let (now_ms, members) = (self.now_ms, self.observer.member_hosts(0));
        // With one node down, the others may be the ones that do not know the time.
        self.clocks.gaps_count += u64::from(self.up().len() < self.machines.len());
        self.watch_unsure();
        if now_ms >= self.clocks.next_step_ms
            && self.clocks.unsure.is_none()
            && let Some(node) = self.clocks.chance.one_of(&members)
        {
            let offset_ms = self.clocks.chance.one_of(&OFFSETS_MS).unwrap_or(0);
            self.set_wall_clock(node, offset_ms);
            self.clocks.next_step_ms = now_ms + self.clocks.chance.between(1, 3000);
            let (index, until_ms) = (self.observer.oracle.last_index(0), now_ms + SAVING_MS);
            self.clocks.unsure = Some(Unsure {
                node,
                index,
                until_ms,
            });
        }
        if now_ms >= self.clocks.next_lock_ms
            && let Some(node) = self.leader_of(0)
        {
            self.clocks.next_lock_ms = now_ms + LOCK_PERIOD_MS;
            self.begin_lock(node);
        }
        self.retry_lock();
    }

    fn watch_unsure(&mut self) {
        let Some(unsure) = &mut self.clocks.unsure else {
            return;
        };
        let machine = &self.machines[&unsure.node];
        if !machine.is_up() || machine.paused_until_ms > 0 {
            unsure.index = self.observer.oracle.last_index(0);
        }
        if machine.applied_index() <= unsure.index {
            unsure.until_ms = self.now_ms + SAVING_MS;
        } else if self.now_ms >= unsure.until_ms {
            self.clocks.unsure = None;
        }
    }

    fn set_wall_clock(&mut self, node: u64, offset_ms: i64) {
        self.note(format_args!(
            "the wall clock of n{node} is off by {offset_ms} ms"
        ));
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.set_wall_offset(offset_ms);
        }
    }

    fn set_wall_clocks(&mut self, offset_ms: i64) {
        for node in self.nodes() {
            self.set_wall_clock(node, offset_ms);
        }
    }

    fn begin_lock(&mut self, node: u64) {
        let now = self.clocks.moment(self.now_ms);
        if let Some(machine) = self.machines.get_mut(&node) {
            self.clocks.locks.begin(now, machine);
        }
    }

    fn retry_lock(&mut self) {
        let (now, members) = (
            self.clocks.moment(self.now_ms),
            self.observer.member_hosts(0),
        );
        self.clocks.locks.retry(now, &members, &mut self.machines);
    }

    /// All clocks are corrected forward. New locks then meet a restarted follower that takes over,
    /// and a restart of all nodes.
    pub(super) fn clocks_corrected(&mut self, leader: u64, late_ms: u64) {
        self.set_wall_clocks(15 * MINUTE_MS);
        self.pass(SAVING_MS + late_ms);
        let follower = leader % FOUNDERS_COUNT + 1;
        self.with_locks(|world| {
            world.stop(follower, Parting::Process);
            world.restart(follower);
            world.pass(SAVING_MS);
            world.transfer_to(follower);
        });
        self.with_locks(|world| world.restart_all(|_| {}));
    }

    /// One node's clock is far off: first the leader's, which dies together with the others and stays
    /// down, and then, by a step while it was down, that of the next leader.
    pub(super) fn one_clock_wrong(&mut self, leader: u64, late_ms: u64) {
        let sign = if late_ms % 500 < 250 { -1 } else { 1 };
        self.set_wall_clock(leader, sign * 8 * HOUR_MS);
        self.pass(SAVING_MS);
        self.expect_deadlines_by_time();
        self.with_locks(|world| {
            world
                .up()
                .into_iter()
                .for_each(|node| world.stop(node, Parting::Machine));
            world
                .nodes()
                .into_iter()
                .filter(|it| *it != leader)
                .for_each(|node| world.restart(node));
        });
        self.set_wall_clock(leader, -sign * 8 * HOUR_MS);
        self.with_locks(|world| {
            world.restart(leader);
            world.pass(SAVING_MS);
            world.transfer_to(leader);
        });
        self.expect_deadlines_by_time();
    }

    /// All nodes start once with their clocks ahead. The log's time stays there after the correction.
    pub(super) fn started_ahead(&mut self, late_ms: u64) {
        for offset_ms in [8 * HOUR_MS, 0] {
            self.restart_all(|world| world.set_wall_clocks(offset_ms));
            self.pass(SAVING_MS + late_ms);
            self.expect_deadlines_by_time();
        }
        self.with_locks(|world| world.restart_all(|_| {}));
    }

    /// The leader's clock is wrong, and clients compute expiry times from a right one.
    pub(super) fn leader_outvoted(&mut self, leader: u64, late_ms: u64) {
        let wrong_ms = if late_ms % 500 < 250 {
            -HOUR_MS
        } else {
            HOUR_MS
        };
        let (next, third) = (
            leader % FOUNDERS_COUNT + 1,
            (leader + 1) % FOUNDERS_COUNT + 1,
        );
        self.set_wall_clock(leader, wrong_ms);
        self.expect_wall_time(0);
        // The correction must not count as a step.
        self.set_wall_clock(leader, 0);
        self.expect_wall_time(0);
        self.set_wall_clock(next, wrong_ms);
        self.pass(SAVING_MS);
        self.transfer_to(next);
        self.expect_wall_time(0);
        self.stop(third, Parting::Machine);
        self.pass(SAVING_MS);
        self.expect_wall_time(0);
        self.restart_all(|_| {});
        self.pass(SAVING_MS);
        self.transfer_to(next);
        self.expect_wall_time(0);
        // The leader's readings of the other clocks are from before this step.
        self.set_wall_clocks(15 * MINUTE_MS);
        self.pass(SAVING_MS);
        self.expect_wall_time(15 * MINUTE_MS);
    }

    /// At each node, TIME and an expiry time mean the world's time plus this offset.
    fn expect_wall_time(&mut self, offset_ms: i64) {
        let (ttl_ms, key) = (
            TTL_MS.cast_signed(),
            format!("{}-absolute", crate::sessions::PREFIX),
        );
        for node in self.up().into_iter().filter(|it| *it <= FOUNDERS_COUNT) {
            let now_ms = crate::machine::EPOCH_MS + self.now_ms.cast_signed() + offset_ms;
            let seconds = self.seconds_at(node);
            self.reply_of(node, &format!("SET {key} alive PXAT {}", now_ms + ttl_ms));
            let left = self.reply_of(node, &format!("PTTL {key}"));
            if seconds.abs_diff(now_ms / 1000) > 1
                || !matches!(left, Reply::Number(ms) if ms.abs_diff(ttl_ms) < 1000)
            {
                self.observer.oracle.violated(format!(
                    "at {now_ms} by the clock of most nodes, n{node} has TIME {seconds} and PTTL {left:?}"
                ));
            }
        }
    }

    /// The seconds of TIME.
    fn seconds_at(&mut self, node: u64) -> i64 {
        let time = self.reply_of(node, "TIME").to_string();
        let mut numbers = time
            .trim_start_matches('[')
            .split(|it: char| !it.is_ascii_digit());
        numbers.next().and_then(|it| it.parse().ok()).unwrap_or(0)
    }

    /// Takes a lock and a ONCE record, runs `fault`, and tries them until they must have expired.
    fn with_locks(&mut self, fault: impl FnOnce(&mut Self)) {
        let expiries_count = self.clocks.locks.expiries_count();
        let (leader, until_ms) = (self.await_leader(), self.now_ms + TRYING_MS);
        self.begin_lock(leader);
        self.begin_lock(leader);
        self.pass(100);
        fault(self);
        while self.now_ms < until_ms && self.is_well() {
            self.retry_lock();
            self.tick();
        }
        let mut wrong = self.clocks.locks.audit();
        if self.clocks.locks.expiries_count() != expiries_count + 2 {
            wrong.push("a lock was not seen to expire".to_owned());
        }
        wrong
            .into_iter()
            .for_each(|what| self.observer.oracle.violated(what));
    }

    fn restart_all(&mut self, meanwhile: impl FnOnce(&mut Self)) {
        for node in self.up() {
            self.stop(node, Parting::Machine);
        }
        meanwhile(self);
        self.pass(1000);
        for node in self.nodes() {
            self.restart(node);
        }
        self.await_leader();
    }

    fn await_leader(&mut self) -> u64 {
        self.wait_for("leader", STEP_MS_MAX, |world| world.leader_of(0).is_some());
        self.leader_of(0).unwrap_or(1)
    }

    fn transfer_to(&mut self, to: u64) {
        let leader = self.await_leader();
        if let Some(core) = self.machines[&leader].core().filter(|_| leader != to) {
            core.request_transfer(to);
        }
        self.wait_for("transfer", STEP_MS_MAX, |world| world.may_serve(to));
    }

    /// At each node, an expiry time that is computed from TIME gives that TTL, and reads back.
    fn expect_deadlines_by_time(&mut self) {
        let (ttl_ms, key) = (
            TTL_MS.cast_signed(),
            format!("{}-absolute", crate::sessions::PREFIX),
        );
        for node in 1..=FOUNDERS_COUNT {
            let time = self.seconds_at(node);
            let at = time + ttl_ms / 1000;
            self.reply_of(node, &format!("SET {key} alive EXAT {at}"));
            let found =
                ["PTTL", "EXPIRETIME"].map(|name| self.reply_of(node, &format!("{name} {key}")));
            let lengths = ttl_ms - 1200..=ttl_ms + 200;
            if !matches!(found, [Reply::Number(ms), Reply::Number(read)] if lengths.contains(&ms) && read == at)
            {
                let what = format!("EXAT {at} after TIME {time} at n{node} gives {found:?}");
                self.observer.oracle.violated(what);
            }
        }
    }

    fn reply_of(&mut self, node: u64, command: &str) -> Reply {
        let machine = self.machines.get_mut(&node).expect("a founder");
        let mut console = Console::send(machine, command, self.now_ms + STEP_MS_MAX);
        loop {
            self.tick();
            if let Some(reply) = console.receive(self.now_ms).expect("a valid reply") {
                return reply;
            }
        }
    }
}

//! The login workload: an administrator keeps changing one user, whose clients log in at every
//! node with its newest passwords and then write.
//!
//! A login, and each command after it, must agree with a state of the user that is at least as new
//! as the last change acknowledged before it was sent. A node without a quorum may answer by an
//! older state, but never with a write. So may a stalled node that was started with `user` lines.

use std::collections::BTreeMap;

use super::{Scene, Workload};
use crate::chance::Chance;
use crate::clients::{Console, PATIENCE_MS, Reply};
use crate::hosts::group_of;
use crate::machine::{Machine, Machines};
use crate::plan::{LEADER_WAIT, Plan};
use crate::rules::{Rule, Violation};
use crate::trace::Trace;

/// What the keys start with.
const PREFIX: &str = "login";
/// What precedes the number of a change in the user's rules.
const NUMBER_MARK: &str = "~change";
/// How many logins meet one state of the user, on average.
const VISITS_PER_CHANGE: u64 = 5;
/// How long a client that does not pipeline stays idle between its login and its write.
const IDLE_MS_MAX: u64 = 1200;
/// A leader that is heard has at least this long to answer, even if the node finds no quorum.
const ANSWER_WAIT_MS_MIN: u64 = 100;
/// A node that is behind counts as stalled after this long without progress, on the fastest clock.
const STALL_MS_MIN: u64 = 1650;

/// The user after a change.
#[derive(Clone, Copy, Debug, Default)]
struct State {
    password: usize,
    is_enabled: bool,
    may_write: bool,
}

/// The user's states in the committed log: the number of a change, or `None` while it is deleted.
#[derive(Debug)]
pub(crate) struct UserHistory(Vec<Option<usize>>);

/// A change that waits for its last reply.
#[derive(Debug)]
struct Change {
    node: u64,
    console: Console,
    replies_count: usize,
    deletes: bool,
}

/// One connection of the user.
#[derive(Debug)]
struct Visit {
    node: u64,
    console: Console,
    password: usize,
    /// The oldest state that the login may see.
    login_floor: usize,
    /// The same for the write, once that is sent.
    write_floor: Option<usize>,
    write_ms: u64,
    is_logged_in: bool,
    /// When the command that is awaited was sent, or its predecessor answered.
    waits_since_ms: u64,
    has_lacked_quorum: bool,
}

/// The changes and logins of a run.
#[derive(Debug)]
pub(crate) struct Logins {
    /// By the number of the change.
    states: Vec<State>,
    change: Option<Change>,
    /// The position in the history of the newest acknowledged state.
    floor: usize,
    visits: Vec<Visit>,
    /// Each node's applied index, and since when it has had it.
    applied: BTreeMap<u64, (Option<u64>, u64)>,
    next_change_ms: u64,
    next_visit_ms: u64,
    /// The longest pause between two changes.
    pause_ms: u64,
    /// `holdfast-leader-wait-ms` on the fastest clock. After it, a node stops waiting for a leader.
    leader_wait_ms_min: u64,
    writes_count: usize,
    chance: Chance,
}

impl Default for UserHistory {
    fn default() -> Self {
        Self(vec![None])
    }
}

impl UserHistory {
    /// Follows a committed ACL effect.
    pub(crate) fn apply(&mut self, words: &[&[u8]]) {
        let number = |word: &&[u8]| {
            str::from_utf8(word)
                .ok()?
                .strip_prefix(NUMBER_MARK)?
                .parse()
                .ok()
        };
        if words.get(2) == Some(&&b"clerk"[..]) {
            self.0.push(words.iter().find_map(number));
        }
    }
}

impl Workload for Logins {
    fn send(&mut self, scene: Scene<'_>, machines: &mut Machines) {
        let now_ms = scene.now_ms;
        let changes = self.change.is_none() && now_ms >= self.next_change_ms;
        // A user belongs to one shard.
        let node =
            (changes || now_ms >= self.next_visit_ms).then(|| scene.member_of(0, &mut self.chance));
        let Some(machine) = node.flatten().and_then(|it| machines.get_mut(&it)) else {
            return;
        };
        let pause_ms = self.chance.between(self.pause_ms / 10, self.pause_ms);
        if changes {
            self.next_change_ms = now_ms + pause_ms;
            self.change = Some(self.begin_change(now_ms, machine));
        } else {
            self.next_visit_ms = now_ms + pause_ms / VISITS_PER_CHANGE;
            let visit = self.begin_visit(now_ms, machine);
            self.visits.push(visit);
        }
    }

    fn receive(
        &mut self,
        scene: Scene<'_>,
        machines: &Machines,
        _: &mut Trace,
    ) -> Result<(), Violation> {
        let (now_ms, history) = (scene.now_ms, &scene.oracle.user_history);
        self.note_progress(now_ms, machines);
        for mut visit in std::mem::take(&mut self.visits) {
            let waited_ms = now_ms - visit.waits_since_ms;
            visit.has_lacked_quorum |= may_judge_alone(&machines[&visit.node], waited_ms);
            // Beside a stalled disk, a node can lose its quorum and find it again within one tick.
            visit.has_lacked_quorum |= machines.values().any(|it| it.trouble.is_disk_stalled);
            // The leader cannot compare users that the log may lack, so such a node can only try to catch up.
            visit.has_lacked_quorum |=
                machines[&visit.node].was_given("user") && self.is_stalled(now_ms, visit.node);
            visit.write_if_due(now_ms, self.floor);
            let goes_on = match visit.console.receive(now_ms)? {
                None => true,
                Some(reply) if reply.failure().is_some() => false,
                Some(reply) => self
                    .judge(now_ms, &mut visit, &reply, history)
                    .map_err(|it| Rule::Logins.broken(it))?,
            };
            self.visits.extend(goes_on.then_some(visit));
        }
        Rule::Logins.forbid(
            self.receive_change(now_ms, history)
                .inspect_err(|_| self.change = None)
                .err(),
        )
    }

    fn disconnect(&mut self, node: u64) {
        self.visits.retain(|it| it.node != node);
        self.change.take_if(|it| it.node == node);
    }

    fn forget_past(&mut self) {
        (self.visits, self.change, self.floor) = Default::default();
    }

    fn results_count(&self) -> usize {
        self.writes_count
    }
}

impl Logins {
    pub(crate) fn new(plan: &Plan, pause_ms: u64, chance: Chance) -> Self {
        let (option, default_ms) = LEADER_WAIT;
        let wait_ms = plan.numbers_after(option).fold(default_ms, u64::min);
        Self {
            leader_wait_ms_min: wait_ms * 5 / 6,
            states: Vec::new(),
            change: None,
            floor: 0,
            visits: Vec::new(),
            applied: BTreeMap::new(),
            next_change_ms: 0,
            next_visit_ms: 0,
            pause_ms,
            writes_count: 0,
            chance,
        }
    }

    fn note_progress(&mut self, now_ms: u64, machines: &Machines) {
        for machine in machines.values() {
            let index = machine.applied_index();
            let known = self.applied.entry(machine.id).or_insert((index, now_ms));
            if known.0 != index {
                *known = (index, now_ms);
            }
        }
    }

    fn is_stalled(&self, now_ms: u64, node: u64) -> bool {
        let (index, since_ms) = self.applied[&node];
        let mut others = self.applied.iter();
        now_ms - since_ms >= STALL_MS_MIN
            && others.any(|(id, it)| group_of(*id) == group_of(node) && it.0 > index)
    }

    fn begin_change(&mut self, now_ms: u64, machine: &mut Machine) -> Change {
        let (number, before) = (self.states.len(), self.states.last().copied());
        let (recreates, deletes) = (self.chance.percent(25), self.chance.percent(10));
        let keeps_password = !recreates && self.chance.percent(40);
        let state = State {
            password: before
                .filter(|_| keeps_password)
                .map_or(number, |it| it.password),
            is_enabled: self.chance.percent(85),
            may_write: self.chance.percent(75),
        };
        self.states.push(state);
        let set = format!(
            "ACL SETUSER clerk reset {} >word{} ~{PREFIX} {NUMBER_MARK}{number} {}set",
            if state.is_enabled { "on" } else { "off" },
            state.password,
            if state.may_write { '+' } else { '-' },
        );
        let mut commands = vec!["MULTI"];
        commands.extend(recreates.then_some("ACL DELUSER clerk"));
        commands.push(&set);
        commands.extend(deletes.then_some("ACL DELUSER clerk"));
        commands.push("EXEC");
        Change {
            node: machine.id,
            console: Console::send_all(machine, &commands, now_ms + PATIENCE_MS),
            replies_count: commands.len(),
            deletes,
        }
    }

    fn begin_visit(&mut self, now_ms: u64, machine: &mut Machine) -> Visit {
        let back = self.chance.one_of(&[0, 0, 0, 1, 1, 2, 5]).unwrap_or(0);
        let state = self.states.iter().rev().nth(back);
        let password = state.map_or(0, |it| it.password);
        let login = match self.chance.percent(50) {
            true => format!("AUTH clerk word{password}"),
            false => format!("HELLO 2 AUTH clerk word{password}"),
        };
        let idle_ms = self
            .chance
            .percent(50)
            .then(|| self.chance.below(IDLE_MS_MAX));
        let mut visit = Visit {
            node: machine.id,
            console: Console::send(machine, &login, now_ms + 3 * PATIENCE_MS),
            password,
            login_floor: self.floor,
            write_floor: None,
            write_ms: now_ms + idle_ms.unwrap_or(0),
            is_logged_in: false,
            waits_since_ms: now_ms,
            has_lacked_quorum: may_judge_alone(machine, 0),
        };
        visit.write_if_due(now_ms, self.floor);
        visit
    }

    fn receive_change(&mut self, now_ms: u64, history: &UserHistory) -> Result<(), String> {
        while let Some(change) = &mut self.change
            && let Some(reply) = change.console.receive(now_ms)?
        {
            change.replies_count -= 1;
            if reply.failure().is_some() {
                self.change = None;
            } else if change.replies_count == 0 {
                let number = self.states.len() - 1;
                let at = history.0.iter().position(|it| *it == Some(number));
                let at =
                    at.ok_or_else(|| format!("change {number} got {reply}, and is not logged"))?;
                self.floor = at + usize::from(change.deletes);
                self.change = None;
                // The other nodes are most likely to be behind now.
                self.next_visit_ms = now_ms;
            }
        }
        Ok(())
    }

    /// Checks a reply. Returns whether the visit goes on.
    fn judge(
        &mut self,
        now_ms: u64,
        visit: &mut Visit,
        reply: &Reply,
        history: &UserHistory,
    ) -> Result<bool, String> {
        let state = |at: usize| history.0[at].map(|number| self.states[number]);
        let since = |floor: usize| floor..history.0.len();
        let accepts =
            |at| state(at).is_some_and(|it| it.is_enabled && it.password == visit.password);
        let may_write = |at| state(at).is_some_and(|it| it.may_write);
        // A leader tells a follower's user from a later one of that name only by its passwords.
        let is_alike = |at| {
            let before = (0..at).rev().find_map(state).map(|it| it.password);
            state(at).is_some()
                || since(at)
                    .filter_map(state)
                    .any(|it| Some(it.password) == before)
        };
        let write_floor = visit.write_floor.unwrap_or(visit.login_floor);
        let is_excused =
            visit.has_lacked_quorum || now_ms - visit.waits_since_ms >= self.leader_wait_ms_min;
        let code = match reply {
            Reply::Error(text) => text.split(' ').next(),
            _ => None,
        };
        let is_right = match (visit.is_logged_in, code) {
            (false, None) => is_excused || since(visit.login_floor).any(accepts),
            (false, Some("WRONGPASS")) => is_excused || !since(visit.login_floor).all(accepts),
            // The user that has accepted the login must still exist when it writes.
            (true, None) => since(visit.login_floor)
                .filter(|at| accepts(*at))
                .any(|login| {
                    let mut life = since(login).take_while(|at| is_alike(*at));
                    life.any(|at| at >= write_floor && may_write(at))
                }),
            (true, Some("NOPERM")) => is_excused || !since(write_floor).all(may_write),
            (true, Some("NOAUTH")) => is_excused || !since(visit.login_floor).all(accepts),
            _ => false,
        };
        if !is_right {
            let (node, password, floor) = (visit.node, visit.password, visit.login_floor);
            let what = if visit.is_logged_in { "write" } else { "login" };
            let states = Vec::from_iter(since(floor).map(state));
            return Err(format!(
                "a {what} with word{password} at n{node} ignores an acknowledged change: it got {reply}, and the user was {states:?}"
            ));
        }
        self.writes_count += usize::from(visit.is_logged_in && code.is_none());
        let goes_on = !visit.is_logged_in && code.is_none();
        visit.has_lacked_quorum = is_excused;
        (visit.is_logged_in, visit.waits_since_ms) = (true, now_ms);
        Ok(goes_on)
    }
}

impl Visit {
    fn write_if_due(&mut self, now_ms: u64, floor: usize) {
        if self.write_floor.is_none() && now_ms >= self.write_ms {
            self.console.send_more(&[format!("SET {PREFIX} written")]);
            self.write_floor = Some(floor);
        }
    }
}

/// Whether a node may decide a login by its own users.
fn may_judge_alone(machine: &Machine, waited_ms: u64) -> bool {
    machine.lacks_quorum() && (!machine.hears_leader() || waited_ms >= ANSWER_WAIT_MS_MIN)
}

//! The rule `progress`: while `limits` finds a quorum, some node acknowledges a write in time. And no
//! node ever floods another with attempts to connect.

use holdfast_engine::hashing::hash_slot;

use super::faults::Effect;
use super::{Traffic, World};
use crate::clients::Console;
use crate::hosts::group_of;
use crate::network::Attempts;
use crate::oracle::options::FAR;
use crate::plan::{Action, LinkAction, NodeAction};
use crate::rules::Rule;

/// Writes resume this long after the last change of the faults. That is twice the longest failover of
/// the manual, for slow clocks and split votes.
pub(super) const RESUME_MS: u64 = 6000;
/// They may take as long again as this many slow handshakes.
const HANDSHAKES_COUNT: u64 = 50;
/// That covers a leader's search for the end of a log that lacks up to twice this many entries.
const MISSED_ENTRIES_COUNT: u64 = 32;
/// The search takes one more step when that number doubles. A step opens a new link, and asks once.
const SEARCH_STEP_ROUND_TRIPS_COUNT: u64 = 4;
/// For how long a step goes on that has no end in the plan: an order, a shutdown, a silent connection.
const AFTERMATH_MS: u64 = 6000;
/// The probe's pause after a change of the faults, after a success, and after a failure.
const FIRST_PAUSE_MS: u64 = 300;
const SUCCESS_PAUSE_MS: u64 = 2000;
const FAILURE_PAUSE_MS: u64 = 100;
/// A few attempts for each purpose. One on a cut link stays open for several rounds of an election.
const OPEN_ATTEMPTS_COUNT_MAX: usize = 24;
/// A leader calls a node that is down every 20 ms, for each of several purposes.
const ATTEMPTS_PER_SECOND_MAX: usize = 400;

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The time from which the wait for a write counts.
    since_ms: u64,
    /// How long that wait may be, or `None` if no write is promised.
    limit_ms: Option<u64>,
    /// Whether `limit_ms` is that of the faults in force.
    is_predicted: bool,
    /// Whether a probe has succeeded since the faults have last changed.
    has_resumed: bool,
    aftermath_until_ms: u64,
    next_probe_ms: u64,
    /// At most one for each node.
    probes: Vec<(u64, Console)>,
}

impl Progress {
    /// Called for each step that is not harmless.
    pub(super) fn note_step(&mut self, action: &Action, now_ms: u64) {
        use NodeAction::{Lead, Member, Stop, Tell};
        if let Action::At(_, Lead | Member(_) | Stop(_) | Tell(_))
        | Action::Between(.., LinkAction::Mute(_) | LinkAction::HalfReset) = action
        {
            self.aftermath_until_ms = now_ms + AFTERMATH_MS;
        }
        self.note_change(now_ms);
    }

    pub(super) fn note_change(&mut self, now_ms: u64) {
        (self.is_predicted, self.has_resumed) = (false, false);
        (self.since_ms, self.next_probe_ms) = (now_ms, now_ms + FIRST_PAUSE_MS);
        self.probes.clear();
    }
}

impl World<'_> {
    /// Called in every tick.
    pub(super) fn check_progress(&mut self) {
        let floods = self.network.take_attempts().into_iter().filter_map(flood);
        self.oracle.judge(Rule::Progress.forbid(floods));
        if !self.may_probe() {
            return self.progress.note_change(self.now_ms);
        }
        if !std::mem::replace(&mut self.progress.is_predicted, true) {
            self.progress.limit_ms = self.resume_limit_ms();
        }
        let Some(limit_ms) = self.progress.limit_ms else {
            return;
        };
        self.read_probes();
        self.send_probes();
        let since_ms = self.progress.since_ms;
        if self.now_ms > since_ms.max(self.progress.aftermath_until_ms) + limit_ms {
            let what = format!(
                "a quorum is up, and serves no probe; since {since_ms}; {}",
                self.describe_nodes()
            );
            self.oracle.violated(Rule::Progress, what);
            self.progress.limit_ms = None;
        }
    }

    /// Whether the write has come that the faults in force promise, if they promise one.
    pub(super) fn has_resumed(&self) -> bool {
        let progress = &self.progress;
        progress.has_resumed
            || progress.is_predicted && progress.limit_ms.is_none()
            || !self.may_probe()
    }

    /// A plan without workloads may rely on a log that stands still.
    fn may_probe(&self) -> bool {
        self.traffic == Traffic::Full && !self.plan.workloads.is_empty()
    }

    fn resume_limit_ms(&self) -> Option<u64> {
        let (mut work_ms, mut round_trips_count) = (0, 0);
        for fault in &self.faults {
            if let Effect::Handshake(handshake) = fault.effect {
                work_ms = handshake.work_ms.max(work_ms);
                round_trips_count = handshake.round_trips_count.max(round_trips_count);
            }
        }
        let step_ms = (SEARCH_STEP_ROUND_TRIPS_COUNT + round_trips_count) * self.round_trip_ms();
        let limit_ms = RESUME_MS + HANDSHAKES_COUNT * work_ms + self.search_steps_count() * step_ms;
        self.has_quorums_within_limits().then_some(limit_ms)
    }

    /// The further steps in which a new leader finds the end of the shortest log of a running voter.
    fn search_steps_count(&self) -> u64 {
        let voters = self.machines.values();
        let voters = voters.filter(|it| it.is_up() && self.has_voters_id(it));
        let missed = voters.filter_map(|it| {
            let last = self.oracle.log_of(group_of(it.id))?.last_index()?;
            (last.checked_sub(it.synced().end)? / MISSED_ENTRIES_COUNT).checked_ilog2()
        });
        missed.max().map_or(0, u64::from)
    }

    fn read_probes(&mut self) {
        let (progress, now_ms, mut has_succeeded) = (&mut self.progress, self.now_ms, false);
        progress.probes.retain_mut(|(_, console)| {
            let reply = console.receive(now_ms);
            has_succeeded |= matches!(&reply, Ok(Some(it)) if it.code().is_empty());
            reply == Ok(None)
        });
        if has_succeeded {
            progress.probes.clear();
            progress.has_resumed = true;
            progress.next_probe_ms = now_ms + SUCCESS_PAUSE_MS;
            progress.since_ms = progress.next_probe_ms;
        }
    }

    /// Sends a write to each node of the key's group that has none open. In a quiet time, it is a read.
    fn send_probes(&mut self) {
        if self.now_ms < self.progress.next_probe_ms {
            return;
        }
        self.progress.next_probe_ms = self.now_ms + FAILURE_PAUSE_MS;
        let key = format!("{FAR}-probe");
        let owner = self.oracle.ownership.owner_of(hash_slot(key.as_bytes()));
        let running = self.machines_of(owner.unwrap_or(0)).filter(|it| it.is_up());
        let mut hosts = Vec::from_iter(running.map(|it| it.id));
        hosts.retain(|host| self.progress.probes.iter().all(|it| it.0 != *host));
        let command = match self.is_quiet() {
            true => format!("GET {key}"),
            false => format!("SET {key} 1"),
        };
        for host in hosts {
            let console = Console::send(self.machine(host), &command, u64::MAX);
            self.progress.probes.push((host, console));
        }
    }
}

fn flood(attempts: Attempts) -> Option<String> {
    let Attempts {
        from,
        to,
        open_count,
        recent_count,
    } = attempts;
    (open_count > OPEN_ATTEMPTS_COUNT_MAX || recent_count > ATTEMPTS_PER_SECOND_MAX).then(|| {
        format!(
            "a node floods another with connections; n{from} has {open_count} open attempts \
             at n{to}, and has made {recent_count} in this second"
        )
    })
}

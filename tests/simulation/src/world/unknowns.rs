//! The rule `early-unknown`: a write waits for three seconds before it gets `UNKNOWN`, unless the plan
//! has brought about one of the cases in "Unknown outcomes in a failover" of
//! `docs/internals/requests.md`.
//!
//! The manual counts from the loss of the leader or the last commit, not from the write. So the time
//! counts from the first step of an *incident*, which lasts until the deployment has had time to recover.

use std::collections::BTreeSet;

use super::World;
use super::faults::Effect;
use super::progress::RESUME_MS;
use crate::network::is_administrative;
use crate::plan::{Action, Change, LEADER_WAIT, LinkAction, NodeAction};
use crate::rules::Rule;

/// The last contact with a leader can be this much older than the fault.
const CONTACT_AGE_MS: u64 = 200;
/// With these options, a follower may lack a receipt, or get a snapshot in its place.
const RECEIPT_OPTIONS: [&str; 4] = [
    "save",
    "holdfast-snapshot-log-bytes",
    "holdfast-receipt-bytes-max",
    "holdfast-snapshot-log-seconds",
];

#[derive(Debug, Default)]
pub(super) struct Unknowns {
    incident: Option<Incident>,
    /// Whether a step has saved a snapshot.
    has_saved: bool,
}

#[derive(Debug, Default)]
struct Incident {
    began_ms: u64,
    /// When it has last had a step or a fault.
    active_ms: u64,
    harm: Harm,
    /// The nodes that have had the role `leader` in it.
    leaders: BTreeSet<u64>,
}

/// What an incident can do to a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    #[default]
    Delays,
    /// The leader's own clients may get `UNKNOWN` when it learns of its successor.
    DeposesLeader,
    /// Any client may get it.
    LosesReplies,
}

impl Unknowns {
    /// Called for each step that is not harmless.
    pub(super) fn note_step(&mut self, action: &Action, now_ms: u64) {
        self.has_saved |= matches!(
            action,
            Action::At(_, NodeAction::Save(_) | NodeAction::Stop(Some(_)))
        );
        let Some(harm) = harm_of(action) else {
            return;
        };
        let incident = self.incident.get_or_insert_with(|| Incident {
            began_ms: now_ms,
            ..Incident::default()
        });
        (incident.active_ms, incident.harm) = (now_ms, incident.harm.max(harm));
    }

    pub(super) fn end_incident(&mut self) {
        self.incident = None;
    }
}

impl World<'_> {
    /// Called in every tick.
    pub(super) fn check_unknowns(&mut self) {
        self.follow_incident();
        let hosts = self.network.take_unknowns();
        let early = hosts.into_iter().find(|it| !self.explains_unknown(*it));
        let when =
            |it: &Incident| format!("{} ms after the first fault", self.now_ms - it.began_ms);
        let what = early.map(|host| {
            let when = self.unknowns.incident.as_ref().map(when);
            let when = when.as_deref().unwrap_or("without a fault");
            format!("n{host} answers UNKNOWN {when}")
        });
        self.oracle.judge(Rule::EarlyUnknown.forbid(what));
    }

    fn follow_incident(&mut self) {
        let Some(mut incident) = self.unknowns.incident.take() else {
            return;
        };
        if !self.faults.is_empty() || self.operator.is_busy() {
            incident.active_ms = self.now_ms;
        }
        let leaders = self.groups().filter_map(|it| self.leader_of(it));
        incident.leaders.extend(leaders);
        let only_delays = |it| {
            matches!(it, Effect::SlowDisk(_) | Effect::StalledDisk) || self.is_within_limits(it)
        };
        if incident.harm == Harm::Delays && !self.faults.iter().all(|it| only_delays(it.effect)) {
            incident.harm = Harm::DeposesLeader;
        }
        // What has happened to a directory or a member has no end that the plan knows.
        let is_over =
            incident.harm < Harm::LosesReplies && self.now_ms > incident.active_ms + 2 * RESUME_MS;
        self.unknowns.incident = (!is_over).then_some(incident);
    }

    fn explains_unknown(&self, host: u64) -> bool {
        let Some(incident) = &self.unknowns.incident else {
            return false;
        };
        let wait_ms = self.least_value(LEADER_WAIT).saturating_sub(CONTACT_AGE_MS);
        let rates = self.machines.values().map(|it| it.rate_permille);
        if self.now_ms >= incident.began_ms + wait_ms * rates.fold(1000, u64::min) / 1000 {
            return true;
        }
        let may_lack_receipt = self.unknowns.has_saved
            || RECEIPT_OPTIONS
                .iter()
                .any(|it| self.configured(it).next().is_some());
        match incident.harm {
            Harm::LosesReplies => true,
            // A leader that stops serving sends its followers' clients back, even in a stall.
            _ if !incident.leaders.contains(&host) => may_lack_receipt,
            Harm::DeposesLeader => true,
            Harm::Delays => self.may_depose_in_stall(),
        }
    }
}

/// `None` for a step that does not hold up writes.
fn harm_of(action: &Action) -> Option<Harm> {
    use NodeAction::*;
    Some(match action {
        Action::At(_, Tell(commands))
        | Action::Send(.., commands)
        | Action::Ask(_, _, commands, _) => {
            let mut words = commands.iter().flat_map(|it| it.split(' '));
            words
                .any(|it| is_administrative(it.as_bytes()))
                .then_some(Harm::LosesReplies)?
        }
        Action::At(_, Save(_) | Keep(_) | Write(_) | ClockRate(_)) => return None,
        Action::At(_, Configure(_, value)) if value.as_deref() != Some("") => return None,
        // `follow_incident` finds those that exceed the limits.
        Action::At(_, SlowDisk(_) | StallDisk | SlowHandshake(_) | Starve(_))
        | Action::Between(.., LinkAction::Both(_)) => Harm::Delays,
        Action::At(_, Start(flags)) if flags.is_empty() => Harm::DeposesLeader,
        Action::At(_, Kill | PowerCut | HardCut | Stop(_) | Pause | Lag | NoDial | NoNames)
        | Action::At(_, Campaign | Lead | Member(Change::Transfer))
        | Action::Between(..) => Harm::DeposesLeader,
        _ => Harm::LosesReplies,
    })
}

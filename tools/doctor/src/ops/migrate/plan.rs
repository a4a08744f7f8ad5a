//! Decides the next step from the facts. It has no effects, so `tests` can try every course of events.
//!
//! Two rules keep both sides from taking writes. Holdfast is promoted only while the source is fenced.
//! The fence is released only while the source is a replica, or Holdfast cannot be promoted.
//! After the promotion, a run is done only once `Save` has shown that this outlasts a restart of any old node.

use super::facts::{Facts, Fence, Holdfast, Sentinels, Source};

/// What the user has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Goal {
    Check,
    Copy,
    CutOver,
    Abort,
    GoBack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    Check,
    Copy,
    Login,
    Users,
    Prepare,
    Compare,
    Unwatch,
    Arm,
    Fence,
    FailOver,
    Promote,
    Disarm,
    EndFailover,
    Release,
    Rewatch,
    Save,
    Discard,
    HandBack,
    Resume,
}

/// Why a run waits or stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Finding {
    NoHoldfast,
    NoSource,
    Syncing,
    NoLink,
    NoLogin,
    CopyFailed,
    Occupied,
    Foreign,
    LastCopy,
    SourceIsReplica,
    Watched,
    HandingOver,
    HandingBack,
    Unfinished,
    FencedForAnother,
    GaveUp,
    BothTakeWrites,
    MayRestart,
    MayFollow,
    LacksUsers,
    NotFollowing,
    Undecided,
    WentBack,
    TooLateToAbort,
    NothingToGoBackFrom,
    NoWayBackToCluster,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Next {
    Do(Step),
    /// It becomes a stop if it lasts.
    Wait(Finding),
    Stop(Finding),
    Done,
}

/// What one run remembers. It keeps the run from repeating itself, and safety does not depend on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Run {
    /// A bit for each step.
    tried: u32,
    /// A bit for each success of a step whose effect the facts do not show.
    succeeded: u32,
    pub(super) copies_users: bool,
    /// After a failed step, a timeout or a signal, the run only lets one side take writes again.
    pub(super) has_given_up: bool,
}

impl Run {
    pub(super) fn note<E>(&mut self, step: Step, result: &Result<(), E>) {
        self.tried |= 1 << step as u32;
        if let Step::Check | Step::Users | Step::Save = step {
            self.succeeded |= u32::from(result.is_ok()) << step as u32;
        }
        self.has_given_up |= result.is_err();
    }

    const fn has_tried(self, step: Step) -> bool {
        self.tried & (1 << step as u32) != 0
    }

    fn once(self, step: Step) -> Option<Next> {
        (!self.has_tried(step)).then_some(Next::Do(step))
    }

    /// `None` once the step has succeeded.
    fn require(self, step: Step, failure: Finding) -> Option<Next> {
        let is_due = self.succeeded & (1 << step as u32) == 0;
        is_due.then(|| self.once(step).unwrap_or(Next::Stop(failure)))
    }

    fn users(self) -> Option<Next> {
        (self.require(Step::Users, Finding::LacksUsers)).filter(|_| self.copies_users)
    }

    /// At the start, a server that does not answer is more likely a wrong URL than an outage.
    const fn await_source(self, finding: Finding) -> Next {
        match self.tried {
            0 => Next::Stop(finding),
            _ => Next::Wait(finding),
        }
    }
}

pub(super) fn next(facts: &Facts, goal: Goal, run: Run) -> Next {
    match (goal, facts.holdfast) {
        (Goal::Check, _) => check_only(facts, run),
        (Goal::GoBack, _) if facts.is_cluster => Next::Stop(Finding::NoWayBackToCluster),
        (_, Holdfast::Unreachable) => Next::Stop(Finding::NoHoldfast),
        (_, Holdfast::Leaderless) => Next::Wait(Finding::NoHoldfast),
        (_, Holdfast::HandingBack) => Next::Wait(Finding::HandingBack),
        (_, Holdfast::InDoubt) => resolve_doubt(facts, goal, run),
        (_, Holdfast::Promoted) => after_promotion(facts, goal, run),
        _ => cut_over(facts, goal, run)
            .or_else(|| return_to_source(facts, run))
            .unwrap_or_else(|| before_promotion(facts, goal, run)),
    }
}

/// A rehearsal, up to its first change.
fn check_only(facts: &Facts, mut run: Run) -> Next {
    run.copies_users = false;
    match next(facts, Goal::Copy, run) {
        Next::Do(Step::Check) => Next::Do(Step::Check),
        Next::Do(Step::Copy | Step::Prepare) | Next::Wait(Finding::Syncing) => Next::Done,
        Next::Do(Step::Save) => {
            (run.require(Step::Check, Finding::MayRestart)).unwrap_or(Next::Done)
        }
        Next::Do(Step::Login) => Next::Stop(Finding::NoLogin),
        Next::Do(_) => Next::Stop(Finding::Unfinished),
        other => other,
    }
}

/// The next step towards the promotion, if one is due. Each is tried once.
fn cut_over(facts: &Facts, goal: Goal, run: Run) -> Option<Next> {
    // A fence shows that an earlier run has compared the copy.
    let is_compared = run.has_tried(Step::Compare) || facts.fence != Fence::Off;
    let is_due = goal == Goal::CutOver && is_compared && !run.has_given_up;
    if !is_due || (facts.source, facts.holdfast) != (Source::Primary, Holdfast::InSync) {
        return None;
    }
    match (facts.sentinels, facts.fence) {
        _ if run.has_tried(Step::FailOver) || run.has_tried(Step::Promote) => None,
        (Sentinels::Known, _) => run.once(Step::Unwatch),
        (Sentinels::Unknown, _) => Some(Next::Wait(Finding::Watched)),
        _ if !facts.is_cluster && !facts.is_armed => run.once(Step::Arm),
        (_, Fence::Off | Fence::Partial) => run.once(Step::Fence),
        _ if facts.is_cluster => Some(Next::Do(Step::Promote)),
        _ => Some(Next::Do(Step::FailOver)),
    }
}

/// Takes back what there is of a cut-over. `None` once the source takes writes.
fn return_to_source(facts: &Facts, run: Run) -> Option<Next> {
    let is_unrelated = matches!(
        facts.holdfast,
        Holdfast::Empty | Holdfast::Occupied | Holdfast::Foreign
    );
    Some(match facts.source {
        Source::FailingOver if !run.has_given_up => Next::Wait(Finding::HandingOver),
        _ if facts.is_armed => Next::Do(Step::Disarm),
        Source::Unknown | Source::Stopped => run.await_source(Finding::NoSource),
        Source::Follower | Source::Detached | Source::Replica => {
            Next::Wait(Finding::SourceIsReplica)
        }
        _ if facts.fence != Fence::Off && is_unrelated && !run.has_tried(Step::Fence) => {
            Next::Stop(Finding::FencedForAnother)
        }
        Source::FailingOver => Next::Do(Step::EndFailover),
        Source::Primary => return reopen_source(facts),
    })
}

fn reopen_source(facts: &Facts) -> Option<Next> {
    match facts.fence {
        Fence::Off => facts.has_saved_sentinels.then_some(Next::Do(Step::Rewatch)),
        Fence::Partial | Fence::On => Some(Next::Do(Step::Release)),
    }
}

/// The source takes writes, and nothing of a cut-over is left.
fn before_promotion(facts: &Facts, goal: Goal, run: Run) -> Next {
    use Step::{Arm, FailOver, Promote, Unwatch};
    let cut_over_steps = [Unwatch, Arm, Step::Fence, FailOver, Promote];
    let has_failed = run.has_given_up || cut_over_steps.iter().any(|it| run.has_tried(*it));
    match (goal, facts.holdfast) {
        (Goal::GoBack, Holdfast::Empty | Holdfast::Occupied | Holdfast::Foreign) => {
            Next::Stop(Finding::NothingToGoBackFrom)
        }
        (Goal::Abort, Holdfast::Empty) => Next::Done,
        (_, Holdfast::Occupied) => Next::Stop(Finding::Occupied),
        // Sentinels point it at their new primary.
        (_, Holdfast::Foreign) if facts.sentinels == Sentinels::Known => {
            Next::Wait(Finding::Foreign)
        }
        (_, Holdfast::Foreign) => Next::Stop(Finding::Foreign),
        _ if facts.is_last_copy => Next::Stop(Finding::LastCopy),
        (Goal::GoBack, _) => end_way_back(run),
        // A single node refuses while it loads a full sync.
        (Goal::Abort, _) if run.has_tried(Step::Discard) || !has_failed => Next::Do(Step::Discard),
        _ if has_failed => Next::Stop(Finding::GaveUp),
        _ if !run.has_tried(Step::Check) => Next::Do(Step::Check),
        (_, Holdfast::Syncing) => Next::Wait(Finding::Syncing),
        // Each further attempt would cost the source a fork, and end the same way.
        (_, Holdfast::Unlinked) if facts.has_full_buffer => Next::Stop(Finding::NoLink),
        (_, Holdfast::Unlinked) => (run.once(Step::Login))
            .filter(|_| facts.lacks_login)
            .unwrap_or(Next::Wait(Finding::NoLink)),
        (_, Holdfast::InSync) => (run.users())
            .or(run.once(Step::Prepare))
            .or(run.once(Step::Compare))
            .unwrap_or(Next::Done),
        _ => (run.once(Step::Copy)).unwrap_or(Next::Stop(Finding::CopyFailed)),
    }
}

/// Holdfast takes writes. No step from here on changes the source's data.
fn after_promotion(facts: &Facts, goal: Goal, run: Run) -> Next {
    let is_fenced = facts.fence == Fence::On;
    match (facts.source, goal) {
        _ if facts.is_armed => Next::Do(Step::Disarm),
        (Source::Primary, _) if !is_fenced => Next::Stop(Finding::BothTakeWrites),
        (_, Goal::Abort) => Next::Stop(Finding::TooLateToAbort),
        (Source::FailingOver, _) if is_fenced && run.has_given_up => Next::Do(Step::EndFailover),
        (Source::FailingOver, _) => Next::Wait(Finding::HandingOver),
        (Source::Unknown, _) | (Source::Stopped, Goal::GoBack) => {
            run.await_source(Finding::NoSource)
        }
        (Source::Stopped, _) => end_cut_over(run),
        (Source::Detached | Source::Replica, _) => Next::Wait(Finding::NotFollowing),
        _ if facts.sentinels != Sentinels::None => Next::Stop(Finding::Watched),
        (Source::Primary, Goal::GoBack) => Next::Stop(Finding::NotFollowing),
        (Source::Follower, _) if facts.fence != Fence::Off => Next::Do(Step::Release),
        (Source::Follower, Goal::GoBack) => (run.once(Step::Check))
            .or(run.once(Step::HandBack))
            .filter(|_| !run.has_given_up)
            .unwrap_or(Next::Stop(Finding::GaveUp)),
        (Source::Primary | Source::Follower, _) => end_cut_over(run),
    }
}

/// `Save` comes first, since missing users are no reason to leave an old node unsafe.
fn end_cut_over(run: Run) -> Next {
    let users = run.users().filter(|_| run.has_tried(Step::Save));
    (users.or(run.require(Step::Save, Finding::MayRestart))).unwrap_or(Next::Done)
}

fn end_way_back(run: Run) -> Next {
    (run.require(Step::Save, Finding::MayFollow)).unwrap_or(Next::Done)
}

/// Only the source's role tells whether it has taken over.
fn resolve_doubt(facts: &Facts, goal: Goal, run: Run) -> Next {
    match facts.source {
        Source::Primary if facts.is_last_copy => Next::Stop(Finding::LastCopy),
        Source::Primary => reopen_source(facts).unwrap_or_else(|| match goal {
            Goal::GoBack => end_way_back(run),
            _ => Next::Stop(Finding::WentBack),
        }),
        // The order to take over may still be on its way.
        Source::Follower | Source::Detached if facts.fence != Fence::On => Next::Do(Step::Fence),
        Source::Follower | Source::Detached => Next::Do(Step::Resume),
        _ => run.await_source(Finding::Undecided),
    }
}

#[cfg(test)]
mod tests;

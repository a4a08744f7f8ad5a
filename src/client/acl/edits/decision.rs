//! What a node's configuration does to one user, password or option, as one pure function of [`Facts`].
//!
//! The parent module observes the facts and carries out the [`Verdict`].

/// All that the verdict depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    /// Whether this start has had its outcome. The configuration then changes only behind a command.
    pub(super) is_running: bool,
    /// Whether a single node goes by this value without any edit, as Redis does.
    pub(super) follows_file: bool,
    /// Whether it is `requirepass`, and the log has no password that all nodes ask for.
    pub(super) closes: bool,
    pub(super) previous: Previous,
    /// Whether the same edit has run since this member last said something else.
    pub(super) has_run: bool,
    /// Whether the log has changed the subject since this node caught up.
    pub(super) is_overtaken: bool,
    /// Whether it has a login that a command has revoked, or an edit that this configuration has missed.
    pub(super) is_revoked: bool,
    pub(super) past: Past,
    /// Whether the member's record was made from another data directory.
    pub(super) is_replaced: bool,
    /// Whether it leaves the default user without a password.
    pub(super) opens: bool,
    /// Whether the data exceeds the memory limit that the edits set, under a policy that evicts.
    pub(super) evicts: bool,
}

/// What the member's record says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Previous {
    Unrecorded,
    Same,
    Different,
}

/// Whether a value was in force before, and no longer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Past {
    Never,
    /// A configuration of this group had it, so an edit may take its replacement back.
    Configured,
    /// A command, an older release or the source of a restore had it.
    Elsewhere,
}

/// The member's record follows its configuration after each verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It changes the log, as the command would.
    Run,
    /// It applies to this single node without that.
    Follow,
    /// It is no edit.
    Keep,
    /// It raises an alarm, unless its value is in force anyway.
    Skip(Reason),
}

/// Why a configuration changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Reason {
    #[error("the log has no earlier configuration of this node, which takes format level 10")]
    Unrecorded,
    #[error("the same edit has run before, and a later change has replaced it")]
    Repeated,
    #[error("it was changed after this node's start")]
    Overtaken,
    #[error("it would bring back what a command or an edit has replaced")]
    Outdated,
    #[error("a node on an empty disk may not leave the default user without a password")]
    Opens,
    #[error("it would evict keys")]
    Evicts,
}

pub(super) const fn decide(facts: &Facts) -> Verdict {
    let is_outdated = match facts.past {
        Past::Never => false,
        Past::Configured => facts.is_replaced,
        Past::Elsewhere => true,
    };
    match facts.previous {
        _ if facts.is_running => Verdict::Keep,
        _ if facts.follows_file => Verdict::Follow,
        _ if facts.closes => Verdict::Run,
        Previous::Same => Verdict::Keep,
        Previous::Unrecorded => Verdict::Skip(Reason::Unrecorded),
        Previous::Different if facts.has_run => Verdict::Skip(Reason::Repeated),
        Previous::Different if facts.is_revoked || is_outdated => Verdict::Skip(Reason::Outdated),
        Previous::Different if facts.is_overtaken => Verdict::Skip(Reason::Overtaken),
        Previous::Different if facts.opens && facts.is_replaced => Verdict::Skip(Reason::Opens),
        Previous::Different if facts.evicts => Verdict::Skip(Reason::Evicts),
        Previous::Different => Verdict::Run,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_facts() -> impl Iterator<Item = Facts> {
        (0..9 << 9).map(|number: usize| {
            let bit = |at: usize| number >> at & 1 == 1;
            let rest = number >> 9;
            Facts {
                is_running: bit(0),
                follows_file: bit(1),
                closes: bit(2),
                previous: [Previous::Unrecorded, Previous::Same, Previous::Different][rest % 3],
                has_run: bit(3),
                is_overtaken: bit(4),
                is_revoked: bit(5),
                past: [Past::Never, Past::Configured, Past::Elsewhere][rest / 3],
                is_replaced: bit(6),
                opens: bit(7),
                evicts: bit(8),
            }
        })
    }

    #[test]
    fn every_combination_of_facts_keeps_the_rule() {
        for it in all_facts() {
            let verdict = decide(&it);
            let (runs, is_edit) = (verdict == Verdict::Run, it.previous == Previous::Different);
            let is_start = !it.is_running && !it.follows_file;
            let edit_runs = runs && !it.closes;
            let is_harmless = it.past == Past::Never && !(it.is_revoked || it.opens || it.evicts);
            let is_new = is_edit && !it.has_run && !it.is_overtaken;
            let is_old_file = it.is_replaced && it.past != Past::Never;
            let is_silent = matches!(verdict, Verdict::Keep | Verdict::Follow);
            for (rule, is_broken) in [
                ("only a start runs", runs && !is_start),
                ("only a new edit runs", edit_runs && !is_new),
                ("an edit runs", is_start && is_new && is_harmless && !runs),
                ("a password closes", is_start && it.closes && !runs),
                ("a revocation stays", edit_runs && it.is_revoked),
                ("an old file stays out", edit_runs && is_old_file),
                ("no disk opens", edit_runs && it.is_replaced && it.opens),
                ("no edit evicts", edit_runs && it.evicts),
                (
                    "what does not run is reported",
                    is_start && it.previous != Previous::Same && is_silent,
                ),
            ] {
                assert!(!is_broken, "{rule}: {it:?} gives {verdict:?}");
            }
        }
    }
}

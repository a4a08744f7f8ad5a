//! Who may log in as the default user at this node, as one pure function of [`Facts`].
//!
//! The parent module observes the facts and carries out the [`Decision`]. See "The default user" in
//! `docs/internals/access.md`.

/// All that the decision depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) group: Group,
    pub(super) logged: Logged,
    /// Whether a `user` line or the ACL file defines the default user. As in Redis, that wins.
    pub(super) has_line: bool,
    /// `requirepass` as it is now.
    pub(super) option: OptionState,
    /// Whether another member has named its password.
    pub(super) has_loan: bool,
    /// Whether this directory's own `requirepass` has logged the shared password, and no restore.
    pub(super) has_logged_it: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Group {
    Single,
    #[default]
    Cluster,
}

/// The default user in the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logged {
    Nothing,
    /// A shared password of a release up to 0.7.0, which the nodes' files may have replaced since.
    Earlier,
    Shared,
    /// ACL rules with `nopass`.
    OpenRules,
    ClosedRules,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OptionState {
    Unset,
    /// CONFIG SET has made it empty.
    Cleared,
    /// It is the shared password.
    Logged,
    Unlogged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// The logged default user applies.
    Log,
    /// A single node logs its present `requirepass`, so that backups have it.
    LogOption,
    /// A single node has lost its `requirepass`. It is open, as in Redis, and logs that.
    LogRemoval,
    /// This node's `requirepass` applies, and is not logged.
    Option,
    /// Another member's password applies.
    Loan,
    Open,
}

impl Logged {
    /// Whether all nodes ask for the logged password.
    pub(super) const fn closes_all(self) -> bool {
        matches!(self, Self::Shared | Self::ClosedRules)
    }
}

pub(super) fn decide(facts: &Facts) -> Decision {
    use Logged::{ClosedRules, Earlier, Nothing, OpenRules, Shared};
    let has_option = matches!(facts.option, OptionState::Logged | OptionState::Unlogged);
    match (facts.group, facts.logged) {
        (Group::Single, Nothing | Earlier | Shared) if !facts.has_line => follow_option(facts),
        (_, Shared | OpenRules | ClosedRules) => Decision::Log,
        _ if has_option => Decision::Option,
        _ if facts.has_loan && facts.option == OptionState::Unset => Decision::Loan,
        (_, Earlier) => Decision::Log,
        (_, Nothing) => Decision::Open,
    }
}

/// A single node goes by its option, as Redis does. Only a restored password applies without it.
const fn follow_option(facts: &Facts) -> Decision {
    match (facts.option, facts.logged) {
        (OptionState::Logged, _) => Decision::Log,
        (OptionState::Unlogged, _) => Decision::LogOption,
        (_, Logged::Nothing) => Decision::Open,
        (OptionState::Unset, _) if !facts.has_logged_it => Decision::Log,
        (OptionState::Unset | OptionState::Cleared, _) => Decision::LogRemoval,
    }
}

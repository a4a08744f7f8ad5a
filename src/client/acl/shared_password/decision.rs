//! Who may log in as the default user at this node, as one pure function of [`Facts`].
//!
//! The parent module observes the facts and carries out the [`Decision`]. `tests` checks it for every
//! sequence of starts, crashes, commands and restores. See "The default user" in `docs/internals/access.md`.

/// All that the decision depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) group: Group,
    /// Whether the node has replayed its log up to where a leader has begun or raised it.
    pub(super) has_level: bool,
    /// Whether the last configuration of this directory may have been read by a release up to 0.7.0.
    pub(super) is_raised: bool,
    pub(super) logged: Logged,
    /// Whether a `user` line or the ACL file defines the default user. As in Redis, that wins.
    pub(super) has_line: bool,
    /// The `requirepass` of this start, until the committed log has its outcome.
    pub(super) configured: Option<Configured>,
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

#[derive(Clone, Copy, Debug)]
pub(super) struct Configured {
    /// Whether the logged default user has this password, and whether it has others.
    pub(super) is_accepted: bool,
    pub(super) has_others: bool,
    /// Whether any node has started with it before, or CONFIG SET has set or replaced it.
    pub(super) is_known: bool,
    pub(super) previous: Previous,
}

/// The last `requirepass` with which this directory has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Previous {
    /// This is a member's first start in its directory.
    NewDirectory,
    None,
    Same,
    /// Another one, which still works.
    InForce,
    /// Another one, which has been replaced already.
    Replaced,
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
    /// The `requirepass` of this start becomes the only password, on all nodes. It applies here at once.
    LogConfigured,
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
        _ if !facts.has_line && facts.configured.is_some_and(|it| applies(facts, it)) => {
            Decision::LogConfigured
        }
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

/// Whether the `requirepass` of this start replaces what the log has.
fn applies(facts: &Facts, configured: Configured) -> bool {
    let is_edited = matches!(configured.previous, Previous::InForce | Previous::Replaced);
    if !facts.logged.closes_all() {
        // Until then, the log may have a password that this node has yet to see.
        return is_edited || facts.has_level;
    }
    match configured.previous {
        _ if configured.is_accepted && !configured.has_others => false,
        // Nobody has edited anything, so another password in a new node's file is a mistake.
        Previous::Same | Previous::NewDirectory => false,
        Previous::InForce => true,
        // The same edit reaches the nodes one after another, and a command may come in between.
        Previous::Replaced => !configured.is_known,
        // Release 0.7.0 ignored the option beside ACL rules, so it may be long revoked.
        Previous::None
            if facts.logged == Logged::ClosedRules && (facts.is_raised || !facts.has_level) =>
        {
            false
        }
        Previous::None => !configured.is_known && !configured.is_accepted,
    }
}

//! The *shared password*: `requirepass` in the Raft log, and so the same on all nodes and in backups.
//!
//! The log holds its hash as rules of the default user. These rules have a redundant word that no ACL
//! command stores. Any such command on the default user therefore makes it an ordinary replicated user.
//!
//! This file observes the facts for `decision`, and turns its result into rules and changes of the log. What an
//! edit of `requirepass` does is up to `edits`.

mod decision;

use std::sync::Arc;

use holdfast_config::Config;
use holdfast_engine::users::UserStore;
use serde::{Deserialize, Serialize};

pub(crate) use self::decision::Group;
use self::decision::{Decision, Facts, Logged, OptionState, decide};
use super::permissions::Permissions;
use super::rule::{PasswordHash, digest_of};
use super::{DEFAULT_USER, notes};

const PREFIX: &str = "on resetpass #";
/// Releases up to 0.7.0 write `~*` for `allkeys`, and read both.
const SUFFIX: &str = " allkeys &* +@all";
const NOPASS: &[u8] = b"nopass";

/// The default user's rules that share this password.
pub(crate) fn rules_for(password: PasswordHash) -> Vec<u8> {
    format!("{PREFIX}{}{SUFFIX}", password.to_hex()).into_bytes()
}

/// Whether a stored user stands for the shared password.
pub(crate) fn is_shared(name: &[u8], rules: &[u8]) -> bool {
    name == DEFAULT_USER && rules.starts_with(PREFIX.as_bytes())
}

/// The rules of the shared password, if there is one.
pub(crate) fn stored(store: &UserStore) -> Option<&Arc<[u8]>> {
    let rules = store.rules(DEFAULT_USER);
    rules.filter(|rules| is_shared(DEFAULT_USER, rules))
}

/// Whether the stored rules of the default user have the password that is in force on this node.
pub(crate) fn is_logged_as(store: &UserStore, in_force: &Permissions) -> bool {
    is_overruled(store) || logged_passwords(store).any(|it| in_force.passwords.contains(&it))
}

/// Whether ACL rules define the default user.
pub(crate) fn is_overruled(store: &UserStore) -> bool {
    store.rules(DEFAULT_USER).is_some() && stored(store).is_none()
}

/// Whether all nodes ask for a password that the log has.
pub(super) fn closes_all(store: &UserStore) -> bool {
    logged(store).closes_all()
}

/// Whether the log leaves the default user to each node's `requirepass`.
pub(super) fn is_unset(store: &UserStore) -> bool {
    matches!(logged(store), Logged::Nothing | Logged::Earlier)
}

/// The hash of a node's `requirepass`.
pub(crate) fn option_of(config: &Config) -> Option<PasswordHash> {
    config.passwords.first().map(|it| PasswordHash::of(it))
}

/// What this node knows about the default user, apart from the log and its present options.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedPassword {
    group: Group,
    log_id: [u8; 16],
    /// The `requirepass` of this start.
    configured: Option<PasswordHash>,
    /// Whether this node's configuration defines the default user by rules.
    pub(crate) has_line: bool,
    /// This node was open and has got a password, which it may not have been able to share yet.
    pub(crate) is_owed: bool,
    /// CONFIG SET has given this node its `requirepass`, so even an empty one is meant.
    pub(crate) is_chosen: bool,
    pub(crate) loan: Loan,
}

/// The password that the members lend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Loan {
    /// None is known, and a member has yet to answer.
    #[default]
    Unknown,
    /// No member has one to lend.
    Absent,
    /// This node keeps it, even while it has a password of its own.
    Held(LentPassword),
}

/// The `requirepass` of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LentPassword {
    pub(crate) lender: u64,
    /// The default user's rules there.
    pub(crate) rules: String,
}

impl SharedPassword {
    /// The state of a node that starts in this directory with this `requirepass`.
    pub(crate) fn new(group: Group, log_id: [u8; 16], configured: Option<PasswordHash>) -> Self {
        Self {
            group,
            log_id,
            configured,
            ..Self::default()
        }
    }

    /// The `requirepass` of this start.
    pub(crate) const fn configured(&self) -> Option<PasswordHash> {
        self.configured
    }

    /// Whether this node takes a user from a backup or another shard. A password that it has wins over their `requirepass`.
    pub(crate) fn takes(&self, store: &UserStore, name: &[u8], rules: &[u8]) -> bool {
        let has_password =
            self.configured.is_some() || stored(store).is_some() || logged(store).closes_all();
        !(has_password && is_shared(name, rules))
    }

    /// The shared password of a backup, if its cluster had already replaced every password that this one has.
    /// A single node returns to its file instead, as at any start.
    pub(crate) fn successor_in<'b>(
        &self,
        backup: &'b UserStore,
        store: &UserStore,
    ) -> Option<&'b Arc<[u8]>> {
        let mut own = Vec::from_iter(logged_passwords(store));
        own.extend(self.configured.filter(|_| own.is_empty()));
        let is_known = |it| notes::has(backup, &notes::password(it));
        let is_outdated = self.group == Group::Cluster
            && logged(store) != Logged::ClosedRules
            && logged(backup) == Logged::Shared
            && own.into_iter().all(is_known);
        stored(backup).filter(|_| is_outdated)
    }

    /// Whether a restart with the configuration of this start would leave the node without a password.
    pub(crate) fn would_restart_open(&self, store: &UserStore) -> bool {
        let restarted = Self {
            is_chosen: false,
            ..self.clone()
        };
        matches!(
            restarted.decide(store, self.configured),
            Decision::Open | Decision::LogRemoval
        )
    }

    /// The changes of `requirepass` since `earlier` are undone.
    pub(crate) const fn return_to(&mut self, earlier: &Self) {
        (self.is_owed, self.is_chosen) = (earlier.is_owed, earlier.is_chosen);
    }

    /// The default user's rules at this node, unless an edit of its line is about to replace them.
    pub(crate) fn default_rules(
        &self,
        store: &UserStore,
        option: Option<PasswordHash>,
    ) -> Arc<[u8]> {
        let rules = match (self.decide(store, option), &self.loan) {
            (Decision::Log, _) => store.rules(DEFAULT_USER).cloned(),
            (Decision::Loan, Loan::Held(lent)) => Some(lent.rules.as_bytes().into()),
            _ => None,
        };
        rules.unwrap_or_else(|| own_rules(option))
    }

    /// Whether this node goes by the password of another member.
    pub(crate) fn borrows(&self, store: &UserStore, option: Option<PasswordHash>) -> bool {
        self.decide(store, option) == Decision::Loan
    }

    /// Whether the log of a single node has yet to follow its `requirepass`.
    pub(crate) fn is_due(&self, store: &UserStore, option: Option<PasswordHash>) -> bool {
        let decision = self.decide(store, option);
        matches!(decision, Decision::LogOption | Decision::LogRemoval)
    }

    /// The notes with which `requirepass` gives the default user these rules.
    pub(crate) fn notes_for(&self, store: &UserStore, rules: Option<&[u8]>) -> Vec<String> {
        let new = || rules.into_iter().flat_map(passwords_in);
        let claims = new().filter_map(|it| self.claim(store, it));
        let known = logged_passwords(store).chain(new()).map(notes::password);
        claims.chain(known).collect()
    }

    fn decide(&self, store: &UserStore, option: Option<PasswordHash>) -> Decision {
        let is_logged = |it| stored(store).is_some_and(|rules| **rules == *rules_for(it));
        decide(&Facts {
            group: self.group,
            logged: logged(store),
            has_line: self.has_line,
            option: match option {
                Some(password) if is_logged(password) => OptionState::Logged,
                Some(_) => OptionState::Unlogged,
                None if self.is_chosen => OptionState::Cleared,
                None => OptionState::Unset,
            },
            has_loan: matches!(self.loan, Loan::Held(_)),
            has_logged_it: self.has_logged_it(store),
        })
    }

    fn has_logged_it(&self, store: &UserStore) -> bool {
        let is_own = |it| notes::has(store, &self.own_digest(it));
        self.group == Group::Single && logged_passwords(store).any(is_own)
    }

    /// The digest by which a single node's password ends with its option. One that replaces a restored
    /// password gets none, because that node has never needed the option.
    fn claim(&self, store: &UserStore, password: PasswordHash) -> Option<String> {
        let is_restored = stored(store).is_some() && !self.has_logged_it(store);
        (self.group == Group::Single && !is_restored).then(|| self.own_digest(password))
    }

    fn own_digest(&self, password: PasswordHash) -> String {
        let hash = password.to_hex();
        digest_of(&[&b"requirepass\nown"[..], &self.log_id, hash.as_bytes()].join(&b'\n'))
    }
}

fn logged(store: &UserStore) -> Logged {
    match (stored(store), store.rules(DEFAULT_USER)) {
        (Some(rules), _) if rules.ends_with(SUFFIX.as_bytes()) => Logged::Shared,
        (Some(_), _) => Logged::Earlier,
        (None, Some(rules)) if words(rules).any(|it| it == NOPASS) => Logged::OpenRules,
        (None, Some(_)) => Logged::ClosedRules,
        (None, None) => Logged::Nothing,
    }
}

fn words(rules: &[u8]) -> impl Iterator<Item = &[u8]> {
    rules.split(|byte| *byte == b' ')
}

pub(super) fn passwords_in(rules: &[u8]) -> impl Iterator<Item = PasswordHash> {
    words(rules).filter_map(|it| PasswordHash::from_hex(it.strip_prefix(b"#")?).ok())
}

pub(crate) fn logged_passwords(store: &UserStore) -> impl Iterator<Item = PasswordHash> {
    let rules = store.rules(DEFAULT_USER).into_iter();
    rules.flat_map(|it| passwords_in(it))
}

/// The default user's logged rules, with the password of these `shared` ones as its only one.
pub(super) fn replaced(store: &UserStore, shared: &[u8]) -> Vec<u8> {
    let rules = store.rules(DEFAULT_USER).filter(|_| is_overruled(store));
    let Some((rules, hash)) = rules.zip(words(shared).find(|it| it.starts_with(b"#"))) else {
        return shared.to_vec();
    };
    let mut kept = Vec::from_iter(words(rules).filter(|it| *it != NOPASS && !it.starts_with(b"#")));
    // The first word is `on` or `off`.
    kept.insert(kept.len().min(1), hash);
    kept.join(&b' ')
}

/// The default user's rules by a `requirepass` that is not logged.
pub(crate) fn own_rules(option: Option<PasswordHash>) -> Arc<[u8]> {
    let password = option.map_or_else(|| "nopass".to_owned(), |it| format!("#{}", it.to_hex()));
    format!("on {password} ~* &* +@all").into_bytes().into()
}

#[cfg(test)]
mod tests;

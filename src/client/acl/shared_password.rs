//! The *shared password*: the `requirepass` of the cluster's nodes that have none of their own.
//!
//! The Raft log holds its hash as rules of the default user. These
//! rules have a redundant word that no ACL command stores. Any such
//! command on the default user therefore makes it an ordinary replicated user.
//!
//! A running node keeps the password that it has taken, as it would keep its own. Passwords can so
//! be changed node by node, each time with a login by the old one.
//!
//! A password in a configuration file is not logged. A node without one *borrows* that of another
//! member, which wins over the shared password because files may have replaced that since.

use std::sync::Arc;

use holdfast_config::Config;
use holdfast_engine::users::UserStore;
use serde::{Deserialize, Serialize};

use super::DEFAULT_USER;
use super::permissions::Permissions;
use super::rule::PasswordHash;

const PREFIX: &str = "on resetpass #";

/// The default user's rules that share this password.
pub(crate) fn rules_for(password: &[u8]) -> Vec<u8> {
    let hash = PasswordHash::of(password).to_hex();
    format!("{PREFIX}{hash} ~* &* +@all").into_bytes()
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
    let is_in_force = |rules: &Arc<[u8]>| {
        let hash = &rules[PREFIX.len()..];
        in_force
            .password_texts()
            .iter()
            .any(|it| hash.starts_with(it.as_bytes()))
    };
    is_overruled(store) || stored(store).is_some_and(is_in_force)
}

/// Whether ACL rules define the default user, so that it is the same on all nodes.
pub(crate) fn is_overruled(store: &UserStore) -> bool {
    store.rules(DEFAULT_USER).is_some() && stored(store).is_none()
}

/// This node's use of the shared password.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedPassword {
    /// Until the node has caught up once, a password that it replays may be long out of use.
    has_caught_up: bool,
    kept: Option<Arc<[u8]>>,
    /// This node was open and has got a password, which it may not have been able to share yet.
    pub(crate) is_owed: bool,
    /// The stored password that this node no longer uses, with the version that created it.
    dropped: Option<(Arc<[u8]>, Option<u64>)>,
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
    /// Returns whether that is news.
    pub(crate) const fn note_caught_up(&mut self) -> bool {
        !std::mem::replace(&mut self.has_caught_up, true)
    }

    /// `requirepass` was set on this node. The log may not show that yet.
    pub(crate) fn drop_current(&mut self, store: &UserStore) {
        (self.kept, self.dropped, self.is_chosen) = (None, identify(store), true);
    }

    /// The changes of `requirepass` since `earlier` are undone.
    pub(crate) fn return_to(&mut self, earlier: Self) {
        *self = Self {
            has_caught_up: self.has_caught_up,
            loan: self.loan.clone(),
            ..earlier
        };
    }

    /// The default user's rules, unless ACL rules define it.
    pub(super) fn default_rules(&mut self, store: &UserStore, config: &Config) -> Arc<[u8]> {
        if !config.passwords.is_empty() {
            return own_rules(config);
        }
        let offered = identify(store).filter(|it| Some(it) != self.dropped.as_ref());
        let rules = self.kept.take().or(offered.map(|(rules, _)| rules));
        if self.has_caught_up {
            self.kept.clone_from(&rules);
        }
        let rules = self.borrowed(config).map(Arc::from).or(rules);
        rules.unwrap_or_else(|| own_rules(config))
    }

    /// The lent rules, if this node goes by them.
    pub(crate) fn borrowed(&self, config: &Config) -> Option<&[u8]> {
        match &self.loan {
            Loan::Held(lent) if config.passwords.is_empty() && !self.is_chosen => {
                Some(lent.rules.as_bytes())
            }
            _ => None,
        }
    }
}

fn identify(store: &UserStore) -> Option<(Arc<[u8]>, Option<u64>)> {
    Some((Arc::clone(stored(store)?), store.created_at(DEFAULT_USER)))
}

/// The default user's rules by this node's `requirepass`.
pub(crate) fn own_rules(config: &Config) -> Arc<[u8]> {
    let passwords: Vec<String> = config
        .passwords
        .iter()
        .map(|password| format!("#{}", PasswordHash::of(password).to_hex()))
        .collect();
    let passwords = if passwords.is_empty() {
        "nopass".to_owned()
    } else {
        passwords.join(" ")
    };
    format!("on {passwords} ~* &* +@all").into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::registry::Registry;

    #[test]
    fn an_acl_command_never_stores_a_shared_password() {
        let rules = rules_for(b"word");
        let permissions = Permissions::parse(&Registry::new(), &rules).expect("valid rules");
        assert!(permissions.accepts(b"word") && permissions.is_unrestricted());
        assert!(is_shared(DEFAULT_USER, &rules));
        assert!(!is_shared(DEFAULT_USER, &permissions.text()));
    }

    #[test]
    fn a_node_follows_the_log_until_it_has_caught_up_and_then_keeps_its_password() {
        let (config, mut store) = (Config::default(), UserStore::default());
        let mut shared = SharedPassword::default();
        let mut after = |shared: &mut SharedPassword, password: &[u8]| {
            store.set(DEFAULT_USER, &rules_for(password));
            shared.default_rules(&store, &config).to_vec()
        };
        assert_eq!(after(&mut shared, b"one"), rules_for(b"one"));
        shared.note_caught_up();
        assert_eq!(after(&mut shared, b"two"), rules_for(b"two"));
        assert_eq!(after(&mut shared, b"three"), rules_for(b"two"));
        shared.drop_current(&store);
        assert_eq!(shared.default_rules(&store, &config), own_rules(&config));
    }
}

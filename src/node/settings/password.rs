//! What `CONFIG SET requirepass` logs. Only a hash of the password enters the Raft log.
//!
//! | The default user is | The command |
//! |---|---|
//! | Defined by ACL rules | Changes that user on all nodes |
//! | Open on a cluster's node, or has a shared password | Changes this node's password, and the shared one |
//! | Protected by each node's own `requirepass` | Changes this node's password |
//!
//! `client::acl::shared_password` says which nodes use the shared password.

use holdfast_config::Config;
use holdfast_engine::CommandError;
use tracing::warn;

use super::are_replicated;
use super::change::{Pair, log_obstacle, refused};
use crate::client::acl::permissions::Permissions;
use crate::client::acl::{DEFAULT_USER, shared_password};
use crate::client::session::Session;
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::sharding;

pub(crate) const NAME: &str = "requirepass";

/// A change of the default user that the leader has to log.
#[derive(Debug)]
pub(super) enum PasswordChange {
    /// ACL rules define the user, and these replace them.
    Rules(Vec<u8>),
    /// The rules of the new shared password, or `None` to remove it.
    Shared(Option<Vec<u8>>),
}

pub(crate) fn is_named(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(NAME.as_bytes())
}

/// Whether ACL rules define the default user, so that `requirepass` is that user's password there.
pub(crate) fn is_replicated(core: &Core) -> bool {
    shared_password::is_overruled(&core.group.keyspace().users)
}

/// The option's name, and what the members compare instead of their passwords: a short digest that
/// is of no use outside this cluster. `None` if the passwords cannot differ, or are unknown yet.
pub(super) fn compared_value(core: &Core) -> Option<(&'static str, String)> {
    let cluster_id = core.group.replication().owner().cluster_id?;
    let table = core.clients.users();
    if table.is_loading || shared_password::is_overruled(table.logged(&core.group.keyspace().users))
    {
        return None;
    }
    // A difference raises an alert before a rollout takes the password from the last node.
    if users::loan::is_in_force(core) {
        return Some((NAME, "borrowed".to_owned()));
    }
    let hashes = table.default_user().permissions().password_texts().concat();
    let digest = sharding::digest([&cluster_id[..], hashes.as_bytes()]);
    Some((NAME, format!("{:08x}", digest >> 32)))
}

/// Whether setting the password on this node is a write.
pub(super) fn is_logged(core: &Core) -> bool {
    let table = core.clients.users();
    let is_first = table.default_user().is_passwordless() || table.shared_password.is_owed;
    core.group.keyspace().users.rules(DEFAULT_USER).is_some() || is_first && are_replicated(core)
}

/// A user who may have been turned off must not get hold of the default user, or lock it out.
///
/// # Errors
/// `pairs` would replace the password, and the login is another user's and unconfirmed.
pub(super) fn check_login(
    core: &Core,
    session: &Session,
    pairs: &[Pair<'_>],
) -> Result<(), CommandError> {
    let is_doubtful = !session.login.is_confirmed()
        && *session.user.name != *DEFAULT_USER
        && !core.clients.users().default_user().is_passwordless();
    match pairs.iter().find(|[name, _]| is_doubtful && is_named(name)) {
        Some([name, _]) => Err(refused(
            name,
            "without a quorum, only the default user can change it",
        )),
        None => Ok(()),
    }
}

/// What has to be logged for a CONFIG SET that results in `changed`.
///
/// # Errors
/// The default user is replicated, and this node does not lead.
pub(super) fn change_for(
    core: &Core,
    session: &Session,
    pairs: &[Pair<'_>],
    changed: &Config,
) -> Result<Option<PasswordChange>, CommandError> {
    let Some([name, _]) = pairs.iter().find(|[name, _]| is_named(name)) else {
        return Ok(None);
    };
    let password = changed.passwords.first().map(AsRef::as_ref);
    if !is_replicated(core) {
        // A follower may be open although this node is not.
        let is_shared = is_logged(core) || session.is_forwarded() && are_replicated(core);
        return Ok(is_shared.then(|| shared_change(core, password)).flatten());
    }
    if changed.passwords == core.config.passwords {
        return Ok(None);
    }
    if !core.group.is_leading() {
        let reason = "the default user is in the Raft log, and there is no leader";
        return Err(refused(name, reason));
    }
    let mut permissions = Permissions::clone(&core.clients.users().default_user().permissions());
    permissions.set_only_password(password);
    Ok(Some(PasswordChange::Rules(permissions.text())))
}

fn shared_change(core: &Core, password: Option<&[u8]>) -> Option<PasswordChange> {
    let rules = password.map(shared_password::rules_for);
    let stored = shared_password::stored(&core.group.keyspace().users);
    if stored.map(AsRef::as_ref) == rules.as_deref() {
        return None;
    }
    if let Some(reason) = log_obstacle(core) {
        warn!(
            reason,
            "CONFIG SET changed `requirepass` on one node only; repeat it when the cluster accepts writes"
        );
        return None;
    }
    Some(PasswordChange::Shared(rules))
}

impl PasswordChange {
    /// Logs the change.
    ///
    /// # Errors
    /// The engine rejects it.
    pub(super) fn record(self, core: &mut Core) -> Result<(), CommandError> {
        match self {
            Self::Rules(rules) | Self::Shared(Some(rules)) => {
                users::record_user(core, DEFAULT_USER, &rules)
            }
            Self::Shared(None) => users::record_removal(core, DEFAULT_USER),
        }
    }
}

/// Makes this node go by its own `requirepass`, even an empty one, if `pairs` set that.
pub(super) fn on_install(core: &mut Core, pairs: &[Pair<'_>]) {
    if pairs.iter().any(|[name, _]| is_named(name)) {
        let is_open = core.clients.users().default_user().is_passwordless()
            || core.config.passwords.is_empty();
        core.jobs.source_mut().restores.was_open |= is_open;
        let (table, replayed) = (core.clients.users_mut(), &core.group.keyspace().users);
        let logged = table.unreplayed.as_ref().unwrap_or(replayed);
        table.shared_password.drop_current(logged);
        table.shared_password.is_owed |= table.default_user().is_passwordless();
    }
}

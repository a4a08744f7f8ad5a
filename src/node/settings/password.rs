//! What `CONFIG SET requirepass` logs. Only a hash of the password enters the Raft log.
//!
//! It changes the default user on all nodes. A cluster's node that cannot log the change refuses it,
//! because the old password would still work elsewhere. Only a first password then applies to it alone.

use holdfast_config::Config;
use holdfast_engine::CommandError;
use tracing::warn;

use super::are_replicated;
use super::change::{Pair, log_obstacle, refused};
use crate::client::acl::permissions::Permissions;
use crate::client::acl::shared_password::option_of;
use crate::client::acl::{DEFAULT_USER, shared_password};
use crate::client::session::Session;
use crate::node::access::users;
use crate::node::access::users::NAME;
use crate::node::core::Core;
use crate::node::features;
use crate::platform::digest;
use crate::raft_group::role::Space;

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
    let digest = digest::digest([&cluster_id[..], hashes.as_bytes()]);
    Some((NAME, format!("{:08x}", digest >> 32)))
}

/// Whether setting the password on this node is a write.
pub(super) fn is_logged(core: &Core) -> bool {
    are_replicated(core) || is_replicated(core)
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
    pairs: &[Pair<'_>],
    changed: &Config,
) -> Result<Option<PasswordChange>, CommandError> {
    let Some([name, _]) = pairs.iter().find(|[name, _]| is_named(name)) else {
        return Ok(None);
    };
    if !is_replicated(core) {
        return shared_change(core, pairs, changed);
    }
    // As in Redis, the value that CONFIG GET shows changes nothing. In a cluster it may be outdated.
    let password = changed.passwords.first().map(AsRef::as_ref);
    if changed.passwords == core.config.passwords && (password.is_none() || !are_replicated(core)) {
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

fn shared_change(
    core: &Core,
    pairs: &[Pair<'_>],
    changed: &Config,
) -> Result<Option<PasswordChange>, CommandError> {
    let rules = option_of(changed).map(shared_password::rules_for);
    let stored = shared_password::stored(&core.group.keyspace().users);
    let is_new = stored.map(AsRef::as_ref) != rules.as_deref();
    let change = is_new.then_some(PasswordChange::Shared(rules));
    // A single node otherwise logs its option later.
    if !are_replicated(core) {
        return Ok(change.filter(|_| core.may_log_decision(Space::Ordinary)));
    }
    let Some(reason) = log_obstacle(core) else {
        return Ok(change);
    };
    check_local(core, pairs, reason)?;
    if change.is_some() {
        warn!(
            reason,
            "CONFIG SET changed `requirepass` on one node only; repeat it when the cluster accepts writes"
        );
    }
    Ok(None)
}

/// Checks a change of this node alone, which is so for `reason`.
///
/// # Errors
/// `pairs` would replace a password that the other nodes accept too.
pub(super) fn check_local(
    core: &Core,
    pairs: &[Pair<'_>],
    reason: &str,
) -> Result<(), CommandError> {
    let table = core.clients.users();
    let is_logged = table
        .logged(&core.group.keyspace().users)
        .rules(DEFAULT_USER)
        .is_some();
    let is_own = !are_replicated(core) || table.shared_password.is_owed && !is_logged;
    let in_force = table.default_user().permissions();
    match pairs.iter().find(|[name, _]| is_named(name)) {
        Some([name, password]) if !is_own && !in_force.accepts(password) => Err(refused(
            name,
            &format!("the old password would still work on the other nodes: {reason}"),
        )),
        _ => Ok(()),
    }
}

impl PasswordChange {
    /// Logs the change.
    ///
    /// # Errors
    /// The engine rejects it.
    pub(super) fn record(self, core: &mut Core) -> Result<(), CommandError> {
        let rules = match self {
            Self::Rules(rules) => Some(rules),
            Self::Shared(rules) => rules,
        };
        let shared = &core.clients.users().shared_password;
        let notes = shared.notes_for(&core.group.keyspace().users, rules.as_deref());
        users::record_notes(core, &notes)?;
        users::change(core, DEFAULT_USER, rules.as_deref())
    }
}

/// Notes that this node's `requirepass` is meant, even an empty one, if `pairs` set that.
pub(super) fn on_install(core: &mut Core, pairs: &[Pair<'_>]) {
    if pairs.iter().any(|[name, _]| is_named(name)) {
        let is_open = core.clients.users().default_user().is_passwordless()
            || core.config.passwords.is_empty();
        features::note_password_set(core, is_open);
        let table = core.clients.users_mut();
        table.shared_password.is_chosen = true;
        table.shared_password.is_owed |= table.default_user().is_passwordless();
    }
}

//! Takes the edits of this node's configured users and `requirepass` to the Raft log, as soon as there is a
//! leader. `client::acl::edits` and `client::acl::shared_password` decide which of them apply.
//!
//! A follower judges them by its own users, and submits the result with a digest of those. The leader
//! logs it only if its users are the same, so a submission may be stale, late or repeated. Nothing
//! answers it: the follower sees the outcome in the log.

use std::rc::Rc;

use holdfast_engine::CommandError;
use holdfast_engine::users::UserStore;
use tracing::{error, warn};

use super::{
    has_level, is_open, loan, log_out_anonymous, record_removal, record_user, refresh_users,
    sync_users,
};
use crate::client::acl::configured::{ConfiguredUsers, Reading};
use crate::client::acl::edits::{Edits, Standing};
use crate::client::acl::rule::digest_of;
use crate::client::acl::shared_password::{Group, SharedPassword, option_of};
use crate::client::acl::users::UserChanges;
use crate::client::forwarding::trunk::Message;
use crate::node::access::users;
use crate::node::cluster::questions;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::node::effects::internal;
use crate::node::files;
use crate::raft_group::replication::Phase;
use crate::raft_group::role::Space;
use crate::storage::marker::{Marker, Markers};
use crate::storage::users_file;

/// Gives a starting node its configured users and password, and what it remembers of the earlier ones.
pub(crate) fn start(core: &mut Core, users: ConfiguredUsers, markers: Markers) {
    let config = &core.config;
    // An export needs no configuration, so what that lacks means nothing.
    let is_export = config.once.export.is_some();
    let says_nothing = is_export && users.names().next().is_none();
    let previous = users_file::CONFIGURED.read(&config.dir);
    let previous = previous.and_then(|it| Reading::decode(&it).filter(|_| !says_nothing));
    // A provisional password may be a stranger's.
    let is_provisional = core.settings.provisional.has(users::NAME);
    let configured = option_of(config).filter(|_| !is_provisional);
    let group = match config.cluster.is_empty() && !is_export {
        true => Group::Single,
        false => Group::Cluster,
    };
    let mut shared =
        SharedPassword::new(group, core.group.replication().owner().log_id, configured);
    (shared.has_line, shared.loan) = (users.defines_default(), loan::remembered(config));
    shared.is_first_start = !core.group.replication().started_with_log();
    let mut edits = Edits::new(users, previous);
    (edits.standing, edits.requirepass) = (standing_at_start(core), configured);
    let is_raised = markers.has(Marker::RAISED);
    (edits.is_raised, shared.is_raised) = (is_raised, is_raised);
    let table = core.clients.users_mut();
    (table.edits, table.shared_password) = (edits, shared);
}

/// This node has the cluster's current users, so it judges its edits by those.
pub(crate) fn catch_up(core: &mut Core) {
    if core.clients.users().edits.has_caught_up() {
        return;
    }
    sync_users(core);
    let was_open = is_open(core);
    let standing = match core.group.replication().has_batches() {
        true => standing_in_existing_cluster(core),
        false => Standing::Founder,
    };
    let edits = &mut core.clients.users_mut().edits;
    edits.standing = standing;
    edits.catch_up(&core.group.keyspace().users);
    refresh_users(core, None);
    let (shared, store) = (
        &core.clients.users().shared_password,
        &core.group.keyspace().users,
    );
    if shared.replaces(store, option_of(&core.config)) {
        warn!("this node's new `requirepass` replaces the default user's passwords on all nodes");
    }
    if was_open && !is_open(core) {
        log_out_anonymous(core);
    }
}

/// The standing that a node assumes until it has caught up.
fn standing_at_start(core: &Core) -> Standing {
    match standing_in_existing_cluster(core) {
        // It waits for RAFT INIT.
        Standing::Newcomer if core.config.cluster.len() == 1 => Standing::Founder,
        standing => standing,
    }
}

fn standing_in_existing_cluster(core: &Core) -> Standing {
    if core.config.cluster.is_empty() {
        Standing::Founder
    } else if core.group.replication().started_with_log() {
        Standing::Member
    } else {
        Standing::Newcomer
    }
}

/// Submits what the log lacks. Called once the node has caught up, and on each cron tick.
pub(crate) fn submit(core: &mut Core) {
    if !has_committed_users(core) {
        return;
    }
    if core.clients.users().shared_password.has_level != has_level(core) {
        refresh_users(core, None);
    }
    sync_users(core);
    settle(core);
    let changes = own_changes(core);
    if changes.is_empty() {
        core.clients.users_mut().edits.note_complete();
        return end_raise(core);
    }
    let basis = digest_of_users(&core.group.keyspace().users);
    match questions::trunk(core) {
        Some(trunk) => Message::EditUsers(basis, changes).send(&trunk.multiplexer),
        None => log_if_current(core, &basis, &changes),
    }
}

/// Removes [`Marker::RAISED`], once the next start can compare its configuration with that of this one.
fn end_raise(core: &mut Core) {
    let is_export = core.config.once.export.is_some();
    let table = core.clients.users_mut();
    let is_due = !is_export && !table.edits.is_waiting();
    if !is_due || !std::mem::take(&mut table.shared_password.is_raised) {
        return;
    }
    let dir = core.config.dir.clone();
    files::thread(core).spawn(move || {
        if let Err(error) = Marker::RAISED.remove(&dir) {
            warn!(%error, "cannot remove the file `level-raised`");
        }
    });
}

/// On the leader, logs changes if they were judged by its current users.
pub(crate) fn log_if_current(core: &mut Core, basis: &str, changes: &UserChanges) {
    let may_log = core.may_log_decision(Space::Ordinary);
    if may_log && basis == digest_of_users(&core.group.keyspace().users) {
        record_or_report(core, changes);
        sync_users(core);
        completion::propagate(core);
    }
}

/// Once the outcome of the edits is committed, saves the definitions for the next start.
pub(crate) fn settle(core: &mut Core) {
    if core.clients.users().shared_password.is_waiting() && has_committed_users(core) {
        let shared = &mut core.clients.users_mut().shared_password;
        shared.settle(&core.group.keyspace().users, option_of(&core.config));
    }
    let (table, store) = (core.clients.users(), &core.group.keyspace().users);
    if !table.edits.is_waiting()
        || table.has_unlogged_definitions()
        || !table.is_current(store)
        || !has_committed_users(core)
    {
        return;
    }
    let registry = Rc::clone(core.execution.registry());
    if let Some(reading) = core.clients.users_mut().edits.settle(store, &registry) {
        let save = files::users_file_job(core, users_file::CONFIGURED, reading.encode());
        files::thread(core).spawn(save);
    }
}

/// Makes the file of ACL LOAD or ACL SAVE this node's configured users, and logs its digests.
///
/// # Errors
/// The engine rejects the change.
pub(crate) fn replace(core: &mut Core, edits: Edits) -> Result<(), CommandError> {
    let store = &core.group.keyspace().users;
    let breaks = core
        .clients
        .users()
        .edits
        .breaks_for(&edits.configured, store);
    record(core, &breaks)?;
    let table = core.clients.users_mut();
    table.shared_password.has_line = edits.configured.defines_default();
    table.edits = edits;
    record(core, &own_changes(core))
}

fn has_committed_users(core: &Core) -> bool {
    let (replication, table) = (core.group.replication(), core.clients.users());
    let is_committed = match core.group.phase() {
        Phase::Leading => core.group.keyspace().dirty.need_of_users() <= replication.committed(),
        Phase::Following => true,
        Phase::Loading | Phase::Frozen => false,
    };
    is_committed
        && table.edits.has_caught_up()
        && users::has_replayed(core)
        && !table.is_loading
        && table.unreplayed.is_none()
}

pub(crate) fn own_changes(core: &Core) -> UserChanges {
    let (table, store) = (core.clients.users(), &core.group.keyspace().users);
    let mut changes = table
        .shared_password
        .changes(store, option_of(&core.config));
    let edits = table.edits.changes(store, core.execution.registry());
    changes.users.extend(edits.users);
    changes.digests.extend(edits.digests);
    changes
}

fn digest_of_users(store: &UserStore) -> String {
    let users = store.iter().flat_map(|(name, rules)| [name, &**rules]);
    digest_of(&Vec::from_iter(users.chain(store.seeded())).join(&b'\n'))
}

pub(crate) fn record_or_report(core: &mut Core, changes: &UserChanges) {
    if let Err(error) = record(core, changes) {
        error!(%error, "ALARM: cannot import the users from the configuration");
    }
}

/// Logs changes on the leader.
///
/// # Errors
/// The engine rejects one.
pub(crate) fn record(core: &mut Core, changes: &UserChanges) -> Result<(), CommandError> {
    for (name, rules) in &changes.users {
        match rules {
            Some(rules) => record_user(core, name, rules)?,
            None => record_removal(core, name)?,
        }
    }
    for digest in &changes.digests {
        internal::record(&mut core.group, &[b"ACL", b"SEEDED", digest.as_bytes()])?;
    }
    Ok(())
}

//! Takes the edits of this node's configuration to the Raft log, as soon as there is a leader.
//! `client::acl::edits` decides which of them run.
//!
//! A follower judges them by its own state, and submits the result with a digest of its users and histories.
//! The leader logs it only if its own are the same, so a submission may be stale, late or repeated. Nothing
//! answers it: the follower sees the outcome in the log.

use std::rc::Rc;

use holdfast_config::layers;
use holdfast_config::options::{self, Scope, Settings};
use holdfast_engine::CommandError;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::settings::{Change, Values};
use holdfast_engine::users::{UserStore, log_history};
use tracing::error;

use super::{announce, are_replicated, change, undo};
use crate::client::acl::configured::ConfiguredUsers;
use crate::client::acl::edits::{Changes, Edits, Log, Member, Reading};
use crate::client::acl::rule::{PasswordHash, digest_of};
use crate::client::acl::shared_password::{self, Group, SharedPassword, option_of, rules_for};
use crate::client::acl::{DEFAULT_USER, notes};
use crate::client::forwarding::trunk::Message;
use crate::node::access::users::{self, loan};
use crate::node::cluster::questions;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::node::exec::memory::eviction;
use crate::node::files;
use crate::raft_group::replication::Phase;
use crate::raft_group::role::Space;
use crate::storage::users_file;

/// How far the log has this node's configuration.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The format level at which it lacked nothing.
    complete_at: Option<FormatLevel>,
    /// The version of the users that [`settle`] has last seen.
    seen_version: u64,
}

/// Gives a starting node its configured users, password and options.
pub(crate) fn start(core: &mut Core, users: ConfiguredUsers) {
    let (config, log_id) = (&core.config, core.group.replication().owner().log_id);
    // A provisional value may be a stranger's.
    let is_provisional = |name: &str| core.settings.provisional.has(name);
    let password = option_of(config).filter(|_| !is_provisional(users::NAME));
    let group = match config.cluster.is_empty() && config.once.export.is_none() {
        true => Group::Single,
        false => Group::Cluster,
    };
    let mut shared = SharedPassword::new(group, log_id, password);
    (shared.has_line, shared.loan) = (users.defines_default(), loan::remembered(config));
    let member = Member {
        id: core.group.raft().id(),
        salt: users::salt(core),
        is_single: group == Group::Single,
    };
    let edits = Edits::new(
        member,
        Reading::new(config, users, password, is_provisional),
    );
    let table = core.clients.users_mut();
    table.shared_password = shared;
    // An export needs no configuration, so what that lacks means nothing.
    if core.config.once.export.is_none() {
        table.edits = edits;
    }
}

/// This node has the cluster's current state, so it may submit its edits.
pub(crate) fn catch_up(core: &mut Core) {
    users::sync_users(core);
    let (keyspace, edits) = (core.group.keyspace(), &mut core.clients.users_mut().edits);
    edits.catch_up(&keyspace.users, &keyspace.settings);
}

/// Logs the edits before a new leader executes a command or evicts a key.
pub(crate) fn start_leading(core: &mut Core) {
    catch_up(core);
    // The other founders compare their options with these.
    if are_replicated(core) && !core.group.replication().has_batches() {
        announce(core);
    }
    let changes = own_changes(core);
    record_or_report(core, &changes);
}

/// Submits what the log lacks. Called once the node has caught up, and on each cron tick.
pub(crate) fn submit(core: &mut Core) {
    if !has_current_users(core) {
        return;
    }
    users::sync_users(core);
    let changes = own_changes(core);
    if changes.is_empty() {
        return complete(core);
    }
    let basis = basis_of(&core.group.keyspace().users);
    match questions::trunk(core) {
        Some(trunk) => Message::EditUsers(basis, changes).send(&trunk.multiplexer),
        None => log_if_current(core, &basis, &changes),
    }
}

/// On the leader, logs changes if they were judged by its current users and histories.
pub(crate) fn log_if_current(core: &mut Core, basis: &str, changes: &Changes) {
    if core.may_log_decision(Space::Ordinary) && basis == basis_of(&core.group.keyspace().users) {
        record_or_report(core, changes);
        users::sync_users(core);
        completion::propagate(core);
    }
}

/// Submits again as soon as the users have changed: another member's changes have outdated this one's, or its
/// own are committed. They then run no second time behind a command.
pub(crate) fn settle(core: &mut Core) {
    let version = core.group.keyspace().users.version();
    if core.clients.users().edits.is_starting()
        && has_current_users(core)
        && is_committed(core)
        && std::mem::replace(&mut core.settings.edits.seen_version, version) != version
    {
        submit(core);
    }
}

/// Notes that the log lacks nothing, if that is committed.
fn complete(core: &mut Core) {
    let level = Some(core.group.keyspace().format_level());
    if !is_committed(core)
        || std::mem::replace(&mut core.settings.edits.complete_at, level) == level
    {
        return;
    }
    if core.clients.users().edits.is_starting() {
        with_log(core, false, Edits::settle);
    }
    if users::keeps_histories(core) {
        let dir = core.config.dir.clone();
        files::thread(core).spawn(move || users_file::remove_retired(&dir));
    }
}

/// ACL LOAD: replaces all users with those of a file. One without the default user never opens the node.
///
/// # Errors
/// The default user would return to a revoked `requirepass`, or the engine rejects a change.
pub(crate) fn load(core: &mut Core, file: ConfiguredUsers) -> Result<(), CommandError> {
    let store = &core.group.keyspace().users;
    let has_lost_line = core.clients.users().shared_password.has_line && !file.defines_default();
    let default = option_of(&core.config)
        .filter(|_| has_lost_line)
        .map(rules_for);
    let in_force = store.rules(DEFAULT_USER).map(AsRef::as_ref);
    let added = notes::revocations(DEFAULT_USER, default.as_deref(), in_force);
    if added.iter().any(|it| notes::has(store, it)) {
        let reason = "without its line, the default user would return to this node's `requirepass`, which was revoked; use CONFIG SET requirepass first";
        return Err(CommandError::AclFile(reason.into()));
    }
    let stored = store.iter().map(|(name, _)| name);
    let removed = stored.filter(|name| *name != DEFAULT_USER && !file.defines(name));
    for name in Vec::from_iter(removed.map(Vec::from)) {
        users::change(core, &name, None)?;
    }
    if let Some(rules) = &default {
        users::change(core, DEFAULT_USER, Some(rules.as_slice()))?;
    }
    for user in file.definitions() {
        users::change(core, &user.name, Some(&user.rules))?;
    }
    note_acl_file(core, file);
    let changes = own_changes(core);
    record(core, &changes)
}

/// Makes the file of ACL LOAD or ACL SAVE this node's configuration, so that the next start finds no edit in it.
pub(crate) fn note_acl_file(core: &mut Core, file: ConfiguredUsers) {
    let table = core.clients.users_mut();
    table.shared_password.has_line = file.defines_default();
    table.edits.reading.users = file;
    core.settings.edits.complete_at = None;
    submit_between_commands(core);
}

/// The same for the values that CONFIG REWRITE has `saved`. A password counts only if the log has it.
pub(super) fn note_rewrite(core: &mut Core, saved: &Settings) {
    let (keyspace, reading) = (
        core.group.keyspace(),
        &mut core.clients.users_mut().edits.reading,
    );
    let written = |name: &str| saved.text(name).filter(|_| saved.is_read_from_file(name));
    for (_, option) in options::of_scope(Scope::Replicated).filter(|(_, it)| !it.is_secret()) {
        if let Some(value) = written(option.name) {
            reading.set_option(option, value);
        }
    }
    let password = written(users::NAME).map(PasswordHash::of);
    let mut logged = shared_password::logged_passwords(&keyspace.users);
    if let Some(password) = logged.find(|it| Some(*it) == password) {
        reading.set_password(password);
    }
    drop(logged);
    core.settings.edits.complete_at = None;
}

/// Has the changed configuration recorded, if possible before the command's reply.
pub(super) fn submit_between_commands(core: &mut Core) {
    if !core.execution.is_inside_command() {
        submit(core);
    }
}

fn has_current_users(core: &Core) -> bool {
    let table = core.clients.users();
    matches!(core.group.phase(), Phase::Leading | Phase::Following)
        && table.edits.has_caught_up()
        && users::has_replayed(core)
        && !core.group.is_reloading()
        && !table.is_loading
        && table.unreplayed.is_none()
}

fn is_committed(core: &Core) -> bool {
    let needed = core.group.keyspace().dirty.need_of_users();
    !core.group.is_leading() || needed <= core.group.replication().committed()
}

fn own_changes(core: &mut Core) -> Changes {
    let is_complete = core.settings.edits.complete_at == Some(core.group.keyspace().format_level());
    let mut changes = Changes::default();
    if !is_complete && core.config.once.export.is_none() {
        changes = with_log(core, false, Edits::changes);
        if evicts(core, &changes) {
            changes = with_log(core, true, Edits::changes);
        }
    }
    let (shared, store) = (
        &core.clients.users().shared_password,
        &core.group.keyspace().users,
    );
    if shared.is_due(store, option_of(&core.config)) {
        let rules = option_of(&core.config).map(rules_for);
        let notes = shared.notes_for(store, rules.as_deref());
        changes.digests.extend(notes);
        changes.users.push((DEFAULT_USER.to_vec(), rules));
    }
    changes
}

fn with_log<T>(core: &mut Core, evicts: bool, run: fn(&mut Edits, &Log<'_>) -> T) -> T {
    let (keyspace, registry) = (core.group.keyspace(), Rc::clone(core.execution.registry()));
    let log = Log {
        users: &keyspace.users,
        settings: &keyspace.settings,
        registry: &registry,
        keeps_histories: users::keeps_histories(core),
        evicts,
    };
    run(&mut core.clients.users_mut().edits, &log)
}

/// Whether this node would evict some of the present keys after these changes, or they would make the last leader do so.
fn evicts(core: &Core, changes: &Changes) -> bool {
    let would_evict = |others: &dyn Fn(&str) -> Option<Vec<u8>>| {
        let values = layers::EVICTION
            .map(|it| (it, changes.options.get(it).cloned().or_else(|| others(it))));
        let values = values
            .iter()
            .filter_map(|(name, it)| Some((*name, it.as_deref()?)));
        eviction::would_evict(core, &undo::with_values(core.config.clone(), values))
    };
    let is_edited = layers::EVICTION
        .iter()
        .any(|it| changes.options.contains_key(*it));
    let settings = &core.group.keyspace().settings;
    would_evict(&|_| None) || is_edited && would_evict(&|name| layers::in_force(settings, name))
}

/// Without histories, it is the digest that release 0.8.0 computes.
fn basis_of(store: &UserStore) -> String {
    let users = store.iter().flat_map(|(name, rules)| [name, &**rules]);
    let histories = store.histories().flat_map(<[_; 2]>::from);
    digest_of(&Vec::from_iter(users.chain(store.seeded()).chain(histories)).join(&b'\n'))
}

fn record_or_report(core: &mut Core, changes: &Changes) {
    if let Err(error) = record(core, changes) {
        error!(%error, "ALARM: cannot apply the users of a configuration");
    }
}

/// On the leader, logs changes in one batch.
fn record(core: &mut Core, changes: &Changes) -> Result<(), CommandError> {
    for (name, rules) in &changes.users {
        match rules {
            Some(rules) => users::record_user(core, name, rules)?,
            None => users::record_removal(core, name)?,
        }
    }
    users::record_notes(core, &changes.digests)?;
    for (subject, history) in &changes.histories {
        let engine = core.group.engine();
        log_history(engine.keyspace, engine.effects, subject, history.as_bytes());
    }
    let options = changes.options.iter();
    let values =
        Values::from_iter(options.map(|(name, it)| (name.as_bytes().into(), it[..].into())));
    if !values.is_empty() {
        change::log_for_all_nodes(core, Change::Set(values));
    }
    Ok(())
}

//! Keeps the user table in step with the Raft log, writes changes of users to that log, and records
//! denials in the ACL LOG. The rules are in `client::acl`.

pub(crate) mod loan;
pub(crate) mod marker;

use std::rc::Rc;

use holdfast_engine::CommandError;
use holdfast_engine::command::Flags;
use holdfast_engine::users::HISTORIES_LEVEL;
use tracing::{error, warn};

use crate::client::acl::check::Denied;
use crate::client::acl::log::{Denial, DenialContext};
use crate::client::acl::permissions::split_rules;
use crate::client::acl::users::must_close;
use crate::client::acl::{User, notes};
use crate::client::describe::describe;
use crate::client::forwarding::questions::Ticket;
use crate::client::registry::{Found, Registered};
use crate::client::session::{Closing, Session};
use crate::node::cluster::questions;
use crate::node::cluster::questions::{Progress, Subject};
use crate::node::core::Core;
use crate::node::effects::internal;
use crate::node::features;
use crate::raft_group::peer_options;
use crate::raft_group::replication::Phase;

/// Updates the user table if the stored rules have changed or loading has finished.
pub(crate) fn sync_users(core: &mut Core) {
    let table = core.clients.users();
    let is_tentative = features::is_loading_import(core) || table.has_unlogged_definitions();
    let was_open = is_tentative && is_open(core);
    let awaits_replay = table.is_loading || table.unreplayed.is_some();
    if awaits_replay && has_replayed(core) || is_read_ahead_over(core) {
        let table = core.clients.users_mut();
        (table.is_loading, table.unreplayed) = (false, None);
        refresh_users(core, None);
    } else if !table.is_current(&core.group.keyspace().users)
        || table.edits.has_batches != core.group.replication().has_batches()
    {
        refresh_users(core, None);
    }
    if was_open && !is_open(core) {
        log_out_anonymous(core);
    }
}

/// Stops using the users that were read ahead, if the log has been replayed. Call it before each
/// entry: a change that is applied together with the end of the replay would pass for a part of it,
/// and the table could not tell whether its user was deleted and created again.
pub(crate) fn end_read_ahead_if_due(core: &mut Core) {
    if is_read_ahead_over(core) {
        sync_users(core);
    }
}

/// It holds before the node follows too, because entries can arrive before their leader is known.
fn is_read_ahead_over(core: &Core) -> bool {
    // During a reload, the position is ahead of the keyspace.
    core.clients.users().unreplayed.is_some()
        && !core.group.is_reloading()
        && core.group.replication().has_replayed_log()
}

/// Whether the log's format level has the histories of the members' configurations, and salted notes.
pub(crate) fn keeps_histories(core: &Core) -> bool {
    core.group.keyspace().format_level() >= HISTORIES_LEVEL
}

/// The salt of the digests that this node logs.
pub(crate) fn salt(core: &Core) -> String {
    notes::salt(core.group.replication().owner().log_id)
}

pub(crate) fn is_open(core: &Core) -> bool {
    core.clients.users().default_user().is_passwordless()
}

/// Whether only CONFIG SET has closed this node, and the log does not keep it closed.
pub(crate) fn has_temporary_password(core: &Core) -> bool {
    let (table, store) = (core.clients.users(), &core.group.keyspace().users);
    !is_open(core)
        && table
            .shared_password
            .would_restart_open(table.logged(store))
}

/// Makes the clients that connected before the imported or current users arrived authenticate like any other.
fn log_out_anonymous(core: &mut Core) {
    let default = Rc::clone(core.clients.users().default_user());
    for session in core.clients.sessions_mut().iter_mut() {
        // The client of a forwarded session logs in at its follower.
        if Rc::ptr_eq(&session.user, &default)
            && !session.origin.is_internal()
            && !session.is_forwarded()
        {
            session.is_authenticated = false;
            // A client sends its password again only on a new connection. What the leader pushes
            // to a session needs no further command.
            if session.has_sent_password
                || session.is_monitor
                || !session.subscriptions.is_empty()
                || session.tracking.is_some()
                || session.link().is_some()
            {
                features::close_session(&mut core.features, session);
            }
        }
    }
}

/// Updates the user table. Closes the sessions of deleted users, and those subscribed to a channel
/// that is no longer allowed. `running` is the session that is executing a command; it gets its
/// reply first.
pub(crate) fn refresh_users(core: &mut Core, running: Option<&mut Session>) {
    marker::write_if_due(core);
    core.clients.users_mut().edits.has_batches = core.group.replication().has_batches();
    let changed = core.clients.users_mut().sync(
        &core.group.keyspace().users,
        core.execution.registry(),
        &core.config,
    );
    features::configure_http(core);
    if changed.is_empty() {
        return;
    }
    if peer_options::is_open_to_peers(&core.config)
        && !core.clients.users().default_user().is_passwordless()
    {
        error!("ALARM: {}", peer_options::OPEN_TO_PEERS);
    }
    let is_importing = features::is_loading_import(core);
    for session in core.clients.sessions_mut().iter_mut() {
        // A restore may bring the revocation of a password that the configuration still has.
        let is_doubtful = is_importing && session.login.has_credentials() || is_doubtful(session);
        if must_close(&session.user, &session.subscriptions, &changed)
            || is_doubtful && has_lapsed(session, &changed)
        {
            features::close_session(&mut core.features, session);
        }
    }
    if let Some(session) = running
        && must_close(&session.user, &session.subscriptions, &changed)
    {
        session.closing = Closing::AfterReplies;
    }
}

/// Checks that a session's user may run a command on the database that it would run on.
///
/// # Errors
/// The command, a key, a channel or a database is not allowed.
#[inline]
pub(crate) fn check(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), Denied> {
    if session.user.is_unrestricted() {
        return Ok(());
    }
    // The conditions of EXEC come before a queued SELECT.
    let database = match command.has(Flags::RUNS_TRANSACTION) {
        true => session.database,
        false => session.next_database(),
    };
    let (registry, keyspace) = (core.execution.registry(), core.group.keyspace());
    session
        .user
        .check(registry, command, arguments, keyspace, database)
}

/// Logs a command that was denied at the top level or while being queued by MULTI.
pub(crate) fn log_denial(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
    denied: Denied,
) {
    let context = if session.transaction.is_some() {
        DenialContext::Multi
    } else {
        DenialContext::Toplevel
    };
    log_denial_in(core, context, session, command, arguments, denied);
}

/// Logs a command that was denied in the given context.
pub(crate) fn log_denial_in(
    core: &mut Core,
    context: DenialContext,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
    denied: Denied,
) {
    let denial = Denial {
        reason: denied.reason(),
        context,
        object: denied.object(command, arguments).into(),
        user: session.user.name.clone(),
    };
    let (failures, why) = (core.clients.failures(), (denial.reason, &*denial.object));
    failures.denial(&denial.user, &session.address(), command.full_name, why);
    add_denial(core, session, denial);
}

/// Logs a failed authentication.
pub(crate) fn log_auth_failure(core: &mut Core, session: &Session, user: &[u8], command: &[u8]) {
    let known = core.clients.users().named(user).map(|_| user);
    let failures = core.clients.failures();
    failures.login(known, &session.address(), "password");
    let denial = Denial {
        reason: "auth",
        context: DenialContext::Toplevel,
        object: command.into(),
        user: user.into(),
    };
    add_denial(core, session, denial);
}

/// Logs a certificate that names no enabled user.
pub(crate) fn log_certificate_failure(core: &mut Core, session: &Session, user: &[u8]) {
    let failures = core.clients.failures();
    failures.login(Some(user), &session.address(), "certificate");
    let denial = Denial {
        reason: "tls-cert",
        context: DenialContext::Toplevel,
        object: Box::default(),
        user: user.into(),
    };
    add_denial(core, session, denial);
}

fn add_denial(core: &mut Core, session: &Session, denial: Denial) {
    let client = describe(session).trim_end().to_owned();
    let now_ms = crate::platform::clock::wall_ms();
    let length_max = core.config.acl.log_length_max;
    core.clients
        .users_mut()
        .log
        .add(denial, client, now_ms, length_max);
}

/// Replaces or deletes a user for a command. No configuration brings back the logins that this revokes.
///
/// # Errors
/// The engine rejects the change.
pub(crate) fn change(
    core: &mut Core,
    name: &[u8],
    rules: Option<&[u8]>,
) -> Result<(), CommandError> {
    let store = &core.group.keyspace().users;
    if core.clients.users().edits.concerns(name, store) {
        let revoked = notes::revocations(name, store.rules(name).map(AsRef::as_ref), rules);
        record_notes(core, &revoked)?;
    }
    match rules {
        Some(rules) => record_user(core, name, rules),
        None => record_removal(core, name),
    }
}

/// Records `client::acl::notes` in the Raft log.
///
/// # Errors
/// The engine rejects one.
pub(crate) fn record_notes(core: &mut Core, notes: &[String]) -> Result<(), CommandError> {
    for note in notes {
        let stored = match keeps_histories(core) {
            true => notes::salted(note, &salt(core)),
            false => note.clone(),
        };
        internal::record(&mut core.group, &[b"ACL", b"SEEDED", stored.as_bytes()])?;
    }
    Ok(())
}

/// Checks that every member knows the commands that a user's rules name. A node turns a user off if it
/// cannot parse one of them.
///
/// # Errors
/// A rule needs a higher format level.
pub(crate) fn check_format_level(core: &Core, rules: &[u8]) -> Result<(), CommandError> {
    let (registry, level) = (
        core.execution.registry(),
        core.group.keyspace().format_level(),
    );
    let is_newer = |rule: &&str| {
        let names = rule.strip_prefix(['+', '-']).unwrap_or_default().split('|');
        let names: Vec<_> = names.map(str::as_bytes).collect();
        matches!(registry.find(&names), Found::Command(it) if it.spec.known_since() > level)
    };
    let rules = String::from_utf8_lossy(rules);
    let mut words = rules.split(' ').map(|word| word.trim_matches(['(', ')']));
    words.find(is_newer).map_or(Ok(()), |rule| {
        Err(CommandError::UserRule {
            rule: rule.into(),
            reason: "a node of an older release would turn this user off; run RAFT UPGRADE first"
                .into(),
        })
    })
}

/// Replaces a user's rules and records the change in the Raft log.
///
/// # Errors
/// The engine rejects the change.
pub(crate) fn record_user(core: &mut Core, name: &[u8], rules: &[u8]) -> Result<(), CommandError> {
    // Commands refuse such rules. Skipping a file's could leave the node without a password.
    if let Err(error) = check_format_level(core, rules) {
        warn!(user = ?String::from_utf8_lossy(name), "{error}");
    }
    let rules = split_rules(rules);
    let mut command: Vec<&[u8]> = vec![b"ACL", b"SETUSER", name, b"reset"];
    command.extend(rules.iter().map(Vec::as_slice));
    internal::record(&mut core.group, &command).map(|_| ())
}

/// Deletes a user and records the change in the Raft log.
///
/// # Errors
/// The engine rejects the change.
pub(crate) fn record_removal(core: &mut Core, name: &[u8]) -> Result<(), CommandError> {
    internal::record(&mut core.group, &[b"ACL", b"DELUSER", name]).map(|_| ())
}

/// Whether a login may never have been valid: its user may have been deleted and created again, or
/// the session monitors this node without a confirmation.
fn is_doubtful(session: &Session) -> bool {
    session.user.may_be_another() && session.login.has_credentials()
        || session.is_monitor && !session.login.is_confirmed()
}

/// Whether a session's user has changed, and would no longer accept its login.
fn has_lapsed(session: &Session, changed: &[Rc<User>]) -> bool {
    changed.iter().any(|user| Rc::ptr_eq(user, &session.user))
        && !session.login.is_valid_for(&session.user)
}

/// Whether the keyspace has all changes of users that it had before the start.
pub(crate) fn has_replayed(core: &Core) -> bool {
    match core.group.phase() {
        Phase::Loading => false,
        Phase::Following => core.group.replication().has_replayed_log(),
        Phase::Leading | Phase::Frozen => true,
    }
}

/// Whether this node has applied a read index that it has asked for with `ticket`. Call it until then.
pub(crate) fn has_caught_up(core: &Core, ticket: &mut Option<Ticket>) -> bool {
    if !has_replayed(core) {
        return false;
    }
    match questions::progress(core, ticket.as_ref(), Subject::Users) {
        _ if core.group.may_serve() => true,
        Progress::Current(_) => true,
        Progress::Asked | Progress::Behind(_) | Progress::Stalled => false,
        Progress::Unanswered | Progress::Refused(_) => {
            *ticket =
                questions::trunk(core).and_then(|it| questions::ask_about_user(&it, None, None));
            false
        }
    }
}

pub(crate) const NAME: &str = "requirepass";

//! Makes logins see every acknowledged change of their user, on any node. See "Logins" in
//! `docs/internals/invariants.md`.
//!
//! A login is AUTH, HELLO with AUTH, a `certificate`, or the default user of a new or reset connection. It is
//! *confirmed* once it has passed rules that are known to be current: on a leader with its lease,
//! or after the leader has vouched for them (`check`). Without a quorum, the node's own rules
//! decide, and the login stays unconfirmed. `restart` provides those rules after a start.
//!
//! Invariant: no command of an unconfirmed login is logged or sent to another node. What it changes
//! on this node is provisional (`settings::provisional`).

pub(crate) mod certificate;
pub(crate) mod check;
pub(crate) mod restart;

use std::rc::Rc;

use holdfast_engine::CommandError;
use holdfast_engine::command::{Flags, Routing};
use holdfast_wal::mutants::{Mutant, has};

use crate::client::acl::rule::PasswordHash;
use crate::client::acl::{DEFAULT_USER, User};
use crate::client::calls::Call;
use crate::client::forwarding::handback::SessionUpdate;
use crate::client::forwarding::upstream::disconnect;
use crate::client::refusal::Refusal;
use crate::client::registry::{Found, Registered};
use crate::client::session::login::{Certificate, LoggedRules, Login};
use crate::client::session::{Reads, Session};
use crate::node::access::{audit, users};
use crate::node::cluster::introduction::passwords_digest;
use crate::node::core::Core;
use crate::node::settings::password;
use check::{Need, Outcome};

/// Stands for a command that the parser has refused as too large for a client without a login.
const UNREAD: &[&[u8]] = &[];

/// Why a command does not go on to admission.
#[derive(Debug)]
pub(crate) enum Stop {
    /// It is dispatched again when the session is woken.
    Wait,
    Refuse(Refusal),
}

/// Gives a new or reset connection the default user.
pub(crate) fn begin(core: &Core, session: &mut Session) {
    session.user = Rc::clone(core.clients.users().default_user());
    session.is_authenticated = session.user.is_passwordless();
    session.login = Login::default();
    if !has_authority(core) && !session.is_forwarded() {
        session.login.unconfirmed = Some(logged_rules(core, DEFAULT_USER));
        // As in Redis, a connection that is older than the password needs none.
        if session.is_authenticated {
            check::begin_early(core, session);
        }
    }
}

/// Logs a session in, and returns whether the user accepts the password. `command` is the name
/// that ACL LOG shows.
pub(crate) fn log_in(
    core: &mut Core,
    session: &mut Session,
    [name, password]: [&[u8]; 2],
    command: &[u8],
) -> bool {
    session.has_sent_password = true;
    let Some(user) = core.clients.users().authenticate(name, password) else {
        users::log_auth_failure(core, session, name, command);
        return false;
    };
    let user = Rc::clone(user);
    accept(core, session, user, Some(PasswordHash::of(password)));
    true
}

/// Gives a session the user that has accepted this password, or else its certificate.
fn accept(core: &mut Core, session: &mut Session, user: Rc<User>, password: Option<PasswordHash>) {
    let is_other_user = !Rc::ptr_eq(&user, &session.user);
    let is_current = has_authority(core) || check::has_passed(session, &user.name);
    let (certificate, method) = match password {
        Some(_) => (Certificate::Unused, "password"),
        None => (Certificate::Accepted, "certificate"),
    };
    session.login = Login {
        password,
        certificate,
        unconfirmed: (!is_current).then(|| logged_rules(core, &user.name)),
        check: None,
    };
    (
        session.user,
        session.is_authenticated,
        session.has_sent_password,
    ) = (user, true, true);
    audit::on_login(core, session, method);
    if is_other_user {
        change_user(core, session);
    }
}

/// Takes `CONFIG SET requirepass` with the password in force for a login. A script that sets the
/// first password on each node in turn finds all but the first one closed already.
#[cold]
pub(crate) fn log_in_by_config_set(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) {
    if command.rules.routing != Routing::SetsOptions
        || core.config.cluster.is_empty()
        || core.clients.users().is_loading
    {
        return;
    }
    let mut pairs = arguments.as_chunks::<2>().0.iter().skip(1);
    if let Some([_, password]) = pairs.find(|[name, _]| password::is_named(name)) {
        let name = command.full_name.as_bytes();
        log_in(core, session, [DEFAULT_USER, password], name);
    }
}

/// Brings the rules that decide a command up to date, before admission uses them.
///
/// # Errors
/// The command must wait for that, or cannot run.
#[inline]
pub(crate) fn prepare(core: &mut Core, session: &mut Session, line: &[&[u8]]) -> Result<(), Stop> {
    let is_plain = core.group.is_leading()
        && session.login.is_confirmed()
        && session.is_authenticated
        && session.user.is_unrestricted();
    match is_plain {
        true => Ok(()),
        false => update_rules(core, session, line),
    }
}

/// Like [`prepare`], for a command that is too large for a client without a login. Its client may need none.
///
/// # Errors
/// The refusal must wait for current rules, or has another reason.
pub(crate) fn prepare_unread(core: &mut Core, session: &mut Session) -> Result<(), Stop> {
    match core.clients.users().is_loading {
        true => Err(Stop::Refuse(Refusal::Loading)),
        false => update_rules(core, session, UNREAD),
    }
}

#[inline(never)]
fn update_rules(core: &mut Core, session: &mut Session, line: &[&[u8]]) -> Result<(), Stop> {
    if session.is_forwarded()
        || session.origin.is_internal()
        || core.clients.users().is_loading
        || session.login.is_confirmed() && has_authority(core)
    {
        return Ok(());
    }
    certificate::log_in(core, session)?;
    // The leader vouches for logged rules, not for a password that was set on this node.
    if session.login.was_current(&session.user)
        && session.login.certificate != Certificate::Doubtful
        && !core.settings.provisional.has(users::NAME)
    {
        session.login.unconfirmed = None;
    }
    let Some(need) = need_of(core, session, line) else {
        return Ok(());
    };
    match check::advance(core, session, need) {
        Outcome::Current if !matches!(need, Need::Login(_)) => confirm(core, session),
        Outcome::Unknown if !matches!(need, Need::Login(_)) && replays_password(core, session) => {
            Err(Stop::Refuse(Refusal::Loading))
        }
        // This node may have learned of a change since the login, and lost its quorum again.
        Outcome::Unknown if !matches!(need, Need::Login(_)) => judge(core, session),
        Outcome::Current | Outcome::Unknown => Ok(()),
        Outcome::Pending => Err(Stop::Wait),
        // A refused MULTI would end the connection. If these rules allow it, it can pass: the commands behind it
        // are checked too.
        Outcome::Outdated if need == Need::Confirmation && opens_transaction(core, line) => Ok(()),
        Outcome::Outdated => Err(Stop::Refuse(Refusal::Loading)),
    }
}

/// Whether a client without a login meets a password in the log of a node that is being rebuilt. A later
/// entry may remove it.
fn replays_password(core: &Core, session: &Session) -> bool {
    is_unchecked(core, session)
        && logged_rules(core, DEFAULT_USER).is_some()
        && !session.login.has_credentials()
        && !users::is_open(core)
}

fn opens_transaction(core: &Core, line: &[&[u8]]) -> bool {
    let found = core.execution.registry().find(line);
    matches!(found, Found::Command(command) if command.rules.routing == Routing::OpensQueue)
}

/// Checks that a session may be shown a secret or a password's hash.
///
/// # Errors
/// Its login is unconfirmed, so its user may have been deleted.
pub(crate) fn check_sees_secrets(session: &Session) -> Result<(), CommandError> {
    let reason =
        "this node shows no secret until a leader has confirmed the login; ask another node";
    let is_confirmed = session.login.is_confirmed();
    is_confirmed.ok_or_else(|| CommandError::Raft(reason.into()))
}

/// Whether only this node's configuration has accepted a session's login, because the node has
/// never had its cluster's users. The password may have been revoked long ago.
fn is_unchecked(core: &Core, session: &Session) -> bool {
    !session.login.is_confirmed()
        && !core.group.replication().started_with_log()
        && !core.clients.users().edits.has_caught_up()
}

/// Whether this node's users include every acknowledged change, without anyone having to say so.
fn has_authority(core: &Core) -> bool {
    if has(Mutant::LoginsUnchecked) {
        return true;
    }
    core.config.cluster.is_empty() || core.group.may_serve()
}

fn logged_rules(core: &Core, name: &[u8]) -> LoggedRules {
    let store = core.clients.users().logged(&core.group.keyspace().users);
    store.rules(name).cloned()
}

/// Why a command needs current rules, if it does.
fn need_of<'a>(core: &Core, session: &Session, line: &[&'a [u8]]) -> Option<Need<'a>> {
    let Some(call @ Call { command, .. }) = Call::resolve(core.execution.registry(), line) else {
        return (line == UNREAD).then_some(Need::Denial);
    };
    if command.has(Flags::NO_AUTH) {
        // QUIT and RESET end the login.
        if !command.has(Flags::CHANGES_CONNECTION) {
            return None;
        }
        if let Some(name) = named_user(command, line) {
            return Some(Need::Login(name));
        }
    }
    let is_stale_read = session.reads == Reads::Stale && command.only_reads();
    if !is_stale_read && is_in_doubt(core, session, &call) {
        return Some(match command.has(Flags::LOCAL) {
            true => Need::LocalDenial,
            false => Need::Denial,
        });
    }
    (!session.login.is_confirmed()).then_some(Need::Confirmation)
}

/// The user of AUTH, or of HELLO if that has credentials.
fn named_user<'a>(command: &Registered, line: &[&'a [u8]]) -> Option<&'a [u8]> {
    if command.full_name == "auth" {
        return match line {
            [_, _] => Some(DEFAULT_USER),
            [_, name, _] => Some(name),
            _ => None,
        };
    }
    let (mut options, mut user) = (line.get(2..)?, None);
    loop {
        options = match options {
            [option, name, _, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                user = Some(*name);
                rest
            }
            [_, _, rest @ ..] => rest,
            _ => return user,
        };
    }
}

/// Whether this node would have the last word on a command: it denies it, or lets it pass without
/// a login. The leader checks the permissions of a forwarded command again.
fn is_in_doubt(core: &Core, session: &Session, call: &Call<'_>) -> bool {
    let is_denied =
        |it: &Registered, line: &[&[u8]]| users::check(core, session, it, line).is_err();
    !session.is_authenticated || call.any(is_denied)
}

/// Judges an unconfirmed login by the current rules.
fn confirm(core: &Core, session: &mut Session) -> Result<(), Stop> {
    // The client shows its certificate again only on a new connection.
    if session.login.certificate == Certificate::Doubtful {
        session.close_after_replies();
        return Err(Stop::Refuse(Refusal::NotAuthenticated));
    }
    judge(core, session)?;
    session.login.unconfirmed = None;
    Ok(())
}

/// Ends an unconfirmed login that this node's rules no longer accept.
fn judge(core: &Core, session: &mut Session) -> Result<(), Stop> {
    let Some(rules) = &session.login.unconfirmed else {
        return Ok(());
    };
    // A change of this node's own `requirepass` ends no login.
    let is_unchanged = *rules == logged_rules(core, &session.user.name);
    session.is_authenticated =
        session.is_authenticated && is_unchanged || session.login.is_valid_for(&session.user);
    if !session.is_authenticated && session.login.has_credentials() {
        // Its client takes it for logged in, and sends its password only on a new connection.
        session.close_after_replies();
        return Err(Stop::Refuse(Refusal::NotAuthenticated));
    }
    Ok(())
}

/// Tells the leader that a session has logged in as another user. A link with state stays open, so
/// that no message falls between two links.
pub(crate) fn change_user(core: &mut Core, session: &mut Session) {
    let (Some(upstream), Some(link)) = (&session.upstream, session.link()) else {
        return;
    };
    let has_state = upstream.gets_messages() || upstream.watches();
    if !has_state || !session.login.is_confirmed() || link.has_feed {
        return disconnect::leave(core, session);
    }
    let name = &session.user.name;
    let login = SessionUpdate::Login(name.to_vec(), passwords_digest(core, name));
    session.send_update(&login);
}

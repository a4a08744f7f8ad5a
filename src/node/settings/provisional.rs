//! An undo log for what unconfirmed logins change on this node: its options, and its pause.
//!
//! Such a change is *provisional*. It applies at once, because an operator may need it to regain a
//! quorum. Once the node has the current rules of its author, it either stays or is undone. That
//! happens before a login of that user is confirmed, and before the node leads.
//!
//! `saved` extends this to the configuration file, and so across restarts.

pub(crate) mod saved;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use holdfast_config::{Config, options};
use holdfast_engine::CommandError;
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::client::acl::DEFAULT_USER;
use crate::client::acl::permissions::Permissions;
use crate::client::acl::rule::PasswordHash;
use crate::client::acl::shared_password::SharedPassword;
use crate::client::forwarding::questions::Ticket;
use crate::client::session::Session;
use crate::client::session::login::Certificate;
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::exec::pause;
use crate::node::settings::undo::{self, Earlier};
use crate::platform::clock;

/// Further changes are refused until these have been judged.
const CHANGES_COUNT_MAX: usize = 10_000;

/// The subject of CLIENT PAUSE. All others are options.
const PAUSE: &str = "CLIENT PAUSE";

/// The oldest provisional change, and all changes since.
#[derive(Debug)]
pub(crate) struct UndoLog {
    changes: Vec<Change>,
    /// What the configuration file holds, if it was written with provisional values.
    in_file: Option<options::Settings>,
    /// The question for the leader's read index, and a time before it was sent.
    asked: Option<(Option<Ticket>, Instant)>,
}

/// A change of one option, or a pause.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Change {
    subject: String,
    /// `None` if the change stays.
    author: Option<Author>,
    before: Earlier,
    after: Vec<u8>,
    /// Whether CONFIG REWRITE has run since.
    is_saved: bool,
    #[serde(skip)]
    shared_password_before: SharedPassword,
    #[serde(skip, default = "clock::now")]
    made_at: Instant,
}

/// An unconfirmed login.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Author {
    user: Vec<u8>,
    password: Option<PasswordHash>,
    #[serde(default)]
    has_certificate: bool,
}

/// The users whose current rules this node has.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Known<'a> {
    All,
    User(&'a [u8]),
}

impl UndoLog {
    /// Continues with the changes that the previous process has saved.
    pub(crate) fn start(config: &Config) -> Self {
        let changes = saved::read(config);
        Self {
            in_file: (!changes.is_empty()).then(|| config.settings.clone()),
            changes,
            asked: None,
        }
    }

    /// Whether a change of this option has yet to be judged.
    pub(crate) fn has(&self, option: &str) -> bool {
        let mut changes = self.changes.iter();
        changes.any(|it| it.subject == option && it.author.is_some())
    }
}

impl Change {
    fn is_of_password(&self) -> bool {
        self.subject == users::NAME
    }
}

fn own(core: &mut Core) -> &mut UndoLog {
    &mut core.settings.provisional
}

/// Notes the state of options that are about to change. The result is for [`add`].
///
/// # Errors
/// Too many changes are provisional.
pub(crate) fn prepare<'a>(
    core: &Core,
    session: &Session,
    names: impl Iterator<Item = &'a [u8]>,
) -> Result<Vec<Change>, CommandError> {
    let names = names.filter_map(|name| Some(options::find(name)?.1.name));
    changes_of(core, session, names)
}

/// Notes a CLIENT PAUSE.
///
/// # Errors
/// Too many changes are provisional.
pub(crate) fn add_pause(core: &mut Core, session: &Session) -> Result<(), CommandError> {
    let changes = changes_of(core, session, std::iter::once(PAUSE))?;
    add(core, changes);
    Ok(())
}

fn changes_of(
    core: &Core,
    session: &Session,
    subjects: impl Iterator<Item = &'static str>,
) -> Result<Vec<Change>, CommandError> {
    let count = core.settings.provisional.changes.len();
    if count == 0 && session.login.is_confirmed() {
        return Ok(Vec::new());
    }
    if count >= CHANGES_COUNT_MAX {
        let reason = "too many changes on this node wait for a leader to check their logins";
        return Err(CommandError::Raft(reason.into()));
    }
    let change = |subject: &'static str| Change {
        subject: subject.to_owned(),
        author: (!session.login.is_confirmed()).then(|| author_of(session, subject)),
        before: Earlier::of(core, subject),
        after: Vec::new(),
        is_saved: false,
        shared_password_before: core.clients.users().shared_password.clone(),
        made_at: clock::now(),
    };
    Ok(subjects.map(change).collect())
}

/// Another user can set the password only on an open node, and so counts as the default user
/// without a password. The default user's rules then suffice to judge all changes of its password.
fn author_of(session: &Session, subject: &str) -> Author {
    let user = match subject {
        users::NAME => DEFAULT_USER,
        _ => &session.user.name,
    };
    let login = (*user == *session.user.name).then_some(&session.login);
    Author {
        user: user.to_vec(),
        password: login.and_then(|it| it.password),
        has_certificate: login.is_some_and(|it| it.certificate == Certificate::Accepted),
    }
}

/// Notes that prepared changes have been made.
pub(crate) fn add(core: &mut Core, changes: Vec<Change>) {
    for mut change in changes {
        let after = core.config.settings.text(&change.subject);
        change.after = after.unwrap_or_default().to_vec();
        own(core).changes.push(change);
    }
}

/// Judges the changes even if nobody logs in. Called on each cron tick.
pub(crate) fn advance(core: &mut Core) {
    let asked = own(core).asked.take();
    if own(core).changes.is_empty() {
        return;
    }
    let asked = asked.filter(|(ticket, _)| ticket.is_some());
    let (mut ticket, since) = asked.unwrap_or_else(|| (None, clock::now()));
    match users::has_caught_up(core, &mut ticket) {
        true => settle(core, Known::All, since, None),
        false => own(core).asked = Some((ticket, since)),
    }
}

/// Keeps or undoes the changes of users whose rules were current at `as_of`. `running` is the
/// session whose command is being dispatched.
pub(crate) fn settle(
    core: &mut Core,
    known: Known<'_>,
    as_of: Instant,
    running: Option<&mut Session>,
) {
    if own(core).changes.is_empty() {
        return;
    }
    users::sync_users(core);
    let changes = std::mem::take(&mut own(core).changes);
    let (mut judge, saved_count) = (Judge::new(core, &changes), saved::open_count(&changes));
    let mut outcome = Outcome::default();
    for mut change in changes {
        let is_known = |it: &&Author| !matches!(known, Known::User(name) if it.user != name);
        if let Some(author) = change.author.as_ref().filter(is_known) {
            if !judge.allows(core, author, &change) {
                let (user, subject) = (String::from_utf8_lossy(&author.user), &change.subject);
                warn!(
                    ?user,
                    subject, "undoing a change whose login has turned out to be invalid"
                );
                outcome.reject(change);
                continue;
            }
            if change.made_at <= as_of {
                change.author = None;
            }
        }
        judge.note_kept(&change);
        outcome.keep(change);
    }
    own(core).changes = outcome.kept;
    if saved::open_count(&own(core).changes) != saved_count {
        saved::correct(core, outcome.in_file.as_ref());
    }
    revert(core, outcome.undone);
    if outcome.has_rejected_password {
        log_out_invalid(core, running);
    }
}

/// Decides whether authors could make their changes now. A provisional password vouches for a login
/// only if its own change is kept.
struct Judge {
    /// The default user, with the password that it had before the changes.
    default: Rc<Permissions>,
    /// The values of `requirepass` since.
    passwords: Vec<Vec<u8>>,
}

impl Judge {
    fn new(core: &Core, changes: &[Change]) -> Self {
        let table = core.clients.users();
        let default = match changes.iter().find(|it| it.is_of_password()) {
            None => table.default_user().permissions(),
            Some(first) => table.default_with(
                &core.group.keyspace().users,
                core.execution.registry(),
                &undo::with_values(core.config.clone(), [(users::NAME, &*first.before.text)]),
                &first.shared_password_before,
            ),
        };
        let passwords = Vec::new();
        Self { default, passwords }
    }

    fn allows(&self, core: &Core, author: &Author, change: &Change) -> bool {
        let Some(user) = core.clients.users().named(&author.user) else {
            return false;
        };
        let accepts = |rules: &Permissions| match author.password {
            Some(password) => rules.accepts_hash(password),
            None => rules.is_enabled && (author.has_certificate || rules.needs_no_password()),
        };
        let opens = |it: &Vec<u8>| it.is_empty() || author.password == Some(PasswordHash::of(it));
        let is_valid = match author.user == DEFAULT_USER {
            // Setting the password that is in force is a login too.
            true if change.is_of_password() && self.default.accepts(&change.after) => true,
            true => accepts(&self.default) || self.passwords.iter().any(opens),
            false => accepts(&user.permissions()),
        };
        let line: [&[u8]; 2] = match change.subject.as_str() {
            PAUSE => [b"client", b"pause"],
            _ => [b"config", b"set"],
        };
        let command = core.execution.registry().named(&line.join(&b'|'));
        is_valid && command.is_some_and(|command| user.may_run(command, &line))
    }

    fn note_kept(&mut self, change: &Change) {
        if change.is_of_password() {
            self.passwords.push(change.after.clone());
        }
    }
}

/// The undo log without the rejected changes, as if those had never been made.
#[derive(Default)]
struct Outcome {
    kept: Vec<Change>,
    /// For each subject, the rejected changes that no kept one follows, joined into one.
    undone: BTreeMap<String, Change>,
    /// The values to put back into the configuration file, if a saved change was rejected.
    in_file: Option<BTreeMap<String, Vec<u8>>>,
    has_rejected_password: bool,
}

impl Outcome {
    fn reject(&mut self, mut change: Change) {
        self.skip_rejected(&mut change);
        self.has_rejected_password |= change.is_of_password();
        if change.is_saved {
            let in_file = self.in_file.get_or_insert_default();
            in_file.insert(change.subject.clone(), change.before.text.clone());
        }
        self.undone.insert(change.subject.clone(), change);
    }

    fn keep(&mut self, mut change: Change) {
        // A later pause merges with an earlier one instead of replacing it, so both end.
        if change.subject != PAUSE {
            self.skip_rejected(&mut change);
        }
        if let Some(in_file) = self.in_file.as_mut().filter(|_| change.is_saved) {
            in_file.remove(&change.subject);
        }
        if change.author.is_some() || !self.kept.is_empty() {
            self.kept.push(change);
        }
    }

    fn skip_rejected(&mut self, change: &mut Change) {
        if let Some(rejected) = self.undone.remove(&change.subject) {
            change.before = rejected.before;
            change.shared_password_before = rejected.shared_password_before;
        }
    }
}

fn revert(core: &mut Core, mut undone: BTreeMap<String, Change>) {
    if undone.remove(PAUSE).is_some() {
        pause::end(core);
    }
    let mut values = Vec::new();
    for (name, mut change) in undone {
        if change.is_of_password() {
            let shared = &mut core.clients.users_mut().shared_password;
            shared.return_to(&change.shared_password_before);
        }
        // Otherwise the log has set the option since, which ends the earlier local value too.
        change.before.is_local &= core.config.settings.text(&name) == Some(change.after.as_slice());
        values.push((name, change.before));
    }
    undo::restore(core, &values);
}

/// Ends the logins that a rejected password has let in.
fn log_out_invalid(core: &mut Core, running: Option<&mut Session>) {
    let log_out = |session: &mut Session| {
        if *session.user.name == *DEFAULT_USER && !session.login.is_confirmed() {
            session.is_authenticated &= session.login.is_valid_for(&session.user);
        }
    };
    for session in core.clients.sessions_mut().iter_mut() {
        log_out(session);
    }
    if let Some(session) = running {
        log_out(session);
    }
}

//! Changes of replicated options that a node has accepted while it could not log them.
//!
//! Such a change is a local value until the cluster takes writes again. Its node then judges it by
//! the state that it has applied, and submits it together with that state. The leader logs it only if
//! its own state is the same, so a submission may be stale, late or repeated. Nothing answers it: the
//! node sees the outcome in the log.

mod record;

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use holdfast_config::kind::Origin;
use holdfast_config::layers::Replay;
use holdfast_config::options;
use holdfast_engine::settings::{Change, Setting, SettingStore, Values};
use holdfast_wal::mutants::{Mutant, has};
use tracing::{info, warn};

use super::{are_replicated, change, refresh};
use crate::client::acl::permissions::Permissions;
use crate::client::audit::Sender;
use crate::client::forwarding::trunk::{Message, Submission, SubmittedOption};
use crate::client::session::Session;
use crate::node::access::audit;
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::exec::completion;
use crate::node::routing::send;
use crate::raft_group::replication::Phase;
use crate::raft_group::role::Space;
use record::Record;

/// The pending changes, at most one for each option, and those that were dropped.
#[derive(Debug)]
pub(crate) struct PendingChanges {
    waiting: BTreeMap<&'static str, Pending>,
    /// Each with its reason and the revision at which it was dropped, once that is known. It is
    /// reported until the option is set again.
    dropped: BTreeMap<&'static str, (Reason, Option<u64>)>,
    /// The settings before each change that this node has logged and that may yet be rolled back,
    /// with the change's batch.
    before_uncommitted: Vec<(u64, SettingStore)>,
    record: Record,
}

#[derive(Debug)]
struct Pending {
    /// `None` for CONFIG UNSET.
    value: Option<Box<[u8]>>,
    user: Box<[u8]>,
    address: String,
    /// The user when it made the change.
    permissions: Rc<Permissions>,
    /// The end of this node's log at that time. The entries up to there are older than the change.
    log_end: Position,
    /// What the log may say about the option if nobody has changed it since.
    unchanged: Vec<Setting>,
}

/// The term and the index of an entry.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

/// Why a change was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Reason {
    #[error("the option was changed meanwhile")]
    Changed,
    #[error("its user may no longer make it")]
    Denied,
    #[error("the node was restarted")]
    Restarted,
    #[error("CONFIG SET-LOCAL has replaced it")]
    Replaced,
}

enum Verdict {
    /// It has yet to be logged.
    Due,
    /// The log has the value.
    Completed,
    /// The option turns out not to be replicated, so the local value is all that was asked for.
    Local,
    Dropped(Reason),
}

impl PendingChanges {
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            waiting: BTreeMap::new(),
            dropped: BTreeMap::new(),
            before_uncommitted: Vec::new(),
            record: Record::new(dir),
        }
    }

    /// Reports what the previous process in this data directory has left pending.
    pub(crate) fn report_lost(&mut self, note: &[u8]) {
        let reason = Reason::Restarted;
        for option in self.record.take_names(note) {
            warn!(option, %reason, "{DROPPED}");
            self.dropped.insert(option, (reason, None));
        }
    }

    /// The options with a pending change.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.waiting.keys().copied().collect()
    }

    /// The options whose change was dropped.
    pub(crate) fn dropped(&self) -> impl Iterator<Item = (&'static str, Reason)> {
        self.dropped.iter().map(|(name, it)| (*name, it.0))
    }

    /// Ends the reports of dropped changes.
    pub(crate) fn forget_dropped(&mut self) {
        self.dropped.clear();
    }

    /// Notes the settings before a change in batch `seq`.
    pub(super) fn note_logged(&mut self, seq: u64, before: SettingStore) {
        self.before_uncommitted.push((seq, before));
    }

    fn save(&self) {
        self.record.save(self.names());
    }
}

const DROPPED: &str = "a pending CONFIG change was dropped; repeat it if it is still wanted";

fn own(core: &mut Core) -> &mut PendingChanges {
    &mut core.process.settings_mut().pending
}

fn setting(store: &SettingStore, name: &str) -> Setting {
    store.get(name.as_bytes()).cloned().unwrap_or_default()
}

/// Makes a change pending. This node already has its values as local ones.
pub(super) fn add(core: &mut Core, session: &Session, values: &[(&'static str, Option<&[u8]>)]) {
    if has(Mutant::PendingSettingForgotten) {
        return;
    }
    let raft = core.group.raft();
    let log_end = Position {
        term: raft.last_log_term().unwrap_or(0),
        index: raft.status().last_log_index.unwrap_or(0),
    };
    let (store, own) = (&core.group.keyspace().settings, core.process.settings_mut());
    let own = &mut own.pending;
    for &(name, value) in values {
        let earlier = own.before_uncommitted.iter().map(|(_, store)| store);
        let pending = Pending {
            value: value.map(Box::from),
            user: session.user.name.clone(),
            address: session.address(),
            permissions: session.user.permissions(),
            log_end,
            unchanged: earlier.chain([store]).map(|it| setting(it, name)).collect(),
        };
        own.waiting.insert(name, pending);
        own.dropped.remove(name);
    }
    own.save();
    own.record.await_saved();
}

/// Drops the pending change of an option whose local value has been replaced or undone.
pub(crate) fn drop_for(core: &mut Core, name: &[u8], reason: Reason) {
    if let Some((_, option)) = options::find(name)
        && own(core).waiting.contains_key(option.name)
    {
        end(core, option.name, &Verdict::Dropped(reason));
    }
}

/// Called when the entries through `position` are applied. A change that this node had in its log,
/// without knowing that it was committed, was not made meanwhile.
pub(crate) fn note_applied(core: &mut Core, position: Position) {
    let (store, own) = (&core.group.keyspace().settings, core.process.settings_mut());
    for (name, pending) in &mut own.pending.waiting {
        let is_older =
            position.term <= pending.log_end.term && position.index <= pending.log_end.index;
        if is_older && !pending.unchanged.contains(&setting(store, name)) {
            pending.unchanged.push(setting(store, name));
        }
    }
}

/// Forgets the changes of this node that are committed or rolled back.
pub(super) fn note_progress(core: &mut Core) {
    let group = &core.group;
    let is_settled = group.is_following();
    let committed = group.committed();
    let earlier = &mut own(core).before_uncommitted;
    earlier.retain(|(seq, _)| !is_settled && *seq > committed);
}

/// Ends the changes whose outcome is known, and submits the others. Called on each cron tick.
pub(super) fn advance(core: &mut Core) {
    let own_now = &core.process.settings().pending;
    if own_now.waiting.is_empty() && own_now.dropped.is_empty() || !may_judge(core) {
        return;
    }
    users::sync_users(core);
    let (store, pending) = (&core.group.keyspace().settings, core.process.settings_mut());
    pending.pending.dropped.retain(|name, (_, dropped_at)| {
        let revision = setting(store, name).revision;
        *dropped_at.get_or_insert(revision) >= revision
    });
    let waiting = core.process.settings().pending.waiting.iter();
    let verdicts: Vec<_> = waiting.map(|(it, of)| (*it, judge(core, it, of))).collect();
    for (name, verdict) in verdicts {
        end(core, name, &verdict);
    }
    for submission in submissions(core) {
        submit(core, submission);
    }
}

/// Whether the settings and users of this node are committed ones, a leader serves, and the logins
/// that made the changes have been checked.
fn may_judge(core: &Core) -> bool {
    let (replication, own) = (core.group.replication(), core.process.settings());
    let has_leader = match core.group.phase() {
        Phase::Leading => replication.may_serve(),
        Phase::Following => replication.live_leader().is_some(),
        Phase::Loading | Phase::Frozen => false,
    };
    has_leader
        && own.replay == Replay::Done
        && replication.has_batches()
        && own.pending.before_uncommitted.is_empty()
        && !own.pending.waiting.keys().any(|it| own.provisional.has(it))
}

fn judge(core: &Core, name: &str, pending: &Pending) -> Verdict {
    let keyspace = core.group.keyspace();
    let logged = setting(&keyspace.settings, name);
    if !are_replicated(core) || !change::is_replicated(core, name.as_bytes()) {
        Verdict::Local
    } else if !pending.unchanged.contains(&logged) {
        match logged.value == pending.value {
            true => Verdict::Completed,
            false => Verdict::Dropped(Reason::Changed),
        }
    } else if !may_still_make(core, pending) {
        Verdict::Dropped(Reason::Denied)
    } else {
        Verdict::Due
    }
}

/// Whether the login would still succeed, and the command be allowed. Without a quorum, the node
/// may have accepted a password that was revoked.
fn may_still_make(core: &Core, pending: &Pending) -> bool {
    let Some(user) = core.clients.users().named(&pending.user) else {
        return false;
    };
    let may_run = |full_name: &[u8], verb: &[u8]| {
        let command = core.execution.registry().named(full_name);
        command.is_some_and(|command| user.may_run(command, &[b"config", verb]))
    };
    user.permissions().accepts_logins_of(&pending.permissions)
        && may_run(b"config|set", b"set")
        && (pending.value.is_some() || may_run(b"config|unset", b"unset"))
}

fn end(core: &mut Core, option: &'static str, verdict: &Verdict) {
    match *verdict {
        Verdict::Due => return,
        Verdict::Local => info!(option, "a pending CONFIG change stays on this node"),
        Verdict::Completed => info!(option, "a pending CONFIG change now applies on all nodes"),
        Verdict::Dropped(reason) => {
            warn!(option, %reason, "{DROPPED}");
            own(core).dropped.insert(option, (reason, None));
        }
    }
    own(core).waiting.remove(option);
    own(core).save();
    if !matches!(verdict, Verdict::Local | Verdict::Dropped(Reason::Replaced)) {
        let layers = &mut core.process.settings_mut().layers;
        layers.remove_local(option.as_bytes());
        refresh(core, core.config.maxmemory);
    }
}

/// The pending changes of each user, which are logged together.
fn submissions(core: &Core) -> Vec<Submission> {
    let keyspace = core.group.keyspace();
    let mut by_user = BTreeMap::<&[u8], Vec<SubmittedOption>>::new();
    for (name, pending) in &core.process.settings().pending.waiting {
        let option = SubmittedOption {
            name: (*name).to_owned(),
            revision: setting(&keyspace.settings, name).revision,
            value: pending.value.as_deref().map(Vec::from),
            address: pending.address.clone(),
        };
        by_user.entry(&pending.user).or_default().push(option);
    }
    let of_user = |(user, options): (&[u8], _)| Submission {
        user: user.to_vec(),
        rules: keyspace.users.rules(user).map(|rules| rules.to_vec()),
        options,
    };
    by_user.into_iter().map(of_user).collect()
}

fn submit(core: &mut Core, submission: Submission) {
    match send::trunk(core) {
        Some(trunk) => Message::Submit(submission).send(&trunk.multiplexer),
        None => log_if_current(core, &submission),
    }
}

/// On the leader, logs a pending change if it was judged by the current state.
pub(crate) fn log_if_current(core: &mut Core, submission: &Submission) {
    let may_log = are_replicated(core) && core.may_log_decision(Space::Ordinary);
    let rules = core.group.keyspace().users.rules(&submission.user);
    let is_current = rules.map(|rules| rules.to_vec()) == submission.rules
        && submission.options.iter().all(|it| is_unchanged(core, it));
    if !may_log
        || !is_current && !has(Mutant::PendingSettingUnchecked)
        || !submission.options.iter().all(|it| is_valid(core, it))
    {
        return;
    }
    let (mut set, mut unset) = (Values::new(), Vec::new());
    for SubmittedOption { name, value, .. } in &submission.options {
        match value {
            Some(value) => drop(set.insert(name.as_bytes().into(), value.as_slice().into())),
            None => unset.push(name.as_bytes().into()),
        }
    }
    if !set.is_empty() {
        change::log_for_all_nodes(core, Change::Set(set));
    }
    if !unset.is_empty() {
        change::log_for_all_nodes(core, Change::Unset(unset));
    }
    for option in &submission.options {
        let line: &[&[u8]] = match &option.value {
            Some(value) => &[b"CONFIG", b"SET", option.name.as_bytes(), value],
            None => &[b"CONFIG", b"UNSET", option.name.as_bytes()],
        };
        let (user, address) = (submission.user[..].into(), option.address.clone());
        let record = audit::prepare(core, Sender { user, address }, line);
        audit::log(core, &record);
    }
    completion::propagate(core);
}

fn is_unchanged(core: &Core, submitted: &SubmittedOption) -> bool {
    setting(&core.group.keyspace().settings, &submitted.name).revision == submitted.revision
}

/// Whether this node would accept the option and its value from a client.
fn is_valid(core: &Core, submitted: &SubmittedOption) -> bool {
    let name = submitted.name.as_bytes();
    let Some((_, option)) = options::find(name).filter(|it| it.1.name == submitted.name) else {
        return false;
    };
    let is_readable = |value: &[u8]| option.kind.read(b"", &[value], Origin::Command).is_ok();
    change::is_replicated(core, name) && submitted.value.as_deref().is_none_or(is_readable)
}

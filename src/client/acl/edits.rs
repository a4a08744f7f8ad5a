//! Decides what an edit of `user` lines or of `aclfile` does to the users in the Raft log.
//!
//! An *edit* is a user whose definition differs from the one that this node read last time. Other
//! users are never touched. An edit is ignored if the log changes its user after the node has first
//! caught up. Until then the node cannot tell a new change from one that it has missed.
//!
//! The same edit reaches the nodes one after another, and an ACL command may come in between. So the
//! log keeps a digest of each definition, removal and ACL file that any node has read. An edit to such a
//! *known* state applies only if it takes back earlier edits: it continues the user's `history`, and no
//! ACL command has had a part since that state. A node without a previous reading takes nothing back.

mod history;

use std::sync::Arc;

use holdfast_engine::users::UserStore;
use tracing::{info, warn};

use self::history::{History, known_digest};
use super::DEFAULT_USER;
use super::configured::{ConfiguredUsers, Reading, Source};
use super::older_words::is_older_form;
use super::rule::PasswordHash;
use super::shared_password::{is_shared, rules_for};
use super::users::RulesByUser;
use crate::client::acl::users::UserChanges;
use crate::client::registry::Registry;

/// A node logs the digests of this many definitions, so that they fit among those that the log keeps.
const NOTED_COUNT_MAX: usize = 1 << 10;
/// Likewise, it adds this many edits at a time to the histories of their users.
const STEP_COUNT_MAX: usize = NOTED_COUNT_MAX / 2;

/// This node's configured users, and what the Raft log still lacks of them.
#[derive(Debug, Default)]
pub(crate) struct Edits {
    pub(crate) configured: ConfiguredUsers,
    previous: Option<Reading>,
    pub(crate) standing: Standing,
    /// What the default user returns to when its line is removed.
    pub(crate) requirepass: Option<PasswordHash>,
    /// Whether `previous` may be from a release up to 0.7.0.
    pub(crate) is_raised: bool,
    stage: Stage,
    /// Whether the node has had the cluster's current users since its start.
    has_caught_up: bool,
    /// Whether the committed log has the digests of the definitions.
    is_noted: bool,
}

/// How a node joined its cluster. That decides whether its file may remove the default user's password
/// for the whole cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    /// A single node, or one of a cluster that has logged nothing yet. Its file may, as in Redis.
    Founder,
    /// It started with a Raft log. Its file may too.
    #[default]
    Member,
    /// It started without a Raft log. Its file never removes the password.
    Newcomer,
}

#[derive(Debug, Default)]
enum Stage {
    /// The users at the node's start are not known yet.
    #[default]
    Loading,
    Waiting(Vec<Edit>),
    /// Each edit is committed or ignored.
    Settled,
}

#[derive(Debug)]
struct Edit {
    name: Box<[u8]>,
    old: Option<Arc<[u8]>>,
    /// `None` if the definition was removed.
    new: Option<Arc<[u8]>>,
    /// The user's logged rules at the node's start, and then those with which it has caught up.
    at_start: Option<Arc<[u8]>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Due,
    InForce,
    Ignored(&'static str),
}

const CHANGED_MEANWHILE: &str = "the user was changed after this node's start";
const APPLIED_BEFORE: &str = "it was read before, and the user has been changed since";
const DEFAULT_STAYS: &str = "without `requirepass`, the default user would need no password";
const OPENS_CLUSTER: &str =
    "a new node may not leave the cluster's default user without a password";
const REMOVED_EARLIER: &str =
    "the last `user` line may have been removed under release 0.7.0, which kept its users";

impl Edits {
    /// The edits of a start.
    pub(crate) fn new(configured: ConfiguredUsers, previous: Option<Reading>) -> Self {
        Self {
            configured,
            previous,
            ..Self::default()
        }
    }

    /// No edits: ACL LOAD has just applied this file.
    pub(crate) fn of_loaded(configured: ConfiguredUsers) -> Self {
        Self {
            stage: Stage::Waiting(Vec::new()),
            has_caught_up: true,
            ..Self::new(configured, None)
        }
    }

    /// No edits: ACL SAVE is writing this file, and records its reading.
    pub(crate) fn of_saved(configured: ConfiguredUsers) -> Self {
        Self {
            stage: Stage::Settled,
            has_caught_up: true,
            ..Self::new(configured, None)
        }
    }

    /// What the leader must log before ACL LOAD or ACL SAVE makes `file` this node's configuration.
    ///
    /// An operator may copy the same file to the other nodes, which must not apply it a second time.
    /// So each changed definition is marked as known, and its user's history gets a *break*: a step
    /// that no later edit can take back.
    pub(crate) fn breaks_for(&self, file: &ConfiguredUsers, store: &UserStore) -> UserChanges {
        let (old, new) = (self.configured.reading().rules, file.reading().rules);
        let mut changes = UserChanges::default();
        for name in differing(&old, &new).take(STEP_COUNT_MAX) {
            let known = known_digest(name, new.get(name).map(|it| &**it));
            changes.note([known, History::of(name, store).break_step()], store);
        }
        changes
    }

    /// Finds the edits, the first time that it is given the users at the end of the node's log.
    pub(super) fn begin(&mut self, store: &UserStore) {
        if matches!(self.stage, Stage::Loading) {
            self.stage = Stage::Waiting(self.find(store));
        }
    }

    /// Finds the edits again, the first time that it is given the cluster's current users.
    pub(crate) fn catch_up(&mut self, store: &UserStore) {
        if std::mem::replace(&mut self.has_caught_up, true) {
            return;
        }
        // To a new directory, an edited ACL file may look like the first one, which removes users.
        let was_found = |edit: &Edit| self.waiting().iter().any(|it| it.name == edit.name);
        let mut edits = self.find(store);
        edits.retain(|edit| edit.new.is_some() || was_found(edit));
        self.stage = Stage::Waiting(edits);
    }

    fn find(&self, store: &UserStore) -> Vec<Edit> {
        let (old, new) = (self.previous_rules(store), self.configured.reading().rules);
        let edit = |name: &[u8]| Edit {
            name: name.into(),
            old: old.get(name).cloned(),
            new: new.get(name).cloned(),
            at_start: store.rules(name).cloned(),
        };
        // A default user that nobody has defined is left to `requirepass`.
        let had_line = self
            .previous
            .as_ref()
            .is_some_and(Reading::has_default_line);
        let is_edit =
            |name: &&[u8]| *name != DEFAULT_USER || had_line || self.configured.defines_default();
        differing(&old, &new).filter(is_edit).map(edit).collect()
    }

    /// Makes the next [`Self::begin`] find the edits again.
    pub(crate) fn begin_again(&mut self) {
        if self.is_waiting() {
            self.stage = Stage::Loading;
        }
    }

    /// The definitions with which the present ones are compared.
    fn previous_rules(&self, store: &UserStore) -> RulesByUser {
        let previous = self.previous.as_ref();
        let is_new = |name: &[u8]| !self.configured.is_known(name, store);
        match (previous.map(|it| it.source), self.configured.source()) {
            // A node that is started without its file says nothing about its users, which ACL SAVE may have put there.
            (Some(Source::AclFile), Source::Lines) => RulesByUser::new(),
            // The first ACL file replaces all users.
            (None | Some(Source::Lines), Source::AclFile)
                if self.configured.names().all(is_new)
                    && !self
                        .configured
                        .file_digests()
                        .any(|it| store.has_seeded(it.as_bytes())) =>
            {
                let users = store.iter();
                users.map(|(it, of)| (it.into(), Arc::clone(of))).collect()
            }
            _ => previous.map(|it| it.rules.clone()).unwrap_or_default(),
        }
    }

    /// Whether the edits may be logged or given up.
    pub(crate) const fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    /// Whether the outcome of the edits has yet to be committed.
    pub(crate) const fn is_waiting(&self) -> bool {
        matches!(self.stage, Stage::Waiting(_))
    }

    fn waiting(&self) -> &[Edit] {
        match &self.stage {
            Stage::Waiting(edits) => edits,
            Stage::Loading | Stage::Settled => &[],
        }
    }

    fn due(&self, store: &UserStore, registry: &Registry) -> Vec<&Edit> {
        let is_due = |edit: &&Edit| self.judge(edit, store, registry) == Verdict::Due;
        self.waiting().iter().filter(is_due).collect()
    }

    fn judge(&self, edit: &Edit, store: &UserStore, registry: &Registry) -> Verdict {
        let stored = store.rules(&edit.name);
        if is_stored_as(registry, edit.new.as_ref(), stored) {
            return Verdict::InForce;
        }
        let removes_default = edit.new.is_none() && *edit.name == *DEFAULT_USER;
        if removes_default && stored.is_some_and(|it| is_shared(DEFAULT_USER, it)) {
            return Verdict::InForce;
        }
        if stored != edit.at_start.as_ref() {
            return Verdict::Ignored(CHANGED_MEANWHILE);
        }
        if removes_default && self.requirepass.is_none() {
            return Verdict::Ignored(DEFAULT_STAYS);
        }
        if self.has_no_source() && self.is_raised {
            return Verdict::Ignored(REMOVED_EARLIER);
        }
        if *edit.name == *DEFAULT_USER && self.opens_cluster(registry) {
            return Verdict::Ignored(OPENS_CLUSTER);
        }
        let takes_back = || {
            self.continues_history(edit, store)
                && is_stored_as(registry, edit.old.as_ref(), stored)
                && History::of(&edit.name, store).may_return_to(edit.new.as_deref())
        };
        match !self.is_known(edit, store) || takes_back() {
            true => Verdict::Due,
            false => Verdict::Ignored(APPLIED_BEFORE),
        }
    }

    /// Whether the configuration has neither `user` lines nor an ACL file.
    fn has_no_source(&self) -> bool {
        self.configured.source() == Source::Lines && self.configured.names().next().is_none()
    }

    /// The rules that an edit leaves its user with.
    fn outcome(&self, edit: &Edit) -> Option<Arc<[u8]>> {
        let password = self.requirepass.filter(|_| *edit.name == *DEFAULT_USER);
        edit.new
            .clone()
            .or_else(|| Some(rules_for(password?).into()))
    }

    /// Whether this node's default user needs no password, and must not become that of the others.
    fn opens_cluster(&self, registry: &Registry) -> bool {
        match self.standing {
            Standing::Founder | Standing::Member => false,
            // Until then its line applies here, because it may allow less than no line would.
            Standing::Newcomer => self.has_caught_up && self.configured.is_open(registry),
        }
    }

    /// Whether any node has read the outcome of an edit before.
    fn is_known(&self, edit: &Edit, store: &UserStore) -> bool {
        match edit.new {
            Some(_) => self.configured.is_known(&edit.name, store),
            None => {
                self.configured.is_known_file(store)
                    || store.has_seeded(known_digest(&edit.name, None).as_bytes())
            }
        }
    }

    /// Whether an edit starts where the last edit of its user, on any node, has ended.
    fn continues_history(&self, edit: &Edit, store: &UserStore) -> bool {
        self.previous.is_some() && History::of(&edit.name, store).ends_with(edit.old.as_deref())
    }

    /// The digests that add an edit to its user's history, whether or not it applies. There are none
    /// if a node has added it already.
    fn step(&self, edit: &Edit, store: &UserStore, registry: &Registry) -> Vec<String> {
        if self.is_known(edit, store) && !self.continues_history(edit, store) {
            return Vec::new();
        }
        let (history, new) = (History::of(&edit.name, store), edit.new.as_deref());
        let stored = store.rules(&edit.name);
        // A node without a previous reading starts where the last edit has ended.
        let old = match self.previous {
            None if history.ends_with(stored.map(|it| &**it)) => stored,
            _ => edit.old.as_ref(),
        };
        let is_exact = self.judge(edit, store, registry) == Verdict::Due
            && is_stored_as(registry, old, stored);
        let mut digests = match is_exact {
            true => history.exact_step(old.map(|it| &**it), new),
            false => vec![history.break_step()],
        };
        digests.push(known_digest(&edit.name, new));
        digests
    }

    /// Overrides the stored rules with the edits that are due. Returns whether there are any.
    pub(super) fn apply(
        &self,
        store: &UserStore,
        registry: &Registry,
        rules_by_user: &mut RulesByUser,
    ) -> bool {
        let due = self.due(store, registry);
        for edit in &due {
            match self.outcome(edit) {
                Some(rules) => rules_by_user.insert(edit.name.clone(), rules),
                None => rules_by_user.remove(&edit.name),
            };
        }
        !due.is_empty()
    }

    /// What a log with these users lacks.
    pub(crate) fn changes(&self, store: &UserStore, registry: &Registry) -> UserChanges {
        let mut changes = UserChanges::default();
        if self.is_noted || matches!(self.stage, Stage::Loading) {
            return changes;
        }
        for edit in self.due(store, registry) {
            let rules = self.outcome(edit).as_deref().map(Vec::from);
            changes.users.push((edit.name.to_vec(), rules));
        }
        for edit in self.waiting().iter().take(STEP_COUNT_MAX) {
            changes.note(self.step(edit, store, registry), store);
        }
        for (source_digest, user) in self.configured.definitions().take(NOTED_COUNT_MAX) {
            changes.note([user.digest(), source_digest.to_owned()], store);
        }
        changes.note(self.configured.file_digests(), store);
        changes
    }

    /// Notes that the committed log lacks nothing.
    pub(crate) const fn note_complete(&mut self) {
        self.is_noted = matches!(self.stage, Stage::Settled);
    }

    /// Ends the edits, of which none is due in the committed `store`, and logs their outcome.
    /// Returns the reading that the next start has to compare with, if that is a new one.
    pub(crate) fn settle(&mut self, store: &UserStore, registry: &Registry) -> Option<Reading> {
        for edit in self.waiting() {
            self.report(edit, store, registry);
        }
        self.stage = Stage::Settled;
        let (previous, reading) = (self.previous.take(), self.configured.reading());
        let had_lines = previous
            .as_ref()
            .is_some_and(|it| it.source == Source::Lines);
        if self.has_no_source() && !had_lines {
            let previous = previous?;
            let names = previous.rules.keys().map(|name| &**name);
            let kept = names.filter(|name| store.rules(name).is_some());
            warn_of_kept_users(kept, "no longer has `aclfile`");
            return None;
        }
        if previous.is_none() {
            let names = store.iter().map(|(name, _)| name);
            let kept = names.filter(|name| !reading.rules.contains_key(*name));
            warn_of_kept_users(
                kept,
                "lacks some users, but the node has no earlier one to compare with",
            );
        }
        (previous.as_ref() != Some(&reading)).then_some(reading)
    }

    fn report(&self, edit: &Edit, store: &UserStore, registry: &Registry) {
        let (user, at_start) = (edit.name.escape_ascii(), edit.at_start.as_ref());
        let was = |rules: &Option<_>| is_stored_as(registry, rules.as_ref(), at_start);
        let was_as_left = self.previous.is_some() && was(&edit.old);
        match self.judge(edit, store, registry) {
            Verdict::Ignored(reason) => warn!(
                %user,
                reason,
                "ignored what this node's configuration says about a user; use ACL SETUSER or ACL DELUSER, or give its line a new password"
            ),
            _ if was(&edit.new) => {}
            _ if self.outcome(edit).is_none() => {
                warn!(%user, "removed a user, because this node's configuration does not define it");
            }
            _ if at_start.is_some() && !was_as_left => warn!(
                %user,
                "this node's configuration has replaced a user, including any changes by ACL commands"
            ),
            _ => info!(%user, "a user of this node's configuration is in force"),
        }
    }
}

/// The users that only one of two readings has, or that they define differently.
fn differing<'a>(old: &'a RulesByUser, new: &'a RulesByUser) -> impl Iterator<Item = &'a [u8]> {
    let removed = old.keys().filter(|name| !new.contains_key(*name));
    let edited = new.keys().filter(|name| old.get(*name) != new.get(*name));
    removed.chain(edited).map(|name| &**name)
}

fn warn_of_kept_users<'a>(names: impl Iterator<Item = &'a [u8]>, cause: &str) {
    let kept = names.filter(|name| *name != DEFAULT_USER);
    let users = Vec::from_iter(kept.map(|name| name.escape_ascii().to_string())).join(" ");
    if !users.is_empty() {
        warn!(
            users,
            "this node's configuration {cause}, so these stay; ACL DELUSER removes them"
        );
    }
}

/// Whether `stored` is what a leader of any release logs for `rules`.
fn is_stored_as(
    registry: &Registry,
    rules: Option<&Arc<[u8]>>,
    stored: Option<&Arc<[u8]>>,
) -> bool {
    rules == stored
        || rules
            .zip(stored)
            .is_some_and(|(rules, stored)| is_older_form(registry, rules, stored))
}

#[cfg(test)]
mod tests;

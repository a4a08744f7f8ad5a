//! The user table. All sessions of a user share one [`User`], so a rule change applies to them at
//! once. The table is rebuilt from the rule strings in the keyspace whenever those change.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use holdfast_config::{ChannelDefault, Config};
use holdfast_engine::Keyspace;
use holdfast_engine::command::Implied;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::options::Compatibility;
use holdfast_engine::users::UserStore;
use tracing::error;

use super::check::Denied;
use super::edits::Edits;
use super::log::AclLog;
use super::permissions::Permissions;
use super::shared_password::{self, SharedPassword, option_of};
use super::{DEFAULT_USER, DatabaseScope, claims};
use crate::client::registry::{Registered, Registry};
use crate::client::subscriptions::Subscriptions;

/// An ACL user, shared by its sessions.
#[derive(Debug)]
pub(crate) struct User {
    /// The user name.
    pub(crate) name: Box<[u8]>,
    /// Whether it is the server itself, and no ACL user.
    pub(crate) is_internal: bool,
    /// Lets the permission check return early for a user who may do everything.
    is_unrestricted: Cell<bool>,
    is_removed: Cell<bool>,
    /// Whether the Raft log defines it.
    is_logged: Cell<bool>,
    may_be_another: Cell<bool>,
    current: RefCell<(Arc<[u8]>, Rc<Permissions>)>,
    /// The last result of [`Self::line`], while it is current.
    line: RefCell<Option<(Compatibility, Rc<[u8]>)>>,
}

impl User {
    fn new(name: &[u8], text: Arc<[u8]>, permissions: Permissions) -> Self {
        Self {
            name: name.into(),
            is_internal: false,
            is_unrestricted: Cell::new(permissions.is_unrestricted()),
            is_removed: Cell::new(false),
            is_logged: Cell::new(false),
            may_be_another: Cell::new(false),
            current: RefCell::new((text, Rc::new(permissions))),
            line: RefCell::new(None),
        }
    }

    /// A user with all permissions, for commands that the server itself runs.
    pub(crate) fn unrestricted(registry: &Registry) -> Self {
        let text = b"on nopass ~* &* +@all";
        let permissions = Permissions::parse(registry, text).expect("the built-in rules are valid");
        Self {
            is_internal: true,
            ..Self::new(b"", text.as_slice().into(), permissions)
        }
    }

    /// The user's current permissions.
    pub(crate) fn permissions(&self) -> Rc<Permissions> {
        Rc::clone(&self.current.borrow().1)
    }

    /// The user's line in ACL LIST.
    pub(crate) fn line(&self, compatibility: Compatibility) -> Rc<[u8]> {
        let mut kept = self.line.borrow_mut();
        kept.take_if(|(kept_for, _)| *kept_for != compatibility);
        let (_, line) = kept.get_or_insert_with(|| {
            let rules = self.permissions().shown(compatibility).text();
            (
                compatibility,
                [b"user ", &*self.name, b" ", &rules].concat().into(),
            )
        });
        Rc::clone(line)
    }

    /// Whether the user may run all commands on all keys, channels and databases.
    #[inline]
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.is_unrestricted.get()
    }

    /// Checks that the user may run the command with these arguments.
    ///
    /// # Errors
    /// The command, a key, a channel or a database is not allowed.
    #[inline]
    pub(crate) fn check(
        &self,
        registry: &Registry,
        command: &Registered,
        arguments: &[&[u8]],
        keyspace: &Keyspace,
        selected: DatabaseIndex,
    ) -> Result<(), Denied> {
        if self.is_unrestricted() {
            return Ok(());
        }
        let scope = DatabaseScope::new(keyspace, selected);
        let claims = claims::of(keyspace, command, arguments);
        let permissions = self.permissions();
        permissions.check(command, arguments, scope, &claims)?;
        match claims::implied_command(registry, command, arguments) {
            Some(implied) if permissions.check(implied, arguments, scope, &[]).is_err() => {
                Err(Denied::Implied)
            }
            _ => Ok(()),
        }
    }

    /// Whether the user may run LEDGER.SET on the ledger that a line names.
    pub(crate) fn may_set_terms(
        &self,
        registry: &Registry,
        line: &[&[u8]],
        keyspace: &Keyspace,
        selected: DatabaseIndex,
    ) -> bool {
        self.is_unrestricted() || {
            let set = claims::named(registry, Implied::LedgerSet);
            let scope = DatabaseScope::new(keyspace, selected);
            self.permissions().check(set, line, scope, &[]).is_ok()
        }
    }

    /// Whether the user may run a command that uses no database.
    pub(crate) fn may_run(&self, command: &Registered, arguments: &[&[u8]]) -> bool {
        let scope = DatabaseScope::default();
        self.is_unrestricted()
            || self
                .permissions()
                .check(command, arguments, scope, &[])
                .is_ok()
    }

    /// Whether the user is enabled and needs no password.
    pub(crate) fn is_passwordless(&self) -> bool {
        let permissions = self.permissions();
        permissions.is_enabled && permissions.is_nopass
    }

    /// Whether its last change skipped log entries, which may have deleted it and created it again.
    pub(crate) const fn may_be_another(&self) -> bool {
        self.may_be_another.get()
    }

    fn set(&self, text: Arc<[u8]>, permissions: Permissions) {
        self.is_unrestricted.set(permissions.is_unrestricted());
        self.current.replace((text, Rc::new(permissions)));
        self.line.take();
    }

    fn has_rules(&self, text: &[u8]) -> bool {
        *self.current.borrow().0 == *text
    }
}

/// The user table.
#[derive(Debug)]
pub(crate) struct Users {
    by_name: BTreeMap<Box<[u8]>, Rc<User>>,
    default: Rc<User>,
    /// The version of the stored rules that the table was built from.
    version: Option<u64>,
    /// The Raft log defines users but has not been replayed yet. Nobody can authenticate until it
    /// has.
    pub(crate) is_loading: bool,
    /// The users as of the end of the Raft log. They apply until it is replayed.
    pub(crate) unreplayed: Option<UserStore>,
    /// Whether the table was built from `unreplayed`.
    is_read_ahead: bool,
    has_unlogged_definitions: bool,
    /// Whether an edit that the Raft log does not have yet defines the default user.
    pub(crate) is_default_edited: bool,
    pub(crate) shared_password: SharedPassword,
    /// Whether the data directory says that users exist, or is about to.
    pub(crate) has_marker_file: bool,
    /// This node's configuration, and its edits.
    pub(crate) edits: Edits,
    /// The ACL LOG.
    pub(crate) log: AclLog,
}

/// Rule strings by user name.
pub(super) type RulesByUser = BTreeMap<Box<[u8]>, Arc<[u8]>>;

impl Users {
    /// Creates a table with only the default user.
    pub(crate) fn new(registry: &Registry, config: &Config) -> Self {
        let text = shared_password::own_rules(option_of(config));
        let permissions = parse_or_deny_all(registry, DEFAULT_USER, &text);
        let default = Rc::new(User::new(DEFAULT_USER, text, permissions));
        Self {
            by_name: BTreeMap::from([(DEFAULT_USER.into(), Rc::clone(&default))]),
            default,
            version: None,
            is_loading: false,
            unreplayed: None,
            is_read_ahead: false,
            has_unlogged_definitions: false,
            is_default_edited: false,
            shared_password: SharedPassword::default(),
            has_marker_file: false,
            edits: Edits::default(),
            log: AclLog::default(),
        }
    }

    /// The user of a connection that has not authenticated.
    pub(crate) const fn default_user(&self) -> &Rc<User> {
        &self.default
    }

    /// The user with this name.
    pub(crate) fn named(&self, name: &[u8]) -> Option<&Rc<User>> {
        self.by_name.get(name)
    }

    /// All users, ordered by name.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Rc<User>> {
        self.by_name.values()
    }

    /// Returns the user if it is enabled and accepts the password.
    pub(crate) fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<&Rc<User>> {
        self.named(name)
            .filter(|user| user.permissions().accepts(password))
    }

    /// Updates the table from the stored rules and the configuration. Returns the changed and
    /// deleted users.
    pub(crate) fn sync(
        &mut self,
        store: &UserStore,
        registry: &Registry,
        config: &Config,
    ) -> Vec<Rc<User>> {
        let synced_at = self.version.replace(store.version()).unwrap_or_default();
        let unreplayed = self.unreplayed.take();
        let was_read_ahead = std::mem::replace(&mut self.is_read_ahead, unreplayed.is_some());
        let is_replay = was_read_ahead || self.is_read_ahead;
        let has_skipped = is_replay || store.replaced_at() > synced_at;
        let logged = unreplayed.as_ref().unwrap_or(store);
        let rules_by_user = self.effective_rules(logged, registry, config);
        let mut changed = Vec::new();
        self.by_name.retain(|name, user| {
            let is_recreated = user.is_logged.get()
                && !is_replay
                && store.created_at(name).is_some_and(|at| at > synced_at);
            let is_kept =
                **name == *DEFAULT_USER || rules_by_user.contains_key(name) && !is_recreated;
            if !is_kept {
                user.is_removed.set(true);
                changed.push(Rc::clone(user));
            }
            is_kept
        });
        for (name, text) in rules_by_user {
            let is_logged = logged.rules(&name).is_some();
            let user = self.by_name.entry(name).or_insert_with_key(|name| {
                let permissions = parse_or_deny_all(registry, name, &text);
                Rc::new(User::new(name, Arc::clone(&text), permissions))
            });
            user.is_logged.set(is_logged);
            if !user.has_rules(&text) {
                let permissions = parse_or_deny_all(registry, &user.name, &text);
                user.set(text, permissions);
                user.may_be_another
                    .set(has_skipped && *user.name != *DEFAULT_USER);
                changed.push(Rc::clone(user));
            }
        }
        self.unreplayed = unreplayed;
        changed
    }

    /// The stored rules, overridden by the edits that the Raft log does not have yet. Adds
    /// the default user if neither defines it.
    fn effective_rules(
        &mut self,
        store: &UserStore,
        registry: &Registry,
        config: &Config,
    ) -> RulesByUser {
        if self.is_loading {
            return RulesByUser::from([(DEFAULT_USER.into(), b"off -@all".as_slice().into())]);
        }
        let mut rules_by_user: RulesByUser = store
            .iter()
            .map(|(name, text)| (name.into(), Arc::clone(text)))
            .collect();
        self.has_unlogged_definitions = self.edits.apply(store, registry, &mut rules_by_user);
        let (shared, option) = (&self.shared_password, option_of(config));
        self.is_default_edited = rules_by_user.get(DEFAULT_USER) != store.rules(DEFAULT_USER);
        if !self.is_default_edited {
            rules_by_user.insert(DEFAULT_USER.into(), shared.default_rules(store, option));
        }
        rules_by_user
    }

    /// What the default user would be with another `requirepass` and use of the shared password.
    pub(crate) fn default_with(
        &self,
        replayed: &UserStore,
        registry: &Registry,
        config: &Config,
        earlier: &SharedPassword,
    ) -> Rc<Permissions> {
        if self.is_default_edited || self.is_loading {
            return self.default.permissions();
        }
        let mut shared = self.shared_password.clone();
        shared.return_to(earlier);
        let text = shared.default_rules(self.logged(replayed), option_of(config));
        Rc::new(parse_or_deny_all(registry, DEFAULT_USER, &text))
    }

    /// The users in this node's log, given those of its keyspace.
    pub(crate) fn logged<'a>(&'a self, replayed: &'a UserStore) -> &'a UserStore {
        self.unreplayed.as_ref().unwrap_or(replayed)
    }

    /// Whether this node's configuration overrides any of the logged users.
    pub(crate) const fn has_unlogged_definitions(&self) -> bool {
        self.has_unlogged_definitions
    }

    /// Whether the table reflects this version of the stored rules.
    pub(crate) fn is_current(&self, stored: &UserStore) -> bool {
        self.version == Some(stored.version())
    }
}

/// Parses a user's rules. If this version cannot, the user is disabled and has no permissions.
fn parse_or_deny_all(registry: &Registry, name: &[u8], text: &[u8]) -> Permissions {
    Permissions::parse(registry, text).unwrap_or_else(|reason| {
        let user = String::from_utf8_lossy(name).into_owned();
        error!(%user, %reason, "ALARM: cannot parse a user's ACL rules; the user is disabled");
        Permissions::none(registry, ChannelDefault::None)
    })
}

/// Whether a session must close because its user was removed, or has lost one of its subscriptions.
pub(crate) fn must_close(
    user: &Rc<User>,
    subscriptions: &Subscriptions,
    changed: &[Rc<User>],
) -> bool {
    if !changed.iter().any(|changed| Rc::ptr_eq(changed, user)) {
        return false;
    }
    let permissions = user.permissions();
    let mut channels = subscriptions
        .channels
        .iter()
        .chain(&subscriptions.shard_channels);
    user.is_removed.get()
        || channels.any(|channel| !permissions.allows_channel(channel))
        || subscriptions
            .patterns
            .iter()
            .any(|pattern| !permissions.allows_channel_pattern(pattern))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_can_authenticate_while_users_are_loading() {
        let (registry, config) = (Registry::new(), Config::default());
        let mut users = Users::new(&registry, &config);
        assert!(users.default_user().is_passwordless() && users.default_user().is_unrestricted());
        users.is_loading = true;
        let mut store = UserStore::default();
        store.set(b"a", b"on nopass +@all");
        users.sync(&store, &registry, &config);
        assert!(!users.default_user().is_passwordless() && !users.default_user().is_unrestricted());
        assert!(users.authenticate(b"a", b"").is_none());
        users.is_loading = false;
        users.sync(&store, &registry, &config);
        assert!(users.default_user().is_passwordless());
        assert!(users.authenticate(b"a", b"").is_some());
    }

    #[test]
    fn unparsable_rules_allow_nothing() {
        let (registry, config) = (Registry::new(), Config::default());
        let mut users = Users::new(&registry, &config);
        let mut store = UserStore::default();
        store.set(b"a", b"on nopass +@all +from-the-future");
        store.set(b"b", b"on nopass +@all");
        users.sync(&store, &registry, &config);
        assert!(users.authenticate(b"a", b"").is_none());
        assert!(
            users
                .named(b"a")
                .is_some_and(|user| !user.is_unrestricted())
        );
        assert!(users.authenticate(b"b", b"").is_some());
        store.set(b"b", b"off");
        let changed = users.sync(&store, &registry, &config);
        assert_eq!(changed.len(), 1);
        assert!(users.authenticate(b"b", b"").is_none());
    }
}

//! All users, as sessions share them: one cell a user, whose contents change for all its sessions at
//! once. What they hold follows the keyspace's texts, whoever changed those.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use holdfast_config::{ChannelDefault, Config};
use holdfast_engine::users::UserStore;
use tracing::error;

use super::DEFAULT_USER;
use super::check::Denied;
use super::denials::Denials;
use super::rights::Rights;
use super::rule::PasswordHash;
use super::seeds::Seeds;
use crate::cluster;
use crate::core::Core;
use crate::mark::Mark;
use crate::registry::{Registered, Registry};
use crate::replication::Phase;
use crate::session::{Closing, Session};

/// One user.
#[derive(Debug)]
pub struct User {
    /// Its name.
    pub name: Box<[u8]>,
    /// It may do everything: then nothing else is looked at.
    is_unrestricted: Cell<bool>,
    is_removed: Cell<bool>,
    current: RefCell<(Arc<[u8]>, Rc<Rights>)>,
}

impl User {
    fn new(name: &[u8], text: Arc<[u8]>, rights: Rights) -> Self {
        Self {
            name: name.into(),
            is_unrestricted: Cell::new(rights.is_unrestricted()),
            is_removed: Cell::new(false),
            current: RefCell::new((text, Rc::new(rights))),
        }
    }

    /// One that may do everything, for what the server itself runs.
    pub(crate) fn unrestricted(registry: &Registry) -> Self {
        let text = b"on nopass ~* &* +@all";
        let rights = Rights::parse(registry, text).expect("rules of ours");
        Self::new(b"", text.as_slice().into(), rights)
    }

    /// What it is, and may do, now.
    pub(crate) fn rights(&self) -> Rc<Rights> {
        Rc::clone(&self.current.borrow().1)
    }

    /// Whether it may do everything.
    #[inline]
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.is_unrestricted.get()
    }

    /// Whether it may run a command line.
    ///
    /// # Errors
    /// What it may not.
    #[inline]
    pub(crate) fn check(&self, command: &Registered, arguments: &[&[u8]]) -> Result<(), Denied> {
        if self.is_unrestricted() {
            return Ok(());
        }
        self.rights().check(command, arguments)
    }

    /// Whether a connection is this user without a password.
    pub(crate) fn is_open(&self) -> bool {
        let rights = self.rights();
        rights.is_on && rights.any_password
    }

    fn set(&self, text: Arc<[u8]>, rights: Rights) {
        self.is_unrestricted.set(rights.is_unrestricted());
        self.current.replace((text, Rc::new(rights)));
    }

    fn is_said_by(&self, text: &[u8]) -> bool {
        *self.current.borrow().0 == *text
    }
}

/// All users.
#[derive(Debug)]
pub struct Users {
    by_name: BTreeMap<Box<[u8]>, Rc<User>>,
    default: Rc<User>,
    /// The texts that they follow.
    version: Option<u64>,
    /// The log has not been replayed yet, and it will define users: until then nobody is let in.
    pub(crate) is_unknown: bool,
    is_marked: bool,
    /// What configuration files say.
    pub(crate) seeds: Seeds,
    /// What was denied.
    pub(crate) denials: Denials,
}

/// Rules by name: what users are to be.
type Texts = BTreeMap<Box<[u8]>, Arc<[u8]>>;

impl Users {
    /// The default user, who may do everything.
    pub(crate) fn new(registry: &Registry, config: &Config) -> Self {
        let text = default_rules(config);
        let rights = parse_or_nothing(registry, DEFAULT_USER, &text);
        let default = Rc::new(User::new(DEFAULT_USER, text, rights));
        Self {
            by_name: BTreeMap::from([(DEFAULT_USER.into(), Rc::clone(&default))]),
            default,
            version: None,
            is_unknown: false,
            is_marked: false,
            seeds: Seeds::default(),
            denials: Denials::default(),
        }
    }

    /// Who a connection is that has not said so.
    pub(crate) const fn default_user(&self) -> &Rc<User> {
        &self.default
    }

    /// The user with this name.
    pub(crate) fn named(&self, name: &[u8]) -> Option<&Rc<User>> {
        self.by_name.get(name)
    }

    /// All users, by name.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Rc<User>> {
        self.by_name.values()
    }

    /// Whether a password lets somebody in as this user.
    pub(crate) fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<&Rc<User>> {
        self.named(name)
            .filter(|user| user.rights().accepts(password))
    }

    /// Brings the users up to date with what the keyspace and the configuration say. Returns those
    /// that have changed or are gone.
    fn follow(&mut self, store: &UserStore, registry: &Registry, config: &Config) -> Vec<Rc<User>> {
        self.version = Some(store.version());
        let texts = self.texts(store, config);
        let mut changed = Vec::new();
        self.by_name.retain(|name, user| {
            let stays = texts.contains_key(name);
            if !stays {
                user.is_removed.set(true);
                changed.push(Rc::clone(user));
            }
            stays
        });
        for (name, text) in texts {
            let known = self.by_name.get(&name);
            if known.is_some_and(|user| user.is_said_by(&text)) {
                continue;
            }
            let rights = parse_or_nothing(registry, &name, &text);
            match known {
                Some(user) => {
                    user.set(text, rights);
                    changed.push(Rc::clone(user));
                }
                None => {
                    let user = User::new(&name, text, rights);
                    self.by_name.insert(name, Rc::new(user));
                }
            }
        }
        changed
    }

    /// What users are to be: the log's word, over which stands what files say that the log has not
    /// heard of; and the default user, if neither speaks of it.
    fn texts(&self, store: &UserStore, config: &Config) -> Texts {
        if self.is_unknown {
            return Texts::from([(DEFAULT_USER.into(), b"off -@all".as_slice().into())]);
        }
        let mut texts: Texts = store
            .iter()
            .map(|(name, text)| (name.into(), Arc::clone(text)))
            .collect();
        self.seeds.apply(store, &mut texts);
        texts
            .entry(DEFAULT_USER.into())
            .or_insert_with(|| default_rules(config));
        texts
    }
}

/// The default user as long as no ACL rules say something else of it: `requirepass` is its password.
fn default_rules(config: &Config) -> Arc<[u8]> {
    let passwords: Vec<String> = config
        .passwords
        .iter()
        .map(|password| format!("#{}", PasswordHash::of(password).text()))
        .collect();
    let passwords = if passwords.is_empty() {
        "nopass".to_owned()
    } else {
        passwords.join(" ")
    };
    format!("on {passwords} ~* &* +@all").into_bytes().into()
}

/// Rules that this version does not understand allow nothing, and let nobody in.
fn parse_or_nothing(registry: &Registry, name: &[u8], text: &[u8]) -> Rights {
    Rights::parse(registry, text).unwrap_or_else(|reason| {
        let user = String::from_utf8_lossy(name).into_owned();
        error!(%user, %reason, "ALARM: the rules of a user are not understood; it is off");
        Rights::none(registry, ChannelDefault::None)
    })
}

impl Core {
    /// Brings the users up to date if the keyspace's texts have changed.
    pub(crate) fn follow_users(&mut self) {
        if self.users.is_unknown && self.replication.phase() != Phase::Loading {
            self.users.is_unknown = false;
            self.refresh_users(None);
        } else if self.users.version != Some(self.keyspace.users.version()) {
            self.refresh_users(None);
        }
    }

    /// Brings the users up to date, and closes the sessions of those that are gone, or that listen to
    /// what they may not hear any more. `running` is the session that runs a command.
    pub(crate) fn refresh_users(&mut self, running: Option<&mut Session>) {
        self.mark_users();
        let changed = self
            .users
            .follow(&self.keyspace.users, &self.registry, &self.config);
        if changed.is_empty() {
            return;
        }
        if cluster::is_open_to_peers(&self.config) && !self.users.default_user().is_open() {
            error!("ALARM: {}", cluster::OPEN_TO_PEERS);
        }
        for session in self.sessions.iter_mut() {
            if must_close(session, &changed) {
                session.closing = Closing::Now;
                session.wake();
            }
        }
        if let Some(session) = running
            && must_close(session, &changed)
        {
            session.closing = Closing::AfterReplies;
        }
    }
}

impl Core {
    /// Lets the next start know that there are users.
    fn mark_users(&mut self) {
        if self.users.is_marked || self.keyspace.users.iter().len() == 0 {
            return;
        }
        self.users.is_marked = true;
        if let Err(error) = Mark::USERS.set(&self.config.dir) {
            error!(%error, "ALARM: until its log is replayed, the next start will not know that there are users");
        }
    }
}

fn must_close(session: &Session, changed: &[Rc<User>]) -> bool {
    let user = &session.user;
    if !changed.iter().any(|changed| Rc::ptr_eq(changed, user)) {
        return false;
    }
    let rights = user.rights();
    let heard = &session.subscriptions;
    let mut channels = heard.channels.iter().chain(&heard.shard_channels);
    user.is_removed.get()
        || channels.any(|channel| !rights.allows_channel(channel))
        || heard
            .patterns
            .iter()
            .any(|pattern| !rights.allows_channel_pattern(pattern))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_let_in_before_it_is_known_who_there_is() {
        let (registry, config) = (Registry::new(), Config::default());
        let mut users = Users::new(&registry, &config);
        assert!(users.default_user().is_open() && users.default_user().is_unrestricted());
        users.is_unknown = true;
        let mut store = UserStore::default();
        store.set(b"a", b"on nopass +@all");
        users.follow(&store, &registry, &config);
        assert!(!users.default_user().is_open() && !users.default_user().is_unrestricted());
        assert!(users.authenticate(b"a", b"").is_none());
        users.is_unknown = false;
        users.follow(&store, &registry, &config);
        assert!(users.default_user().is_open());
        assert!(users.authenticate(b"a", b"").is_some());
    }

    #[test]
    fn rules_that_are_not_understood_allow_nothing() {
        let (registry, config) = (Registry::new(), Config::default());
        let mut users = Users::new(&registry, &config);
        let mut store = UserStore::default();
        store.set(b"a", b"on nopass +@all +from-the-future");
        store.set(b"b", b"on nopass +@all");
        users.follow(&store, &registry, &config);
        assert!(users.authenticate(b"a", b"").is_none());
        assert!(
            users
                .named(b"a")
                .is_some_and(|user| !user.is_unrestricted())
        );
        assert!(users.authenticate(b"b", b"").is_some());
        store.set(b"b", b"off");
        let changed = users.follow(&store, &registry, &config);
        assert_eq!(changed.len(), 1);
        assert!(users.authenticate(b"b", b"").is_none());
    }
}

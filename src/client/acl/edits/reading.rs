//! What a node's configuration says about users and replicated options, wherever it comes from: a file,
//! the environment, a secret's file or the command line.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use holdfast_config::Config;
use holdfast_config::options::{self, Definition, Scope};

use super::history::Origin;
use crate::client::acl::DEFAULT_USER;
use crate::client::acl::configured::{ConfiguredUsers, Source};
use crate::client::acl::rule::PasswordHash;
use crate::client::acl::shared_password::rules_for;

const USER: &[u8] = b"user:";

/// What an edit changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    User(Box<[u8]>),
    Option(&'static str),
}

/// A configuration, by subject.
#[derive(Debug, Default)]
pub(crate) struct Reading {
    pub(crate) users: ConfiguredUsers,
    password: Option<PasswordHash>,
    options: BTreeMap<&'static str, Value>,
    /// The options that CONFIG REWRITE has changed, which are no edits.
    pub(super) rewritten: BTreeSet<&'static str>,
}

/// What a configuration says about one subject.
#[derive(Clone, Debug)]
pub(super) struct Value {
    pub(super) origin: Origin,
    /// An option's value or a user's rules. `None` for a user whose line is gone.
    pub(super) text: Option<Arc<[u8]>>,
}

impl Subject {
    /// Its name in the log.
    pub(super) fn key(&self) -> Vec<u8> {
        match self {
            Self::User(name) => [USER, name].concat(),
            Self::Option(name) => [b"option:", name.as_bytes()].concat(),
        }
    }

    /// The user that a name in the log stands for, if a missing line removes it.
    pub(super) fn removable(key: &[u8]) -> Option<Self> {
        let name = key.strip_prefix(USER).filter(|it| *it != DEFAULT_USER)?;
        Some(Self::User(name.into()))
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => write!(formatter, "the user `{}`", name.escape_ascii()),
            Self::Option(name) => write!(formatter, "`{name}`"),
        }
    }
}

impl Reading {
    /// The configuration of a start, without the options that are `provisional`. The login for a primary
    /// is left out too: it is sealed in the log, and a digest would let a reader test guesses.
    pub(crate) fn new(
        config: &Config,
        users: ConfiguredUsers,
        password: Option<PasswordHash>,
        provisional: impl Fn(&str) -> bool,
    ) -> Self {
        let replicated = options::of_scope(Scope::Replicated).map(|(_, it)| it);
        let options = replicated.filter(|it| !it.is_secret() && !provisional(it.name));
        let given = options.filter_map(|it| {
            let text = Some(config.settings.given_text(it.name)?.into());
            let origin = match config.import_settings.contains_key(it.name.as_bytes()) {
                true => Origin::Import,
                false => Origin::Option,
            };
            Some((it.name, Value { origin, text }))
        });
        Self {
            users,
            password,
            options: given.collect(),
            rewritten: BTreeSet::new(),
        }
    }

    /// CONFIG REWRITE has saved a `requirepass`.
    pub(crate) const fn set_password(&mut self, password: PasswordHash) {
        self.password = Some(password);
    }

    /// CONFIG REWRITE has saved an option. It adds no line for a default.
    pub(crate) fn set_option(&mut self, option: &'static Definition, text: &[u8]) {
        let default = option.default_value().text;
        let before = self
            .options
            .get(option.name)
            .and_then(|it| it.text.as_deref());
        if *before.unwrap_or(&default) != *text {
            let (origin, text) = (Origin::Option, Some(text.into()));
            self.options.insert(option.name, Value { origin, text });
            self.rewritten.insert(option.name);
        }
    }

    pub(super) fn has_acl_file(&self) -> bool {
        self.users.source() == Source::AclFile
    }

    /// As in Redis, a line for the default user wins over `requirepass`.
    pub(super) fn values(&self) -> BTreeMap<Subject, Value> {
        let user = |name: &[u8], origin, rules| {
            let text = Some(rules);
            (Subject::User(name.into()), Value { origin, text })
        };
        let origin = match self.has_acl_file() {
            true => Origin::AclFile,
            false => Origin::Line,
        };
        let password = self.password.into_iter();
        let password = password.map(|it| user(DEFAULT_USER, Origin::Option, rules_for(it).into()));
        let users = self.users.definitions();
        let users = users.map(|it| user(&it.name, origin, Arc::clone(&it.rules)));
        let options = self.options.iter();
        let mut values = BTreeMap::from_iter(password);
        values.extend(users.chain(options.map(|(name, it)| (Subject::Option(name), it.clone()))));
        values
    }
}

//! The option table. Each entry gives an option's name, type, default, mutability, scope, effect and description. The configuration
//! file, the command line, `CONFIG`, `--help` and `docs/configuration.md` are all driven by it.
//!
//! It contains every option of Redis 7.0 to 8.12 and of Valkey 8 and 9. Those that apply to Holdfast set a field of [`Config`].
//! The others are stored and shown by `CONFIG GET`, and setting one logs a warning.
//!
//! To add an option, add an entry to the submodule of its topic and a field to [`Config`], then regenerate the reference as
//! `tests/reference.rs` describes. Unless the nodes of a cluster are free to differ in it, give it a [`Scope`].

mod cluster;
mod data;
mod durability;
mod http;
mod network;
mod newer;
mod process;
mod replicated;
mod retired;
mod row;
mod sharding;
mod tls;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::Config;
use super::kind::{Kind, Origin, Value};
pub use http::HttpOptions;
pub use replicated::PRIMARY_LOGIN;
use row::{choice, clamped, integer, memory, text, words, yes_no};

/// The options by topic, in the order of the sample file and the configuration reference.
pub const SECTIONS: &[(&str, &[Definition])] = &[
    ("Network and clients", network::OPTIONS),
    ("Keyspace and memory", data::OPTIONS),
    ("Log and snapshots", durability::OPTIONS),
    ("Cluster and replication", cluster::OPTIONS),
    ("Cluster mode", sharding::OPTIONS),
    ("TLS", tls::OPTIONS),
    ("HTTP", http::OPTIONS),
    ("Process, scripts and ACL", process::OPTIONS),
    ("Newer options of Redis and Valkey", newer::OPTIONS),
    ("Retired options", retired::OPTIONS),
];

/// The options whose values are secret.
const SECRETS: &[&str] = &[
    "cluster-secret",
    "cluster-secret-previous",
    "masterauth",
    "masteruser",
    "requirepass",
    "sentinel-requirepass",
    "tls-alt-key-file-pass",
    "tls-client-key-file-pass",
    "tls-key-file-pass",
];

/// When an option may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changes {
    /// At any time, with `CONFIG SET`.
    AtRunTime,
    /// Only at startup.
    AtStart,
    /// Only at startup, although Redis allows `CONFIG SET`. Setting the current value again succeeds.
    AtStartUnlikeRedis,
    /// At startup, and with `CONFIG SET` if `enable-protected-configs` allows it, as in Redis.
    Protected,
}

/// How the nodes of a Raft group relate in an option. No option may decide how an effect is replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Each node has its own value.
    Local,
    /// It decides what a command does on the leader, so `CONFIG SET` puts it in the Raft log.
    Replicated,
    /// Each node has its own value, but clients would notice a difference, so the nodes compare theirs. It is no secret.
    MustAgree,
}

/// What setting an option does.
#[derive(Clone, Copy, Debug)]
pub enum Meaning {
    /// It changes a field of [`Config`].
    Applied(Apply),
    /// It is stored and shown but has no effect. Setting it logs a warning.
    Ignored {
        /// What Holdfast does instead.
        why: &'static str,
        /// The value that matches Holdfast's behaviour, and so needs no warning.
        but: Option<&'static str>,
    },
}

/// Stores a parsed value in the [`Config`].
pub type Apply = fn(&mut Config, &Value) -> Result<(), String>;

/// One option.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    /// Its name.
    pub name: &'static str,
    /// Its older name, or the one that a newer server uses.
    pub alias: Option<&'static str>,
    /// The type of its value.
    pub kind: Kind,
    /// Its default, in the syntax of the configuration file.
    pub default: &'static str,
    /// When it may change.
    pub changes: Changes,
    /// What it does.
    pub meaning: Meaning,
    /// Its description in full sentences, for `--help` and the configuration reference.
    pub summary: &'static str,
    /// Whether it is local, replicated, or must be the same on all nodes.
    pub scope: Scope,
    /// Omitted from `--help` and from `CONFIG GET` patterns. These options exist for Redis's test suite.
    pub is_hidden: bool,
}

impl Definition {
    /// The reason to log if this value has no effect.
    pub(super) fn warning(&self, value: &Value) -> Option<&'static str> {
        match self.meaning {
            Meaning::Applied(_) => None,
            Meaning::Ignored { why, but } => {
                (but.map(str::as_bytes) != Some(&value.text)).then_some(why)
            }
        }
    }

    /// Whether `name` is its name or alias, ignoring case.
    pub fn is_called(&self, name: &[u8]) -> bool {
        let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        is(self.name) || self.alias.is_some_and(is)
    }

    /// Whether `CONFIG SET` changes it on all nodes of a cluster.
    pub fn is_replicated(&self) -> bool {
        self.scope == Scope::Replicated
    }

    /// Whether its value is a secret, which can be read from a file and is never logged.
    pub fn is_secret(&self) -> bool {
        SECRETS.contains(&self.name)
    }

    /// Its names, the current one first.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.alias)
    }

    /// Its default value.
    pub fn default_value(&self) -> Value {
        let words: Vec<&[u8]> = vec![self.default.as_bytes()];
        self.kind
            .read(b"", &words, Origin::Command)
            .expect("defaults are valid, as a test of the whole table shows")
    }
}

/// The largest value of a C `int`, the bound of many of Redis's options.
const INT_MAX: i64 = i32::MAX as i64;
/// The largest value of a C `unsigned int`.
const UINT_MAX: i64 = u32::MAX as i64;
const LONG_MAX: i64 = i64::MAX;

/// All options, in the order of the table.
pub fn all() -> impl Iterator<Item = &'static Definition> {
    SECTIONS.iter().flat_map(|(_, options)| options.iter())
}

/// The options of one scope, with their indexes in the table.
pub fn of_scope(scope: Scope) -> impl Iterator<Item = (usize, &'static Definition)> {
    all().enumerate().filter(move |(_, it)| it.scope == scope)
}

/// The option with this name or alias, and its index in the table.
pub fn find(name: &[u8]) -> Option<(usize, &'static Definition)> {
    static BY_NAME: LazyLock<BTreeMap<&[u8], (usize, &Definition)>> = LazyLock::new(|| {
        let names = |option: (usize, &'static Definition)| {
            option.1.names().map(move |name| (name.as_bytes(), option))
        };
        all().enumerate().flat_map(names).collect()
    });
    BY_NAME.get(name.to_ascii_lowercase().as_slice()).copied()
}

/// The value of every option.
#[derive(Clone, Debug, Eq)]
pub struct Settings {
    /// In the order of the table.
    values: Vec<Value>,
    /// Which of them were set, even if to their default.
    given: Vec<bool>,
    /// The values that came from the environment or from a secret's file at startup.
    external: Vec<Option<Value>>,
    /// The values that came from the command line.
    arguments: Vec<Option<Value>>,
    /// Which of the external ones are only defaults, which a line in the file would replace.
    derived: Vec<bool>,
    /// Which of them `--import-setting` has set.
    imported: Vec<bool>,
    /// Which of them were set after startup.
    changed: Vec<bool>,
}

impl PartialEq for Settings {
    fn eq(&self, other: &Self) -> bool {
        self.values == other.values
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            values: all().map(Definition::default_value).collect(),
            given: all().map(|_| false).collect(),
            external: all().map(|_| None).collect(),
            arguments: all().map(|_| None).collect(),
            derived: all().map(|_| false).collect(),
            imported: all().map(|_| false).collect(),
            changed: all().map(|_| false).collect(),
        }
    }
}

impl Settings {
    /// Every option with its value.
    pub fn iter(&self) -> impl Iterator<Item = (&'static Definition, &Value)> {
        all().zip(&self.values)
    }

    /// The value of the option at this index.
    pub fn at(&self, place: usize) -> &Value {
        &self.values[place]
    }

    /// The value of the option with this name, as text.
    pub fn text(&self, name: &str) -> Option<&[u8]> {
        find(name.as_bytes()).map(|(place, _)| &*self.at(place).text)
    }

    /// Like [`Self::text`], but `None` unless the option was set.
    pub fn given_text(&self, name: &str) -> Option<&[u8]> {
        let (place, _) = find(name.as_bytes())?;
        self.given[place].then(|| &*self.at(place).text)
    }

    /// Whether this is a secret from the environment or from its own file, which is never saved elsewhere.
    pub fn is_external_secret(&self, text: &[u8]) -> bool {
        let mut options = all().zip(&self.external);
        options
            .any(|(it, value)| it.is_secret() && value.as_ref().is_some_and(|it| *it.text == *text))
    }

    /// The value that the option at this index got from the environment or from a secret's file.
    pub(super) fn external(&self, place: usize) -> Option<&Value> {
        self.external[place].as_ref()
    }

    pub(super) fn set_external(&mut self, place: usize, value: Option<Value>) {
        self.external[place] = value;
    }

    pub(super) fn is_derived(&self, place: usize) -> bool {
        self.derived[place]
    }

    pub(super) fn set_derived(&mut self, place: usize, value: Value) {
        (self.external[place], self.derived[place]) = (Some(value.clone()), true);
        self.set(place, value);
    }

    /// The value that the option at this index got from the command line, unless that was only for an import.
    pub(super) fn argument(&self, place: usize) -> Option<&Value> {
        self.arguments[place]
            .as_ref()
            .filter(|_| !self.imported[place])
    }

    pub(super) fn note_argument(&mut self, place: usize) {
        self.arguments[place] = Some(self.values[place].clone());
    }

    /// Whether a start like this one takes the option from the configuration file.
    pub fn is_read_from_file(&self, name: &str) -> bool {
        let place = find(name.as_bytes()).map(|(place, _)| place);
        place.is_some_and(|it| self.external[it].is_none() && self.arguments[it].is_none())
    }

    pub(super) fn is_imported(&self, place: usize) -> bool {
        self.imported[place]
    }

    pub(super) fn note_imported(&mut self, place: usize) {
        self.imported[place] = true;
    }

    pub(super) fn is_changed(&self, place: usize) -> bool {
        self.changed[place]
    }

    pub(super) fn note_changed(&mut self, place: usize) {
        self.changed[place] = true;
    }

    /// Replaces the value of the option at this index.
    pub fn set(&mut self, place: usize, value: Value) {
        self.values[place] = value;
        self.given[place] = true;
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn names_are_unique_and_defaults_are_what_config_get_would_show() {
        let mut names: Vec<_> = all().flat_map(Definition::names).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
        for definition in all() {
            let value = definition.default_value();
            assert!(
                definition.summary.ends_with('.'),
                "{} needs a description in full sentences",
                definition.name
            );
            let again = definition.kind.read(b"", &[&value.text], Origin::Command);
            assert_eq!(again, Ok(value), "{}", definition.name);
        }
    }

    #[test]
    fn shared_options_have_an_effect_and_can_be_shared() {
        for (index, option) in of_scope(Scope::Replicated).chain(of_scope(Scope::MustAgree)) {
            let name = option.name;
            assert_eq!(find(name.as_bytes()).map(|it| it.0), Some(index), "{name}");
            assert_matches!(option.meaning, Meaning::Applied(_), "{name}");
            assert_eq!(option.is_secret(), PRIMARY_LOGIN.contains(&name), "{name}");
            let is_settable = option.changes == Changes::AtRunTime;
            assert!(is_settable || !option.is_replicated(), "{name}");
        }
    }

    #[test]
    fn every_option_of_redis_7_0_is_known() {
        let names = include_str!("options/redis-7.0-names.txt");
        for name in names.lines() {
            assert!(find(name.as_bytes()).is_some(), "{name}");
        }
    }
}

//! Where the value of a replicated option comes from. The first of these that has one wins:
//!
//! 1. a local value, set on this node only;
//! 2. the replicated value in the Raft log;
//! 3. the configured value: the command line, the file, or the default.
//!
//! A local value lasts until the process exits, or until the log sets or removes that option again.

use holdfast_engine::settings::{SettingStore, Values};
use holdfast_engine::values::encodings::Encodings;
use tracing::{info, warn};

use crate::Config;
use crate::kind::{Origin, Value};
use crate::options::{self, Definition, Scope};
use crate::sealed::Secrets;

/// The options that decide whether keys are evicted.
pub const EVICTION: [&str; 2] = ["maxmemory", "maxmemory-policy"];

/// The values of all replicated options, by source.
#[derive(Debug)]
pub struct Layers {
    options: Vec<Sources>,
    store: SettingStore,
    secrets: Secrets,
}

/// Whether a node has applied the log that it had at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replay {
    /// The changes that it applies are older than its local values.
    Running,
    /// The changes that it applies are new.
    Done,
}

#[derive(Debug)]
struct Sources {
    definition: &'static Definition,
    /// The option's index in the table.
    index: usize,
    default: Value,
    configured: Value,
    /// `None` also if this node cannot parse it.
    replicated: Option<Value>,
    /// The revision of the replicated setting; `None` during replay.
    revision: Option<u64>,
    local: Option<Value>,
}

impl Layers {
    /// Takes the configured values from the configuration that a node starts with.
    pub fn new(config: &Config) -> Self {
        let replicated = options::of_scope(Scope::Replicated);
        let sources = |(index, definition): (usize, &'static Definition)| Sources {
            definition,
            index,
            default: definition.default_value(),
            configured: config.settings.at(index).clone(),
            replicated: None,
            revision: None,
            local: None,
        };
        Self {
            options: replicated.map(sources).collect(),
            store: SettingStore::default(),
            secrets: Secrets::of(config),
        }
    }

    /// Takes the replicated values from the log. One that this node does not understand is skipped with a warning.
    pub fn follow(&mut self, store: &SettingStore, replay: Replay) {
        for (name, setting) in store.iter() {
            if self.store.get(name) == Some(setting) {
                continue;
            }
            let is_it = |it: &&Sources| it.definition.name.as_bytes() == name;
            let (option, value) = (self.options.iter().find(is_it), setting.value.as_deref());
            let problem = match (option, value) {
                (_, None) => None,
                (None, Some(_)) => Some("this version does not replicate the option".to_owned()),
                (Some(option), Some(value)) => option.parse_logged(value, &self.secrets).err(),
            };
            if let Some(reason) = problem {
                let option = String::from_utf8_lossy(name).into_owned();
                warn!(
                    option,
                    reason, "cannot apply a replicated setting; skipping it"
                );
            }
        }
        for option in &mut self.options {
            option.follow(store, replay, &self.secrets);
        }
        self.store = store.clone();
    }

    /// The settings that were last given to [`follow`](Self::follow).
    pub const fn store(&self) -> &SettingStore {
        &self.store
    }

    /// Makes the value that `config` has for this option a local one. Does nothing unless the option is replicated.
    pub fn keep_local(&mut self, name: &[u8], config: &Config) {
        if let Some(option) = self.named(name) {
            option.local = Some(config.settings.at(option.index).clone());
        }
    }

    /// Returns this node, but no other, to the configured value of an option.
    pub fn keep_configured(&mut self, name: &[u8]) {
        if let Some(option) = self.named(name) {
            option.local = option
                .replicated
                .as_ref()
                .map(|_| option.configured.clone());
        }
    }

    /// Replaces the configured value of an option, if `text` is valid for it.
    pub fn configure(&mut self, name: &[u8], text: &[u8]) {
        if let Some(option) = self.named(name)
            && let Ok(value) = option.parse(text)
        {
            option.configured = value;
        }
    }

    /// Removes the local value of an option.
    pub fn remove_local(&mut self, name: &[u8]) {
        if let Some(option) = self.named(name) {
            option.local = None;
        }
    }

    fn named(&mut self, name: &[u8]) -> Option<&mut Sources> {
        self.options
            .iter_mut()
            .find(|it| it.definition.is_called(name))
    }

    /// Notes that `CONFIG REWRITE` has saved these values in the file. The current ones may be newer.
    pub fn note_saved(&mut self, saved: &options::Settings) {
        for option in &mut self.options {
            option.configured = saved.at(option.index).clone();
        }
    }

    /// Gives each replicated option in `config` the value that wins.
    pub fn resolve(&self, config: &mut Config) {
        for option in &self.options {
            let (name, value) = (option.definition.name, option.current());
            if config.settings.at(option.index) != value
                && let Err(error) = config.set(name.as_bytes(), &[&value.text], Origin::Command)
            {
                warn!(option = name, %error, "cannot apply a replicated setting; skipping it");
            }
        }
    }

    /// The options that have a replicated value.
    pub fn replicated(&self) -> Vec<&'static str> {
        self.names(|option| option.replicated.is_some())
    }

    /// The options whose local value hides another value.
    pub fn local(&self) -> Vec<&'static str> {
        self.names(|option| option.current() != option.shared())
    }

    /// The options for which the leader has announced another value than this node has.
    pub fn differing_from_leader(&self) -> Vec<&'static str> {
        self.names(|option| {
            let name = option.definition.name.as_bytes();
            let announced = self.store.leader_values().get(name).map(|it| &**it);
            !option.is_secret()
                && *option.current().text
                    != *announced.unwrap_or_else(|| option.assumed(&self.store))
        })
    }

    /// What this node has to announce while it leads.
    pub fn leader_values(&self) -> Values {
        let is_unusual =
            |it: &&Sources| !it.is_secret() && *it.current().text != *it.assumed(&self.store);
        let pair = |it: &Sources| {
            (
                it.definition.name.as_bytes().into(),
                it.current().text.clone(),
            )
        };
        self.options.iter().filter(is_unusual).map(pair).collect()
    }

    /// The name and the current value of each replicated option, except for secrets.
    pub fn current_values(&self) -> impl Iterator<Item = (&'static str, &[u8])> {
        let shown = self.options.iter().filter(|it| !it.is_secret());
        shown.map(|it| (it.definition.name, &*it.current().text))
    }

    fn names(&self, is_wanted: impl Fn(&Sources) -> bool) -> Vec<&'static str> {
        let wanted = self.options.iter().filter(|option| is_wanted(option));
        wanted.map(|option| option.definition.name).collect()
    }
}

impl Sources {
    fn current(&self) -> &Value {
        self.local.as_ref().unwrap_or_else(|| self.shared())
    }

    fn is_secret(&self) -> bool {
        options::PRIMARY_LOGIN.contains(&self.definition.name)
    }

    /// The value without the local one.
    fn shared(&self) -> &Value {
        self.replicated.as_ref().unwrap_or(&self.configured)
    }

    /// The value that the leader has unless it announces another.
    fn assumed<'a>(&'a self, store: &'a SettingStore) -> &'a [u8] {
        let setting = store.get(self.definition.name.as_bytes());
        let logged = setting.and_then(|setting| setting.value.as_deref());
        logged.unwrap_or(&self.default.text)
    }

    fn parse(&self, text: &[u8]) -> Result<Value, String> {
        self.definition.kind.read(b"", &[text], Origin::Command)
    }

    fn parse_logged(&self, text: &[u8], secrets: &Secrets) -> Result<Value, String> {
        self.parse(&secrets.open(self.definition.name, text)?)
    }

    fn follow(&mut self, store: &SettingStore, replay: Replay, secrets: &Secrets) {
        let setting = store.get(self.definition.name.as_bytes());
        let revision = setting.map_or(0, |setting| setting.revision);
        // A rollback lowers the revision, and keeps the local value.
        if replay == Replay::Done && self.revision.is_some_and(|known| known < revision) {
            self.local = None;
        }
        self.revision = (replay == Replay::Done).then_some(revision);
        let text = setting.and_then(|setting| setting.value.as_deref());
        let replicated = text.and_then(|text| self.parse_logged(text, secrets).ok());
        if replicated != self.replicated {
            self.replicated = replicated;
            self.log_change();
        }
    }

    fn log_change(&self) {
        let (option, configured) = (self.definition.name, self.configured.string());
        match &self.replicated {
            _ if self.is_secret() => info!(option, "a replicated setting was changed"),
            None => info!(option, configured, "a replicated setting was removed"),
            Some(value) if self.configured == self.default || self.configured == *value => {
                info!(
                    option,
                    value = value.string(),
                    configured,
                    "a replicated setting applies"
                );
            }
            Some(value) => warn!(
                option,
                value = value.string(),
                configured,
                "a replicated setting overrides this node's file or command line"
            ),
        }
    }
}

/// The value that the cluster goes by: the replicated one, or else that of its last leader.
pub fn in_force(store: &SettingStore, name: &str) -> Option<Vec<u8>> {
    let (name, (_, definition)) = (name.as_bytes(), options::find(name.as_bytes())?);
    let replicated = store.get(name).and_then(|it| it.value.as_ref());
    let logged = replicated.or_else(|| store.leader_values().get(name));
    Some(logged.map_or_else(|| definition.default_value().text.into(), |it| it.to_vec()))
}

/// The thresholds for loading a snapshot, or replaying the log, under these settings. `own` has the configured ones.
pub fn replicated_encodings(store: &SettingStore, own: Encodings) -> Encodings {
    let mut config = Config {
        encodings: own,
        ..Config::default()
    };
    for (name, setting) in store.iter() {
        if let Some(value) = &setting.value {
            // `Layers::follow` reports what this version does not understand.
            drop(config.set(name, &[value], Origin::Command));
        }
    }
    config.encodings
}

#[cfg(test)]
mod tests;

//! The command table: the engine's commands and the server's own, looked up by name. COMMAND, the
//! ACL rules and the statistics use the same entries.

mod metadata;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::iter::repeat_n;

use holdfast_engine::Handler;
use holdfast_engine::command::{
    Arity, Categories, Command, Databases, Flags, Group, Needs, Reach, Rules, Spec,
};
use holdfast_engine::options::Compatibility;
use holdfast_resp::Protocol;

use crate::client::stats::slow_calls::SlowCalls;
use crate::platform::latency::histogram::Histogram;
use metadata::Metadata;

/// Longest command name, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// What runs a command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Run {
    /// The engine, on the keyspace.
    Engine(Handler),
    /// The server.
    Server(HandlerIndex),
}

/// The position of a server command's handler in the table that is built with the registry. The
/// indirection keeps sessions and ACL rules independent of the state that handlers work on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HandlerIndex(usize);

impl HandlerIndex {
    pub(crate) const fn get(self) -> usize {
        self.0
    }
}

/// One command, or one subcommand.
#[derive(Debug)]
pub(crate) struct Registered {
    /// A dense index over all commands and subcommands, valid in this process only.
    pub(crate) id: usize,
    /// Arity, flags, key positions and documentation.
    pub(crate) spec: &'static Spec,
    /// `get`, or `config|get` for a subcommand.
    pub(crate) full_name: &'static str,
    /// How many leading arguments form the name: 2 for a subcommand, otherwise 1.
    pub(crate) name_words: usize,
    /// The handler.
    pub(crate) run: Run,
    /// The subcommands, in the order of their definition.
    pub(crate) subcommands: Vec<Registered>,
    /// The counters for `INFO commandstats`.
    pub(crate) calls: Calls,
    pub(crate) slow_calls: SlowCalls,
    /// Whether the slot of its first argument is all that strict mode has to check.
    pub(crate) has_one_key: bool,
    /// Whether the audit trail records it.
    pub(crate) is_audited: bool,
    /// Whether it may change a ledger. Its handler decides if it may run without free memory.
    pub(crate) writes_ledger: bool,
    /// Whether it is audited, is about a ledger, or may use keys that it does not name. All others skip those checks.
    pub(crate) is_guarded: bool,
    /// Its own declarations, and those that it inherits from its container.
    pub(crate) rules: Rules,
    /// The flags and the arity that apply in the current mode.
    flags: Cell<Flags>,
    arity: Cell<Arity>,
}

/// Counters of one command.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// Executions.
    pub(crate) count: Cell<u64>,
    /// Total execution time.
    pub(crate) micros: Cell<u64>,
    /// Calls that were refused before execution.
    pub(crate) rejected: Cell<u64>,
    /// Executions that returned an error.
    pub(crate) failed: Cell<u64>,
    /// The distribution of execution times.
    pub(crate) durations: Histogram,
}

impl Calls {
    /// Counts a command that was refused before it ran.
    pub(crate) fn reject(&self) {
        self.rejected.set(self.rejected.get() + 1);
    }

    /// Resets the counters (CONFIG RESETSTAT).
    pub(crate) fn reset(&self) {
        for counter in [&self.count, &self.micros, &self.rejected, &self.failed] {
            counter.set(0);
        }
        self.durations.reset();
    }
}

impl Registered {
    /// Whether the command has all of these flags.
    pub(crate) const fn has(&self, flags: Flags) -> bool {
        self.flags.get().has(flags)
    }

    /// Whether a follower can run it on its own copy of the data.
    pub(crate) const fn only_reads(&self) -> bool {
        matches!(self.run, Run::Engine(Handler::Read(_)))
            || self.spec.categories.has(Categories::SEARCH) && self.has(Flags::READONLY)
    }

    /// Whether it is a command for the connection, none of whose changes outlives its own session.
    pub(crate) const fn changes_only_session(&self) -> bool {
        match self.spec.group {
            Group::Connection => !self.has(Flags::ADMIN),
            Group::Transactions => !self.has(Flags::RUNS_TRANSACTION),
            _ => self.has(Flags::CHANGES_SUBSCRIPTIONS),
        }
    }

    /// The databases that it uses.
    pub(crate) fn databases(&self) -> Databases {
        let is_about_data = || {
            [Categories::KEYSPACE, Categories::READ, Categories::WRITE]
                .into_iter()
                .any(|category| self.categories().has(category))
                || self.spec.keys.iter().any(|keys| !keys.not_key)
        };
        match self.rules.databases {
            Some(declared) => declared,
            None if is_about_data() => Databases::Selected,
            None if self.has(Flags::ADMIN) || self.has(Flags::LOGGED) => Databases::All,
            None => Databases::None,
        }
    }

    /// Whether it changes the session's database.
    pub(crate) fn selects_database(&self) -> bool {
        self.rules.databases == Some(Databases::Selects)
    }

    /// What it needs of a node that reloads.
    pub(crate) const fn needs(&self) -> Needs {
        match self.rules.needs {
            Some(Needs::Nothing) | None if !self.has(Flags::LOCAL) => Needs::UsersAndSlots,
            Some(declared) => declared,
            None if self.has(Flags::LOADING) || self.has(Flags::FAST) => Needs::Nothing,
            None => Needs::Keys,
        }
    }

    /// How many arguments it takes.
    pub(crate) const fn arity(&self) -> Arity {
        self.arity.get()
    }

    /// What COMMAND INFO says about it.
    pub(crate) fn shown(&self, compatibility: Compatibility) -> Metadata {
        let mut shown = self.enforced(compatibility);
        if self.has(Flags::RUNS_TRANSACTION) {
            shown.arity = Arity::Exactly(1);
        }
        match compatibility {
            Compatibility::Seven => shown,
            Compatibility::Eight => shown.shown_by_redis_8(self.full_name),
        }
    }

    fn enforced(&self, compatibility: Compatibility) -> Metadata {
        let defined = Metadata::defined(self.spec, self.categories());
        match compatibility {
            Compatibility::Seven => defined,
            Compatibility::Eight => defined.enforced_by_redis_8(self.full_name),
        }
    }

    /// Whether the command only groups subcommands, like CONFIG.
    pub(crate) fn is_container(&self) -> bool {
        !self.subcommands.is_empty()
    }

    /// The ACL categories. A container does not inherit the category of its group.
    pub(crate) fn categories(&self) -> Categories {
        let spec = self.spec;
        if self.is_container() {
            Categories::derived(spec.flags, Group::Server).with(spec.categories)
        } else {
            spec.all_categories()
        }
    }

    fn of<R: Copy>(
        command: &'static Command<R>,
        container: Option<&Spec>,
        run: &mut impl FnMut(R) -> Run,
        ids: &mut std::ops::RangeFrom<usize>,
    ) -> Self {
        let name = command.spec.name;
        // Leaked on purpose: allocated once per subcommand at startup.
        let full_name = container.map_or(name, |container| {
            Box::leak(format!("{}|{name}", container.name).into_boxed_str())
        });
        let mut rules = command.spec.rules();
        if let Some(inherited) = container.map(Spec::rules) {
            rules.databases = rules.databases.or(inherited.databases);
            rules.needs = rules.needs.or(inherited.needs);
        }
        let writes_ledger = rules.reach == Reach::Ledger && command.spec.flags.has(Flags::WRITE);
        let id = ids.start;
        ids.start += 1;
        Self {
            id,
            spec: &command.spec,
            full_name,
            name_words: if container.is_some() { 2 } else { 1 },
            run: run(command.run),
            subcommands: command
                .subcommands
                .iter()
                .map(|subcommand| Self::of(subcommand, Some(&command.spec), run, ids))
                .collect(),
            calls: Calls::default(),
            slow_calls: SlowCalls::default(),
            flags: Cell::new(command.spec.flags),
            arity: Cell::new(command.spec.arity),
            is_audited: is_audited(&command.spec),
            writes_ledger,
            is_guarded: is_audited(&command.spec)
                || rules.reach == Reach::Ledger
                || command.spec.flags.has(Flags::TOUCHES_ARBITRARY_KEYS),
            has_one_key: command.spec.has_one_key() && rules.databases.is_none(),
            rules,
        }
    }
}

/// Whether a command administers the server, or changes more than the keys that it names. SCRIPT LOAD
/// does not count, because applications send it all the time.
fn is_audited(spec: &Spec) -> bool {
    let has = |flag| spec.flags.has(flag);
    has(Flags::AUDITED)
        || has(Flags::ADMIN) && !has(Flags::UNAUDITED)
        || has(Flags::LOGGED) && !has(Flags::SENDS_SCRIPT)
        || has(Flags::WRITE) && (has(Flags::IRREVERSIBLE) || spec.keys.is_empty())
}

/// The result of looking a command line up.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Found<'r> {
    /// The command or subcommand.
    Command(&'r Registered),
    /// No command has this name.
    UnknownCommand,
    /// The container is known, its subcommand is not.
    UnknownSubcommand(&'r Registered),
}

impl<'r> Found<'r> {
    pub(crate) const fn command(self) -> Option<&'r Registered> {
        match self {
            Self::Command(command) => Some(command),
            Self::UnknownCommand | Self::UnknownSubcommand(_) => None,
        }
    }
}

/// All commands by name.
#[derive(Debug)]
pub(crate) struct Registry {
    all: Vec<Registered>,
    /// For each id, the index of its command or container.
    by_id: Vec<usize>,
    by_name: HashMap<&'static [u8], usize, BuildHasherDefault<NameHasher>>,
    /// The index of the last command found. Clients tend to repeat the same command.
    latest: Cell<usize>,
    /// The last reply to COMMAND, and what it depends on. Some clients ask on each connection.
    pub(crate) described: RefCell<Option<(Protocol, Compatibility, Vec<u8>)>>,
}

/// A fast hash for command names. Clients cannot add names, so they cannot force collisions.
#[derive(Clone, Copy, Debug, Default)]
struct NameHasher(u64);

impl NameHasher {
    fn add(&mut self, word: u64) {
        const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
        self.0 = (self.0.rotate_left(29) ^ word).wrapping_mul(SPREAD);
    }
}

impl Hasher for NameHasher {
    fn finish(&self) -> u64 {
        self.0 ^ self.0 >> 32
    }

    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.add(u64::from_le_bytes(*word));
        }
        let last = rest
            .iter()
            .fold(0, |last, &byte| last << 8 | u64::from(byte));
        self.add(last);
    }

    fn write_usize(&mut self, len: usize) {
        self.add(len as u64);
    }
}

impl Registry {
    /// Registers the engine's commands and these families of server commands. Returns the
    /// server's handlers too, in the order of their [`HandlerIndex`].
    pub(crate) fn with_server_commands<H: Copy>(
        families: &[&'static [Command<H>]],
    ) -> (Self, Vec<H>) {
        let mut handlers = Vec::new();
        let mut add_handler = |handler| {
            handlers.push(handler);
            Run::Server(HandlerIndex(handlers.len() - 1))
        };
        let engine = holdfast_engine::commands::FAMILIES
            .iter()
            .flat_map(|family| family.iter());
        let server = families.iter().flat_map(|family| family.iter());
        let mut ids = 0..;
        let mut all: Vec<_> = engine
            .map(|command| Registered::of(command, None, &mut Run::Engine, &mut ids))
            .collect();
        all.extend(server.map(|command| Registered::of(command, None, &mut add_handler, &mut ids)));
        let by_name = all
            .iter()
            .enumerate()
            .map(|(at, command)| (command.spec.name.as_bytes(), at))
            .collect();
        let by_id = (all.iter().enumerate())
            .flat_map(|(at, command)| repeat_n(at, 1 + command.subcommands.len()))
            .collect();
        let registry = Self {
            all,
            by_name,
            by_id,
            latest: Cell::new(0),
            described: RefCell::default(),
        };
        (registry, handlers)
    }

    /// Makes the flags and arities of this mode apply.
    pub(crate) fn set_compatibility(&self, compatibility: Compatibility) {
        let subcommands = self.iter().flat_map(|command| &command.subcommands);
        for command in self.iter().chain(subcommands) {
            let enforced = command.enforced(compatibility);
            command.flags.set(enforced.flags);
            command.arity.set(enforced.arity);
        }
    }

    /// Every command, in the order of the families.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Registered> {
        self.all.iter()
    }

    /// The exclusive upper bound of [`Registered::id`].
    pub(crate) const fn ids_count(&self) -> usize {
        self.by_id.len()
    }

    /// The command or subcommand with this [`Registered::id`].
    pub(crate) fn with_id(&self, id: usize) -> &Registered {
        let command = &self.all[self.by_id[id]];
        let subcommand = (id - command.id).checked_sub(1);
        subcommand.map_or(command, |at| &command.subcommands[at])
    }

    /// Looks up a command or subcommand (`get`, `config|get`), ignoring case.
    pub(crate) fn named(&self, name: &[u8]) -> Option<&Registered> {
        let Some(at) = name.iter().position(|byte| *byte == b'|') else {
            return self.command(name);
        };
        let (container, subcommand) = name.split_at(at);
        let subcommand = subcommand.get(1..)?;
        self.command(container)?
            .subcommands
            .iter()
            .find(|known| known.spec.name.as_bytes().eq_ignore_ascii_case(subcommand))
    }

    /// Looks up a top-level command, ignoring case.
    pub(crate) fn command(&self, name: &[u8]) -> Option<&Registered> {
        let latest = self.all.get(self.latest.get());
        let has_name =
            |latest: &&Registered| latest.spec.name.as_bytes().eq_ignore_ascii_case(name);
        if let Some(latest) = latest.filter(has_name) {
            return Some(latest);
        }
        let mut lower = [0; NAME_BYTES_MAX];
        let lower = lower.get_mut(..name.len())?;
        lower.copy_from_slice(name);
        lower.make_ascii_lowercase();
        let at = *self.by_name.get(&*lower)?;
        self.latest.set(at);
        self.all.get(at)
    }

    /// Looks up the command or subcommand of a command line.
    pub(crate) fn find(&self, arguments: &[&[u8]]) -> Found<'_> {
        let Some(command) = arguments.first().and_then(|name| self.command(name)) else {
            return Found::UnknownCommand;
        };
        if !command.is_container() {
            return Found::Command(command);
        }
        // Without a subcommand, the container's arity check produces the error.
        let Some(wanted) = arguments.get(1) else {
            return Found::Command(command);
        };
        command
            .subcommands
            .iter()
            .find(|subcommand| wanted.eq_ignore_ascii_case(subcommand.spec.name.as_bytes()))
            .map_or(Found::UnknownSubcommand(command), Found::Command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::blocked_timeout;

    #[test]
    fn the_declarations_of_each_command_agree() {
        let registry = Registry::new();
        let subcommands = registry.iter().flat_map(|command| &command.subcommands);
        for command in registry.iter().chain(subcommands) {
            let name = command.full_name;
            assert_eq!(registry.with_id(command.id).full_name, name);
            let logs = command.has(Flags::WRITE) || command.has(Flags::LOGGED);
            for flag in [Flags::READONLY, Flags::CHANGES_NOTHING, Flags::REPEATABLE] {
                assert!(!(logs && command.has(flag)), "{name}");
            }
            let runs_others = command.has(Flags::WRAPS_COMMAND) || command.has(Flags::RUNS_SCRIPT);
            let may_act = logs || runs_others || command.has(Flags::ACTS_OUTSIDE_LOG);
            assert!(!(may_act && command.changes_only_session()), "{name}");
            let uses_channels = command.has(Flags::CHANGES_SUBSCRIPTIONS)
                || command.has(Flags::PUBSUB.with(Flags::MAY_REPLICATE));
            assert_eq!(command.rules.channels.is_some(), uses_channels, "{name}");
            if command.has(Flags::RUNS_SCRIPT) {
                assert_eq!(command.databases(), Databases::Selected, "{name}");
            }
            // A failover shortens the timeout, so it must be found.
            let waits_for_keys = command.has(Flags::BLOCKING) && !command.spec.keys.is_empty();
            let line = [name, "BLOCK", "1", "STREAMS"];
            assert_eq!(
                blocked_timeout::is_present(&line),
                waits_for_keys && !command.has(Flags::WRAPS_COMMAND),
                "{name}"
            );
        }
    }
}

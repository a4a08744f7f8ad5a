//! A selector: one set of command, key, channel and database rules. A command may run if one
//! selector of its user allows the command and all of its keys, channels and databases.

use std::collections::BTreeSet;

use holdfast_engine::command::{Categories, Flags};
use holdfast_engine::pattern;

use super::categories;
use super::databases::Databases;
use super::rule::{RuleError, is_one_word};
use crate::client::registry::{Registered, Registry};

/// The commands, keys and channels that one set of rules allows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Selector {
    /// All commands, including those that later versions add.
    pub(super) all_commands: bool,
    /// All keys, for reading and writing.
    pub(super) all_keys: bool,
    /// All channels.
    pub(super) all_channels: bool,
    pub(super) databases: Databases,
    /// The command rules start with `+@all` instead of `-@all`.
    begins_with_all: bool,
    /// The command rules after that, without those that later rules override.
    command_rules: Vec<CommandRule>,
    /// A bitset by command id: the command is allowed with any arguments.
    allowed: Vec<u64>,
    /// Command ids that are allowed only with a given first argument (`+select|0`).
    first_arguments: Vec<(usize, Box<[u8]>)>,
    keys: Vec<KeyPattern>,
    channels: Vec<Box<[u8]>>,
}

/// `+name` or `-name` for a command, subcommand or category.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CommandRule {
    sign: char,
    name: String,
}

/// A key pattern with the access that it grants.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyPattern {
    pattern: Box<[u8]>,
    access: Access,
}

/// Read and write access to a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Access {
    reads: bool,
    writes: bool,
}

impl Access {
    const BOTH: Self = Self {
        reads: true,
        writes: true,
    };

    /// The permission that an access to a key needs.
    pub(super) const fn of(access: holdfast_engine::command::KeyAccess) -> Self {
        Self {
            reads: access.access,
            writes: access.change.is_some(),
        }
    }

    const fn covers(self, wanted: Self) -> bool {
        (self.reads || !wanted.reads) && (self.writes || !wanted.writes)
    }
}

impl Selector {
    /// Applies one rule.
    ///
    /// # Errors
    /// The rule is malformed, or names an unknown command or category. The selector is unchanged.
    pub(super) fn apply(&mut self, registry: &Registry, rule: &[u8]) -> Result<(), RuleError> {
        let lower = rule.to_ascii_lowercase();
        match lower.as_slice() {
            b"allkeys" | b"~*" => {
                self.all_keys = true;
                self.keys.clear();
            }
            b"resetkeys" => {
                self.all_keys = false;
                self.keys.clear();
            }
            b"allchannels" | b"&*" => {
                self.all_channels = true;
                self.channels.clear();
            }
            b"resetchannels" => {
                self.all_channels = false;
                self.channels.clear();
            }
            b"allcommands" | b"+@all" => self.reset_commands(registry, true),
            b"nocommands" | b"-@all" => self.reset_commands(registry, false),
            b"alldbs" => self.databases = Databases::All,
            b"resetdbs" => self.databases = Databases::Only(BTreeSet::new()),
            [b'd', b'b', b'=', list @ ..] => self.databases = Databases::parse(list)?,
            [b'~', ..] => self.add_keys(&rule[1..], Access::BOTH)?,
            [b'%', ..] => self.add_keys_with_access(&rule[1..])?,
            [b'&', ..] => self.add_channels(&rule[1..])?,
            [sign @ (b'+' | b'-'), b'@', name @ ..] => {
                self.set_category(registry, char::from(*sign), name)?;
            }
            [sign @ (b'+' | b'-'), ..] => {
                self.set_command(registry, char::from(*sign), &rule[1..])?;
            }
            _ => return Err(RuleError::Syntax),
        }
        Ok(())
    }

    // ---- commands ------------------------------------------------------------------------------

    fn reset_commands(&mut self, registry: &Registry, all: bool) {
        self.all_commands = all;
        self.begins_with_all = all;
        self.command_rules.clear();
        self.first_arguments.clear();
        let word = if all { u64::MAX } else { 0 };
        self.allowed = vec![word; registry.ids_count().div_ceil(64)];
    }

    fn set_category(
        &mut self,
        registry: &Registry,
        sign: char,
        name: &[u8],
    ) -> Result<(), RuleError> {
        if let Some(commands) = categories::by_prefix(registry, name) {
            for command in commands {
                self.set_with_subcommands(command, sign);
            }
        } else if !categories::is_empty(name) {
            let category = categories::named(name).ok_or(RuleError::Unknown)?;
            for command in registry.iter() {
                self.set_if_in_category(command, category, sign);
            }
        }
        self.remember_rule(sign, format!("@{}", String::from_utf8_lossy(name)));
        Ok(())
    }

    fn set_if_in_category(&mut self, command: &Registered, category: Categories, sign: char) {
        if command.categories().has(category) {
            self.set_with_subcommands(command, sign);
        }
        for subcommand in &command.subcommands {
            self.set_if_in_category(subcommand, category, sign);
        }
    }

    fn set_command(
        &mut self,
        registry: &Registry,
        sign: char,
        name: &[u8],
    ) -> Result<(), RuleError> {
        if let Some(command) = registry.named(name) {
            self.set_with_subcommands(command, sign);
            self.remember_rule(sign, command.full_name.to_owned());
            return Ok(());
        }
        // A rule like `+select|0` allows one first argument of a command without subcommands.
        let at = name.iter().rposition(|&byte| byte == b'|');
        let (command, word) = name.split_at(at.ok_or(RuleError::Unknown)?);
        let word = word.get(1..).unwrap_or_default();
        let command = registry.named(command).ok_or(RuleError::Unknown)?;
        if sign == '-' || command.is_container() {
            return Err(RuleError::Unknown);
        }
        if command.name_words > 1 {
            return Err(RuleError::FirstArgumentOfSubcommand);
        }
        if word.is_empty() || !is_one_word(word) {
            return Err(RuleError::Syntax);
        }
        let shown = std::str::from_utf8(word).map_err(|_| RuleError::Syntax)?;
        let entry = (command.id, Box::from(word));
        if !self.first_arguments.contains(&entry) {
            self.first_arguments.push(entry);
        }
        self.remember_rule(sign, format!("{}|{shown}", command.full_name));
        Ok(())
    }

    /// Allows or denies a command and its subcommands, with any arguments.
    fn set_with_subcommands(&mut self, command: &Registered, sign: char) {
        let place = command.id / 64;
        if self.allowed.len() <= place {
            self.allowed.resize(place + 1, 0);
        }
        let bit = 1 << (command.id % 64);
        if sign == '+' {
            self.allowed[place] |= bit;
        } else {
            self.allowed[place] &= !bit;
            self.all_commands = false;
        }
        self.first_arguments.retain(|(id, _)| *id != command.id);
        for subcommand in &command.subcommands {
            self.set_with_subcommands(subcommand, sign);
        }
    }

    fn remember_rule(&mut self, sign: char, name: String) {
        let is_part = |rule: &CommandRule| {
            let rest = rule.name.strip_prefix(&name);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
        };
        self.command_rules.retain(|rule| !is_part(rule));
        self.command_rules.push(CommandRule { sign, name });
    }

    /// Forgets the leading rules that only repeat `+@all` or `-@all`.
    pub(super) fn drop_redundant_rules(&mut self) {
        let is_redundant = |rule: &&CommandRule| self.begins_with_all == (rule.sign == '+');
        let count = self.command_rules.iter().take_while(is_redundant).count();
        self.command_rules.drain(..count);
    }

    /// Replaces the categories of [`categories::BY_PREFIX`] with their commands.
    pub(super) fn expand_prefix_categories(&mut self, registry: &Registry) {
        for CommandRule { sign, name } in std::mem::take(&mut self.command_rules) {
            let category = name.strip_prefix('@').unwrap_or_default();
            let Some(commands) = categories::by_prefix(registry, category.as_bytes()) else {
                self.remember_rule(sign, name);
                continue;
            };
            for command in commands {
                self.remember_rule(sign, command.full_name.to_owned());
            }
        }
    }

    /// Whether the command rules allow the command. Keys and channels are checked separately.
    pub(super) fn allows_command(&self, command: &Registered, arguments: &[&[u8]]) -> bool {
        if self.all_commands || command.has(Flags::NO_AUTH) {
            return true;
        }
        let word = self.allowed.get(command.id / 64).copied().unwrap_or(0);
        if word >> (command.id % 64) & 1 == 1 {
            return true;
        }
        let Some(first) = arguments.get(1) else {
            return false;
        };
        self.first_arguments
            .iter()
            .any(|(id, word)| *id == command.id && first.eq_ignore_ascii_case(word))
    }

    // ---- keys and channels ---------------------------------------------------------------------

    fn add_keys_with_access(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        if self.all_keys {
            return Err(RuleError::KeysAfterAll);
        }
        let at = rule.iter().position(|&byte| byte == b'~');
        // As in Redis, a rule without `~` has the empty pattern.
        let (letters, pattern) = rule.split_at(at.unwrap_or(rule.len()));
        let mut access = Access::default();
        for letter in letters {
            match letter.to_ascii_uppercase() {
                b'R' if !access.reads => access.reads = true,
                b'W' if !access.writes => access.writes = true,
                _ => return Err(RuleError::Syntax),
            }
        }
        if letters.is_empty() {
            return Err(RuleError::Syntax);
        }
        self.add_keys(pattern.get(1..).unwrap_or_default(), access)
    }

    fn add_keys(&mut self, pattern: &[u8], access: Access) -> Result<(), RuleError> {
        if self.all_keys {
            return Err(RuleError::KeysAfterAll);
        }
        if !is_one_word(pattern) {
            return Err(RuleError::Syntax);
        }
        match self
            .keys
            .iter_mut()
            .find(|known| *known.pattern == *pattern)
        {
            Some(known) => {
                known.access.reads |= access.reads;
                known.access.writes |= access.writes;
            }
            None => self.keys.push(KeyPattern {
                pattern: pattern.into(),
                access,
            }),
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        if self.all_channels {
            return Err(RuleError::ChannelsAfterAll);
        }
        if !is_one_word(pattern) {
            return Err(RuleError::Syntax);
        }
        if !self.channels.iter().any(|known| **known == *pattern) {
            self.channels.push(pattern.into());
        }
        Ok(())
    }

    /// Whether the selector grants the wanted access to the key.
    pub(super) fn allows_key(&self, key: &[u8], wanted: Access) -> bool {
        let covers = |known: &KeyPattern| {
            known.access.covers(wanted) && pattern::matches(&known.pattern, key)
        };
        self.all_keys || self.keys.iter().any(covers)
    }

    /// Whether one pattern allows every key that starts with `prefix`.
    pub(super) fn allows_prefix(&self, prefix: &[u8], wanted: Access) -> bool {
        let covers = |known: &KeyPattern| match &*known.pattern {
            b"*" => true,
            // The star must be a wildcard: not escaped, and not in a class that is left open.
            [start @ .., b'*'] if !start.ends_with(b"\\") && !start.contains(&b'[') => {
                pattern::matches(&known.pattern, prefix)
            }
            _ => false,
        };
        self.all_keys
            || self
                .keys
                .iter()
                .any(|it| it.access.covers(wanted) && covers(it))
    }

    /// Whether every key may be read.
    pub(super) fn reads_all_keys(&self) -> bool {
        self.all_keys
            || self
                .keys
                .iter()
                .any(|known| *known.pattern == *b"*" && known.access.reads)
    }

    /// Whether the channel may be used.
    pub(super) fn allows_channel(&self, channel: &[u8]) -> bool {
        let mut known = self.channels.iter();
        self.all_channels || known.any(|known| pattern::matches(known, channel))
    }

    /// Whether PSUBSCRIBE may use the pattern. It must equal an allowed pattern literally.
    pub(super) fn allows_channel_pattern(&self, wanted: &[u8]) -> bool {
        self.all_channels || self.channels.iter().any(|known| **known == *wanted)
    }

    // ---- formatting ----------------------------------------------------------------------------

    /// The command rules as text.
    pub(super) fn commands_text(&self) -> String {
        let all = if self.begins_with_all {
            "+@all"
        } else {
            "-@all"
        };
        let mut text = all.to_owned();
        for rule in &self.command_rules {
            text.push(' ');
            text.push(rule.sign);
            text.push_str(&rule.name);
        }
        text
    }

    /// The key rules as text.
    pub(super) fn keys_text(&self) -> Vec<u8> {
        // `%RW~*` is written as `~*`, after which no other pattern could be parsed again.
        if self.all_keys || self.keys.iter().any(|known| known.text() == b"~*") {
            return b"~*".to_vec();
        }
        let patterns: Vec<_> = self.keys.iter().map(KeyPattern::text).collect();
        patterns.join(&b' ')
    }

    /// The channel rules as text.
    pub(super) fn channels_text(&self) -> Vec<u8> {
        if self.all_channels {
            return b"&*".to_vec();
        }
        let patterns = self.channels.iter();
        let patterns: Vec<_> = patterns.map(|known| [b"&", &**known].concat()).collect();
        patterns.join(&b' ')
    }

    /// The rule string that recreates this selector when applied to an empty one.
    pub(super) fn text(&self) -> Vec<u8> {
        let channels = match self.channels_text() {
            all if self.all_channels => all,
            none if none.is_empty() => b"resetchannels".to_vec(),
            some => [b"resetchannels ", some.as_slice()].concat(),
        };
        let parts = [
            self.keys_text(),
            channels,
            self.databases.rule().into_bytes(),
            self.commands_text().into_bytes(),
        ];
        let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        parts.join(&b' ')
    }
}

impl KeyPattern {
    fn text(&self) -> Vec<u8> {
        let sign: &[u8] = match (self.access.reads, self.access.writes) {
            (true, false) => b"%R~",
            (false, true) => b"%W~",
            _ => b"~",
        };
        [sign, &self.pattern].concat()
    }
}

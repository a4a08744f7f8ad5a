//! Users that configuration files define: `user` lines, or the file that `aclfile` names. The log holds
//! what users are; a definition is taken over once, when a node that has it first leads. So what is
//! changed or deleted afterwards stays so, and what is edited in a file counts at the next start.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use holdfast_config::file::Line;
use holdfast_config::{ChannelDefault, Config};
use holdfast_engine::CommandError;
use holdfast_engine::users::UserStore;
use thiserror::Error;

use super::rights::{Rights, merge_selectors};
use super::rule::{RuleError, digest_of, is_one_word};
use super::{DEFAULT_USER, record_removal, record_seeded, record_user};
use crate::core::Core;
use crate::registry::Registry;

/// What configuration files say of users.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seeds {
    /// The whole of `aclfile`: it takes the place of all users.
    file: Option<(String, Vec<Definition>)>,
    /// `user` lines, each with its digest: they stand beside the other users.
    lines: Vec<(String, Definition)>,
}

/// A user as a file defines it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) name: Box<[u8]>,
    pub(crate) rules: Arc<[u8]>,
}

/// Why definitions are not taken.
#[derive(Debug, Error)]
pub enum SeedError {
    /// A `user` line is wrong.
    #[error("{place}: user '{user}': {reason}")]
    Line {
        /// File and line.
        place: String,
        /// Whom it defines.
        user: String,
        /// What is wrong.
        reason: String,
    },
    /// `aclfile` is wrong.
    #[error("{0}")]
    File(String),
    /// Both are there.
    #[error(
        "users are defined by `user` lines and by `aclfile`: use one of them, or it is not plain who may do what"
    )]
    Both,
}

impl Seeds {
    /// Reads what the configuration says of users.
    ///
    /// # Errors
    /// Some of it is wrong: a node does not start with half of its users.
    pub(crate) fn read(config: &Config, registry: &Registry) -> Result<Self, SeedError> {
        if config.acl.file.is_some() && !config.acl.user_lines.is_empty() {
            return Err(SeedError::Both);
        }
        let file = match &config.acl.file {
            None => None,
            Some(path) => {
                let (text, definitions) = read_file(path, registry, config.acl.channel_default)
                    .map_err(SeedError::File)?;
                Some((digest_of(&text), definitions))
            }
        };
        let mut lines: Vec<(String, Definition)> = Vec::new();
        for line in &config.acl.user_lines {
            let definition = of_line(line, registry, config.acl.channel_default)?;
            if lines.iter().any(|(_, known)| known.name == definition.name) {
                return Err(wrong(line, &definition.name, &RuleError::TwiceInFile));
            }
            lines.push((digest_of(&line.words.join(&b' ')), definition));
        }
        Ok(Self { file, lines })
    }

    /// Puts what the log has not heard of yet over what it says.
    pub(super) fn apply(&self, store: &UserStore, texts: &mut BTreeMap<Box<[u8]>, Arc<[u8]>>) {
        let is_new = |digest: &str| !store.has_seeded(digest.as_bytes());
        if let Some((digest, definitions)) = &self.file
            && is_new(digest)
        {
            texts.clear();
            for definition in definitions {
                texts.insert(definition.name.clone(), Arc::clone(&definition.rules));
            }
        }
        for (digest, definition) in &self.lines {
            if is_new(digest) {
                texts.insert(definition.name.clone(), Arc::clone(&definition.rules));
            }
        }
    }
}

impl Core {
    /// Takes over, through the log, what configuration files say of users and the log has not heard of.
    ///
    /// # Errors
    /// An effect's own.
    pub(crate) fn take_seeds(&mut self) -> Result<(), CommandError> {
        let seeds = std::mem::take(&mut self.users.seeds);
        let taken = self.take_these(&seeds);
        self.users.seeds = seeds;
        taken
    }

    fn take_these(&mut self, seeds: &Seeds) -> Result<(), CommandError> {
        if let Some((digest, definitions)) = &seeds.file
            && !self.keyspace.users.has_seeded(digest.as_bytes())
        {
            replace_all(self, definitions, digest)?;
        }
        for (digest, definition) in &seeds.lines {
            if !self.keyspace.users.has_seeded(digest.as_bytes()) {
                record_user(self, &definition.name, &definition.rules)?;
                record_seeded(self, digest)?;
            }
        }
        Ok(())
    }
}

/// Puts these users in the place of all, through the log.
///
/// # Errors
/// An effect's own.
pub(crate) fn replace_all(
    core: &mut Core,
    definitions: &[Definition],
    digest: &str,
) -> Result<(), CommandError> {
    let is_defined = |name: &[u8]| definitions.iter().any(|known| *known.name == *name);
    let gone: Vec<Box<[u8]>> = core
        .keyspace
        .users
        .iter()
        .filter(|(name, _)| !is_defined(name))
        .map(|(name, _)| name.into())
        .collect();
    for name in gone {
        record_removal(core, &name)?;
    }
    for definition in definitions {
        record_user(core, &definition.name, &definition.rules)?;
    }
    if !is_defined(DEFAULT_USER) {
        // As in Redis: a file that does not speak of it lets it do everything, without a password.
        record_user(core, DEFAULT_USER, b"on nopass ~* &* +@all")?;
    }
    record_seeded(core, digest)
}

/// The digest by which the contents of a file are known to the log.
pub(crate) fn digest_of_file(text: &[u8]) -> String {
    digest_of(text)
}

/// Reads a file of users: its text, and whom it defines.
///
/// # Errors
/// All that is wrong with it, in Redis's words.
pub(crate) fn read_file(
    path: &Path,
    registry: &Registry,
    channels: ChannelDefault,
) -> Result<(Vec<u8>, Vec<Definition>), String> {
    let shown = path.display();
    let text = std::fs::read(path)
        .map_err(|error| format!("Error loading ACLs, opening file '{shown}': {error}"))?;
    let mut definitions: Vec<Definition> = Vec::new();
    let mut problems = String::new();
    for (number, line) in (1..).zip(text.split(|&byte| byte == b'\n')) {
        let line = line.trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        match of_file_line(line, registry, channels) {
            Ok(definition)
                if definitions
                    .iter()
                    .any(|known| known.name == definition.name) =>
            {
                let name = String::from_utf8_lossy(&definition.name);
                problems += &format!("WARNING: Duplicate user '{name}' found on line {number}. ");
            }
            Ok(definition) => definitions.push(definition),
            Err(problem) => problems += &format!("{shown}:{number}{problem}. "),
        }
    }
    if problems.is_empty() {
        return Ok((text, definitions));
    }
    Err(format!(
        "{problems}WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
    ))
}

fn of_file_line(
    line: &[u8],
    registry: &Registry,
    channels: ChannelDefault,
) -> Result<Definition, String> {
    let words: Vec<&[u8]> = line
        .split(|&byte| byte == b' ')
        .filter(|word| !word.is_empty())
        .collect();
    let (Some(b"user"), Some(name)) = (words.first().copied(), words.get(1)) else {
        return Err(" should start with user keyword followed by the username".to_owned());
    };
    let rules = words.get(2..).unwrap_or_default();
    define(name, rules, registry, channels).map_err(|refused| match refused {
        Refused::Name => format!(": username '{}' contains invalid characters", shown(name)),
        Refused::Unmatched(word) => {
            format!(": Unmatched parenthesis in selector definition '{word}'")
        }
        Refused::Rule(word, reason) => format!(": Error in applying operation '{word}': {reason}"),
    })
}

fn of_line(
    line: &Line,
    registry: &Registry,
    channels: ChannelDefault,
) -> Result<Definition, SeedError> {
    let words: Vec<&[u8]> = line.words.iter().map(Vec::as_slice).collect();
    let name = words.get(1).copied().unwrap_or_default();
    let rules = words.get(2..).unwrap_or_default();
    define(name, rules, registry, channels).map_err(|refused| match refused {
        Refused::Name => wrong(line, name, &"the name is missing, or has blanks"),
        Refused::Unmatched(word) => {
            wrong(line, name, &format!("unmatched parenthesis in '{word}'"))
        }
        Refused::Rule(word, reason) => wrong(line, name, &format!("'{word}': {reason}")),
    })
}

fn wrong(line: &Line, name: &[u8], reason: &dyn std::fmt::Display) -> SeedError {
    SeedError::Line {
        place: line.place.clone(),
        user: shown(name),
        reason: reason.to_string(),
    }
}

fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Why a definition is refused.
enum Refused {
    Name,
    Unmatched(String),
    Rule(String, RuleError),
}

fn define(
    name: &[u8],
    rules: &[&[u8]],
    registry: &Registry,
    channels: ChannelDefault,
) -> Result<Definition, Refused> {
    if name.is_empty() || !is_one_word(name) {
        return Err(Refused::Name);
    }
    let merged = merge_selectors(rules)
        .map_err(|at| Refused::Unmatched(shown(rules.get(at).copied().unwrap_or_default())))?;
    let mut rights = Rights::none(registry, channels);
    for rule in merged {
        rights
            .apply(registry, channels, &rule)
            .map_err(|reason| Refused::Rule(shown(&rule), reason))?;
    }
    Ok(Definition {
        name: name.into(),
        rules: rights.text().into(),
    })
}

/// Writes users into a file, in the form in which [`read_file`] takes them. Returns the text.
///
/// # Errors
/// The file cannot be replaced; it is as it was.
pub(crate) fn write_file(core: &Core, path: &Path) -> std::io::Result<Vec<u8>> {
    let mut text = Vec::new();
    for user in core.users.iter() {
        text.extend_from_slice(b"user ");
        text.extend_from_slice(&user.name);
        text.push(b' ');
        text.extend_from_slice(&user.rights().text());
        text.push(b'\n');
    }
    holdfast_config::rewrite::replace_file(path, &text)?;
    Ok(text)
}

//! Users defined in the configuration, by `user` lines or by `aclfile`.
//!
//! The Raft log is the source of truth for users. A definition is written to it once, when a node
//! that has the definition first becomes leader, and is then recognized by its digest. Later ACL
//! SETUSER and DELUSER commands therefore survive a restart, and an edited definition takes effect
//! at the next start.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use holdfast_config::file::{self, Line};
use holdfast_config::{ChannelDefault, Config};
use holdfast_engine::users::UserStore;
use thiserror::Error;
use tracing::warn;

use super::DEFAULT_USER;
use super::permissions::{Permissions, merge_selectors};
use super::rule::{RuleError, digest_of, is_one_word};
use super::users::Users;
use crate::client::registry::Registry;

/// The users defined in this node's configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfiguredUsers {
    /// The digest and users of `aclfile`. They replace all other users.
    pub(crate) file: Option<(String, Vec<UserDefinition>)>,
    /// The `user` lines with their digests. They leave other users alone.
    pub(crate) lines: Vec<(String, UserDefinition)>,
}

/// A user name with its normalized rule string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UserDefinition {
    pub(crate) name: Box<[u8]>,
    pub(crate) rules: Arc<[u8]>,
}

/// Why the configured users are invalid.
#[derive(Debug, Error)]
pub enum UserConfigError {
    /// A `user` line is invalid.
    #[error("{place}: user '{user}': {reason}")]
    Line {
        /// File and line.
        place: String,
        /// The user that the line defines.
        user: String,
        /// What is wrong.
        reason: String,
    },
    /// `aclfile` is unreadable or invalid, or several `user` lines are invalid.
    #[error("{0}")]
    File(String),
    /// The configuration has both `user` lines and `aclfile`.
    #[error("users are defined both by `user` lines and by `aclfile`: use only one of the two")]
    Both,
}

impl ConfiguredUsers {
    /// Reads and validates the configured users.
    ///
    /// # Errors
    /// A definition is invalid. A node does not start with only some of its users.
    pub(crate) fn read(config: &Config, registry: &Registry) -> Result<Self, UserConfigError> {
        if config.acl.file.is_some() && !config.acl.user_lines.is_empty() {
            return Err(UserConfigError::Both);
        }
        let file = match &config.acl.file {
            None => None,
            Some(path) => {
                let text = std::fs::read(path).map_err(|error| unreadable(path, &error));
                let text = text.map_err(UserConfigError::File)?;
                let definitions = parse_file(path, &text, registry, config.acl.channel_default)
                    .map_err(UserConfigError::File)?;
                Some((digest_of(&text), definitions))
            }
        };
        let mut lines: Vec<(String, UserDefinition)> = Vec::new();
        let mut errors = Vec::new();
        for line in &config.acl.user_lines {
            match parse_user_line(line, registry, config.acl.channel_default) {
                Ok(user) if lines.iter().any(|(_, known)| known.name == user.name) => {
                    errors.push(line_error(line, &user.name, &RuleError::DuplicateUser));
                }
                Ok(user) => lines.push((digest_of(&line.words.join(&b' ')), user)),
                Err(error) => errors.push(error),
            }
        }
        if errors.len() > 1 {
            let texts: Vec<String> = errors.iter().map(ToString::to_string).collect();
            return Err(UserConfigError::File(texts.join("; ")));
        }
        errors.pop().map_or(Ok(Self { file, lines }), Err)
    }

    /// Warns if the definitions leave the default user without a password, which the configuration
    /// probably does not intend. As in Redis, they win over `requirepass`.
    pub(crate) fn warn_if_open(&self, config: &Config, registry: &Registry) {
        let in_file = self.file.iter().flat_map(|(_, users)| users);
        let mut all = in_file.chain(self.lines.iter().map(|(_, user)| user));
        let has_password = !config.passwords.is_empty();
        match all.find(|user| *user.name == *DEFAULT_USER) {
            None if self.file.is_some() => warn!(
                "`aclfile` does not define the default user, so that user needs no password, whatever `requirepass` says"
            ),
            Some(user)
                if has_password
                    && Permissions::parse(registry, &user.rules)
                        .is_ok_and(|it| it.is_enabled && it.is_nopass) =>
            {
                warn!("the default user is defined with `nopass`, so `requirepass` has no effect");
            }
            _ => {}
        }
    }

    /// The digest of the line or file that defines a user.
    pub(crate) fn digest_for(&self, name: &[u8]) -> Option<&str> {
        let is_it = |user: &UserDefinition| *user.name == *name;
        let file = self.file.iter().find(|(_, users)| users.iter().any(is_it));
        let line = self.lines.iter().find(|(_, user)| is_it(user));
        file.map(|it| &*it.0).or(line.map(|it| &*it.0))
    }

    /// Whether the Raft log lacks any of the definitions.
    pub(super) fn has_unlogged(&self, store: &UserStore) -> bool {
        let of_file = self.file.iter().map(|(digest, _)| digest);
        let mut digests = of_file.chain(self.lines.iter().map(|(digest, _)| digest));
        digests.any(|digest| !store.has_seeded(digest.as_bytes()))
    }

    /// Overrides the stored rules with the definitions that are not in the Raft log yet.
    pub(super) fn apply(
        &self,
        store: &UserStore,
        rules_by_user: &mut BTreeMap<Box<[u8]>, Arc<[u8]>>,
    ) {
        let is_new = |digest: &str| !store.has_seeded(digest.as_bytes());
        if let Some((digest, definitions)) = &self.file
            && is_new(digest)
        {
            rules_by_user.clear();
            for definition in definitions {
                rules_by_user.insert(definition.name.clone(), Arc::clone(&definition.rules));
            }
        }
        for (digest, definition) in &self.lines {
            if is_new(digest) {
                rules_by_user.insert(definition.name.clone(), Arc::clone(&definition.rules));
            }
        }
    }
}

/// The digest that identifies the contents of an ACL file in the Raft log.
pub(crate) fn digest_of_file(text: &[u8]) -> String {
    digest_of(text)
}

/// The problem of an ACL file that cannot be read.
pub(crate) fn unreadable(path: &Path, error: &std::io::Error) -> String {
    format!(
        "Error loading ACLs, opening file '{}': {error}",
        path.display()
    )
}

/// The users that the text of an ACL file defines.
///
/// # Errors
/// A list of all problems in the file, in Redis's wording.
pub(crate) fn parse_file(
    path: &Path,
    text: &[u8],
    registry: &Registry,
    channels: ChannelDefault,
) -> Result<Vec<UserDefinition>, String> {
    let shown = path.display();
    let lines = file::lines(text).map_err(|error| unreadable(path, &error))?;
    let mut definitions: Vec<UserDefinition> = Vec::new();
    let mut problems = String::new();
    for (number, line) in (1..).zip(lines) {
        let line = line.trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        match parse_acl_file_line(line, registry, channels) {
            Ok(definition)
                if definitions
                    .iter()
                    .any(|known| known.name == definition.name) =>
            {
                let name = String::from_utf8_lossy(&definition.name);
                problems += &format!("WARNING: Duplicate user '{name}' found on line {number}. ");
            }
            Ok(definition) => definitions.push(definition),
            Err(problem) => {
                problems += &format!("{shown}:{number}{problem}{}. ", invisible_hint(line));
            }
        }
    }
    if problems.is_empty() {
        return Ok(definitions);
    }
    Err(format!(
        "{problems}WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
    ))
}

/// Names a character of an invalid line that an editor does not show, such as a no-break space.
fn invisible_hint(line: &[u8]) -> String {
    let is_invisible = |it: &char| {
        !it.is_ascii_whitespace()
            && (it.is_control()
                || it.is_whitespace()
                || matches!(it, '\u{200b}'..='\u{200f}' | '\u{feff}'))
    };
    let found = shown(line).chars().find(is_invisible);
    found.map_or_else(String::new, |it| {
        format!(
            " (the line contains the invisible character U+{:04X})",
            u32::from(it)
        )
    })
}

fn parse_acl_file_line(
    line: &[u8],
    registry: &Registry,
    channels: ChannelDefault,
) -> Result<UserDefinition, String> {
    // Redis splits at spaces only, which makes the rest of `>password<TAB>-@all` part of the password.
    let words: Vec<&[u8]> = line
        .split(u8::is_ascii_whitespace)
        .filter(|word| !word.is_empty())
        .collect();
    let (Some(b"user"), Some(name)) = (words.first().copied(), words.get(1)) else {
        return Err(" should start with user keyword followed by the username".to_owned());
    };
    let rules = words.get(2..).unwrap_or_default();
    parse_definition(name, rules, registry, channels).map_err(|error| match error {
        DefinitionError::Name => {
            format!(": username '{}' contains invalid characters", shown(name))
        }
        DefinitionError::Unmatched(word) => {
            format!(": Unmatched parenthesis in selector definition '{word}'")
        }
        DefinitionError::Rule(word, reason) => {
            format!(": Error in applying operation '{word}': {reason}")
        }
    })
}

fn parse_user_line(
    line: &Line,
    registry: &Registry,
    channels: ChannelDefault,
) -> Result<UserDefinition, UserConfigError> {
    let words: Vec<&[u8]> = line.words.iter().map(Vec::as_slice).collect();
    let name = words.get(1).copied().unwrap_or_default();
    let rules = words.get(2..).unwrap_or_default();
    parse_definition(name, rules, registry, channels).map_err(|error| match error {
        DefinitionError::Name => line_error(
            line,
            name,
            &"the user name is missing or contains whitespace",
        ),
        DefinitionError::Unmatched(word) => {
            line_error(line, name, &format!("unmatched parenthesis in '{word}'"))
        }
        DefinitionError::Rule(word, reason) => {
            line_error(line, name, &format!("'{word}': {reason}"))
        }
    })
}

fn line_error(line: &Line, name: &[u8], reason: &dyn std::fmt::Display) -> UserConfigError {
    UserConfigError::Line {
        place: line.place.clone(),
        user: shown(name),
        reason: reason.to_string(),
    }
}

fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Why one user definition is invalid.
enum DefinitionError {
    Name,
    Unmatched(String),
    Rule(String, RuleError),
}

fn parse_definition(
    name: &[u8],
    rules: &[&[u8]],
    registry: &Registry,
    channels: ChannelDefault,
) -> Result<UserDefinition, DefinitionError> {
    if name.is_empty() || !is_one_word(name) {
        return Err(DefinitionError::Name);
    }
    let merged = merge_selectors(rules).map_err(|at| {
        DefinitionError::Unmatched(shown(rules.get(at).copied().unwrap_or_default()))
    })?;
    let mut permissions = Permissions::none(registry, channels);
    for rule in merged {
        permissions
            .apply(registry, channels, &rule)
            .map_err(|reason| DefinitionError::Rule(shown(&rule), reason))?;
    }
    Ok(UserDefinition {
        name: name.into(),
        rules: permissions.text().into(),
    })
}

/// All users as the text of an ACL file.
pub(crate) fn file_text(users: &Users) -> Vec<u8> {
    let mut text = Vec::new();
    for user in users.iter() {
        text.extend_from_slice(b"user ");
        text.extend_from_slice(&user.name);
        text.push(b' ');
        text.extend_from_slice(&user.permissions().text());
        text.push(b'\n');
    }
    text
}

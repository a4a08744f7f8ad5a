//! Users defined in the configuration, by `user` lines or by `aclfile`.
//!
//! The Raft log is the source of truth for users. `edits` decides which definitions go into it.

use std::path::Path;
use std::sync::Arc;

use holdfast_config::file::{self, Line};
use holdfast_config::{ChannelDefault, Config};
use thiserror::Error;
use tracing::warn;

use super::permissions::{Permissions, merge_selectors};
use super::rule::{RuleError, digest_of, has_password, is_one_word};
use super::users::Users;
use super::{DEFAULT_USER, notes};
use crate::client::redaction::REDACTED;
use crate::client::registry::Registry;

/// The users defined in this node's configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfiguredUsers {
    source: Source,
    /// Each with the digest of its line, or of the whole file.
    definitions: Vec<(String, UserDefinition)>,
}

/// Where a configuration defines its users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Source {
    #[default]
    Lines,
    AclFile,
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
        if let Some(path) = &config.acl.file {
            let text = std::fs::read(path).map_err(|error| unreadable(path, &error));
            let text = text.map_err(UserConfigError::File)?;
            let definitions = parse_file(path, &text, registry, config.acl.channel_default)
                .map_err(UserConfigError::File)?;
            return Ok(Self::of_file(&text, definitions));
        }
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
        errors.pop().map_or(Ok(Self::of_lines(lines)), Err)
    }

    /// The users of `user` lines, each with the digest of its line.
    pub(super) const fn of_lines(definitions: Vec<(String, UserDefinition)>) -> Self {
        Self {
            source: Source::Lines,
            definitions,
        }
    }

    /// The users of an ACL file with this text.
    pub(crate) fn of_file(text: &[u8], users: Vec<UserDefinition>) -> Self {
        let digest = digest_of(text);
        Self {
            source: Source::AclFile,
            definitions: users.into_iter().map(|it| (digest.clone(), it)).collect(),
        }
    }

    /// Warns if the definitions leave the default user without a password, which the configuration
    /// probably does not intend. As in Redis, they win over `requirepass`.
    pub(crate) fn warn_if_open(&self, config: &Config, registry: &Registry) {
        if !config.passwords.is_empty() && self.is_open(registry) {
            warn!("the default user is defined with `nopass`, so `requirepass` has no effect");
        }
    }

    /// Whether the definitions let clients in without a password.
    pub(super) fn is_open(&self, registry: &Registry) -> bool {
        self.named(DEFAULT_USER).is_some_and(|(_, user)| {
            Permissions::parse(registry, &user.rules).is_ok_and(|it| it.is_enabled && it.is_nopass)
        })
    }

    /// Whether the default user of a new node would need no password.
    pub(crate) fn is_passwordless(&self, config: &Config, registry: &Registry) -> bool {
        match self.named(DEFAULT_USER) {
            Some(_) => self.is_open(registry),
            None => config.passwords.is_empty(),
        }
    }

    pub(crate) fn defines(&self, name: &[u8]) -> bool {
        self.named(name).is_some()
    }

    pub(crate) fn defines_default(&self) -> bool {
        self.defines(DEFAULT_USER)
    }

    pub(super) const fn source(&self) -> Source {
        self.source
    }

    pub(crate) fn definitions(&self) -> impl Iterator<Item = &UserDefinition> {
        self.definitions.iter().map(|(_, user)| user)
    }

    fn named(&self, name: &[u8]) -> Option<&(String, UserDefinition)> {
        self.definitions.iter().find(|(_, it)| *it.name == *name)
    }

    /// The notes by which a backup may know a user's definition. Releases up to 0.4.0 log only the second.
    pub(crate) fn notes_for(&self, name: &[u8]) -> Option<[String; 2]> {
        let (source_digest, user) = self.named(name)?;
        Some([notes::definition(name, &user.rules), source_digest.clone()])
    }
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
            format!(
                ": username '{}' contains invalid characters",
                shown_name(name)
            )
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
        user: shown_name(name),
        reason: reason.to_string(),
    }
}

fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// If the name was forgotten, a password may stand in its place.
fn shown_name(name: &[u8]) -> String {
    shown(if has_password(name) { REDACTED } else { name })
}

/// An invalid rule may be a mistyped password. So it is named by its position, unless it reads like a
/// command, a category or a database.
fn shown_rule(rules: &[impl AsRef<[u8]>], at: usize) -> String {
    let is_name = |it: &[u8]| {
        it.iter()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'@' | b'|' | b'.'))
    };
    let follows_marker = at > 0 && matches!(rules[at - 1].as_ref(), b">" | b"<");
    match rules[at].as_ref() {
        rule @ [b'+' | b'-', name @ ..] if is_name(name) && !follows_marker => shown(rule),
        rule if rule.starts_with(b"db=") && is_one_word(rule) => shown(rule),
        _ => format!("(rule {})", at + 1),
    }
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
    let merged =
        merge_selectors(rules).map_err(|at| DefinitionError::Unmatched(shown_rule(rules, at)))?;
    let mut permissions = Permissions::none(registry, channels);
    for (at, rule) in merged.iter().enumerate() {
        permissions
            .apply(registry, channels, rule)
            .map_err(|reason| DefinitionError::Rule(shown_rule(&merged, at), reason))?;
    }
    Ok(UserDefinition {
        name: name.into(),
        rules: permissions.text().into(),
    })
}

/// All users as an ACL file: its text, and what that defines.
pub(crate) fn to_file(users: &Users) -> (Vec<u8>, ConfiguredUsers) {
    let (mut text, mut definitions) = (Vec::new(), Vec::new());
    for user in users.iter() {
        let (name, rules) = (user.name.clone(), user.permissions().text());
        text.extend([b"user ".as_slice(), &name, b" ", &rules, b"\n"].concat());
        let rules = rules.into();
        definitions.push(UserDefinition { name, rules });
    }
    let configured = ConfiguredUsers::of_file(&text, definitions);
    (text, configured)
}

//! A user's permissions: the enabled flag, passwords and selectors. They are parsed from ACL rules
//! and formatted as rules again for `ACL LIST`, the Raft log and snapshots.

use holdfast_config::ChannelDefault;
use holdfast_engine::command::LinkedKey;
use holdfast_engine::options::Compatibility;

use super::check::Denied;
use super::claims::Claim;
use super::databases::{DatabaseScope, Databases};
use super::rule::{PasswordHash, RuleError};
use super::selector::{Access, Selector};
use crate::client::registry::{Registered, Registry};

/// The parsed rules of one user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Permissions {
    pub(crate) is_enabled: bool,
    /// Any password is accepted.
    pub(super) is_nopass: bool,
    /// The `sanitize-payload` flag. It is only stored and shown: RESTORE always validates its
    /// payload.
    sanitize_flag: Option<&'static str>,
    pub(super) passwords: Vec<PasswordHash>,
    /// The selector for the rules outside parentheses.
    root: Selector,
    selectors: Vec<Selector>,
}

const SKIP_SANITIZE_PAYLOAD: &str = "skip-sanitize-payload";
const SANITIZE_PAYLOAD: &str = "sanitize-payload";

impl Permissions {
    /// A new user: disabled, without passwords, commands or keys.
    pub(crate) fn none(registry: &Registry, channels: ChannelDefault) -> Self {
        Self {
            is_enabled: false,
            is_nopass: false,
            sanitize_flag: None,
            passwords: Vec::new(),
            root: new_selector(registry, channels),
            selectors: Vec::new(),
        }
    }

    /// Parses the complete rule string of a user.
    ///
    /// # Errors
    /// A rule is invalid.
    pub(crate) fn parse(registry: &Registry, text: &[u8]) -> Result<Self, RuleError> {
        let mut permissions = Self::none(registry, ChannelDefault::None);
        for word in split_rules(text) {
            permissions.apply(registry, ChannelDefault::None, &word)?;
        }
        Ok(permissions)
    }

    /// Applies one rule.
    ///
    /// # Errors
    /// The rule is malformed, or names an unknown command, category or password.
    pub(crate) fn apply(
        &mut self,
        registry: &Registry,
        channels: ChannelDefault,
        rule: &[u8],
    ) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"on" => self.is_enabled = true,
            b"off" => self.is_enabled = false,
            b"nopass" => {
                self.is_nopass = true;
                self.passwords.clear();
            }
            b"resetpass" => {
                self.is_nopass = false;
                self.passwords.clear();
            }
            b"skip-sanitize-payload" => self.sanitize_flag = Some(SKIP_SANITIZE_PAYLOAD),
            b"sanitize-payload" => self.sanitize_flag = Some(SANITIZE_PAYLOAD),
            b"clearselectors" => self.selectors.clear(),
            b"reset" => {
                *self = Self::none(registry, channels);
                self.sanitize_flag = Some(SANITIZE_PAYLOAD);
            }
            [b'>', ..] => self.add_password(PasswordHash::of(&rule[1..])),
            [b'#', ..] => self.add_password(PasswordHash::from_hex(&rule[1..])?),
            [b'<', ..] => self.remove_password(PasswordHash::of(&rule[1..]))?,
            [b'!', ..] => self.remove_password(PasswordHash::from_hex(&rule[1..])?)?,
            [b'(', .., b')'] => {
                let inner = rule.get(1..rule.len() - 1).unwrap_or_default();
                let mut selector = new_selector(registry, channels);
                for word in inner
                    .split(|&byte| byte == b' ')
                    .filter(|word| !word.is_empty())
                {
                    selector.apply(registry, word)?;
                }
                // In the log and in an ACL file, that word would close the selector.
                if selector.text().windows(2).any(|pair| pair == b") ") {
                    return Err(RuleError::ParenthesisInSelector);
                }
                self.selectors.push(selector);
            }
            _ => self.root.apply(registry, rule)?,
        }
        Ok(())
    }

    fn add_password(&mut self, password: PasswordHash) {
        self.is_nopass = false;
        if !self.passwords.contains(&password) {
            self.passwords.push(password);
        }
    }

    fn remove_password(&mut self, password: PasswordHash) -> Result<(), RuleError> {
        let count = self.passwords.len();
        self.passwords.retain(|known| *known != password);
        if self.passwords.len() == count {
            return Err(RuleError::NoSuchPassword);
        }
        Ok(())
    }

    /// These rules with the passwords of `other`, if only those ask for one.
    pub(crate) fn closed_like(self, other: &Self) -> Option<Self> {
        (self.is_enabled && self.is_nopass && !other.passwords.is_empty()).then(|| Self {
            is_nopass: false,
            passwords: other.passwords.clone(),
            ..self
        })
    }

    /// Replaces all passwords with this one. `None` sets `nopass`.
    pub(crate) fn set_only_password(&mut self, password: Option<&[u8]>) {
        self.passwords.clear();
        self.is_nopass = password.is_none();
        self.passwords.extend(password.map(PasswordHash::of));
    }

    // ---- checks --------------------------------------------------------------------------------

    /// Whether the user may do everything.
    pub(super) fn is_unrestricted(&self) -> bool {
        let root = &self.root;
        root.all_commands && root.all_keys && root.all_channels && root.databases == Databases::All
    }

    fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Checks that at least one selector allows the command with these arguments, and grants its claims.
    ///
    /// # Errors
    /// The denial of the selector that came closest to allowing it.
    pub(super) fn check(
        &self,
        command: &Registered,
        arguments: &[&[u8]],
        scope: DatabaseScope,
        claims: &[Claim],
    ) -> Result<(), Denied> {
        let mut denied = Denied::Database(0);
        for selector in self.all_selectors() {
            let checked = super::check::check(selector, command, arguments, scope).and_then(|()| {
                let refused = claims.iter().find(|claim| !claim.is_granted_by(selector));
                refused.map_or(Ok(()), |claim| Err(Denied::Key(claim.at)))
            });
            match checked {
                Ok(()) => return Ok(()),
                Err(other) => denied = denied.max(other),
            }
        }
        Err(denied)
    }

    /// Whether the command is allowed by a selector that may read every key.
    pub(crate) fn reads_all_keys(
        &self,
        command: &Registered,
        arguments: &[&[u8]],
        scope: DatabaseScope,
    ) -> bool {
        self.all_selectors().any(|selector| {
            selector.reads_all_keys()
                && super::check::check(selector, command, arguments, scope).is_ok()
        })
    }

    /// Whether one selector allows both the command line and the keys that it reaches through
    /// links.
    pub(crate) fn allows_linked_keys(
        &self,
        command: &Registered,
        arguments: &[&[u8]],
        scope: DatabaseScope,
        linked: &[LinkedKey],
    ) -> bool {
        self.all_selectors().any(|selector| {
            let is_allowed =
                |key: &LinkedKey| selector.allows_key(&key.name, Access::of(key.access));
            linked.iter().all(is_allowed)
                && super::check::check(selector, command, arguments, scope).is_ok()
        })
    }

    /// Whether a session may stay subscribed to a channel.
    pub(crate) fn allows_channel(&self, channel: &[u8]) -> bool {
        self.all_selectors()
            .any(|selector| selector.allows_channel(channel))
    }

    /// Whether a session may stay subscribed to a channel pattern.
    pub(crate) fn allows_channel_pattern(&self, pattern: &[u8]) -> bool {
        self.all_selectors()
            .any(|selector| selector.allows_channel_pattern(pattern))
    }

    /// Whether the user is enabled and the password is valid.
    pub(crate) fn accepts(&self, password: &[u8]) -> bool {
        self.accepts_hash(PasswordHash::of(password))
    }

    /// Like [`Self::accepts`], for the hash of a password.
    pub(crate) fn accepts_hash(&self, hash: PasswordHash) -> bool {
        if !self.is_enabled {
            return false;
        }
        self.is_nopass
            || self
                .passwords
                .iter()
                .any(|known| known.constant_time_eq(hash))
    }

    /// Whether `nopass` is set, even if the user is disabled.
    pub(crate) const fn needs_no_password(&self) -> bool {
        self.is_nopass
    }

    // ---- formatting ----------------------------------------------------------------------------

    /// The permissions as ACL LIST and GETUSER show them. Redis 8.8 also names the default of the
    /// `sanitize-payload` flag, and Redis 7.0 leaves out rules that change nothing.
    pub(crate) fn shown(&self, compatibility: Compatibility) -> Self {
        let mut shown = self.clone();
        if compatibility.is_eight() {
            shown.sanitize_flag.get_or_insert(SANITIZE_PAYLOAD);
        } else {
            shown
                .all_selectors_mut()
                .for_each(Selector::drop_redundant_rules);
        }
        shown
    }

    pub(super) fn all_selectors_mut(&mut self) -> impl Iterator<Item = &mut Selector> {
        std::iter::once(&mut self.root).chain(&mut self.selectors)
    }

    /// The `flags` field of `ACL GETUSER`.
    pub(crate) fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_enabled { "on" } else { "off" }];
        flags.extend(self.is_nopass.then_some("nopass"));
        flags.extend(self.sanitize_flag);
        flags
    }

    /// The password hashes in hexadecimal.
    pub(crate) fn password_texts(&self) -> Vec<String> {
        self.passwords.iter().map(|known| known.to_hex()).collect()
    }

    /// The command, key, channel and database rules of each selector, the root selector first.
    pub(crate) fn selector_texts(&self) -> Vec<[Vec<u8>; 4]> {
        let texts = |selector: &Selector| {
            [
                selector.commands_text().into_bytes(),
                selector.keys_text(),
                selector.channels_text(),
                selector.databases.text().into_bytes(),
            ]
        };
        self.all_selectors().map(texts).collect()
    }

    /// The rule string that recreates these permissions when applied to a new user.
    pub(crate) fn text(&self) -> Vec<u8> {
        let mut words: Vec<Vec<u8>> = self.flags().into_iter().map(Into::into).collect();
        let passwords = self.password_texts();
        words.extend(passwords.iter().map(|text| format!("#{text}").into_bytes()));
        words.push(self.root.text());
        for selector in &self.selectors {
            words.push([b"(", selector.text().as_slice(), b")"].concat());
        }
        words.join(&b' ')
    }
}

fn new_selector(registry: &Registry, channels: ChannelDefault) -> Selector {
    let mut selector = Selector::default();
    selector.all_channels = channels == ChannelDefault::All;
    let none = selector.apply(registry, b"nocommands");
    debug_assert_eq!(none, Ok(()));
    selector
}

/// Splits a rule string at spaces, keeping each parenthesized selector as one rule.
pub(crate) fn split_rules(text: &[u8]) -> Vec<Vec<u8>> {
    let words: Vec<&[u8]> = text
        .split(|&byte| byte == b' ')
        .filter(|word| !word.is_empty())
        .collect();
    // An unmatched parenthesis yields an invalid rule, which the caller rejects.
    merge_selectors(&words)
        .unwrap_or_else(|at| vec![words.get(at).copied().unwrap_or(b"(").to_vec()])
}

/// Joins the words of each selector, from `(` to `)`, into one rule.
///
/// # Errors
/// The index of the word that opens a selector that is never closed.
pub(crate) fn merge_selectors(words: &[&[u8]]) -> Result<Vec<Vec<u8>>, usize> {
    let mut merged = Vec::with_capacity(words.len());
    let mut open: Option<(usize, Vec<u8>)> = None;
    for (at, word) in words.iter().enumerate() {
        match &mut open {
            None if word.first() == Some(&b'(') && word.last() != Some(&b')') => {
                open = Some((at, word.to_vec()));
            }
            None => merged.push(word.to_vec()),
            Some((_, selector)) => {
                selector.push(b' ');
                selector.extend_from_slice(word);
                if word.last() == Some(&b')')
                    && let Some((_, whole)) = open.take()
                {
                    merged.push(whole);
                }
            }
        }
    }
    match open {
        Some((at, _)) => Err(at),
        None => Ok(merged),
    }
}

#[cfg(test)]
mod tests;

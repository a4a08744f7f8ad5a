//! All that is said of one user: whether it is on, its passwords, its selectors. Parsed from rules, and
//! told as rules again: as `ACL LIST` shows them, and as the log and snapshots keep them.

use holdfast_config::ChannelDefault;

use super::check::Denied;
use super::rule::{PasswordHash, RuleError};
use super::selector::Selector;
use crate::registry::{Registered, Registry};

/// What a user is, and may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rights {
    pub(super) is_on: bool,
    /// Any password will do.
    pub(super) any_password: bool,
    /// What was said of payloads of RESTORE: kept and shown, for here they are always checked.
    sanitizing: Option<&'static str>,
    pub(super) passwords: Vec<PasswordHash>,
    /// The selector that every user has.
    root: Selector,
    selectors: Vec<Selector>,
}

const SKIPS: &str = "skip-sanitize-payload";
const SANITIZES: &str = "sanitize-payload";

impl Rights {
    /// A user about whom nothing was said.
    pub(crate) fn none(registry: &Registry, channels: ChannelDefault) -> Self {
        Self {
            is_on: false,
            any_password: false,
            sanitizing: None,
            passwords: Vec::new(),
            root: new_selector(registry, channels),
            selectors: Vec::new(),
        }
    }

    /// Reads rules that say all of a user.
    ///
    /// # Errors
    /// One of them is refused.
    pub(crate) fn parse(registry: &Registry, text: &[u8]) -> Result<Self, RuleError> {
        let mut rights = Self::none(registry, ChannelDefault::None);
        for word in words_of(text) {
            rights.apply(registry, ChannelDefault::None, &word)?;
        }
        Ok(rights)
    }

    /// Applies one rule.
    ///
    /// # Errors
    /// It is none, or names what does not exist.
    pub(crate) fn apply(
        &mut self,
        registry: &Registry,
        channels: ChannelDefault,
        rule: &[u8],
    ) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"on" => self.is_on = true,
            b"off" => self.is_on = false,
            b"nopass" => {
                self.any_password = true;
                self.passwords.clear();
            }
            b"resetpass" => {
                self.any_password = false;
                self.passwords.clear();
            }
            b"skip-sanitize-payload" => self.sanitizing = Some(SKIPS),
            b"sanitize-payload" => self.sanitizing = Some(SANITIZES),
            b"clearselectors" => self.selectors.clear(),
            b"reset" => {
                *self = Self::none(registry, channels);
                self.sanitizing = Some(SANITIZES);
            }
            [b'>', ..] => self.add_password(PasswordHash::of(&rule[1..])),
            [b'#', ..] => self.add_password(PasswordHash::read(&rule[1..])?),
            [b'<', ..] => self.remove_password(PasswordHash::of(&rule[1..]))?,
            [b'!', ..] => self.remove_password(PasswordHash::read(&rule[1..])?)?,
            [b'(', .., b')'] => {
                let inner = rule.get(1..rule.len() - 1).unwrap_or_default();
                let mut selector = new_selector(registry, channels);
                for word in inner
                    .split(|&byte| byte == b' ')
                    .filter(|word| !word.is_empty())
                {
                    selector.apply(registry, word)?;
                }
                self.selectors.push(selector);
            }
            _ => self.root.apply(registry, rule)?,
        }
        Ok(())
    }

    fn add_password(&mut self, password: PasswordHash) {
        self.any_password = false;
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

    /// Takes all passwords but this one; without one, any will do.
    pub(crate) fn set_only_password(&mut self, password: Option<&[u8]>) {
        self.passwords.clear();
        self.any_password = password.is_none();
        self.passwords.extend(password.map(PasswordHash::of));
    }

    // ---- asking --------------------------------------------------------------------------------

    /// Whether the user may do everything.
    pub(super) fn is_unrestricted(&self) -> bool {
        self.root.all_commands && self.root.all_keys && self.root.all_channels
    }

    fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Whether one of the selectors allows the command line.
    ///
    /// # Errors
    /// What none of them allows: of those that came closest to it.
    pub(crate) fn check(&self, command: &Registered, arguments: &[&[u8]]) -> Result<(), Denied> {
        let mut denied = Denied::Command;
        for selector in self.all_selectors() {
            match super::check::check(selector, command, arguments) {
                Ok(()) => return Ok(()),
                Err(other) => denied = denied.max(other),
            }
        }
        Err(denied)
    }

    /// Whether the command, with these arguments, may be run by a selector that reads all keys.
    pub(crate) fn reads_all_keys(&self, command: &Registered, arguments: &[&[u8]]) -> bool {
        self.all_selectors().any(|selector| {
            selector.reads_all_keys() && super::check::check(selector, command, arguments).is_ok()
        })
    }

    /// Whether a session may go on listening to a channel.
    pub(crate) fn allows_channel(&self, channel: &[u8]) -> bool {
        self.all_selectors()
            .any(|selector| selector.allows_channel(channel))
    }

    /// Whether a session may go on listening to a pattern of channels.
    pub(crate) fn allows_channel_pattern(&self, pattern: &[u8]) -> bool {
        self.all_selectors()
            .any(|selector| selector.allows_channel_pattern(pattern))
    }

    /// Whether this lets the user in.
    pub(crate) fn accepts(&self, password: &[u8]) -> bool {
        if !self.is_on {
            return false;
        }
        let hash = PasswordHash::of(password);
        self.any_password || self.passwords.iter().any(|known| known.is(hash))
    }

    /// Whether any password will do, were it on.
    pub(crate) const fn needs_no_password(&self) -> bool {
        self.any_password
    }

    // ---- telling -------------------------------------------------------------------------------

    /// The words of `ACL GETUSER … flags`.
    pub(crate) fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_on { "on" } else { "off" }];
        flags.extend(self.any_password.then_some("nopass"));
        flags.extend(self.sanitizing);
        flags
    }

    /// The hashes of its passwords.
    pub(crate) fn password_texts(&self) -> Vec<String> {
        self.passwords.iter().map(|known| known.text()).collect()
    }

    /// Rules on commands, keys and channels: of the selector that every user has, then of the others.
    pub(crate) fn selector_texts(&self) -> Vec<[Vec<u8>; 3]> {
        let texts = |selector: &Selector| {
            [
                selector.commands_text().into_bytes(),
                selector.keys_text(),
                selector.channels_text(),
            ]
        };
        self.all_selectors().map(texts).collect()
    }

    /// All rules: applied to a user about whom nothing was said they give this one.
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

/// The rules in a text: words with blanks between them, those of a selector together.
pub(crate) fn words_of(text: &[u8]) -> Vec<Vec<u8>> {
    let words: Vec<&[u8]> = text
        .split(|&byte| byte == b' ')
        .filter(|word| !word.is_empty())
        .collect();
    // An unmatched parenthesis leaves a word that no rule begins with: it is refused below.
    merge_selectors(&words)
        .unwrap_or_else(|at| vec![words.get(at).copied().unwrap_or(b"(").to_vec()])
}

/// Puts the words of each selector, `(` to `)`, together.
///
/// # Errors
/// The place of the word at which a selector begins that does not end.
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

//! Building blocks of ACL rules: parse errors, password hashes and name validation.

use sha2::{Digest, Sha256};
use thiserror::Error;

/// Why a rule is invalid. `Display` gives Redis's text.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub(crate) enum RuleError {
    #[error("Syntax error")]
    Syntax,
    #[error("Unknown command or category name in ACL")]
    Unknown,
    #[error("Allowing first-arg of a subcommand is not supported")]
    FirstArgumentOfSubcommand,
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. \
         Try 'resetkeys' to start with an empty list of patterns"
    )]
    KeysAfterAll,
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. \
         Try 'resetchannels' to start with an empty list of channels"
    )]
    ChannelsAfterAll,
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
    )]
    Hash,
    #[error("Duplicate user found. A user can only be defined once in config files")]
    DuplicateUser,
    #[error("The provided database ID is out of range")]
    DatabaseOutOfRange,
    #[error("A rule inside a selector cannot end in ')'. Write '[)]' in a pattern")]
    ParenthesisInSelector,
}

/// Whether a rule has a password or its hash. If a space is missing, one follows a name or a pattern.
pub(crate) fn has_password(rule: &[u8]) -> bool {
    let mut parts = rule.split(u8::is_ascii_whitespace);
    rule.contains(&b'>')
        || parts.any(|part| matches!(part.first(), Some(b'>' | b'<' | b'#' | b'!')))
}

/// The SHA-256 of a password. The password itself is never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct PasswordHash([u8; 32]);

impl PasswordHash {
    /// Hashes a password.
    pub(crate) fn of(password: &[u8]) -> Self {
        Self(Sha256::digest(password).into())
    }

    /// Parses 64 lowercase hexadecimal digits.
    pub(super) fn from_hex(text: &[u8]) -> Result<Self, RuleError> {
        if text.iter().any(u8::is_ascii_uppercase) {
            return Err(RuleError::Hash);
        }
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| RuleError::Hash)?;
        Ok(Self(bytes))
    }

    /// Formats the hash as lowercase hexadecimal digits.
    pub(crate) fn to_hex(self) -> String {
        hex::encode(self.0)
    }

    /// Compares in constant time, so that timing does not reveal where the hashes differ.
    pub(super) fn constant_time_eq(self, other: Self) -> bool {
        let pairs = self.0.iter().zip(other.0);
        pairs.fold(0, |differs, (a, b)| differs | (a ^ b)) == 0
    }
}

/// The SHA-256 of a text in hexadecimal.
pub(crate) fn digest_of(text: &[u8]) -> String {
    PasswordHash::of(text).to_hex()
}

/// Whether a name or pattern is free of whitespace and NUL, so that it survives in a rule string.
pub(crate) fn is_one_word(text: &[u8]) -> bool {
    !text
        .iter()
        .any(|byte| byte.is_ascii_whitespace() || matches!(byte, 0 | 0x0b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_round_trips_through_hexadecimal() {
        let hash = PasswordHash::of(b"p");
        let text = "148de9c5a7a44d19e56cd9ae1a554bf67847afb0c58f6e12fa29ac7ddfca9940";
        assert_eq!(hash.to_hex(), text);
        assert_eq!(PasswordHash::from_hex(text.as_bytes()), Ok(hash));
        for wrong in ["", "12", &text.to_uppercase(), &format!("{text}0")] {
            let read = PasswordHash::from_hex(wrong.as_bytes());
            assert_eq!(read, Err(RuleError::Hash), "{wrong}");
        }
        assert!(hash.constant_time_eq(hash) && !hash.constant_time_eq(PasswordHash::of(b"q")));
    }
}

//! ACL: who may run which command on which keys and channels. What users are is replicated state
//! (`holdfast_engine::users`), as text; here it is parsed, and asked before each command.
//!
//! - `selector` what a set of rules allows · `rights` all that is said of one user · `rule` their errors
//! - `check` a command line against them · `users` all users, as sessions share them
//! - `seeds` definitions in configuration files · `denials` what ACL LOG tells
//!
//! What always holds: a session sees its user as the users are now; rules that cannot be parsed allow
//! nothing; passwords are kept as their SHA-256 only.

pub(crate) mod check;
pub(crate) mod denials;
pub(crate) mod rights;
pub(crate) mod rule;
pub(crate) mod seeds;
mod selector;
pub(crate) mod users;

pub use check::Denied;
pub(crate) use selector::category;
pub use users::{User, Users};

use holdfast_engine::CommandError;

use crate::core::Core;
use crate::scripting::run;
use rights::words_of;

/// The user that every connection is before it says otherwise.
pub(crate) const DEFAULT_USER: &[u8] = b"default";

/// Gives a user these rules, through the log.
///
/// # Errors
/// The effect's own.
pub(crate) fn record_user(core: &mut Core, name: &[u8], rules: &[u8]) -> Result<(), CommandError> {
    let words = words_of(rules);
    let mut command: Vec<&[u8]> = vec![b"ACL", b"SETUSER", name, b"reset"];
    command.extend(words.iter().map(Vec::as_slice));
    run::record(core, &command).map(|_| ())
}

/// Removes a user, through the log.
///
/// # Errors
/// The effect's own.
pub(crate) fn record_removal(core: &mut Core, name: &[u8]) -> Result<(), CommandError> {
    run::record(core, &[b"ACL", b"DELUSER", name]).map(|_| ())
}

/// Notes in the log that a definition of a configuration file has been taken over.
///
/// # Errors
/// The effect's own.
pub(crate) fn record_seeded(core: &mut Core, digest: &str) -> Result<(), CommandError> {
    run::record(core, &[b"ACL", b"SEEDED", digest.as_bytes()]).map(|_| ())
}

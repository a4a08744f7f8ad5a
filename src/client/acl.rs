//! Access control lists: which user may run which commands on which keys and channels.
//!
//! Users are replicated state, stored as rule strings (`holdfast_engine::users`). This module parses those strings and
//! checks each command against them.
//!
//! - `rule`: rule errors and password hashes
//! - `selector`: one set of command, key and channel rules
//! - `rights`: a user's passwords and selectors
//! - `check`: checks a command against a selector
//! - `users`: the user table that sessions share
//! - `seeds`: users defined in configuration files
//! - `denials`: the ACL LOG
//!
//! A session always sees its user's current rules. Rules that cannot be parsed allow nothing. Only the SHA-256 of a
//! password is stored.

pub(crate) mod check;
pub(crate) mod configured;
pub(crate) mod log;
pub(crate) mod permissions;
pub(crate) mod rule;
mod selector;
pub(crate) mod users;

pub use check::Denied;
pub(crate) use selector::category;
pub use users::{User, Users};

use holdfast_engine::CommandError;

use crate::node::core::Core;
use crate::node::exec::scripts::run;
use permissions::split_rules;

/// The user of a connection that has not authenticated.
pub(crate) const DEFAULT_USER: &[u8] = b"default";

/// Replaces a user's rules and records the change in the Raft log.
///
/// # Errors
/// The engine rejects the change.
pub(crate) fn record_user(core: &mut Core, name: &[u8], rules: &[u8]) -> Result<(), CommandError> {
    let words = split_rules(rules);
    let mut command: Vec<&[u8]> = vec![b"ACL", b"SETUSER", name, b"reset"];
    command.extend(words.iter().map(Vec::as_slice));
    run::record(core, &command).map(|_| ())
}

/// Deletes a user and records the change in the Raft log.
///
/// # Errors
/// The engine rejects the change.
pub(crate) fn record_removal(core: &mut Core, name: &[u8]) -> Result<(), CommandError> {
    run::record(core, &[b"ACL", b"DELUSER", name]).map(|_| ())
}

/// Records in the Raft log that the configured users with this digest have been applied.
///
/// # Errors
/// The engine rejects the change.
pub(crate) fn record_config_digest(core: &mut Core, digest: &str) -> Result<(), CommandError> {
    run::record(core, &[b"ACL", b"SEEDED", digest.as_bytes()]).map(|_| ())
}

//! Access control lists: which user may run which commands on which keys, channels and databases.
//!
//! Users are replicated state, stored as rule strings (`holdfast_engine::users`). This module
//! parses those strings and checks each command against them.
//!
//! - `rule`: rule errors and password hashes
//! - `selector`: one set of command, key and channel rules
//! - `databases`: the database rules of a selector
//! - `categories`: the names of command categories
//! - `permissions`: a user's passwords and selectors
//! - `check`: checks a command against a selector
//! - `claims`: implied commands, and the keys of search indexes and change rules, which are checked too
//! - `users`: the user table that sessions share
//! - `accounts`: a copy of it for the HTTP thread
//! - `configured`: users defined in configuration files
//! - `edits`: what an edit of the configuration changes
//! - `notes`: what the log knows of outdated configurations
//! - `shared_password`: who may log in as the default user
//! - `older_words`: the rules as earlier releases stored them
//! - `log`: the ACL LOG
//!
//! A session always sees its user's current rules. Rules that cannot be parsed allow nothing. Only
//! the SHA-256 of a password is stored.

pub(crate) mod accounts;
pub(crate) mod categories;
pub(crate) mod check;
mod claims;
pub(crate) mod configured;
mod databases;
pub(crate) mod edits;
pub(crate) mod log;
pub(crate) mod notes;
pub(crate) mod older_words;
pub(crate) mod permissions;
pub(crate) mod rule;
mod selector;
pub(crate) mod shared_password;
pub(crate) mod users;

pub(crate) use databases::DatabaseScope;
pub(crate) use users::{User, Users};

/// The user of a connection that has not authenticated.
pub(crate) const DEFAULT_USER: &[u8] = b"default";

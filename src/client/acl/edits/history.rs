//! What the Raft log remembers of one user or option in the members' configurations. The format is in
//! `docs/internals/formats.md`.

use std::collections::BTreeMap;

use holdfast_engine::users::UserStore;
use serde::{Deserialize, Serialize};

use crate::client::acl::rule::digest_of;

/// The edits of one subject, and what each member last said about it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct History {
    salt: String,
    /// The digest of each value that has had its turn, with the number of its last one. They count from 1.
    edits: BTreeMap<String, u64>,
    members: BTreeMap<u64, Statement>,
}

/// What one member last said.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Statement {
    pub(super) digest: String,
    pub(super) origin: Origin,
    /// The number of the latest edit that it has reached.
    reached: u64,
}

/// The part of a configuration that has a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Origin {
    Line,
    AclFile,
    Option,
    /// `--import-setting`, which hides what the option says.
    Import,
}

impl History {
    /// The stored history of a subject, or a new one with this salt.
    pub(super) fn of(store: &UserStore, subject: &[u8], salt: &str) -> Self {
        let stored = store.history(subject);
        let stored = stored.and_then(|it| serde_json::from_slice(it).ok());
        stored.unwrap_or_else(|| Self {
            salt: salt.to_owned(),
            ..Self::default()
        })
    }

    pub(super) fn encode(&self) -> String {
        serde_json::to_string(self).expect("numbers and strings are valid JSON")
    }

    /// The digest of a value. `None` is the removal of a user.
    pub(super) fn digest(&self, value: Option<&[u8]>) -> String {
        let parts = Vec::from_iter([self.salt.as_bytes()].into_iter().chain(value));
        digest_of(&parts.join(&b'\n'))
    }

    pub(super) fn statement(&self, member: u64) -> Option<&Statement> {
        self.members.get(&member)
    }

    pub(super) fn has(&self, digest: &str) -> bool {
        self.edits.contains_key(digest)
    }

    /// Whether a value has had its turn, or a member still says it.
    pub(super) fn knows(&self, digest: &str) -> bool {
        self.has(digest) || self.members.values().any(|it| it.digest == digest)
    }

    /// Whether a member that says this only follows the edits so far.
    pub(super) fn is_ahead_of(&self, member: u64, digest: &str) -> bool {
        let number = self.edits.get(digest);
        number.is_some_and(|it| *it >= self.reached(member))
    }

    /// Makes a value the latest edit.
    pub(super) fn add(&mut self, digest: &str) {
        let number = self.last().saturating_add(1);
        self.edits.insert(digest.to_owned(), number);
    }

    /// Whether a member's configuration has missed the latest edit.
    pub(super) fn has_passed(&self, member: u64) -> bool {
        self.reached(member) < self.last()
    }

    fn last(&self) -> u64 {
        self.edits.values().max().copied().unwrap_or(0)
    }

    pub(super) fn record(&mut self, member: u64, digest: String, origin: Origin) {
        let number = self.edits.get(&digest).copied().unwrap_or(0);
        let statement = Statement {
            digest,
            origin,
            reached: number.max(self.reached(member)),
        };
        self.members.insert(member, statement);
    }

    fn reached(&self, member: u64) -> u64 {
        self.statement(member).map_or(0, |it| it.reached)
    }
}

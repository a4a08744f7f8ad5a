//! What the Raft log remembers of the edits of one user.
//!
//! The log holds only a set of digests, so the edits are numbered steps. A step is *exact* if it found
//! the user as the old definition left it, and records both definitions. Any other step is a *break*:
//! an ACL command had a part in it, so no edit may return to a definition from before it.

use holdfast_engine::users::UserStore;

use crate::client::acl::rule::digest_of;

/// A user's rules, or `None` if the configuration has no such user.
pub(super) type Definition<'a> = Option<&'a [u8]>;

const EXACT: &[u8] = b"exact";
const BREAK: &[u8] = b"break";
const REMOVED: &[u8] = b"removed";

pub(super) struct History<'a> {
    name: &'a [u8],
    store: &'a UserStore,
    step_count: usize,
    /// The number of steps up to and including the last break.
    exact_from: usize,
}

impl<'a> History<'a> {
    pub(super) fn of(name: &'a [u8], store: &'a UserStore) -> Self {
        let mut history = Self {
            name,
            store,
            step_count: 0,
            exact_from: 0,
        };
        loop {
            if history.has(history.step_count, BREAK) {
                history.exact_from = history.step_count + 1;
            } else if !history.has(history.step_count, EXACT) {
                return history;
            }
            history.step_count += 1;
        }
    }

    /// Whether the last step was exact and led to this definition.
    pub(super) fn ends_with(&self, definition: Definition<'_>) -> bool {
        self.has(self.step_count, definition.unwrap_or(REMOVED))
    }

    /// Whether only exact steps have followed this definition. The absence of one always qualifies.
    pub(super) fn may_return_to(&self, definition: Definition<'_>) -> bool {
        let mut numbers = self.exact_from..self.step_count;
        definition.is_none_or(|rules| numbers.any(|number| self.has(number, rules)))
    }

    /// The digests that add an exact step.
    pub(super) fn exact_step(&self, old: Definition<'_>, new: Definition<'_>) -> Vec<String> {
        let (number, new) = (self.step_count, new.unwrap_or(REMOVED));
        // A first definition is where the steps start. An import takes a digest that two logs share
        // for a shared configuration, so the name alone must not produce one.
        if number == 0 && old.is_none() {
            return vec![self.digest(0, new)];
        }
        vec![
            self.digest(number, old.unwrap_or(REMOVED)),
            self.digest(number, EXACT),
            self.digest(number + 1, new),
        ]
    }

    /// The digest that adds a break.
    pub(super) fn break_step(&self) -> String {
        self.digest(self.step_count, BREAK)
    }

    fn has(&self, number: usize, fact: &[u8]) -> bool {
        self.store.has_seeded(self.digest(number, fact).as_bytes())
    }

    fn digest(&self, number: usize, fact: &[u8]) -> String {
        digest_of(&[number.to_string().as_bytes(), self.name, fact].join(&b'\n'))
    }
}

/// Makes a definition known to the Raft log. For rules, this is `UserDefinition::digest`.
pub(super) fn known_digest(name: &[u8], definition: Definition<'_>) -> String {
    digest_of(&[name, definition.unwrap_or(REMOVED)].join(&b'\n'))
}

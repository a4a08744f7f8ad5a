//! The two phases of a write: [`Allowance`] checks the planned edits against the limits, and
//! [`Editor`] makes and logs them.

use super::arguments::limits;
use crate::context::WriteContext;
use crate::error::{CommandError, JsonError};
use crate::keyspace::{Key, Keyspace, Mode};
use crate::notify::NotifyClasses;
use crate::value::Collection;
use crate::values::json::{Budget, Document, Limits, Location, Node, Step};

/// The maximum size of an effect, excluding its key, names and values.
const EFFECT_BYTES: usize = 64;
const STEP_BYTES: usize = 12;

/// The limits and remaining budgets of one command.
#[derive(Debug)]
pub(super) struct Allowance {
    pub(super) limits: Limits,
    pub(super) budget: Budget,
    /// The size that the current document has after the edits planned so far.
    pub(super) document_bytes: usize,
    effects_bytes_left: usize,
    has_shifted: bool,
}

impl Allowance {
    pub(super) fn new(keyspace: &Keyspace) -> Self {
        let limits = limits(keyspace);
        Self {
            limits,
            budget: Budget::new(limits),
            document_bytes: 0,
            effects_bytes_left: match keyspace.mode() {
                Mode::Replay => usize::MAX,
                _ => keyspace.output_bytes_max,
            },
            has_shifted: false,
        }
    }

    /// Checks the nesting that a new value reaches, counted from the root.
    pub(super) const fn nest(&self, depth: usize) -> Result<(), JsonError> {
        if depth > self.limits.depth_max {
            return Err(JsonError::TooDeep);
        }
        Ok(())
    }

    /// Plans a change of size. A document above the limit may still shrink.
    pub(super) fn resize(&mut self, Resize { removed, added }: Resize) -> Result<(), JsonError> {
        let kept = self.document_bytes.saturating_sub(removed);
        self.document_bytes = kept.saturating_add(added);
        if added > removed && self.document_bytes > self.limits.bytes_max {
            return Err(JsonError::TooLarge);
        }
        Ok(())
    }

    /// Plans an insertion or removal at `index` in an array of at most `len` elements, which moves
    /// the shorter side. A path can match one array many times, so only the first edit is free.
    pub(super) fn shift(&mut self, index: i64, len: usize) -> Result<(), JsonError> {
        if !std::mem::replace(&mut self.has_shifted, true) {
            return Ok(());
        }
        let one_side = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
        let moved_count = one_side.min(len.saturating_sub(one_side));
        self.budget.spend_bytes(moved_count * size_of::<Node>())
    }

    /// Plans effects that each repeat `repeated_bytes` of the command. One is always allowed.
    pub(super) fn log<'l>(
        &mut self,
        locations: impl Iterator<Item = &'l Location>,
        repeated_bytes: usize,
    ) -> Result<(), CommandError> {
        for location in locations.skip(1) {
            let steps = location.0.iter().map(|step| match step {
                Step::Index(_) => STEP_BYTES,
                Step::Name(name) => STEP_BYTES + name.len(),
            });
            let bytes = EFFECT_BYTES + repeated_bytes + steps.sum::<usize>();
            let left = self.effects_bytes_left.checked_sub(bytes);
            self.effects_bytes_left = left.ok_or(CommandError::OutputTooLarge)?;
        }
        Ok(())
    }
}

/// The bytes that an edit removes from a document and adds to it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Resize {
    pub(super) removed: usize,
    pub(super) added: usize,
}

impl Resize {
    pub(super) const fn adding(added: usize) -> Self {
        Self { removed: 0, added }
    }
}

/// Changes the document in one key. Nothing that it does can fail.
pub(super) struct Editor<'c, 'a, 'k> {
    context: &'c mut WriteContext<'a>,
    key: Key<'k>,
    has_changed: bool,
}

impl<'c, 'a, 'k> Editor<'c, 'a, 'k> {
    pub(super) const fn new(context: &'c mut WriteContext<'a>, key: Key<'k>) -> Self {
        Self {
            context,
            key,
            has_changed: false,
        }
    }

    /// Lets `change` edit the value at `location`. `None` if an earlier edit has removed the value.
    pub(super) fn edit<R>(
        &mut self,
        location: &Location,
        mut change: impl FnMut(&mut Node) -> Option<R>,
    ) -> Option<R> {
        self.document()?.update(&location.0, &mut change)
    }

    pub(super) fn document(&mut self) -> Option<&mut Document> {
        let database = self.context.database;
        Document::edit(self.context.keyspace.entry_mut(database, self.key)?)
    }

    /// Logs `name key path arguments`.
    pub(super) fn log(&mut self, name: &str, path: &[u8], arguments: &[&[u8]]) {
        let head = [name.as_bytes(), self.key.bytes, path];
        self.context.log(&[&head[..], arguments].concat());
        self.has_changed = true;
    }

    /// Replaces the value at `location` with the result of `compute`, and logs it.
    pub(super) fn replace(
        &mut self,
        location: &Location,
        mut compute: impl FnMut(&Node) -> Option<Node>,
    ) -> Option<Node> {
        let result = self.edit(location, |node| {
            *node = compute(node)?;
            Some(node.clone())
        })?;
        self.log("JSON.SET", &location.to_path(), &[&result.to_text()]);
        Some(result)
    }

    /// Emits the notification if anything has changed, and returns whether it has.
    pub(super) fn finish(self, event: &'static str) -> bool {
        if self.has_changed {
            self.context.changed(self.key, NotifyClasses::MODULE, event);
        }
        self.has_changed
    }
}

//! Shared logic for commands that edit each match of one type, such as every array. They reply with
//! null for a match of another type.

use holdfast_resp::Reply;

use super::arguments::{PathArgument, document_of};
use super::editor::{Allowance, Editor};
use crate::context::WriteContext;
use crate::error::{CommandError, JsonError};
use crate::keyspace::Key;
use crate::values::json::{Location, Node};

/// The matches that a command will edit.
pub(super) struct Targets<'k> {
    key: Key<'k>,
    /// Each target's index among all matches, and its location.
    locations: Vec<(usize, Location)>,
    matches_count: usize,
}

/// The result of each match.
pub(super) struct Results<R> {
    all: Vec<Option<R>>,
    /// The index of the match that was edited last.
    last: usize,
}

impl<'k> Targets<'k> {
    /// Finds the matches that `plan` accepts. `plan` also checks that the edit will succeed.
    pub(super) fn find(
        context: &mut WriteContext<'_>,
        key: Key<'k>,
        path: PathArgument<'_>,
        mut plan: impl FnMut(&mut Allowance, &Location, &Node) -> Result<bool, JsonError>,
    ) -> Result<Self, CommandError> {
        let mut allowance = Allowance::new(context.keyspace);
        let words = context.given_words().iter();
        let words_bytes: usize = words.map(|word| word.len()).sum();
        let document = document_of(context.value(key))?.ok_or(JsonError::NoKey)?;
        allowance.document_bytes = document.tree_bytes();
        let budget = &mut allowance.budget;
        let parsed = path.parse(budget)?;
        let root = document.root_for(&parsed);
        let matches = parsed.locate(&root, budget)?;
        let matches_count = matches.len();
        let mut locations = Vec::new();
        for (position, (location, node)) in matches.into_iter().enumerate() {
            if plan(&mut allowance, &location, node)? {
                locations.push((position, location));
            }
        }
        let logged = locations.iter().map(|(_, location)| location);
        allowance.log(logged, words_bytes.saturating_sub(path.text.len()))?;
        Ok(Self {
            key,
            locations,
            matches_count,
        })
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.locations.is_empty()
    }

    /// Fails if the reply needs a result and there is nothing to edit. `problem` ends the error's
    /// text.
    pub(super) fn or_error(self, shape: Shape, problem: &'static str) -> Result<Self, JsonError> {
        if shape == Shape::Last && self.is_empty() {
            return Err(JsonError::NoMatchOr(problem));
        }
        Ok(self)
    }

    /// Orders the edits so that one that shifts elements does not move a later target.
    pub(super) fn innermost_first(mut self) -> Self {
        self.locations
            .sort_by(|(_, left), (_, right)| right.cmp(left));
        self
    }

    /// Edits each target and emits `event`.
    pub(super) fn edit<R>(
        self,
        context: &mut WriteContext<'_>,
        event: &'static str,
        mut edit: impl FnMut(&mut Editor<'_, '_, '_>, &Location) -> Option<R>,
    ) -> Results<R> {
        let mut results = Results {
            all: (0..self.matches_count).map(|_| None).collect(),
            last: 0,
        };
        let mut editor = Editor::new(context, self.key);
        for (position, location) in &self.locations {
            results.all[*position] = edit(&mut editor, location);
            results.last = *position;
        }
        editor.finish(event);
        results
    }
}

/// Which results a reply has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// An array with one result per match.
    All,
    /// Only the result of the last edit, as for a legacy path.
    Last,
}

impl Shape {
    pub(super) const fn of(path: PathArgument<'_>) -> Self {
        if path.is_legacy() {
            Self::Last
        } else {
            Self::All
        }
    }
}

impl<R> Results<R> {
    pub(super) fn iter(&self) -> impl Iterator<Item = Option<&R>> {
        self.all.iter().map(Option::as_ref)
    }

    pub(super) fn reply(&self, shape: Shape, reply: &mut Reply, write: impl Fn(&mut Reply, &R)) {
        let results = match shape {
            Shape::Last => &self.all[self.last..=self.last],
            Shape::All => {
                reply.array(self.all.len());
                &self.all[..]
            }
        };
        for result in results {
            match result {
                Some(result) => write(reply, result),
                None => reply.null(),
            }
        }
    }
}

impl Results<usize> {
    pub(super) fn reply_lengths(&self, shape: Shape, reply: &mut Reply) {
        self.reply(shape, reply, |reply, len| reply.integer(*len as i64));
    }
}

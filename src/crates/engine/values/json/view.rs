//! Evaluates paths on a document of either form, and owns what has been unpacked for them.

use std::borrow::Cow;
use std::cell::OnceCell;

use super::{Budget, Document, Node, Path};
use crate::error::JsonError;

/// So many paths unpack only what they need. Further ones share one whole tree, which bounds the
/// memory of a command with many paths.
const PARTS_MAX: usize = 4;

/// A document that one command reads.
pub(crate) struct View<'d> {
    pub(crate) document: &'d Document,
    parts: [OnceCell<Cow<'d, Node>>; PARTS_MAX],
    whole: OnceCell<Cow<'d, Node>>,
}

impl<'d> View<'d> {
    pub(crate) const fn new(document: &'d Document) -> Self {
        Self {
            document,
            parts: [const { OnceCell::new() }; PARTS_MAX],
            whole: OnceCell::new(),
        }
    }

    /// See [`Path::select`].
    pub(crate) fn select(&self, path: &Path, budget: &mut Budget) -> Result<Vec<&Node>, JsonError> {
        let root = match self.parts.iter().find(|part| part.get().is_none()) {
            Some(part) => part.get_or_init(|| self.document.root_for(path)),
            None => self.whole.get_or_init(|| self.document.root()),
        };
        path.select(root, budget)
    }

    /// The size of what has been unpacked so far, and of the packed bytes that were read for it.
    pub(crate) fn unpacked_bytes(&self) -> (usize, usize) {
        let roots = self.parts.iter().chain([&self.whole]);
        roots.fold((0, 0), |(unpacked, read), root| match root.get() {
            Some(Cow::Owned(node)) => (
                unpacked + node.bytes(),
                read + self.document.allocated_bytes(),
            ),
            _ => (unpacked, read),
        })
    }
}

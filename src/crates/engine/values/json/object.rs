//! A JSON object. Members stay in the order in which they were added, and finding, adding or
//! removing one takes logarithmic time. The index is a B-tree, so it needs no hash seed.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Node, Text};
use crate::relocate::{Mover, Reallocate};

/// Objects with at most this many places are searched without an index.
const SCANNED_MAX: usize = 16;
/// What the index takes for each member, including unused room.
const INDEX_ENTRY_BYTES: usize = 40;
/// The reference counts and the object's own fields.
const HEAD_BYTES: usize = 16 + size_of::<Object>();

/// The members of an object.
#[derive(Clone, Debug, Default)]
pub(crate) struct Object {
    /// A removed member leaves a gap, until half of the places are gaps.
    places: Vec<Option<(Text, Node)>>,
    /// Shared separately, so that a copy that only changes values does not copy it.
    index: Option<Arc<BTreeMap<Text, usize>>>,
    len: usize,
    /// The sum of the sizes of the names and values.
    members_bytes: usize,
}

impl Object {
    /// The names must differ.
    pub(super) fn from_distinct(members: impl IntoIterator<Item = (Text, Node)>) -> Self {
        let places: Vec<_> = members.into_iter().map(Some).collect();
        let members = places.iter().flatten();
        let mut object = Self {
            members_bytes: members
                .map(|(name, node)| name.bytes() + node.bytes())
                .sum(),
            len: places.len(),
            index: None,
            places,
        };
        if object.len > SCANNED_MAX {
            object.compact();
        }
        object
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(super) const fn bytes(&self) -> usize {
        HEAD_BYTES + self.members_bytes + Self::index_bytes(self.len)
    }

    pub(super) const fn index_bytes(len: usize) -> usize {
        if len > SCANNED_MAX {
            len * INDEX_ENTRY_BYTES
        } else {
            0
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(Text, Node)> {
        self.places.iter().flatten()
    }

    pub(crate) fn member(&self, name: &Text) -> Option<&(Text, Node)> {
        self.places[self.place_of(name)?].as_ref()
    }

    pub(crate) fn get(&self, name: &Text) -> Option<&Node> {
        self.member(name).map(|(_, node)| node)
    }

    fn place_of(&self, name: &Text) -> Option<usize> {
        match &self.index {
            Some(index) => index.get(name).copied(),
            None => self
                .places
                .iter()
                .position(|place| place.as_ref().is_some_and(|(own, _)| own == name)),
        }
    }

    /// Lets `change` edit a member's value, if it exists.
    pub(super) fn update<R>(
        &mut self,
        name: &Text,
        change: impl FnOnce(&mut Node) -> R,
    ) -> Option<R> {
        let place = self.place_of(name)?;
        let (_, node) = self.places[place].as_mut()?;
        self.members_bytes -= node.bytes();
        let result = change(node);
        self.members_bytes += node.bytes();
        Some(result)
    }

    /// Replaces a member's value where it stands, or adds the member at the end.
    pub(crate) fn set(&mut self, name: Text, mut node: Node) {
        if self
            .update(&name, |old| std::mem::swap(old, &mut node))
            .is_some()
        {
            return;
        }
        self.len += 1;
        self.members_bytes += name.bytes() + node.bytes();
        if let Some(index) = &mut self.index {
            Arc::make_mut(index).insert(name.clone(), self.places.len());
        }
        self.places.push(Some((name, node)));
        if self.index.is_none() && self.places.len() > SCANNED_MAX {
            self.compact();
        }
    }

    pub(crate) fn remove(&mut self, name: &Text) {
        let place = self.place_of(name);
        let Some((name, node)) = place.and_then(|place| self.places[place].take()) else {
            return;
        };
        self.len -= 1;
        self.members_bytes -= name.bytes() + node.bytes();
        if let Some(index) = &mut self.index {
            Arc::make_mut(index).remove(&name);
        }
        if self.len < self.places.len() / 2 {
            self.compact();
            self.shrink();
        }
    }

    /// Applies one member of a merge patch.
    pub(super) fn merge(&mut self, name: &Text, patch: &Node) {
        if matches!(patch, Node::Null) {
            self.remove(name);
        } else if self.update(name, |node| node.merge(patch)).is_none() {
            let mut node = Node::Null;
            node.merge(patch);
            self.set(Text::new(name.as_bytes()), node);
        }
    }

    /// Frees unused room.
    pub(super) fn shrink(&mut self) {
        self.places.shrink_to_fit();
    }

    /// Closes the gaps and rebuilds the index.
    fn compact(&mut self) {
        self.places.retain(Option::is_some);
        let names = self.iter().map(|(name, _)| name.clone());
        let index = (self.len > SCANNED_MAX).then(|| Arc::new(names.zip(0..).collect()));
        self.index = index;
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        for (name, node) in self.places.iter_mut().flatten() {
            name.unshare();
            node.unshare();
        }
        self.compact();
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.places.offer(mover);
        mover.each(&mut self.places, |place, mover| {
            if let Some((name, node)) = place {
                name.relocate(mover);
                node.relocate(mover);
            }
        });
    }
}

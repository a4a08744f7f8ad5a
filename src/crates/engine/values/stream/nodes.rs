//! `Nodes`: the nodes of a stream by master id.
//!
//! The last node is outside the map, so an append needs no search and a short stream no map.

use holdfast_formats::rdb::StreamId;

use super::id_map::IdMap;
use super::node::Node;
use crate::relocate::Mover;

/// A sorted map of nodes.
#[derive(Clone, Default)]
pub(super) struct Nodes {
    earlier: Option<Box<IdMap<Node>>>,
    /// `None` only if there is no node at all.
    last: Option<(StreamId, Node)>,
}

impl Nodes {
    pub(super) fn len(&self) -> usize {
        self.earlier.as_deref().map_or(0, IdMap::len) + usize::from(self.last.is_some())
    }

    /// The heap size in bytes, without the nodes' blocks.
    pub(super) fn allocated_bytes(&self) -> usize {
        let earlier = self.earlier.as_deref();
        earlier.map_or(0, |map| size_of_val(map) + map.allocated_bytes())
    }

    pub(super) fn first(&self) -> Option<(StreamId, &Node)> {
        self.earlier
            .as_deref()
            .and_then(IdMap::first)
            .or(self.last())
    }

    pub(super) fn last(&self) -> Option<(StreamId, &Node)> {
        self.last.as_ref().map(|(master, node)| (*master, node))
    }

    /// The last node with a master id up to this one.
    pub(super) fn at_or_before(&self, id: StreamId) -> Option<(StreamId, &Node)> {
        let last = self.last().filter(|(master, _)| *master <= id);
        last.or_else(|| self.earlier.as_ref()?.at_or_before(id))
    }

    /// The nodes with master ids from `from` to `to`.
    pub(super) fn range(
        &self,
        from: StreamId,
        to: StreamId,
    ) -> impl DoubleEndedIterator<Item = (StreamId, &Node)> {
        static EMPTY: IdMap<Node> = IdMap::new();
        let earlier = self.earlier.as_deref().unwrap_or(&EMPTY).range(from, to);
        earlier.chain(self.last().filter(|(id, _)| (from..=to).contains(id)))
    }

    pub(super) fn get_mut(&mut self, master: StreamId) -> Option<&mut Node> {
        match &mut self.last {
            Some((last, node)) if *last == master => Some(node),
            _ => self.earlier.as_mut()?.get_mut(master),
        }
    }

    pub(super) fn insert(&mut self, master: StreamId, node: Node) {
        let displaced = match self.last {
            Some((last, _)) if master < last => Some((master, node)),
            _ => self
                .last
                .replace((master, node))
                .filter(|(last, _)| *last < master),
        };
        if let Some((master, node)) = displaced {
            self.earlier.get_or_insert_default().insert(master, node);
        }
    }

    pub(super) fn remove(&mut self, master: StreamId) -> Option<Node> {
        let Some((_, node)) = self.last.take_if(|(last, _)| *last == master) else {
            return self.earlier.as_mut()?.remove(master);
        };
        self.last = self.earlier.as_mut().and_then(|earlier| {
            let (master, _) = earlier.last()?;
            Some((master, earlier.remove(master)?))
        });
        Some(node)
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        let earlier = self.earlier.iter_mut().flat_map(|map| map.values_mut());
        let last = self.last.iter_mut().map(|(_, node)| node);
        earlier.chain(last).for_each(Node::unshare);
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        if let Some((_, node)) = &mut self.last {
            node.relocate(mover);
        }
    }
}

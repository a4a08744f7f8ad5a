//! `Entries`: the entries of a stream, in nodes that a map keeps by their master ids.
//!
//! Ids increase across nodes, and every node has a live entry. `length` counts the live entries,
//! and `blocks_bytes` sums the sizes of the nodes' blocks.

use holdfast_formats::rdb::StreamId;
use holdfast_formats::{LISTPACK_BYTES_MAX, Listpack};

use super::node::{Entry, Node};
use super::nodes::Nodes;
use super::trim::{Bound, Trim};
use crate::relocate::Mover;
use crate::values::direction::Direction;
use crate::values::encodings::Encodings;

/// The entries of a stream.
#[derive(Clone, Default)]
pub(super) struct Entries {
    nodes: Nodes,
    length: u64,
    blocks_bytes: usize,
}

impl Entries {
    pub(super) const fn length(&self) -> u64 {
        self.length
    }

    pub(super) fn nodes_count(&self) -> usize {
        self.nodes.len()
    }

    pub(super) fn node_start(&self, number: usize, last: StreamId) -> Option<StreamId> {
        Some(self.nodes.range(StreamId::MIN, last).nth(number)?.0)
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.blocks_bytes + self.nodes.allocated_bytes()
    }

    /// Checks the sizes that are kept up to date with each change.
    #[cfg(test)]
    pub(super) fn check_sizes(&self) {
        let mut blocks_bytes = 0;
        for (master, node) in self.nodes.range(StreamId::MIN, StreamId::MAX) {
            assert_eq!(node.listpack_bytes(), node.to_listpack(master).bytes_len());
            blocks_bytes += node.allocated_bytes();
        }
        assert_eq!(self.blocks_bytes, blocks_bytes);
    }

    /// The nodes as stored in RDB files.
    pub(super) fn to_listpacks(&self) -> impl Iterator<Item = (StreamId, Listpack)> {
        let nodes = self.nodes.range(StreamId::MIN, StreamId::MAX);
        nodes.map(|(master, node)| (master, node.to_listpack(master)))
    }

    /// Adds an entry, whose id is above all others.
    pub(super) fn push(&mut self, id: StreamId, fields: &[&[u8]], encodings: &Encodings) {
        let text_bytes = fields.iter().map(|text| text.len()).sum();
        match self.nodes.last() {
            Some((master, node)) if accepts(node, text_bytes, fields, encodings) => {
                self.edit(master, |node| node.push(master, id, fields));
            }
            full => self.insert(id, Node::holding(fields, full.map(|it| it.1))),
        }
    }

    /// Undoes the last change, which was a [`Self::push`].
    pub(super) fn pop(&mut self) {
        let (master, node) = self.nodes.last().expect("an entry was pushed");
        match node.entries_count() {
            1 => self.drop_node(master),
            _ => self.edit(master, |node| node.pop(master)),
        }
    }

    /// Appends a loaded node, whose ids are above all others. Returns whether it is valid.
    pub(super) fn push_block(&mut self, master: StreamId, block: &Listpack) -> bool {
        let Some(node) = Node::from_listpack(master, block) else {
            return false;
        };
        // Files from other servers may contain nodes without live entries.
        if node.living() > 0 {
            self.insert(master, node);
        }
        true
    }

    /// The nodes by master id.
    pub(super) fn nodes(&self) -> impl DoubleEndedIterator<Item = (StreamId, &Node)> {
        self.nodes.range(StreamId::MIN, StreamId::MAX)
    }

    pub(super) fn insert(&mut self, master: StreamId, node: Node) {
        self.length += node.living();
        self.blocks_bytes += node.allocated_bytes();
        self.nodes.insert(master, node);
    }

    /// Changes a node, and drops it if no live entry is left.
    fn edit<R>(&mut self, master: StreamId, change: impl FnOnce(&mut Node) -> R) -> R {
        let node = self.nodes.get_mut(master).expect("the caller found it");
        self.length -= node.living();
        self.blocks_bytes -= node.allocated_bytes();
        let result = change(node);
        self.length += node.living();
        self.blocks_bytes += node.allocated_bytes();
        if node.living() == 0 {
            self.drop_node(master);
        }
        result
    }

    fn drop_node(&mut self, master: StreamId) {
        let node = self.nodes.remove(master).expect("the caller found it");
        self.length -= node.living();
        self.blocks_bytes -= node.allocated_bytes();
    }

    /// The entries with an id from `from` to `to`.
    pub(super) fn range(
        &self,
        from: StreamId,
        to: StreamId,
        direction: Direction,
    ) -> Box<dyn Iterator<Item = Entry<'_>> + '_> {
        if from > to {
            return Box::new(std::iter::empty());
        }
        let first = self.nodes.at_or_before(from);
        let nodes = self
            .nodes
            .range(first.map_or(from, |(master, _)| master), to);
        match direction {
            Direction::Forward => Box::new(
                nodes.flat_map(move |(master, node)| node.range(master, from, to, direction)),
            ),
            Direction::Backward => Box::new(
                nodes
                    .rev()
                    .flat_map(move |(master, node)| node.range(master, from, to, direction)),
            ),
        }
    }

    /// The entry with this id.
    pub(super) fn get(&self, id: StreamId) -> Option<Entry<'_>> {
        let (master, node) = self.nodes.at_or_before(id)?;
        node.range(master, id, id, Direction::Forward).next()
    }

    /// The first entry or the last one.
    pub(super) fn edge(&self, direction: Direction) -> Option<Entry<'_>> {
        self.range(StreamId::MIN, StreamId::MAX, direction).next()
    }

    /// Deletes an entry. Returns whether it existed.
    pub(super) fn remove(&mut self, id: StreamId) -> bool {
        let found = self.nodes.at_or_before(id).map(|(master, _)| master);
        let Some(master) = found.filter(|_| self.get(id).is_some()) else {
            return false;
        };
        self.edit(master, |node| node.remove(master, id))
    }

    /// Removes entries from the front. Returns their number.
    pub(super) fn trim(&mut self, trim: &Trim) -> u64 {
        let mut removed = 0;
        while let Some((master, node)) = self.nodes.first() {
            let excess = match trim.bound {
                Bound::Length(max) => self.length.saturating_sub(max),
                Bound::Id(_) => u64::MAX,
            };
            let living = node.living();
            let is_too_much = trim.removed_max.is_some_and(|max| removed + living > max);
            if excess == 0 || is_too_much {
                break;
            }
            let goes_whole = match trim.bound {
                Bound::Length(_) => living <= excess,
                Bound::Id(min) => node.last_id(master) < min,
            };
            if goes_whole {
                self.drop_node(master);
                removed += living;
                continue;
            }
            if trim.only_whole_nodes {
                break;
            }
            return removed + self.trim_first_node(master, excess, trim);
        }
        removed
    }

    /// Takes the entries up to an id. Their nodes are not copied.
    pub(super) fn split_off_front(&mut self, last: StreamId) -> Self {
        let mut front = Self::default();
        for (master, node) in self.nodes.range(StreamId::MIN, last) {
            front.insert(master, node.clone());
        }
        while let Some(entry) = front.edge(Direction::Backward).filter(|it| it.id > last) {
            front.remove(entry.id);
        }
        self.trim(&Trim {
            bound: Bound::Length(self.length - front.length),
            only_whole_nodes: false,
            removed_max: None,
        });
        front
    }

    /// The id of the entry that so many precede.
    pub(super) fn id_at(&self, mut position: u64) -> Option<StreamId> {
        for (master, node) in self.nodes() {
            if position < node.living() {
                let mut entries =
                    node.range(master, StreamId::MIN, StreamId::MAX, Direction::Forward);
                return entries.nth(position as usize).map(|it| it.id);
            }
            position -= node.living();
        }
        None
    }

    /// Selects the entries to trim one by one, as Redis does for DELREF and ACKED. Even an
    /// approximate trim may then remove part of a node. Entries after `last` are kept.
    pub(super) fn to_trim(
        &self,
        trim: &Trim,
        last: StreamId,
        mut may_go: impl FnMut(StreamId) -> bool,
    ) -> Vec<StreamId> {
        let (excess, end) = match trim.bound {
            Bound::Length(max) => (self.length.saturating_sub(max), None),
            Bound::Id(min) => (u64::MAX, Some(min)),
        };
        let is_within = |id: StreamId| end.is_none_or(|end| id < end);
        let mut chosen = Vec::new();
        for (master, node) in self.nodes.range(StreamId::MIN, last) {
            let (count, living) = (chosen.len() as u64, node.living());
            if count == excess || trim.removed_max.is_some_and(|max| count + living > max) {
                break;
            }
            let entries = node.range(master, StreamId::MIN, last, Direction::Forward);
            let ids = entries
                .map(|entry| entry.id)
                .take_while(|&id| is_within(id));
            let room = usize::try_from(excess - count).unwrap_or(usize::MAX);
            chosen.extend(ids.filter(|&id| may_go(id)).take(room));
            if living > excess - count || !is_within(node.last_id(master)) {
                break;
            }
        }
        chosen
    }

    fn trim_first_node(&mut self, master: StreamId, excess: u64, trim: &Trim) -> u64 {
        let end = match trim.bound {
            Bound::Length(_) => StreamId::MAX,
            Bound::Id(min) => min,
        };
        self.edit(master, |node| node.remove_first(master, excess, end))
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        self.nodes.unshare();
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.nodes.relocate(mover);
    }
}

/// Whether an entry fits in the last node. The rule matches Redis, so that approximate trims see
/// the same node boundaries.
fn accepts(node: &Node, text_bytes: usize, fields: &[&[u8]], encodings: &Encodings) -> bool {
    let bytes_max = match encodings.stream_node_max_bytes {
        0 => LISTPACK_BYTES_MAX,
        max => max.min(LISTPACK_BYTES_MAX),
    };
    let entries_max = encodings.stream_node_max_entries as u64;
    node.listpack_bytes() + text_bytes < bytes_max
        && node.has_room_for(text_bytes, fields)
        && (entries_max == 0 || node.entries_count() < entries_max)
}

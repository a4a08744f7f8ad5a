//! A small document in one allocation. Commands unpack only the part that their path leads to.
//!
//! A value is a 16-bit head, with its kind and the size of its body, and then the body. That of an
//! array holds its elements, and that of an object a string and a value for each member. Numbers
//! are little-endian, without their high zero bytes. These bytes never leave memory.

use std::ops::Range;
use std::sync::Arc;

use smallvec::SmallVec;

use super::array::Array;
use super::object::Object;
use super::{Node, Printer, Step, Text};
use crate::error::CommandError;
use crate::relocate::{Mover, Reallocate};

/// The largest tree that is packed, which bounds the work of unpacking and of an edit.
const TREE_BYTES_MAX: usize = 4096;

const HEAD_BYTES: usize = 2;
const KIND_BITS: u32 = 3;

const NULL: u8 = 0;
const BOOL: u8 = 1;
const INTEGER: u8 = 2;
const UNSIGNED: u8 = 3;
const FLOAT: u8 = 4;
const STRING: u8 = 5;
const ARRAY: u8 = 6;
const OBJECT: u8 = 7;

/// A packed document.
#[derive(Clone, Debug)]
pub(super) struct Packed {
    bytes: Box<[u8]>,
    /// [`Node::bytes`] of the root.
    tree_bytes: usize,
}

/// The offsets of the containers around a value.
type Ancestors = SmallVec<usize, 4>;

impl Packed {
    /// `None` if the tree is too large.
    pub(super) fn new(root: &Node) -> Option<Self> {
        let tree_bytes = root.bytes();
        (tree_bytes <= TREE_BYTES_MAX).then(|| Self {
            // A copy, because the allocator may shrink a block without freeing anything.
            bytes: pack(root).as_slice().into(),
            tree_bytes,
        })
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(super) const fn tree_bytes(&self) -> usize {
        self.tree_bytes
    }

    pub(super) fn root(&self) -> Item<'_> {
        Item::first(&self.bytes, 0)
    }

    /// Lets `change` edit the value that `steps` lead to, if it exists. A new value that would make
    /// the document too large is returned instead of stored.
    pub(super) fn update<R>(
        &mut self,
        steps: &[Step],
        change: impl FnOnce(&mut Node) -> R,
    ) -> Option<(R, Option<Node>)> {
        let (item, ancestors) = self.find(steps)?;
        let mut node = item.unpack();
        let others_bytes = self.tree_bytes - node.bytes();
        let result = change(&mut node);
        let tree_bytes = others_bytes + node.bytes();
        if tree_bytes > TREE_BYTES_MAX {
            return Some((result, Some(node)));
        }
        self.splice(&ancestors, item.at..item.end(), &pack(&node));
        self.tree_bytes = tree_bytes;
        Some((result, None))
    }

    /// Lets `change` add, edit or remove one member of the object at `steps`, without unpacking the
    /// others. `None`, and no change, if there is no such object or the result is too large.
    pub(super) fn try_update_member<R>(
        &mut self,
        steps: &[Step],
        name: &Text,
        change: impl FnOnce(&mut Object) -> R,
    ) -> Option<R> {
        let (parent, mut ancestors) = self.find(steps).filter(|(it, _)| it.kind == OBJECT)?;
        let member = parent.member(name);
        let mut part = Object::from_distinct(member.map(|it| (name.clone(), it.unpack())));
        let others_count = parent.members().count() - part.len();
        let bytes_of =
            |part: &Object| part.bytes() + Object::index_bytes(others_count + part.len());
        let others_bytes = self.tree_bytes - bytes_of(&part);
        let result = change(&mut part);
        let tree_bytes = others_bytes + bytes_of(&part);
        if tree_bytes > TREE_BYTES_MAX {
            return None;
        }
        let old = match member {
            Some(value) => value.at - name.len() - HEAD_BYTES..value.end(),
            None => parent.end()..parent.end(),
        };
        let mut new = Vec::with_capacity(part.bytes());
        write_members(&mut new, &part);
        ancestors.push(parent.at);
        self.splice(&ancestors, old, &new);
        self.tree_bytes = tree_bytes;
        Some(result)
    }

    fn find(&self, steps: &[Step]) -> Option<(Item<'_>, Ancestors)> {
        let (mut item, mut ancestors) = (self.root(), Ancestors::new());
        for step in steps {
            ancestors.push(item.at);
            item = match (step, item.kind) {
                (Step::Index(index), ARRAY) => item.children().nth(*index)?,
                (Step::Name(name), OBJECT) => item.member(name)?,
                _ => return None,
            };
        }
        Some((item, ancestors))
    }

    fn splice(&mut self, ancestors: &[usize], old: Range<usize>, new: &[u8]) {
        if old.len() == new.len() {
            return self.bytes[old].copy_from_slice(new);
        }
        let mut bytes = [&self.bytes[..old.start], new, &self.bytes[old.end..]].concat();
        for &at in ancestors {
            let Item { kind, body, .. } = Item::first(&self.bytes[at..], at);
            write_head(&mut bytes[at..], kind, body.len() - old.len() + new.len());
        }
        self.bytes = bytes.into();
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.bytes.offer(mover);
    }
}

/// One value of a packed document.
#[derive(Clone, Copy)]
pub(super) struct Item<'a> {
    /// The offset of its head in the document.
    at: usize,
    kind: u8,
    body: &'a [u8],
}

impl<'a> Item<'a> {
    fn first(bytes: &'a [u8], at: usize) -> Self {
        let (head, rest) = bytes.split_first_chunk().expect("a value has a head");
        let head = u16::from_le_bytes(*head);
        let kind = head as u8 % (1 << KIND_BITS);
        let body = &rest[..usize::from(head >> KIND_BITS)];
        Self { at, kind, body }
    }

    pub(super) fn unpack(self) -> Node {
        let bits = || {
            self.body
                .iter()
                .rfold(0, |bits, &byte| bits << 8 | u64::from(byte))
        };
        match self.kind {
            NULL => Node::Null,
            BOOL => Node::Bool(bits() != 0),
            INTEGER => Node::Integer(bits().cast_signed()),
            UNSIGNED => Node::Unsigned(bits()),
            FLOAT => Node::Float(f64::from_bits(bits())),
            STRING => Node::String(Text::new(self.body)),
            ARRAY => Node::Array(Arc::new(Array::new(
                self.children().map(Self::unpack).collect(),
            ))),
            _ => object(
                self.members()
                    .map(|(name, it)| (Text::new(name), it.unpack())),
            ),
        }
    }

    /// Like [`Self::unpack`], but each object on the way keeps only the member with the next name.
    pub(super) fn unpack_along<'n>(self, mut names: impl Iterator<Item = &'n Text>) -> Node {
        let (Some(name), OBJECT) = (names.next(), self.kind) else {
            return self.unpack();
        };
        object(
            self.member(name)
                .map(|it| (name.clone(), it.unpack_along(names))),
        )
    }

    pub(super) fn print(self, printer: &mut Printer<'_>) -> Result<(), CommandError> {
        let print = |printer: &mut Printer<'_>, item: Self| item.print(printer);
        match self.kind {
            STRING => printer.string(self.body),
            ARRAY => printer.container(*b"[]", self.children(), print),
            OBJECT => printer.object(self.members(), print),
            _ => printer.node(&self.unpack()),
        }
    }

    pub(super) fn children_count(self) -> Option<usize> {
        match self.kind {
            ARRAY => Some(self.children().count()),
            OBJECT => Some(self.members().count()),
            _ => None,
        }
    }

    fn member(self, name: &Text) -> Option<Self> {
        let name = name.as_bytes();
        self.members()
            .find_map(|(own, item)| (own == name).then_some(item))
    }

    fn members(self) -> impl Iterator<Item = (&'a [u8], Self)> {
        let mut children = self.children();
        std::iter::from_fn(move || Some((children.next()?.body, children.next()?)))
    }

    fn children(self) -> impl Iterator<Item = Self> {
        let (mut rest, end) = (self.body, self.end());
        std::iter::from_fn(move || {
            let child = (!rest.is_empty()).then(|| Self::first(rest, end - rest.len()))?;
            rest = &rest[HEAD_BYTES + child.body.len()..];
            Some(child)
        })
    }

    const fn end(self) -> usize {
        self.at + HEAD_BYTES + self.body.len()
    }
}

fn object(members: impl IntoIterator<Item = (Text, Node)>) -> Node {
    Node::Object(Arc::new(Object::from_distinct(members)))
}

fn pack(node: &Node) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(node.bytes());
    write(&mut bytes, node);
    bytes
}

fn write(bytes: &mut Vec<u8>, node: &Node) {
    match node {
        Node::Null => write_bits(bytes, NULL, 0),
        Node::Bool(value) => write_bits(bytes, BOOL, u64::from(*value)),
        Node::Integer(number) => write_bits(bytes, INTEGER, number.cast_unsigned()),
        Node::Unsigned(number) => write_bits(bytes, UNSIGNED, *number),
        Node::Float(number) => write_bits(bytes, FLOAT, number.to_bits()),
        Node::String(text) => write_text(bytes, text),
        Node::Array(array) => write_value(bytes, ARRAY, |bytes| {
            array.iter().for_each(|node| write(bytes, node));
        }),
        Node::Object(object) => write_value(bytes, OBJECT, |bytes| write_members(bytes, object)),
    }
}

fn write_members(bytes: &mut Vec<u8>, object: &Object) {
    for (name, node) in object.iter() {
        write_text(bytes, name);
        write(bytes, node);
    }
}

fn write_bits(bytes: &mut Vec<u8>, kind: u8, bits: u64) {
    write_value(bytes, kind, |bytes| {
        bytes.extend_from_slice(&bits.to_le_bytes());
        bytes.truncate(bytes.len() - bits.leading_zeros() as usize / 8);
    });
}

fn write_text(bytes: &mut Vec<u8>, text: &Text) {
    write_value(bytes, STRING, |it| it.extend_from_slice(text.as_bytes()));
}

fn write_value(bytes: &mut Vec<u8>, kind: u8, write_body: impl FnOnce(&mut Vec<u8>)) {
    let at = bytes.len();
    bytes.extend_from_slice(&[0; HEAD_BYTES]);
    write_body(bytes);
    let body_bytes = bytes.len() - at - HEAD_BYTES;
    write_head(&mut bytes[at..], kind, body_bytes);
}

fn write_head(bytes: &mut [u8], kind: u8, body_bytes: usize) {
    const { assert!(TREE_BYTES_MAX << KIND_BITS <= u16::MAX as usize) };
    let size = u16::try_from(body_bytes << KIND_BITS).expect("no body is larger than its tree");
    bytes[..HEAD_BYTES].copy_from_slice(&(size | u16::from(kind)).to_le_bytes());
}

#[cfg(test)]
mod tests;

//! Converts a node to and from the listpack that Redis has in memory and in RDB files.
//!
//! The listpack starts with the counts of live and deleted entries, the number of shared field
//! names, those names and a zero. An entry has its flags, its id as a delta from the master id, its
//! values or its counted pairs, and the number of these elements.

use holdfast_formats::rdb::StreamId;
use holdfast_formats::{Element, Listpack, ListpackBuilder, ListpackIter};

use super::{
    FLAGS, Node, Pair, SAME_FIELDS, Tokens, block_with, entry_tokens, frame_bytes, write_frame,
};
use crate::values::direction::Direction;

/// The size, the element count and the end byte.
const EMPTY_BYTES: usize = 7;

/// Takes the elements of a listpack. Unlike a closure it is inlined, which matters for each of them.
trait Output {
    fn put(&mut self, element: Element<'_>);
}

impl Output for ListpackBuilder {
    #[inline(always)]
    fn put(&mut self, element: Element<'_>) {
        self.push(element);
    }
}

/// Counts their bytes.
struct Size(usize);

impl Output for Size {
    #[inline(always)]
    fn put(&mut self, element: Element<'_>) {
        self.0 += element.encoded_bytes();
    }
}

impl Node {
    /// `None` if the listpack is malformed or has no entry.
    pub(in crate::values::stream) fn from_listpack(
        master: StreamId,
        block: &Listpack,
    ) -> Option<Self> {
        let mut elements = block.iter();
        let names_count = usize::try_from(elements.nth(2)?.as_integer()?).ok()?;
        let names: Vec<_> = elements.by_ref().take(names_count).collect();
        elements.next()?;
        let mut pairs = Vec::new();
        read_entry(&mut elements.clone(), master, &names, &mut pairs)?;
        // The format allows a first entry with fewer fields than the header.
        let values = pairs.iter().map(|(_, value)| *value);
        let values = values.chain(std::iter::repeat(Element::Integer(0)));
        let header: Vec<_> = names.iter().copied().zip(values).collect();
        let mut node = Self::with_header(&header);
        let mut frames = node.used().to_vec();
        frames.reserve(block.bytes_len());
        let mut tokens = Tokens::default();
        while elements.position().is_some() {
            let (id, flags) = read_entry(&mut elements, master, &names, &mut pairs)?;
            tokens.clear();
            entry_tokens(
                &mut tokens,
                master,
                id,
                flags,
                &pairs,
                header.iter().copied(),
            );
            let start = frames.len();
            frames.resize(start + frame_bytes(tokens.bytes() as u64), 0);
            write_frame(&mut frames[start..], flags, &tokens);
            node.count_entry(master, id, flags, &pairs);
        }
        node.used_bytes = u32::try_from(frames.len()).ok()?;
        node.block = block_with(&frames, frames.len());
        Some(node)
    }

    pub(in crate::values::stream) fn to_listpack(&self, master: StreamId) -> Listpack {
        let mut builder = ListpackBuilder::new(self.listpack_bytes());
        self.counts().into_iter().for_each(|it| builder.push(it));
        header_elements(self.header().0, &mut builder);
        for placed in self.walk(master, Direction::Forward) {
            let (id, pairs) = (placed.entry.id, placed.entry.fields);
            entry_elements(master, id, placed.flags, pairs, &mut builder);
        }
        builder.finish()
    }

    /// The size of [`Self::to_listpack`], in constant time.
    pub(in crate::values::stream) fn listpack_bytes(&self) -> usize {
        let [living, deleted] = self.counts().map(Element::encoded_bytes);
        EMPTY_BYTES + living + deleted + self.elements_bytes as usize
    }

    fn counts(&self) -> [Element<'_>; 2] {
        [self.living, self.deleted].map(|count| integer(count.into()))
    }
}

/// What a header takes in the listpack, after the counts.
pub(super) fn header_bytes(pairs: &[Pair<'_>]) -> u32 {
    let mut size = Size(0);
    header_elements(pairs.iter().copied(), &mut size);
    size.0 as u32
}

/// What an entry takes in the listpack.
pub(super) fn entry_bytes<'a>(
    master: StreamId,
    id: StreamId,
    flags: u8,
    pairs: impl ExactSizeIterator<Item = Pair<'a>>,
) -> u32 {
    let mut size = Size(0);
    entry_elements(master, id, flags, pairs, &mut size);
    size.0 as u32
}

fn header_elements<'a>(pairs: impl ExactSizeIterator<Item = Pair<'a>>, output: &mut impl Output) {
    output.put(integer(pairs.len() as u64));
    pairs.for_each(|(name, _)| output.put(name));
    output.put(integer(0));
}

fn entry_elements<'a>(
    master: StreamId,
    id: StreamId,
    flags: u8,
    pairs: impl ExactSizeIterator<Item = Pair<'a>>,
    output: &mut impl Output,
) {
    let count = pairs.len() as u64;
    output.put(integer(flags.into()));
    output.put(integer(id.ms.wrapping_sub(master.ms)));
    output.put(integer(id.sequence.wrapping_sub(master.sequence)));
    if flags & SAME_FIELDS != 0 {
        for (_, value) in pairs {
            output.put(value);
        }
        output.put(integer(count + 3));
    } else {
        output.put(integer(count));
        for (name, value) in pairs {
            output.put(name);
            output.put(value);
        }
        output.put(integer(2 * count + 4));
    }
}

/// Returns the id and flags of the next entry, and leaves its fields in `pairs`.
fn read_entry<'a>(
    elements: &mut ListpackIter<'a>,
    master: StreamId,
    names: &[Element<'a>],
    pairs: &mut Vec<Pair<'a>>,
) -> Option<(StreamId, u8)> {
    let mut integer = || elements.next()?.as_integer();
    let flags = integer()? as u8 & FLAGS;
    let id = StreamId {
        ms: master.ms.wrapping_add_signed(integer()?),
        sequence: master.sequence.wrapping_add_signed(integer()?),
    };
    pairs.clear();
    if flags & SAME_FIELDS != 0 {
        for &name in names {
            pairs.push((name, elements.next()?));
        }
    } else {
        for _ in 0..integer()? {
            pairs.push((elements.next()?, elements.next()?));
        }
    }
    elements.next()?;
    Some((id, flags))
}

const fn integer(number: u64) -> Element<'static> {
    Element::Integer(number.cast_signed())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Integers of every width and both signs.
    fn number() -> impl Strategy<Value = i64> {
        (any::<i64>(), 0..64_u32).prop_map(|(number, shift)| number >> shift)
    }

    fn element() -> impl Strategy<Value = Element<'static>> {
        static TEXT: [u8; 20_000] = [b'1'; 20_000];
        prop_oneof![
            number().prop_map(Element::Integer),
            (0..TEXT.len(), 0..16_u32)
                .prop_map(|(len, shift)| Element::Text(&TEXT[..len >> shift])),
            prop::sample::select(&[1, i64::MIN, i64::MAX][..]).prop_map(Element::Integer),
        ]
    }

    proptest! {
        #[test]
        fn any_listpack_of_a_node_comes_back_byte_for_byte(
            (ms, sequence) in any::<(u64, u64)>(),
            names in prop::collection::vec(element(), 0..4),
            entries in prop::collection::vec(
                (0..4_i64, number(), number(), 0..4_usize, prop::collection::vec(element(), 6)),
                1..12,
            ),
        ) {
            let count = |count: usize| integer(count as u64);
            let deleted = entries.iter().filter(|entry| entry.0 % 2 == 1).count();
            let mut elements = [entries.len() - deleted, deleted, names.len()].map(count).to_vec();
            elements.extend(names.iter().chain(&[count(0)]));
            for (flags, ms, sequence, pairs_count, texts) in entries {
                let start = elements.len();
                elements.extend([flags, ms, sequence].map(Element::Integer));
                elements.extend((flags < 2).then_some(count(pairs_count)));
                elements.extend(&texts[..if flags < 2 { 2 * pairs_count } else { names.len() }]);
                elements.push(count(elements.len() - start));
            }
            let (master, block) = (StreamId { ms, sequence }, Listpack::from_elements(&elements));
            prop_assert_eq!(Listpack::check(block.bytes()).unwrap(), elements.len());

            let node = Node::from_listpack(master, &block).unwrap();
            prop_assert_eq!(node.listpack_bytes(), block.bytes_len());
            prop_assert_eq!(node.to_listpack(master), block);
            let offsets = |direction| Vec::from_iter(node.walk(master, direction).map(|it| it.at));
            let backward = offsets(Direction::Backward);
            prop_assert!(backward.into_iter().rev().eq(offsets(Direction::Forward)));

            elements.pop();
            prop_assert!(Node::from_listpack(master, &Listpack::from_elements(&elements)).is_none());
        }
    }
}

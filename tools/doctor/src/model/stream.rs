//! Converts between stream entries and the listpack nodes that files store them in.
//!
//! The readers have already validated the nodes. A malformed one still only ends the iteration and
//! never panics.

use holdfast_engine::ledger::owner_of;
use holdfast_formats::rdb::StreamId;
use holdfast_formats::{Element, Listpack, ListpackIter};
use holdfast_ledger::journal;

use super::value::Stream;

/// Entry flags.
const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;

/// An entry of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its id.
    pub id: StreamId,
    /// Its fields and their values.
    pub pairs: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Entry {
    /// As XRANGE shows it: the packed entry of a ledger becomes text.
    pub(crate) fn shown(mut self) -> Self {
        if let [(field, value)] = &self.pairs[..]
            && let Some(words) = journal::shown(self.id, field, value)
        {
            let mut words = words.iter().skip(1).map(<[u8]>::to_vec);
            self.pairs = std::iter::from_fn(|| words.next().zip(words.next())).collect();
        }
        self
    }

    /// The inverse of [`shown_entries`].
    pub(super) fn stored_in(mut self, key: &[u8]) -> Self {
        let words = self.pairs.iter().flat_map(|(field, value)| [field, value]);
        let pack = |_| journal::packed_from(self.id, &words.collect::<Vec<_>>());
        if let Some(value) = owner_of(key).and_then(pack) {
            self.pairs = vec![(journal::PACKED_FIELD.to_vec(), value)];
        }
        self
    }
}

/// The entries of a key for a reader. Only a ledger's journal is unpacked, because only there can the
/// text be told from an application's own entry when it is read back.
pub(crate) fn shown_entries(key: &[u8], stream: &Stream) -> impl Iterator<Item = Entry> {
    let is_journal = owner_of(key).is_some();
    entries(stream).map(move |it| if is_journal { it.shown() } else { it })
}

/// A stream's entries in ascending id order, without the deleted ones.
pub fn entries(stream: &Stream) -> impl Iterator<Item = Entry> {
    stream
        .nodes
        .iter()
        .flat_map(|(master, block)| node_entries(*master, block))
}

/// Redis's default limits for a stream node.
const NODE_ENTRIES_MAX: i64 = 100;
const NODE_BYTES_MAX: usize = 4096;

/// Packs entries, given in ascending id order, into nodes.
#[derive(Debug, Default)]
pub(super) struct NodePacker {
    nodes: Vec<(StreamId, Listpack)>,
    /// The entry count and the master fields of the last node.
    entries_count: i64,
    fields: Vec<Vec<u8>>,
}

impl NodePacker {
    pub(super) fn push(&mut self, entry: &Entry) {
        let is_full = |block: &Listpack| {
            self.entries_count >= NODE_ENTRIES_MAX || block.bytes_len() >= NODE_BYTES_MAX
        };
        let last = self.nodes.last().filter(|(_, block)| !is_full(block));
        if last.is_none() {
            self.begin(entry);
        }
        let Some((master, block)) = self.nodes.last_mut() else {
            return;
        };
        let has_same = entry.pairs.iter().map(|(name, _)| name).eq(&self.fields);
        block.push_back_integer(if has_same { SAME_FIELDS } else { 0 });
        block.push_back_integer(entry.id.ms.wrapping_sub(master.ms).cast_signed());
        let sequence = entry.id.sequence.wrapping_sub(master.sequence);
        block.push_back_integer(sequence.cast_signed());
        let count = i64::try_from(entry.pairs.len()).unwrap_or(i64::MAX);
        if !has_same {
            block.push_back_integer(count);
        }
        for (name, value) in &entry.pairs {
            if !has_same {
                block.push_back(name);
            }
            block.push_back(value);
        }
        // `lp-count`: the entry's number of elements, for backward traversal.
        block.push_back_integer(if has_same { count + 3 } else { 2 * count + 4 });
        self.entries_count += 1;
        if let Some(first) = block.first() {
            block.replace_integer(first, self.entries_count);
        }
    }

    fn begin(&mut self, entry: &Entry) {
        self.fields = entry.pairs.iter().map(|(name, _)| name.clone()).collect();
        self.entries_count = 0;
        let mut block = Listpack::new();
        block.push_back_integer(0);
        block.push_back_integer(0);
        block.push_back_integer(i64::try_from(self.fields.len()).unwrap_or(i64::MAX));
        for name in &self.fields {
            block.push_back(name);
        }
        block.push_back_integer(0);
        self.nodes.push((entry.id, block));
    }

    pub(super) fn finish(self) -> Vec<(StreamId, Listpack)> {
        self.nodes
    }
}

fn node_entries(master: StreamId, block: &Listpack) -> Vec<Entry> {
    let mut found = Vec::new();
    let mut elements = block.iter();
    // The counts in the master entry are ignored: read until the listpack ends.
    let Some(fields) = read_master(&mut elements) else {
        return found;
    };
    while let Some((is_deleted, entry)) = read_entry(&mut elements, master, &fields) {
        if !is_deleted {
            found.push(entry);
        }
    }
    found
}

/// Reads a node's master entry, and returns its field names.
fn read_master(elements: &mut ListpackIter<'_>) -> Option<Vec<Vec<u8>>> {
    let _count = elements.next()?.as_integer()?;
    let _deleted = elements.next()?.as_integer()?;
    let fields = elements.next()?.as_integer()?;
    let fields = (0..fields)
        .map(|_| elements.next().map(Element::to_vec))
        .collect::<Option<_>>();
    elements.next()?;
    fields
}

fn read_entry(
    elements: &mut ListpackIter<'_>,
    master: StreamId,
    fields: &[Vec<u8>],
) -> Option<(bool, Entry)> {
    let flags = elements.next()?.as_integer()?;
    let ms = elements.next()?.as_integer()?;
    let sequence = elements.next()?.as_integer()?;
    let pairs = if flags & SAME_FIELDS != 0 {
        let pair = |name: &Vec<u8>| Some((name.clone(), elements.next()?.to_vec()));
        fields.iter().map(pair).collect::<Option<_>>()?
    } else {
        let count = elements.next()?.as_integer()?;
        (0..count)
            .map(|_| Some((elements.next()?.to_vec(), elements.next()?.to_vec())))
            .collect::<Option<_>>()?
    };
    let _back = elements.next()?;
    let id = StreamId {
        ms: master.ms.wrapping_add_signed(ms),
        sequence: master.sequence.wrapping_add_signed(sequence),
    };
    Some((flags & DELETED != 0, Entry { id, pairs }))
}

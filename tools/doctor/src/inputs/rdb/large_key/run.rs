//! `Run`: adjacent items of a collection, up to damage or to the end of its items.

use std::io::{Read, Seek};
use std::ops::Range;

use holdfast_formats::rdb::{Part, StreamId};

use super::shape::Shape;
use super::{Salvage, ZEROS};
use crate::base::error::DoctorError;
use crate::inputs::rdb::digest::{Hashes, hash_of};
use crate::inputs::rdb::name_hashes::TOLD_APART_MAX;
use crate::inputs::rdb::suspect_keys::PAGE_BYTES;
use crate::model::Kind;

/// How many plain elements must parse behind a gap, and how many of them may be unusual.
const CHAIN_ITEMS: usize = 12;
const CHAIN_UNUSUAL_MAX: usize = 3;
/// A writer that packs a list's nodes gives no shorter element a node of its own.
const PLAIN_NODE_BYTES_MIN: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Run {
    pub(super) bytes: Range<u64>,
    pub(super) items: u64,
    pub(super) elements: u64,
    /// How many items resemble those before the first gap.
    pub(super) usual: u64,
    /// The first and the last id in a stream.
    pub(super) ids: Option<(StreamId, StreamId)>,
    pub(super) members: Hashes,
    /// Where it ended, and its number of items, before it entered each of its last two pages.
    pub(super) page_entries: [Option<(u64, u64)>; 2],
    /// Whether the value's items end with it. If not, the next run starts from `search_from` on.
    pub(super) is_last: bool,
    pub(super) search_from: u64,
}

impl Run {
    pub(super) fn empty(at: u64, search_from: u64) -> Self {
        Self {
            bytes: at..at,
            search_from,
            ..Self::default()
        }
    }

    pub(super) fn mean_bytes(&self) -> u64 {
        (self.bytes.end - self.bytes.start).div_ceil(self.items.max(1))
    }

    fn push(&mut self, item: &Item) {
        if item.end / PAGE_BYTES > self.bytes.end / PAGE_BYTES {
            self.page_entries = [Some((self.bytes.end, self.items)), self.page_entries[0]];
        }
        self.bytes.end = item.end;
        self.items += 1;
        self.elements += item.elements;
        self.usual += u64::from(item.is_usual);
        self.ids = item
            .ids
            .map(|(first, last)| (self.ids.map_or(first, |ids| ids.0), last));
    }
}

/// An element or a node.
#[derive(Default)]
struct Item {
    end: u64,
    elements: u64,
    ids: Option<(StreamId, StreamId)>,
    /// The name and the value of a plain element.
    shapes: Option<[Shape; 2]>,
    /// The hash of a name that must be unique.
    member: Option<u64>,
    is_usual: bool,
}

impl Item {
    /// Whether it may be the start of the next key, whose type code then passes for a length.
    fn may_be_record(&self) -> bool {
        !self.is_usual || self.shapes.is_some_and(|[name, _]| name.has_binary())
    }
}

impl<R: Read + Seek> Salvage<'_, R> {
    pub(super) fn run_at(&mut self, start: u64) -> Result<Run, DoctorError> {
        let is_first = self.runs.is_empty();
        let (mut run, mut at) = (Run::empty(start, start + 1), start);
        // An item joins the run once the next one parses, because damage may begin inside it.
        let mut held: Option<Item> = None;
        let mut last_id = self.last_id;
        for count in 0.. {
            if count % 4096 == 4095 {
                self.progress.at(at)?;
            }
            if count == self.left {
                run.is_last = is_first;
                break;
            }
            let item = self.item_at(at, u64::MAX, last_id)?;
            let is_full = run.members.len() + self.members.len() >= TOLD_APART_MAX;
            let item =
                item.filter(|it| it.member.is_none_or(|it| is_full || run.members.insert(it)));
            if item.as_ref().is_none_or(Item::may_be_record) && !self.extent.is_cut {
                run.is_last = self.kind != Kind::Stream
                    && self.has_records_at(at)?
                    && !self.is_foreign_end(at, self.runs.first().unwrap_or(&run).mean_bytes())?;
            }
            let Some(item) = item.filter(|_| !run.is_last) else {
                break;
            };
            (run.search_from, at) = (at + 1, item.end);
            last_id = item.ids.map(|(_, last)| last);
            if let Some(before) = held.replace(item) {
                run.push(&before);
                for (shape, one) in self
                    .shapes
                    .iter_mut()
                    .zip(before.shapes.into_iter().flatten())
                {
                    if is_first {
                        shape.add(one);
                    }
                }
            }
        }
        let is_sure = run.is_last || self.extent.is_cut || run.items + 1 == self.left;
        if let Some(item) = held.filter(|item| is_sure || item.shapes.is_none()) {
            run.push(&item);
            run.search_from = at;
        }
        Ok(run)
    }

    /// If items resume at `at`, returns the start of the first one that can be trusted.
    pub(super) fn run_start_at(&mut self, at: u64) -> Result<Option<u64>, DoctorError> {
        let bytes_max = self.scanner.probed_bytes_max();
        let start = match self.item_at(at, bytes_max, self.last_id)? {
            Some(first) if first.shapes.is_none() => return Ok(Some(at)),
            Some(first) if first.is_usual => first.end,
            _ => return Ok(None),
        };
        let (mut end, mut unusual, mut members) = (start, 0, Hashes::default());
        for count in 1..CHAIN_ITEMS {
            let Some(item) = self.item_at(end, bytes_max, None)? else {
                let is_end = count > 1 && unusual == 0 && self.has_records_at(end)?;
                return Ok(is_end.then_some(start));
            };
            unusual += usize::from(!item.is_usual);
            let is_twice = item.member.is_some_and(|member| !members.insert(member));
            if is_twice || unusual > CHAIN_UNUSUAL_MAX.min(count - 1) {
                return Ok(None);
            }
            end = item.end;
        }
        Ok(Some(start))
    }

    /// `None` if the bytes cannot be a further item of this collection.
    fn item_at(
        &mut self,
        at: u64,
        bytes_max: u64,
        last_id: Option<StreamId>,
    ) -> Result<Option<Item>, DoctorError> {
        let mut item = Item {
            elements: 1,
            is_usual: true,
            ..Item::default()
        };
        let (kind, has_nodes) = (self.kind, self.has_nodes());
        let mut name_bytes = 0;
        let mut reader = self
            .scanner
            .items_at(at, bytes_max, self.extent.collection)?;
        let read = match kind {
            Kind::Stream => reader.stream_node(last_id).map(|node| {
                (item.elements, item.ids) = (node.length, Some((node.first_id, node.last_id)));
            }),
            _ => reader.item(&mut |part: Part<'_>| {
                if let Part::ListPacked(node) = &part {
                    item.elements = node.len() as u64;
                } else if let Some(strings @ [name, _]) = strings_of(&part) {
                    name_bytes = name.len();
                    item.shapes = Some(strings.map(Shape::of));
                    item.member = (kind != Kind::List).then(|| hash_of(name));
                }
                Ok(())
            }),
        };
        item.end = reader.position();
        let Some([name, value]) = item
            .shapes
            .filter(|_| read.is_some() && !self.extent.is_cut)
        else {
            return Ok(read.map(|()| item));
        };
        item.is_usual = name_bytes > 0
            && (has_nodes || self.shapes[0].includes(name) && self.shapes[1].includes(value));
        let is_damage = self.has_only_packed_nodes() && name_bytes < PLAIN_NODE_BYTES_MIN
            || name_bytes == 0 && (has_nodes || self.scanner.window(at, ZEROS.len())? == ZEROS)
            || self.shapes[0].excludes(name)
            || item
                .member
                .is_some_and(|member| self.members.contains(&member));
        Ok((!is_damage).then_some(item))
    }

    /// Whether there are nodes before the first gap, and none of them is a plain element.
    fn has_only_packed_nodes(&self) -> bool {
        let has_items = self.runs.first().is_some_and(|run| run.items > 0);
        self.has_nodes() && has_items && self.shapes[0].is_empty()
    }
}

/// The name and the value of a plain element.
const fn strings_of<'p>(part: &Part<'p>) -> Option<[&'p [u8]; 2]> {
    match *part {
        Part::ListElement(name) | Part::SetMember(name) | Part::ZsetMember { member: name, .. } => {
            Some([name, &[]])
        }
        Part::HashField { field, value, .. } => Some([field, value]),
        _ => None,
    }
}

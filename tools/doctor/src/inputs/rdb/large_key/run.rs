//! `Run`: adjacent items of a collection, up to damage or to the end of its items.

use std::io::{Read, Seek};
use std::ops::Range;

use holdfast_formats::rdb::{Part, StreamId};

use super::shape::Shape;
use super::{Salvage, ZEROS};
use crate::base::error::DoctorError;
use crate::inputs::rdb::digest::{Hashes, hash_of};
use crate::inputs::rdb::name_hashes::TOLD_APART_MAX;
use crate::inputs::seam::PAGE_BYTES;
use crate::model::Kind;

/// How many plain elements must parse behind a gap, and how many of them may be unusual.
const CHAIN_ITEMS: usize = 12;
const CHAIN_UNUSUAL_MAX: usize = 3;
/// How many items confirm one that crosses into another page.
const CONFIRMING_ITEMS: usize = 3;
/// How far into an unusual item real ones are looked for.
const SPANNED_OFFSETS_MAX: u64 = 1024;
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
    start: u64,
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
    const fn enters_page(&self) -> bool {
        self.end / PAGE_BYTES > self.start / PAGE_BYTES
    }

    /// Whether it may be the start of the next key, whose type code then passes for a length.
    fn may_be_record(&self) -> bool {
        !self.is_usual || self.shapes.is_some_and(|[name, _]| name.has_binary())
    }
}

/// The last items read. Damage may begin inside an item, so it joins a run only once a usual one follows.
#[derive(Default)]
struct Held {
    items: Vec<Item>,
    /// How many of the last items were unusual. After many, the elements have changed their shape.
    unusual_count: usize,
}

impl Held {
    /// Whether the next item may be read from the wrong offset, because another page has begun.
    fn doubts(&self, next: &Item) -> bool {
        !next.is_usual
            && self.unusual_count < CHAIN_ITEMS
            && self.items.iter().chain([next]).any(Item::enters_page)
    }

    /// Returns the items that `next` confirms.
    fn push(&mut self, next: Item) -> impl Iterator<Item = Item> {
        self.unusual_count = if next.is_usual {
            0
        } else {
            self.unusual_count + 1
        };
        let count = self.items.len();
        let mut recent = count.saturating_sub(CONFIRMING_ITEMS - 1)..count;
        let confirmed_count = match self.unusual_count {
            1..=CHAIN_ITEMS => 0,
            _ => recent
                .find(|index| self.items[*index].enters_page())
                .unwrap_or(count),
        };
        self.items.push(next);
        self.items.drain(..confirmed_count)
    }
}

impl<R: Read + Seek> Salvage<'_, R> {
    pub(super) fn run_at(&mut self, start: u64) -> Result<Run, DoctorError> {
        let (mut run, mut at) = (Run::empty(start, start + 1), start);
        let mut held = Held::default();
        let mut last_id = self.last_id;
        for count in 0.. {
            if count % 4096 == 4095 {
                self.progress.at(at)?;
            }
            if count == self.left {
                run.is_last = self.runs.is_empty();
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
            if held.doubts(&item) && self.spans_items(&item)? {
                break;
            }
            (at, last_id) = (item.end, item.ids.map(|(_, last)| last));
            for confirmed in held.push(item) {
                self.join(&mut run, &confirmed);
            }
        }
        let is_complete = run.items + held.items.len() as u64 == self.left;
        let is_sure = run.is_last || self.extent.is_cut || is_complete;
        let last_node = held.items.iter().rposition(|item| item.shapes.is_none());
        for (index, item) in held.items.iter().enumerate() {
            if !is_sure && Some(index) > last_node {
                run.search_from = item.start + 1;
                break;
            }
            self.join(&mut run, item);
            run.search_from = item.end;
        }
        Ok(run)
    }

    /// Adds an item to a run. Those of the first run show what the elements look like.
    fn join(&mut self, run: &mut Run, item: &Item) {
        run.push(item);
        if let Some([name, value]) = item.shapes.filter(|_| self.runs.is_empty()) {
            self.shapes[0].add(name);
            self.shapes[1].add(value);
        }
    }

    /// Whether real items start inside this one. Where a page does not continue the one before it, a
    /// character is read as a length. If the real lengths are characters too, the result is text.
    fn spans_items(&mut self, item: &Item) -> Result<bool, DoctorError> {
        let end = item.end.min(item.start + SPANNED_OFFSETS_MAX);
        Ok(self.first_run_start(item.start + 1..end)?.is_some())
    }

    /// Like `run_start_at`, for the first of these offsets at which items resume.
    pub(super) fn first_run_start(
        &mut self,
        offsets: Range<u64>,
    ) -> Result<Option<u64>, DoctorError> {
        for at in offsets {
            if let Some(start) = self.run_start_at(at)? {
                return Ok(Some(start));
            }
        }
        Ok(None)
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

    /// Whether usual items lead from the page before `boundary` into the next one.
    pub(super) fn is_continued_at(&mut self, boundary: u64) -> Result<bool, DoctorError> {
        let from = boundary.saturating_sub(PAGE_BYTES);
        let start = match from <= self.extent.items.start {
            true => Some(self.extent.items.start),
            false => self.first_run_start(from..boundary)?,
        };
        let Some(mut at) = start else {
            return Ok(false);
        };
        let mut behind_count = 0;
        while behind_count <= CONFIRMING_ITEMS {
            match self.item_at(at, self.scanner.probed_bytes_max(), None)? {
                Some(item) if item.is_usual || item.end <= boundary => at = item.end,
                _ => return Ok(false),
            }
            behind_count += usize::from(at > boundary);
        }
        Ok(true)
    }

    /// `None` if the bytes cannot be a further item of this collection.
    fn item_at(
        &mut self,
        at: u64,
        bytes_max: u64,
        last_id: Option<StreamId>,
    ) -> Result<Option<Item>, DoctorError> {
        let mut item = Item {
            start: at,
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
            || self.copies.touch(&(at..item.end))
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
        Part::ListElement(name)
        | Part::SetMember { member: name, .. }
        | Part::ZsetMember { member: name, .. } => Some([name, &[]]),
        Part::HashField { field, value, .. } => Some([field, value]),
        _ => None,
    }
}

//! Cuts a collection into pieces, on any thread.

use std::io;
use std::ops::Range;

use holdfast_formats::DecimalBuffer;
use holdfast_formats::rdb::{Compression, DumpWriter, ValueWriter};

use super::{ELEMENT_BYTES, PIECE_BYTES_MAX};
use crate::captured::CapturedValue;
use crate::digest::streamed::ItemSums;
use crate::digest::{self, Digest};
use crate::saved;
use crate::value::{Value, ValueRef};
use crate::values::unordered::{Item, Kind, Visitor};

/// A value as it was at one moment. It shares its large parts with the original.
#[derive(Clone, Debug)]
pub struct SharedValue {
    pub(super) value: CapturedValue,
    length: u64,
}

type Emit<'e, E> = &'e mut dyn FnMut(Vec<u8>) -> Result<(), E>;
type Writer<'w> = ValueWriter<'w, io::Empty>;

impl SharedValue {
    /// Takes a value as it is now.
    #[must_use]
    pub fn of(value: ValueRef<'_>) -> Self {
        Self {
            value: CapturedValue::shared(value),
            length: super::length(value).unwrap_or(0),
        }
    }

    /// The length that the end of an upload states.
    #[must_use]
    pub const fn length(&self) -> u64 {
        self.length
    }

    /// Its logical digest.
    #[must_use]
    pub fn digest(&self) -> Digest {
        if let CapturedValue::Value(value) = &self.value {
            return digest::of_value(value.as_ref());
        }
        let mut sums = ItemSums::new(Kind::SortedSet);
        self.value.for_each_item(&mut |item| sums.add(item));
        sums.finish().logical
    }

    /// Calls `emit` with each piece of a list, set, hash, sorted set or stream.
    ///
    /// # Errors
    /// `emit` fails.
    pub fn cut<E>(&self, emit: Emit<'_, E>) -> Result<(), E> {
        match &self.value {
            CapturedValue::Value(Value::Stream(stream)) => {
                stream.for_each_fragment(PIECE_BYTES_MAX, &mut |fragment| {
                    emit(payload(|to| {
                        saved::write_value(ValueRef::Stream(fragment), to)
                    }))
                })
            }
            CapturedValue::Value(Value::List(list)) => cut(write_list, emit, |visit| {
                let mut text = DecimalBuffer::new();
                list.iter()
                    .for_each(|it| visit(Item::Member(it.to_bytes(&mut text), None)));
            }),
            unordered => cut_items(emit, |visit| unordered.for_each_item(visit)),
        }
    }
}

/// Cuts the items of a hash, set or sorted set that `for_each` visits.
pub(crate) fn cut_items<E>(emit: Emit<'_, E>, for_each: impl FnOnce(Visitor<'_>)) -> Result<(), E> {
    cut(write_items, emit, for_each)
}

/// Collects the items of each piece, because its payload starts with their number.
fn cut<E>(
    write: impl Fn(&[Item<&[u8]>], Writer<'_>) -> io::Result<()>,
    emit: Emit<'_, E>,
    for_each: impl FnOnce(Visitor<'_>),
) -> Result<(), E> {
    let mut flush = |texts: &[u8], items: &[Item<Range<usize>>]| {
        let items: Vec<_> = items
            .iter()
            .map(|it| it.map(|range| &texts[range.clone()]))
            .collect();
        match items.is_empty() {
            true => Ok(()),
            false => emit(payload(|to| write(&items, to))),
        }
    };
    let (mut texts, mut items, mut result) = (Vec::new(), Vec::new(), Ok(()));
    for_each(&mut |item| {
        if result.is_err() {
            return;
        }
        if texts.len() + items.len() * ELEMENT_BYTES + item.bytes() > PIECE_BYTES_MAX {
            result = flush(&texts, &items);
            texts.clear();
            items.clear();
        }
        items.push(item.map(|text| {
            texts.extend_from_slice(text);
            texts.len() - text.len()..texts.len()
        }));
    });
    result.and_then(|()| flush(&texts, &items))
}

fn payload(write: impl FnOnce(Writer<'_>) -> io::Result<()>) -> Vec<u8> {
    let mut writer = DumpWriter::new(Compression::None);
    write(writer.value()).expect("writing to memory does not fail");
    writer.finish()
}

fn write_list(items: &[Item<&[u8]>], mut writer: Writer<'_>) -> io::Result<()> {
    writer.list_elements(items.len())?;
    items.iter().try_for_each(|it| writer.element(it.name()))?;
    writer.finish();
    Ok(())
}

fn write_items(items: &[Item<&[u8]>], mut writer: Writer<'_>) -> io::Result<()> {
    let expiry_times = items
        .iter()
        .copied()
        .filter_map(|mut it| it.take_deadline());
    let first_ms = expiry_times.min();
    match (items[0], first_ms) {
        (Item::Field(..), Some(first_ms)) => writer.expiring_pairs(items.len(), first_ms)?,
        (Item::Field(..), None) => writer.hash_pairs(items.len())?,
        (Item::Member(..), Some(first_ms)) => writer.expiring_members(items.len(), first_ms)?,
        (Item::Member(..), None) => writer.set_members(items.len())?,
        (Item::Scored(..), _) => writer.zset_pairs(items.len())?,
    }
    items.iter().try_for_each(|item| match *item {
        Item::Field(name, value, at_ms) if first_ms.is_some() => {
            writer.expiring_pair(name, value, at_ms)
        }
        Item::Field(name, value, _) => writer.pair(name, value),
        Item::Member(name, at_ms) if first_ms.is_some() => writer.expiring_member(name, at_ms),
        Item::Member(name, _) => writer.member(name),
        Item::Scored(name, score) => writer.scored(name, score),
    })?;
    writer.finish();
    Ok(())
}

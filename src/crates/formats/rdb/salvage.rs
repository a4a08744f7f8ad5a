//! Recovers elements from a damaged value. Only the doctor does this, never the server.
//!
//! Called through `RdbReader::salvage_value`. Elements are returned unchanged and in file order, up
//! to the first detectable damage. The redundant fields of packed blocks (sizes, counts, a single
//! back length) are ignored.

use std::io::Read;

use super::codes::{NODE_PACKED, NODE_PLAIN, type_code as code};
use super::input::Input;
use super::packed;
use super::ziplist;
use crate::integer::DecimalBuffer;
use crate::listpack::Listpack;

/// The type of a salvaged collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SalvagedKind {
    /// A list: elements in order.
    List,
    /// A set: members.
    Set,
    /// A hash: alternating fields and values.
    Hash,
    /// A sorted set: alternating members and scores as text.
    Zset,
}

/// Whether anything is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completeness {
    /// Every element is there: only redundant fields were damaged.
    Whole,
    /// Elements may be missing.
    Part,
}

/// What could be read of a damaged collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Salvaged {
    /// The collection's type.
    pub kind: SalvagedKind,
    /// The elements. Hashes and sorted sets have two per entry.
    pub elements: Vec<Vec<u8>>,
    /// Whether all elements were recovered.
    pub completeness: Completeness,
}

/// How a packed block holds its entries.
#[derive(Clone, Copy)]
enum Form {
    Listpack,
    Ziplist,
}

/// Recovers the elements of a value of type `code` that end by offset `until`, up to `bytes_max`
/// bytes in total. `None` if the type is not a collection that can be recovered in part.
pub(super) fn value<R: Read>(
    input: &mut Input<R>,
    code: u8,
    until: u64,
    bytes_max: usize,
) -> Option<Salvaged> {
    let kind = match code {
        code::LIST | code::LIST_ZIPLIST | code::QUICKLIST_ZIPLIST | code::QUICKLIST => {
            SalvagedKind::List
        }
        code::SET | code::SET_LISTPACK => SalvagedKind::Set,
        code::HASH | code::HASH_ZIPLIST | code::HASH_LISTPACK => SalvagedKind::Hash,
        code::ZSET | code::ZSET_TEXT | code::ZSET_ZIPLIST | code::ZSET_LISTPACK => {
            SalvagedKind::Zset
        }
        _ => return None,
    };
    let mut kept = Kept {
        elements: Vec::new(),
        bytes_left: bytes_max,
        until,
    };
    let whole = match code {
        code::LIST_ZIPLIST | code::HASH_ZIPLIST | code::ZSET_ZIPLIST => {
            kept.block(input, Form::Ziplist)
        }
        code::SET_LISTPACK | code::HASH_LISTPACK | code::ZSET_LISTPACK => {
            kept.block(input, Form::Listpack)
        }
        code::QUICKLIST_ZIPLIST => {
            kept.items(input, |kept, input| kept.block(input, Form::Ziplist))
        }
        code::QUICKLIST => kept.items(input, Kept::node),
        code::LIST | code::SET => kept.items(input, Kept::string),
        code::HASH => kept.items(input, |kept, input| {
            kept.string(input)?;
            kept.string(input)
        }),
        _ => kept.items(input, |kept, input| kept.scored(input, code)),
    };
    let mut elements = kept.elements;
    let mut completeness = match whole {
        Some(()) => Completeness::Whole,
        None => Completeness::Part,
    };
    if matches!(kind, SalvagedKind::Hash | SalvagedKind::Zset) && !elements.len().is_multiple_of(2)
    {
        elements.pop();
        completeness = Completeness::Part;
    }
    Some(Salvaged {
        kind,
        elements,
        completeness,
    })
}

struct Kept {
    elements: Vec<Vec<u8>>,
    bytes_left: usize,
    /// Items that end after this offset are not part of the value.
    until: u64,
}

impl Kept {
    fn push(&mut self, element: Vec<u8>) -> Option<()> {
        // Count the `Vec` itself, so that empty elements use up the budget too.
        let cost = element.len().saturating_add(size_of::<Vec<u8>>());
        self.bytes_left = self.bytes_left.checked_sub(cost)?;
        self.elements.push(element);
        Some(())
    }

    /// Reads a count and that many items. Returns `None` at the first damaged one.
    fn items<R: Read>(
        &mut self,
        input: &mut Input<R>,
        item: impl Fn(&mut Self, &mut Input<R>) -> Option<()>,
    ) -> Option<()> {
        let count = input.length().ok()?;
        for _ in 0..count {
            let before = self.elements.len();
            item(self, input)?;
            if input.position() > self.until {
                self.elements.truncate(before);
                return None;
            }
        }
        Some(())
    }

    fn string<R: Read>(&mut self, input: &mut Input<R>) -> Option<()> {
        let text = input.owned_string().ok()?;
        self.push(text)
    }

    fn scored<R: Read>(&mut self, input: &mut Input<R>, code: u8) -> Option<()> {
        let member = input.owned_string().ok()?;
        let score = match code {
            code::ZSET => input.f64_le().ok()?,
            _ => super::value::read_text_score(input).ok()?,
        };
        if score.is_nan() {
            return None;
        }
        self.push(member)?;
        self.push(score.to_string().into_bytes())
    }

    fn node<R: Read>(&mut self, input: &mut Input<R>) -> Option<()> {
        match input.length().ok()? {
            NODE_PLAIN => self.string(input),
            NODE_PACKED => self.block(input, Form::Listpack),
            _ => None,
        }
    }

    /// Reads the entries of a packed block, up to the first that does not decode or ends too late.
    fn block<R: Read>(&mut self, input: &mut Input<R>, form: Form) -> Option<()> {
        let start = input.position();
        let mut blob = input.owned_string().ok()?;
        let excess = usize::try_from(input.position().saturating_sub(self.until)).ok()?;
        let stored = usize::try_from(input.position().saturating_sub(start)).ok()?;
        // The entries of a compressed block have no offsets in the file.
        if excess > 0 && stored <= blob.len() {
            return None;
        }
        blob.truncate(blob.len().saturating_sub(excess));
        let mut rest = match form {
            Form::Listpack => blob.get(Listpack::HEADER_BYTES..)?,
            Form::Ziplist => blob.get(ziplist::HEADER_BYTES..)?,
        };
        let mut buffer = DecimalBuffer::new();
        let mut was_wrong = false;
        while rest != [packed::BLOCK_END] {
            // Two wrong back lengths in a row mean overwritten entries. Zeros would decode.
            let is_wrong = matches!(form, Form::Listpack) && !Listpack::starts_intact(rest);
            if std::mem::replace(&mut was_wrong, is_wrong) && is_wrong && !rest.is_empty() {
                self.elements.pop();
                return None;
            }
            let (element, after) = match form {
                Form::Listpack => Listpack::first_entry(rest)?,
                Form::Ziplist => ziplist::first_entry(rest)?,
            };
            self.push(element.to_bytes(&mut buffer).to_vec())?;
            rest = after;
        }
        (excess == 0).then_some(())
    }
}

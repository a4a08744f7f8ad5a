//! `Digest`: hashes a value while it is read, independently of its encoding.
//!
//! It also rejects duplicate members, which no server loads. It keeps one hash per element, up to a
//! limit.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, Hash, Hasher};

use foldhash::quality::FixedState;

use holdfast_formats::rdb::{Dialect, Part, Refused, StreamMeta, ValueSink, WRONG_STREAM_LENGTH};
use holdfast_formats::{DecimalBuffer, Listpack};

use super::oddity::Oddity;
use crate::model::limits;

/// Duplicate detection covers only this many members of each value.
pub(super) const TOLD_APART_MAX: usize = 2_000_000;
/// Bytes at a wrong offset do not parse as this many distinct members.
const PROOF_ELEMENTS_MIN: u64 = 128;

pub(super) const TWICE: Refused = Refused("a duplicate member");

/// A set of hashes that does not hash them again.
pub(crate) type Hashes = HashSet<u64, BuildHasherDefault<FirstBytes>>;

/// A pass-through hasher for keys that are already hashes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FirstBytes(u64);

impl Hasher for FirstBytes {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = number;
    }

    fn write_u128(&mut self, number: u128) {
        self.0 = (number >> 64) as u64;
    }
}

/// A hash with a fixed seed, so it is the same in every run.
pub(crate) fn hash_of(value: &(impl Hash + ?Sized)) -> u64 {
    FixedState::default().hash_one(value)
}

/// An incremental hash of one value.
#[derive(Debug, Default)]
pub(crate) struct Digest {
    /// A sum of hashes for unordered types, or a hash chain for ordered ones.
    sum: u64,
    kind: u8,
    /// How many elements were fed.
    elements: u64,
    members: Hashes,
    /// The strongest oddity among the value's strings.
    pub(crate) oddity: Option<Oddity>,
    /// Whether it parses, but no server of today would have written it.
    pub(crate) is_inconsistent: bool,
    dialect: Option<Dialect>,
    has_nodes: bool,
}

impl Digest {
    /// A digest that also applies the limits of this dialect.
    pub(crate) fn of(dialect: Dialect) -> Self {
        Self {
            dialect: Some(dialect),
            ..Self::default()
        }
    }

    /// The final hash. Two different values collide with a probability of about 2^-64.
    pub(crate) fn value(&self) -> u64 {
        hash_of(&(self.kind, self.elements, self.sum))
    }

    /// Whether so much of the value is valid that neither chance nor other records can explain it.
    pub(crate) const fn proves_itself(&self) -> bool {
        self.has_nodes
            || self.elements >= PROOF_ELEMENTS_MIN && self.oddity.is_none() && self.kind != b'l'
    }

    fn next(&mut self, kind: u8, element: &(impl Hash + ?Sized)) {
        self.kind = kind;
        self.elements += 1;
        self.sum = hash_of(&(self.sum, hash_of(element)));
    }

    fn member(
        &mut self,
        kind: u8,
        member: &[u8],
        rest: &(impl Hash + ?Sized),
    ) -> Result<(), Refused> {
        self.kind = kind;
        self.elements += 1;
        let hash = hash_of(member);
        self.sum = self.sum.wrapping_add(hash_of(&(hash, hash_of(rest))));
        if self.members.len() < TOLD_APART_MAX && !self.members.insert(hash) {
            return Err(TWICE);
        }
        Ok(())
    }

    fn text(&mut self, text: &[u8]) {
        self.oddity = self.oddity.max(Oddity::of(text));
    }

    fn packed(
        &mut self,
        part: &Listpack,
        each: impl Fn(&mut Self, &[u8]) -> Result<(), Refused>,
    ) -> Result<(), Refused> {
        let mut buffer = DecimalBuffer::new();
        for element in part {
            let bytes = element.to_bytes(&mut buffer);
            self.text(bytes);
            each(self, bytes)?;
        }
        Ok(())
    }

    fn packed_pairs(&mut self, kind: u8, part: &Listpack) -> Result<(), Refused> {
        let mut elements = part.iter();
        let (mut first, mut second) = (DecimalBuffer::new(), DecimalBuffer::new());
        while let (Some(one), Some(two)) = (elements.next(), elements.next()) {
            let (one, two) = (one.to_bytes(&mut first), two.to_bytes(&mut second));
            self.text(one);
            match kind {
                b'z' => self.member(kind, one, &score_of(two))?,
                _ => {
                    self.text(two);
                    self.member(kind, one, &(two, None::<u64>))?;
                }
            }
        }
        Ok(())
    }

    fn stream_part(&mut self, part: &Part<'_>) {
        match part {
            Part::StreamNode { master_id, entries } => {
                self.next(b'x', &(*master_id, entries.bytes()));
            }
            Part::StreamMeta(meta) => self.next(b'x', &(meta.length, meta.last_id)),
            Part::StreamGroup {
                name,
                last_id,
                entries_read,
            } => self.next(b'x', &(name, last_id, entries_read)),
            Part::StreamConsumer { name, seen_ms, .. } => self.next(b'x', &(name, seen_ms)),
            Part::StreamPending {
                id,
                delivered_ms,
                deliveries,
                consumer,
            } => self.next(b'x', &(id, delivered_ms, deliveries, consumer)),
            Part::StreamProducers(producers) => self.next(b'x', producers),
            Part::Module { id, payload } => self.next(b'm', &(id, payload)),
            _ => {}
        }
    }
}

fn is_inconsistent(part: &Part<'_>) -> bool {
    match part {
        Part::NotKept(what) => *what == WRONG_STREAM_LENGTH,
        Part::StreamMeta(meta) => !is_consistent(meta),
        Part::Module { id, .. } => !is_module_id(*id),
        _ => false,
    }
}

/// Whether a stream's counters agree with each other.
pub(super) fn is_consistent(meta: &StreamMeta) -> bool {
    meta.counters.is_none_or(|counters| {
        meta.length == 0
            || counters.entries_added >= meta.length && counters.first_id <= meta.last_id
    })
}

/// Whether a number is long enough to spell the name of a module's type.
pub(super) const fn is_module_id(id: u64) -> bool {
    id > u32::MAX as u64
}

/// Parses a score into canonical bits, so that equal scores hash equally.
fn score_of(text: &[u8]) -> u64 {
    let score: Option<f64> = std::str::from_utf8(text)
        .ok()
        .and_then(|text| text.parse().ok());
    (score.unwrap_or(f64::NAN) + 0.0).to_bits()
}

impl ValueSink for Digest {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        limits::admit(&part, self.dialect)?;
        self.has_nodes |= matches!(part, Part::ListPacked(_) | Part::StreamNode { .. });
        self.is_inconsistent |= is_inconsistent(&part);
        match part {
            Part::StreamGroup { name, .. } if !self.members.insert(hash_of(name)) => {
                return Err(TWICE);
            }
            Part::String(text) => {
                self.text(text);
                self.next(b's', text);
            }
            Part::ListElement(text) => {
                self.text(text);
                self.next(b'l', text);
            }
            Part::ListPacked(list) => self.packed(&list, |digest, text| {
                digest.next(b'l', text);
                Ok(())
            })?,
            Part::SetStart { .. } | Part::HashStart { .. } | Part::ZsetStart { .. } => {}
            Part::SetMember {
                member,
                expires_at_ms,
            } => {
                self.text(member);
                self.member(b'S', member, &expires_at_ms)?;
            }
            Part::SetIntset(set) => {
                for number in set.iter() {
                    let mut buffer = DecimalBuffer::new();
                    self.member(b'S', buffer.format(number), &None::<u64>)?;
                }
            }
            Part::SetPacked(list) => {
                self.packed(&list, |digest, member| {
                    digest.member(b'S', member, &None::<u64>)
                })?;
            }
            Part::HashField {
                field,
                value,
                expires_at_ms,
            } => {
                self.text(field);
                self.text(value);
                self.member(b'h', field, &(value, expires_at_ms))?;
            }
            Part::HashPacked(list) => self.packed_pairs(b'h', &list)?,
            Part::ZsetMember { member, score } => {
                self.text(member);
                self.member(b'z', member, &(score + 0.0).to_bits())?;
            }
            Part::ZsetPacked(list) => self.packed_pairs(b'z', &list)?,
            other => self.stream_part(&other),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest_of(parts: &[Part<'_>]) -> Result<u64, Refused> {
        let mut digest = Digest::default();
        for part in parts {
            digest.part(part.clone())?;
        }
        Ok(digest.value())
    }

    fn pack(texts: &[&str]) -> Listpack {
        let mut list = Listpack::new();
        for text in texts {
            list.push_back(text.as_bytes());
        }
        list
    }

    fn field<'a>(field: &'a str, value: &'a str) -> Part<'a> {
        Part::HashField {
            field: field.as_bytes(),
            value: value.as_bytes(),
            expires_at_ms: None,
        }
    }

    #[test]
    fn equal_values_in_any_encoding_and_order_are_equal() {
        let packed = digest_of(&[Part::HashPacked(pack(&["a", "1", "b", "x"]))]);
        let plain = digest_of(&[
            Part::HashStart { count_hint: 2 },
            field("b", "x"),
            field("a", "1"),
        ]);
        assert_eq!(packed, plain);
        assert_ne!(packed, digest_of(&[field("a", "1"), field("b", "y")]));
        let zset = digest_of(&[Part::ZsetPacked(pack(&["m", "1.5"]))]);
        let member = Part::ZsetMember {
            member: b"m",
            score: 1.5,
        };
        assert_eq!(zset, digest_of(&[member]));
        let list = digest_of(&[Part::ListPacked(pack(&["a", "b"]))]);
        let elements = [Part::ListElement(b"a"), Part::ListElement(b"b")];
        assert_eq!(list, digest_of(&elements));
        assert_ne!(list, digest_of(&[Part::ListPacked(pack(&["b", "a"]))]));
    }

    #[test]
    fn a_duplicate_member_is_rejected() {
        let twice = [field("a", "1"), field("a", "2")];
        assert_eq!(digest_of(&twice), Err(TWICE));
    }
}

//! Stores the TTLs of hash fields and set members in an RDB file that Redis 7.0 can still load.
//! The expiry times go into auxiliary fields, which Redis skips.
//!
//! Each auxiliary field holds at most one 64 KiB chunk plus a field name. The chunks of a value
//! directly precede its key, and contain each field or member once.

use std::collections::BTreeMap;
use std::io::{self, Write};

use holdfast_formats::rdb::{RdbWriter, Refused};

use crate::hashing::HashSeed;
use crate::value::{Value, ValueRef};

/// The name of the auxiliary field.
pub const FIELD_DEADLINES: &[u8] = b"hf-field-deadlines";

/// The size at which a chunk is written out.
pub(super) const PIECE_BYTES: usize = 64 << 10;

/// Writes the expiry times of a value's fields or members, if there are any.
///
/// # Errors
/// Writing to the underlying stream fails.
pub fn write_field_deadlines<W: Write>(
    value: ValueRef<'_>,
    writer: &mut RdbWriter<W>,
) -> io::Result<()> {
    let (mut chunk, mut written) = (DeadlineChunk::default(), Ok(()));
    value.for_each_deadline(|name, at_ms| {
        if written.is_ok() {
            written = chunk.add(name, at_ms, writer);
        }
    });
    written.and_then(|()| chunk.flush(writer))
}

/// Field expiry times that have yet to be written.
#[derive(Debug, Default)]
pub(crate) struct DeadlineChunk(Vec<u8>);

impl DeadlineChunk {
    pub(crate) fn add<W: Write>(
        &mut self,
        field: &[u8],
        at_ms: i64,
        writer: &mut RdbWriter<W>,
    ) -> io::Result<()> {
        let len = u32::try_from(field.len()).expect("arguments are bounded by proto-max-bulk-len");
        self.0.extend_from_slice(&at_ms.to_le_bytes());
        self.0.extend_from_slice(&len.to_le_bytes());
        self.0.extend_from_slice(field);
        if self.0.len() >= PIECE_BYTES {
            self.flush(writer)?;
        }
        Ok(())
    }

    pub(crate) fn flush<W: Write>(&mut self, writer: &mut RdbWriter<W>) -> io::Result<()> {
        if !self.0.is_empty() {
            writer.aux(FIELD_DEADLINES, &self.0)?;
            self.0.clear();
        }
        Ok(())
    }
}

/// Field expiry times that were read ahead of their key.
#[derive(Debug, Default)]
pub struct ArrivingDeadlines(Vec<Vec<u8>>);

impl ArrivingDeadlines {
    /// Buffers the next chunk.
    pub fn take(&mut self, piece: Vec<u8>) {
        self.0.push(piece);
    }

    /// Translates the buffered expiry times. A truncated chunk is left for its reader to refuse.
    pub(super) fn translate(&mut self, translate: impl Fn(i64) -> i64) {
        for piece in &mut self.0 {
            let mut at = 0;
            while let Some((at_ms, _, behind)) = next(&piece[at..]) {
                let end = piece.len() - behind.len();
                let time = translate(at_ms).to_le_bytes();
                piece[at..at + time.len()].copy_from_slice(&time);
                at = end;
            }
        }
    }

    /// The expiry times and field names, ordered by name. `None` if a chunk is truncated.
    pub(super) fn by_name(&self) -> Option<Vec<(i64, &[u8])>> {
        let mut all = Vec::new();
        for piece in &self.0 {
            all.extend(field_deadlines(piece)?);
        }
        all.sort_unstable_by_key(|&(_, name)| name);
        Some(all)
    }

    /// Whether no chunks are pending.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn take_by_field(&mut self) -> Result<BTreeMap<Box<[u8]>, i64>, Refused> {
        let mut by_field = BTreeMap::new();
        for piece in self.0.drain(..) {
            for (at_ms, field) in
                field_deadlines(&piece).ok_or(Refused("a truncated hash field TTL"))?
            {
                if by_field.insert(field.into(), at_ms).is_some() {
                    return Err(Refused("a duplicate hash field TTL"));
                }
            }
        }
        Ok(by_field)
    }

    /// Applies the buffered expiry times to the value of the following key.
    ///
    /// # Errors
    /// The value is not a hash or set, a chunk is truncated, or a field is missing or repeated.
    pub fn give(&mut self, value: &mut Value, seed: HashSeed) -> Result<(), Refused> {
        for piece in self.0.drain(..) {
            let Some(elements) = value.as_expiring() else {
                return Err(Refused("TTLs before a value that is not a hash or set"));
            };
            let found = field_deadlines(&piece).ok_or(Refused("a truncated hash field TTL"))?;
            for (at_ms, field) in found {
                let is_new = elements.deadline_of(field) == Some(None);
                if !is_new || !elements.set_deadline(field, Some(at_ms), seed) {
                    return Err(Refused(
                        "a duplicate TTL, or one for a missing field or member",
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Decodes one chunk into expiry times and field names. Returns `None` if it is truncated.
#[must_use]
pub fn field_deadlines(piece: &[u8]) -> Option<Vec<(i64, &[u8])>> {
    let mut found = Vec::new();
    let mut rest = piece;
    while !rest.is_empty() {
        let (at_ms, field, behind) = next(rest)?;
        found.push((at_ms, field));
        rest = behind;
    }
    Some(found)
}

fn next(bytes: &[u8]) -> Option<(i64, &[u8], &[u8])> {
    let (at_ms, bytes) = bytes.split_first_chunk()?;
    let (len, bytes) = bytes.split_first_chunk()?;
    let len = usize::try_from(u32::from_le_bytes(*len)).ok()?;
    let (field, rest) = bytes.split_at_checked(len)?;
    Some((i64::from_le_bytes(*at_ms), field, rest))
}

#[cfg(test)]
mod tests {
    use holdfast_formats::rdb::{Compression, RdbReader, Record};

    use super::*;
    use crate::digest;
    use crate::values::encodings::Encodings;
    use crate::values::hash::HashValue;
    use crate::values::ttls::Expiring as _;

    fn hash(fields: u32) -> HashValue {
        let encodings = Encodings::default();
        let mut hash = HashValue::new();
        for number in 0..fields {
            let name = format!("field:{number}");
            hash.set(name.as_bytes(), b"value", &encodings);
        }
        hash
    }

    fn pieces(hash: &HashValue) -> Vec<Vec<u8>> {
        let mut writer = RdbWriter::new(Vec::new(), Compression::Lzf).expect("memory");
        write_field_deadlines(ValueRef::Hash(hash.as_ref()), &mut writer).expect("memory");
        let file = writer.finish().expect("memory");
        let mut reader = RdbReader::new(&file[..], None).expect("a file");
        let mut pieces = Vec::new();
        while let Some(record) = reader.next_record().expect("a whole file") {
            match record {
                Record::Aux { name, value } if name == FIELD_DEADLINES => pieces.push(value),
                other => panic!("{other:?}"),
            }
        }
        pieces
    }

    #[test]
    fn field_ttls_round_trip_through_several_chunks() {
        let seed = HashSeed::default();
        let mut original = hash(10_000);
        for number in (0..10_000).step_by(2) {
            original.set_deadline(format!("field:{number}").as_bytes(), Some(number), seed);
        }
        let pieces = pieces(&original);
        assert_eq!(pieces.len(), 2);
        let mut arriving = ArrivingDeadlines::default();
        pieces.into_iter().for_each(|piece| arriving.take(piece));
        let mut copy = Value::Hash(hash(10_000));
        assert_eq!(arriving.give(&mut copy, seed), Ok(()));
        assert!(arriving.is_empty());
        assert_eq!(
            digest::of_value(copy.as_ref()),
            digest::of_value(ValueRef::Hash(original.as_ref()))
        );
        assert_eq!(self::pieces(&hash(3)).len(), 0);
    }

    #[test]
    fn mismatched_or_truncated_field_ttls_are_rejected() {
        let seed = HashSeed::default();
        let mut original = hash(2);
        original.set_deadline(b"field:1", Some(7), seed);
        let piece = pieces(&original).remove(0);
        let cut = piece[..piece.len() - 1].to_vec();
        for (pieces, mut value) in [
            (vec![piece.clone()], Value::Hash(hash(1))),
            (vec![piece.clone(), piece.clone()], Value::Hash(hash(2))),
            (vec![cut], Value::Hash(hash(2))),
            (
                vec![piece],
                Value::String(crate::values::string::StringValue::Integer(1)),
            ),
        ] {
            let mut arriving = ArrivingDeadlines::default();
            pieces.into_iter().for_each(|piece| arriving.take(piece));
            assert!(arriving.give(&mut value, seed).is_err(), "{value:?}");
        }
    }
}

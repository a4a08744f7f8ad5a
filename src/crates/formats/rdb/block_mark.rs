//! Block checksums ("block marks"): an auxiliary field that Holdfast writes to an RDB file after
//! every 64 KiB, so that corruption loses one block instead of the rest of the file.
//!
//! `RdbWriter` writes the marks, and verification and salvage read them. Other readers skip them as
//! unknown fields. A mark records its block's start, end, checksum, key count and initial database.
//!
//! Invariants: a mark lies between two keys and is never compressed. Blocks and marks together
//! cover the whole file except its trailer.

/// A block ends at the first key boundary after it reaches this size.
pub(super) const BLOCK_BYTES: u64 = 64 * 1024;

const FIELDS: usize = 5;
const DIGITS: usize = 16;

/// The prefix of a mark: the AUX opcode, the field name and the value's length (84).
const HEAD: &[u8] = b"\xfa\x08hf-block\x40\x54";

/// The checksum and metadata of the preceding block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockMark {
    /// Where the block begins in the file.
    pub start: u64,
    /// The block's length in bytes. The mark follows immediately.
    pub length: u64,
    /// How many keys begin in it.
    pub keys: u64,
    /// The database that was selected where it begins.
    pub database: u64,
    /// The CRC-64 of its bytes.
    pub checksum: u64,
}

impl BlockMark {
    /// The name of the field.
    pub const NAME: &'static [u8] = b"hf-block";
    /// Size of the field's value: five numbers of sixteen hexadecimal digits, with a space between.
    pub const BYTES: usize = FIELDS * (DIGITS + 1) - 1;
    /// The size of the whole AUX field, which is the gap between two blocks.
    pub const FIELD_BYTES: usize = HEAD.len() + Self::BYTES;

    /// Reads a whole field, the opcode included; `None` if it is not a block mark.
    #[must_use]
    pub fn of_field(field: &[u8]) -> Option<Self> {
        Self::decode(field.strip_prefix(HEAD)?)
    }

    /// Encodes the field's value. It is text, because tools print unknown AUX fields.
    #[must_use]
    pub fn encode(&self) -> String {
        let Self {
            start,
            length,
            keys,
            database,
            checksum,
        } = self;
        format!("{start:016x} {length:016x} {keys:016x} {database:016x} {checksum:016x}")
    }

    /// Reads a field's value; `None` if it is not a block mark.
    #[must_use]
    pub fn decode(value: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(value).ok()?;
        if text.len() != Self::BYTES {
            return None;
        }
        let mut numbers = text.split(' ').map(|digits| {
            let is_whole = digits.len() == DIGITS && !digits.starts_with('+');
            is_whole.then(|| u64::from_str_radix(digits, 16).ok())?
        });
        let mut next = || numbers.next()?;
        Some(Self {
            start: next()?,
            length: next()?,
            keys: next()?,
            database: next()?,
            checksum: next()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BlockScan, Compression, KeyAttributes, RdbReader, RdbWriter, Record};
    use super::*;
    use crate::crc64;

    #[test]
    fn marks_and_blocks_cover_the_file_and_their_checksums_are_right() {
        let mut writer = RdbWriter::with_block_marks(Vec::new(), Compression::Lzf).expect("memory");
        let keys = 3000_u64;
        for number in 0..keys {
            let value = vec![u8::try_from(number % 251).expect("small"); 97];
            // Every hundredth value is a block of its own.
            let value = if number % 100 == 0 {
                (0..80_000_u32).flat_map(u32::to_le_bytes).collect()
            } else {
                value
            };
            writer.mark_block_if_due(number % 3).expect("memory");
            writer.select_db(number % 3).expect("memory");
            let name = format!("key {number}");
            let mut value_writer = writer
                .key(name.as_bytes(), KeyAttributes::default())
                .expect("memory");
            value_writer.string(&value).expect("memory");
            value_writer.finish();
        }
        writer.mark_block(0).expect("memory");
        let file = writer.finish().expect("memory");

        let mut blocks = BlockScan::new(file.as_slice());
        let mut reader = RdbReader::new(file.as_slice(), None).expect("own bytes");
        let (mut at, mut counted, mut marks) = (0, 0, 0);
        loop {
            let before = reader.position();
            match reader.next_record().expect("own bytes") {
                None => break,
                Some(Record::Aux { name, value }) if name == BlockMark::NAME => {
                    let mark = BlockMark::decode(&value).expect("own bytes");
                    assert_eq!((mark.start, mark.start + mark.length), (at, before));
                    let block = usize::try_from(mark.start).expect("small")
                        ..usize::try_from(before).expect("small");
                    assert_eq!(mark.checksum, crc64(0, &file[block]));
                    let scanned = blocks.next_block().expect("memory").expect("a mark");
                    assert_eq!(
                        (scanned.mark, scanned.start, scanned.end),
                        (mark, at, before)
                    );
                    assert!(scanned.is_whole() && scanned.behind == reader.position());
                    counted += mark.keys;
                    marks += 1;
                    at = reader.position();
                }
                Some(Record::Key(_)) => {
                    let mut pass_over = |_: crate::rdb::Part<'_>| Ok::<(), crate::rdb::Refused>(());
                    reader.read_value(&mut pass_over).expect("own bytes");
                }
                Some(_) => {}
            }
        }
        assert_eq!(blocks.next_block().expect("memory"), None);
        assert_eq!(blocks.rest(), at..file.len() as u64);
        assert_eq!(counted, keys);
        assert!(marks > 30, "{marks} marks");
        assert_eq!(BlockMark::decode(&[b'0'; BlockMark::BYTES]), None);
        assert_eq!(BlockMark::decode(b"0 0 0 0 0"), None);
    }
}

//! Splits a value into its fields by their stored lengths, for `inspect --offset`.
//!
//! An inconsistent length ends the list and never panics. A compressed block, or one in an older
//! packed encoding, is a single field.

use holdfast_formats::Listpack;

use crate::base::report::printable;

/// A start offset, an end offset and a description.
pub(super) type Field = (u64, u64, String);

/// The number of fields shown on each side of the requested offset.
const AROUND: usize = 4;
/// Maximum number of bytes shown of a string.
const SHOWN_BYTES_MAX: usize = 64;

/// Walks over the bytes of one value.
struct Walk<'v> {
    bytes: &'v [u8],
    at: usize,
    /// Where the value begins in the file.
    start: u64,
    fields: Vec<Field>,
}

/// An RDB length, or a special string encoding.
enum Length {
    Plain(u64),
    Integer(i64),
    /// A compressed string, with its compressed and uncompressed lengths.
    Compressed(u64, u64),
}

/// The fields around `offset` of the value whose bytes begin at `start`.
pub(super) fn around(bytes: &[u8], start: u64, code: u8, offset: u64) -> Vec<Field> {
    let mut walk = Walk {
        bytes,
        at: 0,
        start,
        fields: Vec::new(),
    };
    // After a parse error, still show the fields read so far.
    let _all = walk.value(code);
    let is_before = |(_, end, _): &&Field| *end <= offset;
    let at = walk.fields.iter().take_while(is_before).count();
    let near = at.saturating_sub(AROUND)..at.saturating_add(AROUND + 1);
    let fields = walk.fields.into_iter().enumerate();
    // Always keep the first field, which has the element count.
    let is_near = |(index, _): &(usize, Field)| *index == 0 || near.contains(index);
    fields.filter(is_near).map(|(_, field)| field).collect()
}

impl<'v> Walk<'v> {
    fn value(&mut self, code: u8) -> Option<()> {
        match code {
            0 => self.string("text"),
            1 | 2 | 14 => self.repeated(&["element"]),
            4 => self.repeated(&["field", "its value"]),
            3 | 5 => self.repeated(match code {
                3 => &["member", "(score as text)"],
                _ => &["member", "(score)"],
            }),
            9..=13 => self.string("packed block"),
            16 | 17 | 20 => self.listpack(),
            18 => self.repeated(&["(kind of node)", "(node)"]),
            15 | 19 | 21 => {
                self.repeated(&["id of the next node", "(node)"])?;
                self.at = self.bytes.len();
                let from = self.fields.last().map_or(self.start, |(_, end, _)| *end);
                let end = self.place(self.at);
                let text = "    its metadata and consumer groups".to_owned();
                self.fields.push((from, end, text));
                Some(())
            }
            _ => None,
        }
    }

    fn repeated(&mut self, names: &[&str]) -> Option<()> {
        let from = self.at;
        let Length::Plain(count) = self.length()? else {
            return None;
        };
        self.note(from, format!("count: {count}"));
        for _ in 0..count {
            for name in names {
                let from = self.at;
                match *name {
                    "(score)" => {
                        let bytes = self.take(8)?.first_chunk::<8>().copied()?;
                        self.note(from, format!("score {}", f64::from_le_bytes(bytes)));
                    }
                    "(score as text)" => {
                        let length = self.take(1)?.first().copied()?;
                        let text = match length {
                            253 => "nan".to_owned(),
                            254 => "inf".to_owned(),
                            255 => "-inf".to_owned(),
                            length => printable(self.take(length.into())?),
                        };
                        self.note(from, format!("score {text}"));
                    }
                    "(kind of node)" => {
                        let Length::Plain(kind) = self.length()? else {
                            return None;
                        };
                        let kind = if kind == 1 {
                            "one element"
                        } else {
                            "a listpack"
                        };
                        self.note(from, format!("the next node is {kind}"));
                    }
                    "(node)" => self.listpack()?,
                    name => self.string(name)?,
                }
            }
        }
        Some(())
    }

    fn string(&mut self, name: &str) -> Option<()> {
        let from = self.at;
        let text = match self.length()? {
            Length::Plain(length) => {
                let bytes = self.take(length)?;
                let shown = bytes.get(..SHOWN_BYTES_MAX).unwrap_or(bytes);
                let more = if shown.len() < bytes.len() { "…" } else { "" };
                format!("{name} of {length} bytes: {}{more}", printable(shown))
            }
            Length::Integer(number) => format!("{name}, as an integer: {number}"),
            Length::Compressed(packed, unpacked) => {
                self.take(packed)?;
                format!("{name} of {unpacked} bytes, compressed to {packed}")
            }
        };
        self.note(from, text);
        Some(())
    }

    /// A packed block with its elements, if it is not compressed.
    fn listpack(&mut self) -> Option<()> {
        let from = self.at;
        let Length::Plain(length) = self.length()? else {
            self.at = from;
            return self.string("packed block");
        };
        let begins = self.at;
        let bytes = self.take(length)?;
        let block = Listpack::from_bytes_checked(bytes).ok();
        let Some(block) = block else {
            self.at = from;
            return self.string("element");
        };
        let end = self.at;
        self.at = begins.checked_add(LISTPACK_HEAD_BYTES)?;
        self.note(
            from,
            format!("packed block of {length} bytes, {} elements", block.len()),
        );
        for element in &block {
            let from = self.at;
            let size = listpack_entry_bytes(self.bytes.get(from..)?)?;
            self.take(size.try_into().ok()?)?;
            let text = element.to_vec();
            let shown = text.get(..SHOWN_BYTES_MAX).unwrap_or(&text);
            self.note(from, format!("  {}", printable(shown)));
        }
        self.at = end;
        Some(())
    }

    fn length(&mut self) -> Option<Length> {
        let first = self.take(1)?.first().copied()?;
        let low = u64::from(first & 0x3f);
        Some(match (first >> 6, first) {
            (0, _) => Length::Plain(low),
            (1, _) => Length::Plain(low << 8 | self.number(1)?),
            (2, 0x80) => Length::Plain(self.number(4)?),
            (2, 0x81) => Length::Plain(self.number(8)?),
            (3, 0xc0) => Length::Integer(
                self.take(1)?
                    .first_chunk::<1>()
                    .copied()
                    .map(i8::from_le_bytes)?
                    .into(),
            ),
            (3, 0xc1) => Length::Integer(
                self.take(2)?
                    .first_chunk::<2>()
                    .copied()
                    .map(i16::from_le_bytes)?
                    .into(),
            ),
            (3, 0xc2) => Length::Integer(
                self.take(4)?
                    .first_chunk::<4>()
                    .copied()
                    .map(i32::from_le_bytes)?
                    .into(),
            ),
            (3, 0xc3) => match (self.length()?, self.length()?) {
                (Length::Plain(packed), Length::Plain(unpacked)) => {
                    Length::Compressed(packed, unpacked)
                }
                _ => return None,
            },
            _ => return None,
        })
    }

    /// Reads a big-endian integer of `bytes` bytes.
    fn number(&mut self, bytes: u64) -> Option<u64> {
        let bytes = self.take(bytes)?;
        Some(
            bytes
                .iter()
                .fold(0, |number, byte| number << 8 | u64::from(*byte)),
        )
    }

    fn take(&mut self, count: u64) -> Option<&'v [u8]> {
        let end = self.at.checked_add(usize::try_from(count).ok()?)?;
        let taken = self.bytes.get(self.at..end)?;
        self.at = end;
        Some(taken)
    }

    fn note(&mut self, from: usize, text: String) {
        let place = (self.place(from), self.place(self.at));
        self.fields.push((place.0, place.1, format!("    {text}")));
    }

    fn place(&self, at: usize) -> u64 {
        self.start.saturating_add(u64::try_from(at).unwrap_or(0))
    }
}

/// A listpack header holds the total size and the element count.
const LISTPACK_HEAD_BYTES: usize = 6;

/// The size of the first listpack entry in `bytes`, including its trailing back-length.
fn listpack_entry_bytes(bytes: &[u8]) -> Option<usize> {
    let number = |at: usize, count: usize| -> Option<usize> {
        let bytes = bytes.get(at..at.checked_add(count)?)?;
        let fold = |number: usize, byte: &u8| number << 8 | usize::from(*byte);
        Some(bytes.iter().rev().fold(0, fold))
    };
    let first = bytes.first().copied()?;
    let size = match first {
        0..0x80 => 1,
        0x80..0xc0 => 1 + usize::from(first & 0x3f),
        0xc0..0xe0 => 2,
        0xe0..0xf0 => 2 + (usize::from(first & 0x0f) << 8 | number(1, 1)?),
        0xf0 => number(1, 4)?.checked_add(5)?,
        0xf1 => 3,
        0xf2 => 4,
        0xf3 => 5,
        0xf4 => 9,
        _ => return None,
    };
    let back = match size {
        0..128 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    };
    size.checked_add(back)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(bytes: &[u8], code: u8, offset: u64) -> Vec<(u64, u64, String)> {
        let fields = around(bytes, 100, code, offset).into_iter();
        fields
            .map(|(start, end, text)| (start, end, text.trim().to_owned()))
            .collect()
    }

    #[test]
    fn plain_values_are_split_into_fields() {
        let hash = b"\x02\x01a\xc0\x05\x02bc\x01d";
        let want = [
            (100, 101, "count: 2"),
            (101, 103, "field of 1 bytes: a"),
            (103, 105, "its value, as an integer: 5"),
            (105, 108, "field of 2 bytes: bc"),
            (108, 110, "its value of 1 bytes: d"),
        ];
        let want = want.map(|(start, end, text)| (start, end, text.to_owned()));
        assert_eq!(texts(hash, 4, 103), want);
        assert_eq!(texts(&hash[..7], 4, 103), want[..3], "it is cut");
    }

    #[test]
    fn listpacks_are_split_into_elements() {
        let mut block = Listpack::new();
        block.push_back(b"field");
        block.push_back(&[b'x'; 200]);
        block.push_back_integer(70_000);
        let mut value = vec![0x40, u8::try_from(block.bytes_len()).expect("small")];
        value.extend_from_slice(block.bytes());
        let found = texts(&value, 16, 100);
        assert_eq!(found.len(), 4);
        assert_eq!(
            found[0].2,
            format!("packed block of {} bytes, 3 elements", block.bytes_len())
        );
        assert_eq!((found[1].0, found[1].2.as_str()), (108, "field"));
        assert_eq!(found[3].2, "70000");
        assert_eq!(
            found[3].1,
            100 + value.len() as u64 - 1,
            "before the end mark"
        );
    }
}

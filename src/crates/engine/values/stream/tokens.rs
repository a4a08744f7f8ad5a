//! The byte encoding within a node. A token is a LEB128 number, which text may follow.
//!
//! | Number of an element | Meaning |
//! |---|---|
//! | Odd | An integer, zigzag-encoded in the other bits |
//! | 0 | The value that the node's header has for this field |
//! | 2 | The next number is an integer that needs all 64 bits |
//! | 4 + 2n | Text of n bytes follows |
//!
//! These bytes never leave memory, so the reader trusts them.

use holdfast_formats::Element;
use smallvec::SmallVec;

const REPEAT: u64 = 0;
const WIDE_INTEGER: u64 = 2;
const EMPTY_TEXT: u64 = 4;

/// Set in each byte of a number but the last.
const MORE: u8 = 0x80;

/// Tokens to write. Their size is known before any text is copied.
#[derive(Default)]
pub(super) struct Tokens<'a> {
    tokens: SmallVec<(u64, &'a [u8]), 16>,
    bytes: usize,
}

impl<'a> Tokens<'a> {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn clear(&mut self) {
        self.tokens.clear();
        self.bytes = 0;
    }

    #[inline(always)]
    pub(super) fn number(&mut self, number: u64) {
        self.push(number, &[]);
    }

    pub(super) fn repeat(&mut self) {
        self.number(REPEAT);
    }

    #[inline(always)]
    pub(super) fn element(&mut self, element: Element<'a>) {
        match element {
            Element::Text(text) => self.push(EMPTY_TEXT + 2 * text.len() as u64, text),
            Element::Integer(integer) => {
                let zigzag = ((integer << 1) ^ (integer >> 63)).cast_unsigned();
                if let Some(doubled) = zigzag.checked_mul(2) {
                    return self.number(doubled + 1);
                }
                self.number(WIDE_INTEGER);
                self.number(integer.cast_unsigned());
            }
        }
    }

    #[inline(always)]
    fn push(&mut self, number: u64, text: &'a [u8]) {
        self.bytes += number_bytes(number) + text.len();
        self.tokens.push((number, text));
    }

    /// Writes them at the start of `room`, and returns the rest of it.
    pub(super) fn write<'r>(&self, mut room: &'r mut [u8]) -> &'r mut [u8] {
        for &(number, text) in &self.tokens {
            room = write_number(room, number);
            if !text.is_empty() {
                let (own, rest) = room.split_at_mut(text.len());
                own.copy_from_slice(text);
                room = rest;
            }
        }
        room
    }
}

pub(super) const fn number_bytes(number: u64) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

/// Writes a number at the start of `room`, and returns the rest of it.
#[inline]
pub(super) fn write_number(room: &mut [u8], mut number: u64) -> &mut [u8] {
    let mut at = 0;
    while number >= u64::from(MORE) {
        room[at] = number as u8 | MORE;
        number >>= 7;
        at += 1;
    }
    room[at] = number as u8;
    &mut room[at + 1..]
}

#[inline]
pub(super) fn read_number<'a>(bytes: impl Iterator<Item = &'a u8>) -> u64 {
    let (mut number, mut shift) = (0, 0);
    for &byte in bytes {
        number |= u64::from(byte & !MORE) << shift;
        if byte < MORE {
            break;
        }
        shift += 7;
    }
    number
}

/// The bytes that are still to be read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    #[inline(always)]
    pub(super) fn number(&mut self) -> u64 {
        if let [first @ ..MORE, rest @ ..] = self.0 {
            self.0 = rest;
            return (*first).into();
        }
        let mut bytes = self.0.iter();
        let number = read_number(&mut bytes);
        self.0 = bytes.as_slice();
        number
    }

    #[inline]
    fn take(&mut self, bytes: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(bytes);
        self.0 = rest;
        taken
    }

    /// The next element, or `None` if it repeats the header's value.
    #[inline(always)]
    pub(super) fn element(&mut self) -> Option<Element<'a>> {
        Some(match self.number() {
            REPEAT => return None,
            WIDE_INTEGER => Element::Integer(self.number().cast_signed()),
            even if even % 2 == 0 => Element::Text(self.take((even - EMPTY_TEXT) as usize / 2)),
            odd => Element::Integer((odd >> 2).cast_signed() ^ -((odd >> 1) & 1).cast_signed()),
        })
    }
}

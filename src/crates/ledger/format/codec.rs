//! The encoding of all that a ledger stores and logs: a row of LEB128 numbers, words and counted texts.
//!
//! The bytes may come from a file or from another server, so reading never trusts them.

use std::borrow::Cow;
use std::ops::Range;

use holdfast_formats::rdb::StreamId;
use uuid::Uuid;

use crate::format::amount::{DECIMALS_MAX, Money, UNITS_MAX};
use crate::format::id::{self, Id};
use crate::format::spelling::{self, UuidText};

/// The bit of each byte that says that the number goes on.
const MORE: u64 = 0x8080_8080_8080_8080;
/// The bits of a number that fit in eight bytes.
const BITS_PER_WORD: u32 = 56;

/// Encoded values.
#[derive(Debug, Default)]
pub(crate) struct Writer(pub(crate) Vec<u8>);

impl Writer {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self(Vec::with_capacity(bytes))
    }

    /// Returns where the bytes of `write` lie.
    #[inline]
    pub(crate) fn span(&mut self, write: impl FnOnce(&mut Self)) -> Range<usize> {
        let start = self.0.len();
        write(self);
        start..self.0.len()
    }

    #[inline]
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    #[inline(always)]
    pub(crate) fn number(&mut self, number: impl Into<u128>) {
        match number.into() {
            small @ ..0x80 => self.0.push(small as u8),
            short if short >> BITS_PER_WORD == 0 => self.short_number(short as u64),
            long => self.long_number(long),
        }
    }

    /// In one word: a loop over the bytes would mispredict its end.
    #[inline]
    fn short_number(&mut self, number: u64) {
        let bytes = spread(number);
        let unused_count = (bytes | 1).leading_zeros() / 8;
        self.word(bytes | MORE >> 8 >> (8 * unused_count));
        self.0.truncate(self.0.len() - unused_count as usize);
    }

    fn long_number(&mut self, number: u128) {
        self.word(spread(number as u64) | MORE);
        self.number(number >> BITS_PER_WORD);
    }

    /// A number whose lowest bit is its sign.
    #[inline(always)]
    pub(crate) fn signed(&mut self, number: impl Into<i128>) {
        let number = number.into();
        self.number(number.unsigned_abs() << 1 | u128::from(number < 0));
    }

    /// A number that is not negative, or -1 for none.
    #[inline]
    pub(crate) fn optional(&mut self, number: Option<impl Into<i128>>) {
        self.signed(number.map_or(-1, Into::into));
    }

    /// Eight bytes, which are faster than a number.
    #[inline]
    pub(crate) fn word(&mut self, word: u64) {
        self.bytes(&word.to_le_bytes());
    }

    #[inline]
    pub(crate) fn words<const N: usize>(&mut self, words: [u64; N]) {
        self.bytes(words.map(u64::to_le_bytes).as_flattened());
    }

    #[inline]
    pub(crate) fn time(&mut self, ms: i64) {
        self.word(ms.cast_unsigned());
    }

    #[inline]
    pub(crate) fn text(&mut self, text: &[u8]) {
        self.number(text.len() as u64);
        self.bytes(text);
    }

    /// A text that is not empty. A UUID in its standard spelling is an empty text and 16 bytes.
    /// It need not be parsed again if it is the `known` one.
    pub(crate) fn id(&mut self, text: &[u8], known: Option<&Id<'_>>) {
        let known = known.filter(|it| *it.text == *text);
        match known.map_or_else(|| spelling::standard_uuid(text), |it| it.bits) {
            Some(uuid) => {
                self.number(0_u8);
                self.bytes(uuid.as_bytes());
            }
            None => self.text(text),
        }
    }

    #[inline]
    pub(crate) fn entry(&mut self, id: StreamId) {
        self.number(id.ms);
        self.number(id.sequence);
    }

    #[inline]
    pub(crate) fn money(&mut self, money: Money) {
        self.signed(money.units);
        self.number(money.decimals);
    }

    #[inline]
    pub(crate) fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.number(items.len() as u64);
        items.iter().for_each(|it| write(self, it));
    }
}

/// Puts the lowest [`BITS_PER_WORD`] bits into eight bytes.
#[inline]
const fn spread(bits: u64) -> u64 {
    let bits = bits & 0x0fff_ffff | (bits & 0x00ff_ffff_f000_0000) << 4;
    let bits = bits & 0x0000_3fff_0000_3fff | (bits & 0x0fff_c000_0fff_c000) << 2;
    bits & 0x007f_007f_007f_007f | (bits & 0x3f80_3f80_3f80_3f80) << 1
}

/// The inverse of [`spread`].
#[inline]
const fn gather(bytes: u64) -> u64 {
    let bits = bytes & 0x007f_007f_007f_007f | (bytes & 0x7f00_7f00_7f00_7f00) >> 1;
    let bits = bits & 0x0000_3fff_0000_3fff | (bits & 0x3fff_0000_3fff_0000) >> 2;
    bits & 0x0fff_ffff | (bits & 0x0fff_ffff_0000_0000) >> 4
}

/// The unread part of an encoded value. Each method returns `None` for invalid bytes.
#[derive(Debug)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    /// Reads all of `bytes` with `read`.
    #[inline]
    pub(crate) fn whole<T>(
        bytes: &'a [u8],
        read: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<T> {
        let mut reader = Self(bytes);
        read(&mut reader).filter(|_| reader.0.is_empty())
    }

    /// Skips a byte if it comes next, and returns whether it did.
    pub(crate) fn accept(&mut self, byte: u8) -> bool {
        let rest = self.0.strip_prefix(&[byte]);
        rest.inspect(|it| self.0 = it).is_some()
    }

    #[inline]
    pub(crate) fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    #[inline(always)]
    pub(crate) fn number<T: TryFrom<u128>>(&mut self) -> Option<T> {
        match self.short_number() {
            Some(number) => u128::from(number).try_into().ok(),
            None => self.number_by_bytes()?.try_into().ok(),
        }
    }

    /// A number of one byte, or one that ends in the next word. Otherwise it reads nothing.
    #[inline(always)]
    fn short_number(&mut self) -> Option<u64> {
        if let [byte @ ..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Some((*byte).into());
        }
        let word = u64::from_le_bytes(*self.0.first_chunk()?);
        let ends = Some(!word & MORE).filter(|&it| it != 0)?;
        self.0 = &self.0[ends.trailing_zeros() as usize / 8 + 1..];
        Some(gather(word & (ends ^ (ends - 1))))
    }

    /// A number of up to 64 bits, where most have one or two bytes. Further bits are dropped.
    #[inline(always)]
    pub(crate) fn small_number(&mut self) -> Option<u64> {
        let (mut number, mut shift) = (0, 0);
        loop {
            let byte = *self.0.split_off_first()?;
            number |= u64::from(byte & 0x7f).wrapping_shl(shift);
            if byte < 0x80 {
                return Some(number);
            }
            shift = shift.wrapping_add(7);
        }
    }

    #[inline(never)]
    fn number_by_bytes(&mut self) -> Option<u128> {
        let (mut number, mut shift) = (0, 0);
        while shift < u128::BITS {
            let byte = *self.0.split_off_first()?;
            number |= u128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
            shift += 7;
        }
        None
    }

    /// It has at most 38 digits.
    #[inline(always)]
    pub(crate) fn signed<T: TryFrom<i128>>(&mut self) -> Option<T> {
        let Some(number) = self.short_number() else {
            return self.signed_by_bytes()?.try_into().ok();
        };
        let size = (number >> 1).cast_signed();
        i128::from(if number & 1 == 0 { size } else { -size })
            .try_into()
            .ok()
    }

    #[inline(never)]
    fn signed_by_bytes(&mut self) -> Option<i128> {
        let number = self.number_by_bytes()?;
        let size = i128::try_from(number >> 1)
            .ok()
            .filter(|&it| it <= UNITS_MAX)?;
        Some(if number & 1 == 0 { size } else { -size })
    }

    #[inline(always)]
    pub(crate) fn optional<T: TryFrom<i128>>(&mut self) -> Option<Option<T>> {
        match self.signed::<i128>()? {
            -1 => Some(None),
            number @ 0.. => number.try_into().ok().map(Some),
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn flag(&mut self) -> Option<bool> {
        Some(self.number::<u8>()? != 0)
    }

    #[inline]
    pub(crate) fn word(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(self.0.split_off(..8)?.try_into().ok()?))
    }

    #[inline]
    pub(crate) fn time(&mut self) -> Option<i64> {
        self.word().map(u64::cast_signed)
    }

    #[inline]
    pub(crate) fn text(&mut self) -> Option<&'a [u8]> {
        let len: usize = self.number()?;
        self.0.split_off(..len)
    }

    /// A UUID is spelled out in `room`.
    pub(crate) fn id(&mut self, room: &'a mut UuidText) -> Option<&'a [u8]> {
        match self.text()? {
            b"" => {
                *room = spelling::spell_uuid(Uuid::from_slice(self.0.split_off(..16)?).ok()?);
                Some(room)
            }
            text => Some(text),
        }
    }

    /// The same, in the form of [`id::key_of`].
    #[inline]
    pub(crate) fn id_key(&mut self) -> Option<Cow<'a, [u8]>> {
        match self.text()? {
            b"" => self.0.split_off(..16).map(Cow::from),
            text => Some(id::key_of(text)),
        }
    }

    #[inline]
    pub(crate) fn money(&mut self) -> Option<Money> {
        Some(Money {
            units: self.signed()?,
            decimals: self.number().filter(|&it| it <= DECIMALS_MAX)?,
        })
    }

    pub(crate) fn list<T>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number::<u16>()?).map(|_| read(self)).collect()
    }

    #[inline]
    pub(crate) fn entry(&mut self) -> Option<StreamId> {
        Some(StreamId {
            ms: self.number()?,
            sequence: self.number()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_number_is_leb128_wherever_it_stands(bits: u128, shift in 0..128, after: Vec<u8>) {
            let number: u128 = bits >> shift;
            let mut wanted = Vec::from_iter((0..=number.max(1).ilog2() / 7).map(|at| (number >> (7 * at)) as u8 | 0x80));
            *wanted.last_mut().unwrap() &= 0x7f;
            let mut writer = Writer::default();
            writer.number(number);
            prop_assert_eq!(&writer.0, &wanted);
            for after in [&[][..], &after] {
                let bytes = [&wanted, after].concat();
                let mut reader = Reader(&bytes);
                prop_assert_eq!((reader.number(), reader.0), (Some(number), after));
            }
        }
    }
}

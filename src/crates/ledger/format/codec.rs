//! The encoding of all that a ledger stores and logs: a row of LEB128 numbers, words and counted texts.
//!
//! The bytes may come from a file or from another server, so reading never trusts them.

use std::borrow::Cow;
use std::ops::Range;

use holdfast_formats::rdb::StreamId;
use uuid::Uuid;

use super::amount::{DECIMALS_MAX, Money, UNITS_MAX};
use super::id;
use super::spelling::{self, UuidText};

/// Encoded values.
#[derive(Debug, Default)]
pub(super) struct Writer(pub(super) Vec<u8>);

impl Writer {
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self(Vec::with_capacity(bytes))
    }

    /// Returns where the bytes of `write` lie.
    #[inline]
    pub(super) fn span(&mut self, write: impl FnOnce(&mut Self)) -> Range<usize> {
        let start = self.0.len();
        write(self);
        start..self.0.len()
    }

    #[inline]
    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    #[inline]
    pub(super) fn number(&mut self, number: impl Into<u128>) {
        let mut rest = number.into();
        while rest >= 0x80 {
            self.0.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.0.push(rest as u8);
    }

    /// A number whose lowest bit is its sign.
    #[inline]
    pub(super) fn signed(&mut self, number: impl Into<i128>) {
        let number = number.into();
        self.number(number.unsigned_abs() << 1 | u128::from(number < 0));
    }

    /// A number that is not negative, or -1 for none.
    #[inline]
    pub(super) fn optional(&mut self, number: Option<impl Into<i128>>) {
        self.signed(number.map_or(-1, Into::into));
    }

    /// Eight bytes, which are faster than a number.
    #[inline]
    pub(super) fn word(&mut self, word: u64) {
        self.bytes(&word.to_le_bytes());
    }

    #[inline]
    pub(super) fn time(&mut self, ms: i64) {
        self.word(ms.cast_unsigned());
    }

    #[inline]
    pub(super) fn text(&mut self, text: &[u8]) {
        self.number(text.len() as u64);
        self.bytes(text);
    }

    /// A text that is not empty. A UUID in its standard spelling is an empty text and 16 bytes.
    pub(super) fn id(&mut self, text: &[u8]) {
        match spelling::standard_uuid(text) {
            Some(uuid) => {
                self.text(b"");
                self.bytes(uuid.as_bytes());
            }
            None => self.text(text),
        }
    }

    #[inline]
    pub(super) fn entry(&mut self, id: StreamId) {
        self.number(id.ms);
        self.number(id.sequence);
    }

    #[inline]
    pub(super) fn money(&mut self, money: Money) {
        self.signed(money.units);
        self.number(money.decimals);
    }

    #[inline]
    pub(super) fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.number(items.len() as u64);
        items.iter().for_each(|it| write(self, it));
    }
}

/// The unread part of an encoded value. Each method returns `None` for invalid bytes.
#[derive(Debug)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    /// Reads all of `bytes` with `read`.
    #[inline]
    pub(super) fn whole<T>(
        bytes: &'a [u8],
        read: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<T> {
        let mut reader = Self(bytes);
        read(&mut reader).filter(|_| reader.0.is_empty())
    }

    /// Skips a byte if it comes next, and returns whether it did.
    pub(super) fn accept(&mut self, byte: u8) -> bool {
        let rest = self.0.strip_prefix(&[byte]);
        rest.inspect(|it| self.0 = it).is_some()
    }

    #[inline]
    pub(super) fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    #[inline]
    pub(super) fn number<T: TryFrom<u128>>(&mut self) -> Option<T> {
        match *self.0.split_off_first()? {
            byte @ ..0x80 => u128::from(byte),
            byte => self.long_number(byte)?,
        }
        .try_into()
        .ok()
    }

    fn long_number(&mut self, first: u8) -> Option<u128> {
        let (mut number, mut shift) = (u128::from(first & 0x7f), 7);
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
    #[inline]
    pub(super) fn signed<T: TryFrom<i128>>(&mut self) -> Option<T> {
        let number: u128 = self.number()?;
        let size = i128::try_from(number >> 1)
            .ok()
            .filter(|&it| it <= UNITS_MAX)?;
        if number & 1 == 0 { size } else { -size }.try_into().ok()
    }

    #[inline]
    pub(super) fn optional<T: TryFrom<i128>>(&mut self) -> Option<Option<T>> {
        match self.signed::<i128>()? {
            -1 => Some(None),
            number @ 0.. => number.try_into().ok().map(Some),
            _ => None,
        }
    }

    #[inline]
    pub(super) fn flag(&mut self) -> Option<bool> {
        Some(self.number::<u8>()? != 0)
    }

    #[inline]
    pub(super) fn word(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(self.0.split_off(..8)?.try_into().ok()?))
    }

    #[inline]
    pub(super) fn time(&mut self) -> Option<i64> {
        self.word().map(u64::cast_signed)
    }

    #[inline]
    pub(super) fn text(&mut self) -> Option<&'a [u8]> {
        let len: usize = self.number()?;
        self.0.split_off(..len)
    }

    /// A UUID is spelled out in `room`.
    pub(super) fn id(&mut self, room: &'a mut UuidText) -> Option<&'a [u8]> {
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
    pub(super) fn id_key(&mut self) -> Option<Cow<'a, [u8]>> {
        match self.text()? {
            b"" => self.0.split_off(..16).map(Cow::from),
            text => Some(id::key_of(text)),
        }
    }

    #[inline]
    pub(super) fn money(&mut self) -> Option<Money> {
        Some(Money {
            units: self.signed()?,
            decimals: self.number().filter(|&it| it <= DECIMALS_MAX)?,
        })
    }

    pub(super) fn list<T>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number::<u16>()?).map(|_| read(self)).collect()
    }

    #[inline]
    pub(super) fn entry(&mut self) -> Option<StreamId> {
        Some(StreamId {
            ms: self.number()?,
            sequence: self.number()?,
        })
    }
}

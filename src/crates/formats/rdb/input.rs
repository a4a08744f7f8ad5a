//! Buffered input with a position and a running checksum. Decodes RDB lengths and strings.
//!
//! Used by all readers in `rdb` and `aof`. Memory grows with the bytes actually read, not with a
//! length that the input claims. The checksum covers exactly the consumed bytes.

use std::io::{ErrorKind, Read, Seek, SeekFrom};

use super::codes::length;
use crate::block::class_bytes;
use crate::crc64::crc64;
use crate::error::FormatError;
use crate::integer::DecimalBuffer;
use crate::lzf;

/// How much is read from the stream at once.
const BUFFER_BYTES: usize = 64 * 1024;
/// The most bytes that are preallocated for a string before it is read.
const TRUSTED_BYTES: usize = 1024 * 1024;
/// The largest element count that is trusted when the stream's size is unknown.
const TRUSTED_ELEMENTS: u64 = 1024;

/// Corruption reason: invalid LZF data. Servers reject it regardless of the value's type.
pub const BAD_COMPRESSION: &str = "a compressed string that does not decompress";
/// Corruption reason: a packed block's size is wrong. Servers reject it without deep validation.
pub const BAD_SIZE: &str = "a packed value that does not match its declared length";
/// Corruption reason: an invalid ziplist. Redis 7.0 and later reject it while converting it.
pub const BAD_ZIPLIST: &str = "a bad ziplist";
/// Corruption reason: an invalid zipmap. Redis 4.0 and later reject it while converting it.
pub const BAD_ZIPMAP: &str = "a bad zipmap";

/// A buffered stream that counts and checksums what is consumed.
#[derive(Debug)]
pub(crate) struct Input<R> {
    reader: R,
    buffer: Box<[u8]>,
    /// What is unread: `buffer[from..to]`.
    from: usize,
    to: usize,
    /// `crc` covers the stream up to here in `buffer`.
    summed: usize,
    crc: u64,
    /// Whether `crc` is maintained. False after `resume` or `seek`.
    sums: bool,
    /// The stream's position of the buffer's first byte.
    base: u64,
    /// Size of the whole stream where the caller knows it.
    size: Option<u64>,
    /// A reusable buffer for temporary strings.
    scratch: Vec<u8>,
}

/// A length, or the number of a special string encoding in its place.
enum Length {
    Plain(u64),
    Special(u8),
}

impl<R: Read> Input<R> {
    pub(crate) fn new(reader: R, size: Option<u64>) -> Self {
        // Size the buffer to a small payload. The extra byte leaves space to detect EOF.
        let buffer_bytes = size
            .and_then(|size| usize::try_from(size).ok())
            .map_or(BUFFER_BYTES, |size| {
                size.saturating_add(1).clamp(64, BUFFER_BYTES)
            });
        Self {
            reader,
            buffer: vec![0; buffer_bytes].into_boxed_slice(),
            from: 0,
            to: 0,
            summed: 0,
            crc: 0,
            sums: true,
            base: 0,
            size,
            scratch: Vec::new(),
        }
    }

    /// Like `new`, for a stream that is already at offset `at`. Disables the checksum.
    pub(crate) fn resume(reader: R, size: Option<u64>, at: u64) -> Self {
        let mut input = Self::new(reader, size);
        input.base = at;
        input.sums = false;
        input
    }

    /// Whether `checksum` covers the stream from its start.
    pub(crate) fn sums(&self) -> bool {
        self.sums
    }

    /// Takes the scratch buffer, which avoids one allocation per string.
    pub(crate) fn take_scratch(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.scratch)
    }

    /// Keeps `scratch` for reuse, unless it is large.
    pub(crate) fn keep_scratch(&mut self, scratch: Vec<u8>) {
        if scratch.capacity() <= BUFFER_BYTES {
            self.scratch = scratch;
        }
    }

    /// How many bytes were consumed.
    pub(crate) fn position(&self) -> u64 {
        self.base
            .saturating_add(u64::try_from(self.from).unwrap_or(u64::MAX))
    }

    /// The checksum of all bytes consumed so far.
    pub(crate) fn checksum(&mut self) -> u64 {
        if !self.sums {
            return self.crc;
        }
        let fresh = self.buffer.get(self.summed..self.from).unwrap_or(&[]);
        self.crc = crc64(self.crc, fresh);
        self.summed = self.from;
        self.crc
    }

    /// Makes `crc` the checksum of the bytes consumed so far.
    pub(crate) fn set_checksum(&mut self, crc: u64) {
        (self.crc, self.summed) = (crc, self.from);
    }

    pub(crate) fn corrupt(&self, what: &'static str) -> FormatError {
        FormatError::Corrupt {
            at: self.position(),
            what,
        }
    }

    /// Caps an untrusted element count for preallocation. Each element takes at least
    /// `element_bytes_min` bytes of input.
    pub(crate) fn believable(&self, count: u64, element_bytes_min: u64) -> usize {
        let bound = match self.size {
            Some(size) => size
                .saturating_sub(self.position())
                .checked_div(element_bytes_min)
                .unwrap_or(0),
            None => TRUSTED_ELEMENTS,
        };
        usize::try_from(count.min(bound)).unwrap_or(0)
    }

    /// The bytes that have not been consumed.
    pub(crate) fn into_rest(self) -> impl Read {
        let unread = self.buffer.get(self.from..self.to).unwrap_or(&[]);
        std::io::Cursor::new(unread.to_vec()).chain(self.reader)
    }

    /// Whether nothing is left.
    pub(crate) fn at_end(&mut self) -> Result<bool, FormatError> {
        Ok(self.from == self.to && !self.fill()?)
    }

    /// The next `N` bytes, or fewer at the end of the stream, without consuming them.
    pub(crate) fn peek<const N: usize>(&mut self) -> Result<&[u8], FormatError> {
        while self.to.saturating_sub(self.from) < N && self.fill()? {}
        let unread = self.buffer.get(self.from..self.to).unwrap_or(&[]);
        Ok(unread.get(..N).unwrap_or(unread))
    }

    /// Refills the buffer, keeping the unread bytes. Returns false at EOF.
    fn fill(&mut self) -> Result<bool, FormatError> {
        self.checksum();
        self.buffer.copy_within(self.from..self.to, 0);
        self.base = self.position();
        self.to = self.to.saturating_sub(self.from);
        self.from = 0;
        self.summed = 0;
        let room = self.buffer.get_mut(self.to..).unwrap_or(&mut []);
        loop {
            match self.reader.read(room) {
                Ok(count) => {
                    self.to = self.to.saturating_add(count).min(self.buffer.len());
                    return Ok(count > 0);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(source) => {
                    return Err(FormatError::Io {
                        at: self.position(),
                        source,
                    });
                }
            }
        }
    }

    #[inline]
    fn fill_or_truncated(&mut self) -> Result<(), FormatError> {
        if self.fill()? {
            Ok(())
        } else {
            Err(FormatError::Truncated {
                at: self
                    .base
                    .saturating_add(u64::try_from(self.to).unwrap_or(u64::MAX)),
            })
        }
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], FormatError> {
        loop {
            let unread = self.buffer.get(self.from..self.to);
            if let Some(array) = unread.and_then(<[u8]>::first_chunk::<N>) {
                self.from = self.from.saturating_add(N);
                return Ok(*array);
            }
            self.fill_or_truncated()?;
        }
    }

    #[inline]
    pub(crate) fn byte(&mut self) -> Result<u8, FormatError> {
        self.array().map(|[byte]| byte)
    }

    /// Fast path: consumes the next `count` bytes if they are all buffered.
    #[inline]
    fn buffered(&mut self, count: usize) -> Option<&[u8]> {
        let unread = self.buffer.get(self.from..self.to)?;
        let taken = unread.get(..count)?;
        self.from = self.from.saturating_add(count);
        Some(taken)
    }

    /// Fast path: consumes the next string if it is plain and fully buffered. Advancing the
    /// position only once makes reading short strings about 25% faster.
    #[inline]
    fn buffered_string(&mut self) -> Option<&[u8]> {
        let unread = self.buffer.get(self.from..self.to)?;
        let (length_bytes, count, rest) = match unread {
            [first @ 0..=0x3f, rest @ ..] => (1usize, usize::from(*first), rest),
            [first @ 0x40..=0x7f, second, rest @ ..] => {
                let count = u16::from_be_bytes([first & 0x3f, *second]);
                (2, usize::from(count), rest)
            }
            _ => return None,
        };
        let text = rest.get(..count)?;
        self.from = self.from.saturating_add(length_bytes.saturating_add(count));
        Some(text)
    }

    /// Appends the next `count` bytes to `out`.
    #[inline]
    pub(crate) fn append(&mut self, count: u64, out: &mut Vec<u8>) -> Result<(), FormatError> {
        let count = usize::try_from(count)
            .map_err(|_| self.corrupt("a length that is too large to allocate"))?;
        if let Some(bytes) = self.buffered(count) {
            out.extend_from_slice(bytes);
            return Ok(());
        }
        self.append_in_pieces(count, out)
    }

    fn append_in_pieces(&mut self, count: usize, out: &mut Vec<u8>) -> Result<(), FormatError> {
        self.require(u64::try_from(count).unwrap_or(u64::MAX))?;
        let mut left = count;
        out.reserve(left.min(TRUSTED_BYTES));
        while left > 0 {
            if self.from == self.to {
                self.fill_or_truncated()?;
            }
            let unread = self.buffer.get(self.from..self.to).unwrap_or(&[]);
            let taken = unread.get(..left).unwrap_or(unread);
            out.extend_from_slice(taken);
            self.from = self.from.saturating_add(taken.len());
            left = left.saturating_sub(taken.len());
        }
        Ok(())
    }

    /// After a seek, fails at once if fewer than `count` bytes are left. A search through damage
    /// meets many such lengths.
    fn require(&self, count: u64) -> Result<(), FormatError> {
        match self.size {
            Some(at) if !self.sums && self.position().saturating_add(count) > at => {
                Err(FormatError::Truncated { at })
            }
            _ => Ok(()),
        }
    }

    /// Skips the next `count` bytes, which must be there.
    #[inline]
    pub(crate) fn skip(&mut self, count: u64) -> Result<(), FormatError> {
        let is_buffered = usize::try_from(count).is_ok_and(|count| self.buffered(count).is_some());
        if is_buffered {
            return Ok(());
        }
        self.skip_in_pieces(count)
    }

    fn skip_in_pieces(&mut self, count: u64) -> Result<(), FormatError> {
        let mut left = count;
        while left > 0 {
            if self.from == self.to {
                self.fill_or_truncated()?;
            }
            let unread = self.to.saturating_sub(self.from);
            let taken = usize::try_from(left).unwrap_or(usize::MAX).min(unread);
            self.from = self.from.saturating_add(taken);
            left = left.saturating_sub(u64::try_from(taken).unwrap_or(left));
        }
        Ok(())
    }

    /// Skips a string in any encoding, without decoding it.
    #[inline]
    pub(crate) fn skip_string(&mut self) -> Result<(), FormatError> {
        if self.buffered_string().is_some() {
            return Ok(());
        }
        match self.length_or_special()? {
            Length::Plain(count) => self.skip(count),
            Length::Special(length::STRING_I8) => self.skip(1),
            Length::Special(length::STRING_I16) => self.skip(2),
            Length::Special(length::STRING_I32) => self.skip(4),
            Length::Special(length::STRING_LZF) => {
                let packed_bytes = self.length()?;
                let _text_bytes = self.length()?;
                self.skip(packed_bytes)
            }
            Length::Special(_) => Err(self.corrupt("an unknown string encoding")),
        }
    }

    pub(crate) fn u64_le(&mut self) -> Result<u64, FormatError> {
        self.array().map(u64::from_le_bytes)
    }

    pub(crate) fn i64_le(&mut self) -> Result<i64, FormatError> {
        self.array().map(i64::from_le_bytes)
    }

    pub(crate) fn f64_le(&mut self) -> Result<f64, FormatError> {
        self.array().map(f64::from_le_bytes)
    }

    /// A length or count.
    #[inline]
    pub(crate) fn length(&mut self) -> Result<u64, FormatError> {
        match self.length_or_special()? {
            Length::Plain(length) => Ok(length),
            Length::Special(_) => Err(self.corrupt("an encoded string in place of a length")),
        }
    }

    #[inline]
    fn length_or_special(&mut self) -> Result<Length, FormatError> {
        match self.byte()? {
            first @ 0..=0x3f => Ok(Length::Plain(u64::from(first))),
            first => self.longer_or_special(first),
        }
    }

    /// Decodes a multi-byte length or a special string encoding.
    fn longer_or_special(&mut self, first: u8) -> Result<Length, FormatError> {
        Ok(match first {
            0..=0x7f => {
                let second = self.byte()?;
                Length::Plain(u64::from(u16::from_be_bytes([first & 0x3f, second])))
            }
            0xc0.. => Length::Special(first & 0x3f),
            length::BITS_32 => Length::Plain(u64::from(u32::from_be_bytes(self.array()?))),
            length::BITS_64 => Length::Plain(u64::from_be_bytes(self.array()?)),
            _ => return Err(self.corrupt("an invalid length")),
        })
    }

    /// Reads a string, overwriting `out`.
    #[inline]
    pub(crate) fn string(&mut self, out: &mut Vec<u8>) -> Result<(), FormatError> {
        out.clear();
        if let Some(text) = self.buffered_string() {
            out.extend_from_slice(text);
            return Ok(());
        }
        match self.length_or_special()? {
            Length::Plain(count) => self.append(count, out),
            Length::Special(encoding) => self.special_string(encoding, out),
        }
    }

    /// Reads an integer-encoded or LZF-compressed string.
    fn special_string(&mut self, encoding: u8, out: &mut Vec<u8>) -> Result<(), FormatError> {
        let value = match encoding {
            length::STRING_I8 => i64::from(i8::from_le_bytes(self.array()?)),
            length::STRING_I16 => i64::from(i16::from_le_bytes(self.array()?)),
            length::STRING_I32 => i64::from(i32::from_le_bytes(self.array()?)),
            length::STRING_LZF => return self.lzf_string(out),
            _ => return Err(self.corrupt("an unknown string encoding")),
        };
        out.extend_from_slice(DecimalBuffer::new().format(value));
        Ok(())
    }

    /// Reads a string that holds a packed block. Reserves its size class to avoid a reallocation.
    pub(crate) fn blob(&mut self) -> Result<Vec<u8>, FormatError> {
        let mut out = Vec::new();
        match self.length_or_special()? {
            Length::Plain(count) => {
                let believed = usize::try_from(count).unwrap_or(usize::MAX);
                out.reserve_exact(class_bytes(believed.min(TRUSTED_BYTES)));
                self.append(count, &mut out)?;
            }
            Length::Special(encoding) => self.special_string(encoding, &mut out)?,
        }
        Ok(out)
    }

    /// Reads a string into a new vector.
    pub(crate) fn owned_string(&mut self) -> Result<Vec<u8>, FormatError> {
        let mut out = Vec::new();
        self.string(&mut out)?;
        Ok(out)
    }

    fn lzf_string(&mut self, out: &mut Vec<u8>) -> Result<(), FormatError> {
        let packed_bytes = self.length()?;
        let text_bytes = self.length()?;
        let text_bytes = usize::try_from(text_bytes)
            .map_err(|_| self.corrupt("a length that is too large to allocate"))?;
        let count = usize::try_from(packed_bytes).unwrap_or(usize::MAX);
        let result = if let Some(packed) = self.buffered(count) {
            lzf::decompress_into(packed, text_bytes, out)
        } else {
            let mut packed = Vec::new();
            self.append(packed_bytes, &mut packed)?;
            lzf::decompress_into(&packed, text_bytes, out)
        };
        result.map_err(|_| self.corrupt(BAD_COMPRESSION))
    }
}

impl<R: Read + Seek> Input<R> {
    /// Seeks to offset `at` and disables the checksum. A seek within the buffer does no I/O.
    pub(crate) fn seek(&mut self, at: u64) -> Result<(), FormatError> {
        self.sums = false;
        let offset = at.checked_sub(self.base);
        match offset.and_then(|offset| usize::try_from(offset).ok()) {
            Some(offset) if offset <= self.to => self.from = offset,
            _ => {
                self.reader
                    .seek(SeekFrom::Start(at))
                    .map_err(|source| FormatError::Io { at, source })?;
                self.base = at;
                self.from = 0;
                self.to = 0;
            }
        }
        self.summed = self.from;
        Ok(())
    }
}

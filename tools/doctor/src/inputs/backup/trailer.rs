//! The CRC-32 at the end of a base or a chunk.
//!
//! zstd's checksum covers only the decompressed content, so it can miss a change in the framing.
//! The trailer is a skippable zstd frame, so `zstd -d` still reads the object.

use std::io::{self, Cursor, Read};

use crc32fast::Hasher;

/// The magic number of a skippable frame, and its length.
const HEADER: [u8; 8] = [0x50, 0x2a, 0x4d, 0x18, 4, 0, 0, 0];
/// The CRC-32 of any message followed by its own CRC-32.
const RESIDUE: u32 = 0x2144_df1c;

/// Yields its input, and then the trailer.
pub(super) struct WithTrailer<R> {
    input: R,
    crc: Hasher,
    trailer: Option<Cursor<Vec<u8>>>,
}

impl<R> WithTrailer<R> {
    pub(super) fn new(input: R) -> Self {
        Self {
            input,
            crc: Hasher::new(),
            trailer: None,
        }
    }
}

impl<R: Read> Read for WithTrailer<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(trailer) = &mut self.trailer {
            return trailer.read(buffer);
        }
        let count = self.input.read(buffer)?;
        if count > 0 || buffer.is_empty() {
            self.crc.update(&buffer[..count]);
            return Ok(count);
        }
        self.crc.update(&HEADER);
        let crc = self.crc.clone().finalize().to_le_bytes();
        let trailer = Cursor::new([&HEADER[..], &crc].concat());
        self.trailer.insert(trailer).read(buffer)
    }
}

/// Yields an object, and fails at its end unless the trailer matches.
pub(super) struct Verified<R> {
    input: R,
    crc: Hasher,
    /// How much has been read.
    pub(super) bytes: u64,
}

impl<R> Verified<R> {
    pub(super) fn new(input: R) -> Self {
        Self {
            input,
            crc: Hasher::new(),
            bytes: 0,
        }
    }
}

impl<R: Read> Read for Verified<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.crc.update(&buffer[..count]);
        self.bytes += count as u64;
        if count == 0 && !buffer.is_empty() && self.crc.clone().finalize() != RESIDUE {
            return Err(io::Error::other(
                "it is truncated, or its checksum does not match",
            ));
        }
        Ok(count)
    }
}

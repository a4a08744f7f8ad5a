//! The dumps and AOF bases that Valkey writes with `rdbcompression lz4` or `zstd`.
//!
//! Such a file has seven bytes that name the codec, and then one frame with the RDB data. The checksums
//! of the frame take the place of the RDB checksum. What follows the frame is not compressed.

use std::fmt;
use std::io::{self, BufRead, Read};

use lz4_flex::frame::FrameDecoder;

const ENVELOPE_BYTES: usize = 7;
/// Both codecs have this flag in the byte after the magic number of a frame.
const HAS_CONTENT_CHECKSUM: u8 = 0x04;

/// How Valkey has compressed a file. `Display` names the codec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    codec: Codec,
    /// False with `rdbchecksum no`.
    pub has_checksum: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Codec {
    Lz4,
    Zstd,
}

impl Envelope {
    /// `None` for other files, and for the envelopes of later versions.
    #[must_use]
    pub fn of(beginning: &[u8]) -> Option<Self> {
        let (envelope, frame) = beginning.split_first_chunk::<ENVELOPE_BYTES>()?;
        // The magic, its version, the codec, a reserved byte, and the kind of contents.
        let codec = match envelope {
            b"VCS\x01\x01\x00\x01" => Codec::Lz4,
            b"VCS\x01\x02\x00\x01" => Codec::Zstd,
            _ => return None,
        };
        Some(Self {
            codec,
            has_checksum: frame
                .get(4)
                .is_some_and(|it| it & HAS_CONTENT_CHECKSUM != 0),
        })
    }

    /// Whether the bytes that are decoded before an error are right. zstd checks only the whole frame.
    #[must_use]
    pub fn verifies_each_block(self) -> bool {
        self.has_checksum && self.codec == Codec::Lz4
    }

    /// Decodes a whole file.
    pub(crate) fn open<R: BufRead>(self, mut file: R) -> io::Result<Contents<R>> {
        file.read_exact(&mut [0; ENVELOPE_BYTES])?;
        let frame = match self.codec {
            Codec::Lz4 => Frame::Lz4(FrameDecoder::new(file)),
            Codec::Zstd => Frame::Zstd(zstd::Decoder::with_buffer(file)?.single_frame()),
        };
        Ok(Contents {
            frame,
            is_past_frame: false,
        })
    }
}

impl fmt::Display for Envelope {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self.codec {
            Codec::Lz4 => "LZ4",
            Codec::Zstd => "zstd",
        })
    }
}

/// The decoded frame, and then the rest of the file.
pub(crate) struct Contents<R: BufRead> {
    frame: Frame<R>,
    is_past_frame: bool,
}

enum Frame<R: BufRead> {
    Lz4(FrameDecoder<R>),
    Zstd(zstd::Decoder<'static, R>),
}

impl<R: BufRead> Read for Contents<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = match (&mut self.frame, self.is_past_frame) {
            (Frame::Lz4(frame), false) => frame.read(out)?,
            (Frame::Zstd(frame), false) => frame.read(out)?,
            (Frame::Lz4(frame), true) => return frame.get_mut().read(out),
            (Frame::Zstd(frame), true) => return frame.get_mut().read(out),
        };
        self.is_past_frame = count == 0 && !out.is_empty();
        match self.is_past_frame {
            true => self.read(out),
            false => Ok(count),
        }
    }
}

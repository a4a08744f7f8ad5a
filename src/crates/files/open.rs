//! Opens a file as a stream of RDB data or commands, in bounded memory.
//!
//! gzip, zstd and Valkey's compression are decoded. A conversion of LF to CRLF is undone only if the
//! RDB checksum confirms the result. Other forms are refused with their [`Cause`].

use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use flate2::bufread::MultiGzDecoder;
use holdfast_formats::crc64;
use holdfast_formats::rdb::{Checksum, KeyRecord, Next, RdbReader};

use crate::cause::{Cause, is_rdb};
use crate::envelope::Envelope;
use crate::error::FilesError;

/// How much of a file's beginning is looked at.
const BEGINNING_BYTES: u64 = 4096;
const BUFFER_BYTES: usize = 64 * 1024;

/// What is done to a file's bytes while they are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoding {
    /// They are decompressed.
    Gzip,
    /// They are decompressed.
    Zstd,
    /// They are decompressed, as the server that wrote them does.
    Valkey(Envelope),
    /// CRLF is turned back into LF.
    CrlfUndone,
}

impl fmt::Display for Decoding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Gzip => "the file is compressed with gzip",
            Self::Zstd => "the file is compressed with zstd",
            Self::Valkey(codec) => return write!(out, "the file is compressed with {codec} by Valkey"),
            Self::CrlfUndone => {
                "the file's line endings were converted from LF to CRLF, as by a text-mode transfer; \
                the conversion is undone, and the checksum confirms the result"
            }
        })
    }
}

/// The decoded contents of a file.
pub struct Opened {
    stream: Box<dyn Read + Send>,
    /// The number of bytes, if they are read as they are stored.
    pub size: Option<u64>,
    /// What is done to the stored bytes, in order.
    pub decodings: Vec<Decoding>,
}

impl fmt::Debug for Opened {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Opened({:?})", self.decodings)
    }
}

impl Read for Opened {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.stream.read(bytes)
    }
}

/// Opens a file. Whether it is valid is for the readers of `holdfast_formats` to find out.
///
/// # Errors
/// It cannot be read, or its form has a known [`Cause`]. An empty file has one.
pub fn open(path: &Path) -> Result<Opened, FilesError> {
    let opened = open_decoded(path).map_err(FilesError::io(path))?;
    opened.map_err(|cause| FilesError::Unreadable {
        path: path.to_owned(),
        cause,
    })
}

fn open_decoded(path: &Path) -> io::Result<Result<Opened, Cause>> {
    let mut opened = Opened::decompressed(path)?;
    let beginning = opened.peek()?;
    // A pipe can be read only once.
    let can_read_again = path.is_file();
    if can_read_again && is_rdb(&beginning) && !has_bare_lf(&beginning[..])? && is_converted(path)?
    {
        return Ok(Ok(opened.without_cr()));
    }
    Ok(match Cause::of_beginning(&beginning) {
        Some(cause) => Err(cause),
        None if can_read_again
            && is_zeros(&beginning[..])?
            && is_zeros(Opened::decompressed(path)?)? =>
        {
            Err(Cause::Zeros)
        }
        None => Ok(opened),
    })
}

impl Opened {
    /// Like [`open`], but it only decompresses, and does not look at the result.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn decompressed(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        let mut opened = Self {
            stream: Box::new(file),
            size: metadata.is_file().then_some(metadata.len()),
            decodings: Vec::new(),
        };
        opened = match opened.peek()?[..] {
            [0x1f, 0x8b, 0x08, ..] => {
                opened.through(Decoding::Gzip, |it| Ok(MultiGzDecoder::new(it)))?
            }
            // pzstd starts with a skippable frame.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                opened.through(Decoding::Zstd, zstd::Decoder::with_buffer)?
            }
            _ => opened,
        };
        match Envelope::of(&opened.peek()?) {
            Some(envelope) => opened.through(Decoding::Valkey(envelope), |it| envelope.open(it)),
            None => Ok(opened),
        }
    }

    fn through<D: Read + Send + 'static>(
        mut self,
        decoding: Decoding,
        decoder: impl FnOnce(BufReader<Box<dyn Read + Send>>) -> io::Result<D>,
    ) -> io::Result<Self> {
        let stream = Box::new(decoder(BufReader::with_capacity(
            BUFFER_BYTES,
            self.stream,
        ))?);
        self.decodings.push(decoding);
        Ok(Self {
            stream: Box::new(Decompressed { stream, decoding }),
            size: None,
            decodings: self.decodings,
        })
    }

    /// The first bytes. They are not consumed.
    fn peek(&mut self) -> io::Result<Vec<u8>> {
        let mut beginning = Vec::new();
        self.by_ref()
            .take(BEGINNING_BYTES)
            .read_to_end(&mut beginning)?;
        let rest = std::mem::replace(&mut self.stream, Box::new(io::empty()));
        self.stream = Box::new(Cursor::new(beginning.clone()).chain(rest));
        Ok(beginning)
    }

    fn without_cr(mut self) -> Self {
        self.decodings.push(Decoding::CrlfUndone);
        let stream = BufReader::with_capacity(BUFFER_BYTES, self.stream);
        Self {
            stream: Box::new(WithoutCr(stream)),
            size: None,
            decodings: self.decodings,
        }
    }
}

/// Says in a decoder's errors that they are about the compressed data.
struct Decompressed {
    stream: Box<dyn Read + Send>,
    decoding: Decoding,
}

impl Read for Decompressed {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.stream
            .read(bytes)
            .map_err(|error| match error.raw_os_error() {
                Some(_) => error,
                None => {
                    let text = format!("{}, and is truncated or damaged: {error}", self.decoding);
                    io::Error::new(error.kind(), text)
                }
            })
    }
}

/// Drops each CR that precedes an LF.
struct WithoutCr<R>(R);

impl<R: BufRead> Read for WithoutCr<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let unread = self.0.fill_buf()?;
        let before_cr = unread
            .iter()
            .take(out.len())
            .take_while(|byte| **byte != b'\r')
            .count();
        if before_cr > 0 || unread.is_empty() || out.is_empty() {
            return self.0.read(&mut out[..before_cr]);
        }
        self.0.consume(1);
        out[0] = b'\r';
        if self.0.fill_buf()?.first() == Some(&b'\n') {
            self.0.consume(1);
            out[0] = b'\n';
        }
        Ok(1)
    }
}

/// Whether an RDB file verifies with its CRLF turned into LF, which changes at least one byte.
fn is_converted(path: &Path) -> io::Result<bool> {
    let verifies = |stream: Opened| {
        let mut reader = RdbReader::new(stream, None).ok()?;
        let (mut key, mut was_nameless) = (KeyRecord::default(), false);
        loop {
            match reader.next_into(&mut key).ok()? {
                // Zeros read as one nameless key after another.
                Next::Key if key.key.is_empty() && was_nameless => return None,
                Next::Key => {
                    was_nameless = key.key.is_empty();
                    reader.pass_over_value().ok()?;
                }
                Next::Other(_) => {}
                Next::End => return reader.checksum().filter(|sum| *sum == Checksum::Verified),
            }
        }
    };
    Ok(!has_bare_lf(Opened::decompressed(path)?)?
        && verifies(Opened::decompressed(path)?.without_cr()).is_some()
        && verifies(Opened::decompressed(path)?).is_none())
}

fn has_bare_lf(stream: impl Read) -> io::Result<bool> {
    let mut last = 0;
    any_chunk(stream, |chunk| {
        let before = [std::mem::replace(&mut last, chunk[chunk.len() - 1])];
        let mut pairs = before.iter().chain(chunk).zip(chunk);
        chunk.contains(&b'\n') && pairs.any(|(before, byte)| *before != b'\r' && *byte == b'\n')
    })
}

fn is_zeros(stream: impl Read) -> io::Result<bool> {
    let has_other = |chunk: &[u8]| chunk[0] != 0 || chunk[1..] != chunk[..chunk.len() - 1];
    Ok(!any_chunk(stream, has_other)?)
}

/// No chunk is empty.
fn any_chunk(stream: impl Read, mut is_wanted: impl FnMut(&[u8]) -> bool) -> io::Result<bool> {
    let mut stream = BufReader::with_capacity(BUFFER_BYTES, stream);
    loop {
        let chunk = stream.fill_buf()?;
        if chunk.is_empty() || is_wanted(chunk) {
            return Ok(!chunk.is_empty());
        }
        let count = chunk.len();
        stream.consume(count);
    }
}

/// Whether a file ends with the RDB checksum of all its other bytes. If it does, a record that the
/// reader does not know was written by a newer server and is not damage.
///
/// # Errors
/// As [`open`].
pub fn has_valid_checksum(path: &Path) -> Result<bool, FilesError> {
    let mut stream = BufReader::with_capacity(BUFFER_BYTES, open(path)?);
    // The CRC of data followed by its own CRC is zero.
    let mut crc = 0;
    loop {
        let bytes = stream.fill_buf().map_err(FilesError::io(path))?;
        if bytes.is_empty() {
            return Ok(crc == 0);
        }
        crc = crc64(crc, bytes);
        let count = bytes.len();
        stream.consume(count);
    }
}

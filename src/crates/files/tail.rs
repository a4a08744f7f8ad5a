//! What follows the end of RDB data.
//!
//! Servers ignore everything after the checksum of an RDB file, and execute the commands there if
//! they load the same bytes as an append-only file.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use holdfast_formats::rdb::{KeyRecord, Next, RdbReader};

use crate::cause::contains;
use crate::error::FilesError;

/// The length of the mark that ends a diskless transfer.
const EOF_MARK_BYTES: usize = 40;
/// How much of a file's end is searched for commands.
const END_BYTES: u64 = 64 * 1024;
const CHUNK_BYTES: u64 = 64 * 1024;
/// What the commands in an append-only file have between their arguments.
const ARGUMENT_START: &[u8] = b"\r\n$";

/// What follows the end of RDB data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// Nothing.
    None,
    /// Zeros, white space, or the end mark that `redis-cli --rdb -` writes.
    Padding,
    /// Other bytes, without a sign of data.
    Junk,
    /// Commands, or further RDB data. It may be damaged.
    Data,
}

impl Tail {
    /// Whether a tail that starts with this byte is to be read as commands.
    #[must_use]
    pub const fn starts_commands(first: u8) -> bool {
        matches!(first, b'*' | b'#')
    }

    /// Reads and classifies the bytes after the checksum.
    ///
    /// # Errors
    /// The stream cannot be read.
    pub fn of(mut stream: impl Read) -> io::Result<Self> {
        let signs: [&[u8]; 3] = [ARGUMENT_START, b"REDIS0", b"VALKEY0"];
        let (mut tail, mut window) = (Self::None, Vec::new());
        loop {
            let kept = window.len();
            if stream.by_ref().take(CHUNK_BYTES).read_to_end(&mut window)? == 0 {
                return Ok(tail);
            }
            let mut new = &window[kept..];
            if tail == Self::None {
                if Self::starts_commands(new[0]) {
                    return Ok(Self::Data);
                }
                if let Some((mark, rest)) = new.split_at_checked(EOF_MARK_BYTES)
                    && mark.iter().all(u8::is_ascii_hexdigit)
                {
                    new = rest;
                }
                tail = Self::Padding;
            }
            if !new
                .iter()
                .all(|byte| *byte == 0 || byte.is_ascii_whitespace())
            {
                tail = Self::Junk;
            }
            if tail == Self::Junk && signs.iter().any(|sign| contains(&window, sign)) {
                return Ok(Self::Data);
            }
            // A sign may span two chunks.
            window.drain(..window.len().saturating_sub(8));
        }
    }
}

/// Whether commands follow the intact RDB data of a file, as after `cp dump.rdb appendonly.aof`.
/// The whole file is read only if its name or its last bytes suggest so.
///
/// # Errors
/// The file cannot be read.
pub fn has_commands_after_rdb(path: &Path) -> Result<bool, FilesError> {
    let look = || -> io::Result<bool> {
        let mut file = File::open(path)?;
        let size = file.metadata()?.len();
        let mut end = Vec::new();
        file.seek(SeekFrom::Start(size.saturating_sub(END_BYTES)))?;
        file.read_to_end(&mut end)?;
        let is_likely = end.ends_with(b"\r\n")
            || contains(&end, ARGUMENT_START)
            || path.extension().is_some_and(|ending| ending == "aof");
        file.rewind()?;
        let Some(at) = is_likely.then(|| end_of_rdb(&file, size)).flatten() else {
            return Ok(false);
        };
        file.seek(SeekFrom::Start(at))?;
        let mut next = Vec::new();
        file.take(1).read_to_end(&mut next)?;
        Ok(next.first().copied().is_some_and(Tail::starts_commands))
    };
    look().map_err(FilesError::io(path))
}

fn end_of_rdb(file: &File, size: u64) -> Option<u64> {
    let mut reader = RdbReader::new(file, Some(size)).ok()?;
    let mut key = KeyRecord::default();
    loop {
        match reader.next_into(&mut key).ok()? {
            Next::Key => reader.pass_over_value().ok()?,
            Next::Other(_) => {}
            Next::End => return Some(reader.position()),
        }
    }
}

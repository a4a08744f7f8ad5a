//! A chunk: consecutive committed entries in one zstd frame with a checksum.
//!
//! Its name gives its indexes and times, so a listing shows what can be restored.

use std::io::{self, BufRead as _, BufReader, Cursor, Read, Write as _};
use std::sync::Arc;

use holdfast_wal::{Entry, EntryKind};

use super::error::BackupError;
use super::store::Store;
use super::trailer::{Verified, WithTrailer};
use crate::inputs::log::KIND_PROPOSAL;

pub(super) const FOLDER: &str = "log";
const SUFFIX: &str = ".log.zst";
const MAGIC: &[u8; 8] = b"HFCHUNK\x01";
const BATCH_TIME_OFFSET: usize = 12;
const ENTRY_HEADER_BYTES: u64 = 21;
/// The encoder holds back up to this much input.
const ZSTD_BLOCK_BYTES: u64 = 128 << 10;

/// The index and time ranges encoded in a chunk's name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Chunk {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The times of its first and newest batch; 0 if it has none.
    pub(crate) first_time_ms: i64,
    pub(crate) last_time_ms: i64,
}

impl Chunk {
    /// The name of its object.
    pub(crate) fn name(self) -> String {
        format!(
            "{FOLDER}/{:020}-{:020}-{}-{}{SUFFIX}",
            self.first, self.last, self.first_time_ms, self.last_time_ms
        )
    }

    /// Parses an object name. `None` if it does not name a chunk.
    pub(crate) fn of_name(name: &str) -> Option<Self> {
        let file_name = name.strip_prefix(FOLDER)?.strip_prefix('/')?;
        let mut fields = file_name.strip_suffix(SUFFIX)?.split('-');
        let chunk = Self {
            first: fields.next()?.parse().ok()?,
            last: fields.next()?.parse().ok()?,
            first_time_ms: fields.next()?.parse().ok()?,
            last_time_ms: fields.next()?.parse().ok()?,
        };
        let is_valid = 0 < chunk.first && chunk.first <= chunk.last && chunk.last < u64::MAX;
        (is_valid && chunk.name() == name).then_some(chunk)
    }

    /// Whether it has all entries of `other`, and more.
    pub(crate) fn supersedes(self, other: Self) -> bool {
        let is_same = (self.first, self.last) == (other.first, other.last);
        self.first <= other.first && other.last <= self.last && !is_same
    }

    fn extend(&mut self, entry: &Entry) {
        if self.first == 0 {
            self.first = entry.index;
        }
        self.last = entry.index;
        let time_ms = batch_time_ms(entry).unwrap_or(0).max(0);
        if self.first_time_ms == 0 {
            self.first_time_ms = time_ms;
        }
        self.last_time_ms = self.last_time_ms.max(time_ms);
    }

    /// Downloads the chunk and checks all of it, so that no entry of a damaged one is used.
    pub(crate) fn fetch(self, store: &dyn Store, log_id: &str) -> Result<ChunkReader, BackupError> {
        let name = self.name();
        let mut object = Verified::new(store.open(&name)?);
        let mut fetch = || {
            let mut bytes = Vec::new();
            object.read_to_end(&mut bytes)?;
            let bytes = Arc::from(bytes);
            self.check(ChunkReader::new(&bytes, log_id)?)?;
            ChunkReader::new(&bytes, log_id)
        };
        fetch().map_err(|error| BackupError::of_stream(store.path_of(&name), error))
    }

    /// The log that the chunk belongs to, if it is intact.
    pub(super) fn log_id(self, store: &dyn Store) -> Option<String> {
        let mut decoder = zstd::Decoder::new(store.open(&self.name()).ok()?).ok()?;
        let log_id = String::from_utf8(take_log_id(&mut decoder).ok()?).ok()?;
        self.fetch(store, &log_id).ok().map(|_| log_id)
    }

    fn check(self, mut reader: ChunkReader) -> io::Result<()> {
        let mut found = Self::default();
        let mut is_in_order = true;
        while let Some(entry) = reader.read()? {
            is_in_order &= entry.index == self.first.max(found.last.saturating_add(1));
            found.extend(&entry);
        }
        match is_in_order && found == self {
            true => Ok(()),
            false => Err(io::Error::other(
                "its log entries do not match its file name",
            )),
        }
    }
}

/// The entries of an intact chunk. It holds the chunk compressed.
pub(crate) struct ChunkReader(BufReader<zstd::Decoder<'static, Cursor<Arc<[u8]>>>>);

impl ChunkReader {
    fn new(bytes: &Arc<[u8]>, log_id: &str) -> io::Result<Self> {
        let decoder = zstd::Decoder::with_buffer(Cursor::new(Arc::clone(bytes)))?;
        let mut input = BufReader::new(decoder);
        match take_log_id(&mut input)? == log_id.as_bytes() {
            true => Ok(Self(input)),
            false => Err(io::Error::other("it belongs to another log")),
        }
    }

    fn read(&mut self) -> io::Result<Option<Entry>> {
        let input = &mut self.0;
        if input.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let index = u64::from_le_bytes(take(input)?);
        let term = u64::from_le_bytes(take(input)?);
        let [kind] = take(input)?;
        let bytes = u32::from_le_bytes(take(input)?);
        Ok(Some(Entry {
            index,
            term,
            kind: EntryKind(kind),
            payload: take_bytes(input, bytes.into())?.into(),
        }))
    }
}

impl Iterator for ChunkReader {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        self.read().expect("`fetch` has decoded the same bytes")
    }
}

fn take_log_id(input: &mut impl Read) -> io::Result<Vec<u8>> {
    if take(input)? != *MAGIC {
        return Err(io::Error::other("it is not a log chunk"));
    }
    let [bytes] = take(input)?;
    take_bytes(input, bytes.into())
}

fn take<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

pub(crate) fn batch_time_ms(entry: &Entry) -> Option<i64> {
    let time = entry.payload.get(BATCH_TIME_OFFSET..)?.first_chunk()?;
    (entry.kind.0 == KIND_PROPOSAL).then_some(i64::from_le_bytes(*time))
}

/// The buffer grows with what is read, because `count` may be damaged.
fn take_bytes(input: &mut impl Read, count: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match input.take(count).read_to_end(&mut bytes)? as u64 == count {
        true => Ok(bytes),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// Compresses entries into a chunk in memory.
pub(crate) struct ChunkWriter {
    encoder: zstd::Encoder<'static, Vec<u8>>,
    chunk: Chunk,
    raw_bytes: u64,
}

impl ChunkWriter {
    pub(crate) fn new(log_id: &str) -> io::Result<Self> {
        let mut encoder = zstd::Encoder::new(Vec::new(), zstd::DEFAULT_COMPRESSION_LEVEL)?;
        encoder.include_checksum(true)?;
        encoder.write_all(MAGIC)?;
        encoder.write_all(&[u8::try_from(log_id.len()).map_err(io::Error::other)?])?;
        encoder.write_all(log_id.as_bytes())?;
        Ok(Self {
            encoder,
            chunk: Chunk::default(),
            raw_bytes: 0,
        })
    }

    pub(crate) fn push(&mut self, entry: &Entry) -> io::Result<()> {
        let Chunk { first, last, .. } = self.chunk;
        let index = entry.index;
        assert!(first == 0 || index == last + 1, "{index} follows {last}");
        let bytes = u32::try_from(entry.payload.len()).map_err(io::Error::other)?;
        self.encoder.write_all(&index.to_le_bytes())?;
        self.encoder.write_all(&entry.term.to_le_bytes())?;
        self.encoder.write_all(&[entry.kind.0])?;
        self.encoder.write_all(&bytes.to_le_bytes())?;
        self.encoder.write_all(&entry.payload)?;
        self.chunk.extend(entry);
        self.raw_bytes += ENTRY_HEADER_BYTES + u64::from(bytes);
        Ok(())
    }

    /// The approximate compressed size so far.
    pub(crate) fn bytes(&self) -> u64 {
        let compressed = self.encoder.get_ref().len() as u64;
        compressed.max(self.raw_bytes.min(ZSTD_BLOCK_BYTES))
    }

    pub(crate) fn finish(self) -> io::Result<(Chunk, Vec<u8>)> {
        let mut object = Vec::new();
        WithTrailer::new(&self.encoder.finish()?[..]).read_to_end(&mut object)?;
        Ok((self.chunk, object))
    }
}

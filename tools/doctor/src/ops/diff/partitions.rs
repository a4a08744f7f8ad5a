//! `Partitions`: the keys of one input, partitioned by a hash of their names.
//!
//! A key has the same partition number in both inputs. A partition that grows large spills to an
//! anonymous temporary file.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Seek as _, SeekFrom, Write};

use foldhash::fast::FixedState;
use tempfile::SpooledTempFile;

use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::report::KeyName;

/// Only one partition is fully in memory at a time. Each has a buffer and may have a file.
pub(super) const PARTS_COUNT: usize = 256;
const BUFFER_BYTES: usize = 8 * 1024;
/// The hash table's overhead per key, excluding the name.
const TABLE_BYTES_PER_KEY: u64 = 160;

pub(crate) struct Partitions {
    parts: Vec<BufWriter<SpooledTempFile>>,
}

/// A reader for one partition.
pub(crate) struct Records(BufReader<SpooledTempFile>);

impl Partitions {
    /// The partitions of both inputs together use a quarter of the memory limit. The comparison
    /// table uses another quarter.
    pub(crate) fn new(bound: MemoryBound) -> Self {
        let parts_bytes = usize::try_from(bound.bytes_max.0 / 8).unwrap_or(usize::MAX);
        let part = || {
            let file = SpooledTempFile::new(parts_bytes / PARTS_COUNT);
            BufWriter::with_capacity(BUFFER_BYTES, file)
        };
        Self {
            parts: (0..PARTS_COUNT).map(|_| part()).collect(),
        }
    }

    pub(crate) fn add(&mut self, name: &KeyName, digest: u128) -> Result<(), DoctorError> {
        let hash = FixedState::default().hash_one(&name.key);
        let part = usize::try_from(hash >> 32).unwrap_or(0) % PARTS_COUNT;
        write(&mut self.parts[part], name, digest).map_err(failed())
    }

    /// A reader for each partition, in order.
    pub(crate) fn into_parts(self) -> impl Iterator<Item = Result<Records, DoctorError>> {
        self.parts.into_iter().map(|writer| {
            let mut file = writer
                .into_inner()
                .map_err(|error| failed()(error.into_error()))?;
            file.seek(SeekFrom::Start(0)).map_err(failed())?;
            Ok(Records(BufReader::new(file)))
        })
    }
}

impl Records {
    pub(crate) fn next(&mut self) -> Result<Option<(KeyName, u128)>, DoctorError> {
        read(&mut self.0).map_err(failed())
    }

    /// Loads the partition into a map from key name to digest.
    pub(crate) fn into_table(
        mut self,
        bound: MemoryBound,
    ) -> Result<HashMap<KeyName, u128>, DoctorError> {
        let mut left = bound.bytes_max.0 / 4;
        let mut table = HashMap::new();
        while let Some((name, digest)) = self.next()? {
            let bytes = TABLE_BYTES_PER_KEY + name.key.len() as u64;
            left = left.checked_sub(bytes).ok_or_else(|| {
                let what = format!("the key names are split into {PARTS_COUNT} partitions, and each must fit in memory");
                bound.exceeded(what)
            })?;
            table.insert(name, digest);
        }
        Ok(table)
    }
}

fn write(stream: &mut impl Write, name: &KeyName, digest: u128) -> io::Result<()> {
    stream.write_all(&digest.to_le_bytes())?;
    stream.write_all(&name.database.to_le_bytes())?;
    stream.write_all(&(name.key.len() as u64).to_le_bytes())?;
    stream.write_all(&name.key)
}

fn read(stream: &mut impl Read) -> io::Result<Option<(KeyName, u128)>> {
    let (mut digest, mut number) = ([0; 16], [0; 8]);
    match stream.read_exact(&mut digest) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        read => read?,
    }
    stream.read_exact(&mut number)?;
    let database = u64::from_le_bytes(number);
    stream.read_exact(&mut number)?;
    let mut key = Vec::new();
    Read::take(stream, u64::from_le_bytes(number)).read_to_end(&mut key)?;
    Ok(Some((
        KeyName { database, key },
        u128::from_le_bytes(digest),
    )))
}

fn failed() -> impl FnOnce(io::Error) -> DoctorError {
    // Look up the directory only on failure.
    |error| DoctorError::io("use a temporary file in", &std::env::temp_dir())(error)
}

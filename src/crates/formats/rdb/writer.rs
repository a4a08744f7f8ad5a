//! `RdbWriter`: an RDB file of version 10, which stock Redis 7.0 and everything newer loads; or of
//! another version, for exports.
//!
//! Used by snapshots and exports. Output is streamed through a 64 KiB buffer. A file from `new` has
//! only type codes that Redis 7.0 knows, provided the caller avoids the `ValueWriter` methods for
//! other versions. The caller makes the file durable (sync, rename, sync the directory).

use std::io::{self, Write};

use super::block_mark::{BLOCK_BYTES, BlockMark};
use super::codes::{BLESSED_FIELD, VERSION_WRITTEN, opcode};
use super::output::{Compression, Output};
use super::value_writer::ValueWriter;

/// A key's expiry time and eviction metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyAttributes {
    /// When it expires, in Unix milliseconds.
    pub expires_at_ms: Option<i64>,
    /// The idle time in seconds, written under the LRU policies.
    pub idle_seconds: Option<u64>,
    /// The access frequency counter, written under the LFU policies.
    pub frequency: Option<u8>,
    /// Whether BLESS protects it from eviction. Only version 17 of Redis tells that to Redis.
    pub is_blessed: bool,
}

/// The magic string and version in a file's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileVersion {
    /// `REDIS` and a version.
    Redis(u16),
    /// `VALKEY` and a version.
    Valkey(u16),
}

/// Writes an RDB file to any stream.
#[derive(Debug)]
pub struct RdbWriter<W> {
    output: Output<W>,
    block: Option<Block>,
    version: FileVersion,
}

/// The block that is being written.
#[derive(Debug)]
struct Block {
    start: u64,
    keys: u64,
    /// The database in which it began.
    database: u64,
}

impl<W: Write> RdbWriter<W> {
    /// Writes the header.
    ///
    /// # Errors
    /// If writing to the underlying stream fails.
    pub fn new(stream: W, compression: Compression) -> io::Result<Self> {
        Self::for_version(stream, compression, FileVersion::Redis(VERSION_WRITTEN))
    }

    /// Like `new`, with another version in the header. The caller must write only encodings that
    /// this version supports.
    ///
    /// # Errors
    /// Same as `new`.
    pub fn for_version(
        stream: W,
        compression: Compression,
        version: FileVersion,
    ) -> io::Result<Self> {
        let mut output = Output::new(stream, compression);
        let header = match version {
            FileVersion::Redis(version) => format!("REDIS{version:04}"),
            FileVersion::Valkey(version) => format!("VALKEY{version:03}"),
        };
        output.bytes(header.as_bytes())?;
        Ok(Self {
            output,
            block: None,
            version,
        })
    }

    /// Like `new`, but writes block checksums, which let the reader of a damaged file resume after the
    /// damage.
    ///
    /// # Errors
    /// Same as `new`.
    pub fn with_block_marks(stream: W, compression: Compression) -> io::Result<Self> {
        let mut writer = Self::new(stream, compression)?;
        // The header is still in the buffer, so that the first block begins with the file.
        writer.output.begin_blocks();
        writer.block = Some(Block {
            start: 0,
            keys: 0,
            database: 0,
        });
        Ok(writer)
    }

    /// Marks the end of a block if it is large enough. To be called between two keys of `database`.
    ///
    /// # Errors
    /// Same as `new`.
    pub fn mark_block_if_due(&mut self, database: u64) -> io::Result<()> {
        let position = self.output.position();
        match &self.block {
            Some(block) if position.saturating_sub(block.start) >= BLOCK_BYTES => {
                self.mark_block(database)
            }
            _ => Ok(()),
        }
    }

    /// Marks the end of a block, however small it is.
    ///
    /// # Errors
    /// Same as `new`.
    pub fn mark_block(&mut self, database: u64) -> io::Result<()> {
        let Some(block) = &mut self.block else {
            return Ok(());
        };
        let position = self.output.position();
        let mark = BlockMark {
            start: block.start,
            length: position.saturating_sub(block.start),
            keys: std::mem::take(&mut block.keys),
            database: std::mem::replace(&mut block.database, database),
            checksum: self.output.cut_block()?,
        };
        self.output.byte(opcode::AUX)?;
        self.output.plain_string(BlockMark::NAME)?;
        self.output.plain_string(mark.encode().as_bytes())?;
        // The mark belongs to no block.
        self.output.cut_block()?;
        block.start = self.output.position();
        Ok(())
    }

    /// How many bytes were written.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.output.position()
    }

    /// Writes an auxiliary field. Servers ignore fields that they do not know.
    ///
    /// # Errors
    /// Same as `new`.
    pub fn aux(&mut self, name: &[u8], value: &[u8]) -> io::Result<()> {
        self.output.byte(opcode::AUX)?;
        self.output.string(name)?;
        self.output.string(value)
    }

    /// Writes the source of a function library.
    ///
    /// # Errors
    /// Same as `new`.
    pub fn function(&mut self, source: &[u8]) -> io::Result<()> {
        self.output.byte(opcode::FUNCTION)?;
        self.output.string(source)
    }

    /// Selects the database for the keys that follow.
    ///
    /// # Errors
    /// Same as `new`.
    pub fn select_db(&mut self, database: u64) -> io::Result<()> {
        self.output.byte(opcode::SELECT_DB)?;
        self.output.length(database)
    }

    /// Writes a size hint: the number of keys in this database, and of keys with a TTL.
    ///
    /// # Errors
    /// Same as `new`.
    pub fn resize_db(&mut self, keys: u64, expiring: u64) -> io::Result<()> {
        self.output.byte(opcode::RESIZE_DB)?;
        self.output.length(keys)?;
        self.output.length(expiring)
    }

    /// Starts a key, and returns the writer for its value.
    ///
    /// # Errors
    /// Same as `new`.
    pub fn key<'w>(
        &'w mut self,
        key: &'w [u8],
        attributes: KeyAttributes,
    ) -> io::Result<ValueWriter<'w, W>> {
        if let Some(block) = &mut self.block {
            block.keys = block.keys.saturating_add(1);
        }
        let has_opcode = matches!(self.version, FileVersion::Redis(17..));
        if attributes.is_blessed && !has_opcode {
            self.aux(BLESSED_FIELD, b"")?;
        }
        if let Some(at) = attributes.expires_at_ms {
            self.output.byte(opcode::EXPIRE_MS)?;
            self.output.i64_le(at)?;
        }
        if let Some(seconds) = attributes.idle_seconds {
            self.output.byte(opcode::IDLE)?;
            self.output.length(seconds)?;
        }
        if let Some(frequency) = attributes.frequency {
            self.output.byte(opcode::FREQUENCY)?;
            self.output.byte(frequency)?;
        }
        if attributes.is_blessed && has_opcode {
            self.output.byte(opcode::BLESSED)?;
        }
        Ok(ValueWriter::new(&mut self.output, Some(key)))
    }

    /// Writes the end marker and the checksum, flushes, and returns the stream. Does not sync.
    ///
    /// # Errors
    /// Same as `new`.
    pub fn finish(mut self) -> io::Result<W> {
        self.output.byte(opcode::END)?;
        let checksum = self.output.flush()?;
        self.output.bytes(&checksum.to_le_bytes())?;
        self.output.flush()?;
        Ok(self.output.into_sink())
    }
}

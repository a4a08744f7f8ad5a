//! The error type of the RDB and AOF readers.
//!
//! Errors carry the byte position where reading stopped. The readers only see a stream, so the
//! caller adds the path.

/// Why a file or payload cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// The underlying stream returned an error.
    #[error("read error at byte {at}")]
    Io {
        /// How many bytes had been read.
        at: u64,
        /// The stream's error.
        #[source]
        source: std::io::Error,
    },
    /// The stream is truncated.
    #[error("unexpected end of file at byte {at}")]
    Truncated {
        /// The length of the stream.
        at: u64,
    },
    /// The data is malformed.
    #[error("corrupt at byte {at}: {what}")]
    Corrupt {
        /// The position where reading stopped.
        at: u64,
        /// What was wrong.
        what: &'static str,
    },
    /// The checksum in the trailer does not match the data.
    #[error("checksum mismatch at byte {at}: stored {stored:016x}, computed {computed:016x}")]
    Checksum {
        /// The position of the checksum.
        at: u64,
        /// The checksum in the file.
        stored: u64,
        /// The checksum of the preceding bytes.
        computed: u64,
    },
    /// The RDB signature is missing.
    #[error("not an RDB file: it begins with {found:?}")]
    Magic {
        /// The first nine bytes, as text.
        found: String,
    },
    /// The RDB version is unknown.
    #[error("RDB version {version} is not supported")]
    Version {
        /// The version in the header.
        version: u32,
    },
    /// An unknown record or value type. It cannot be skipped, because its length is unknown.
    #[error("unsupported {what} {code} at byte {at}")]
    Unsupported {
        /// The position of the record or value.
        at: u64,
        /// Opcode or type.
        what: &'static str,
        /// Its number.
        code: u8,
    },
    /// The value builder rejected the value.
    #[error("value refused at byte {at}: {reason}")]
    Refused {
        /// The position where reading stopped.
        at: u64,
        /// The builder's reason.
        reason: &'static str,
    },
}

impl FormatError {
    /// Whether a newer server may have written the input: its version or a type code is unknown.
    /// Damage can produce an unknown type code too, which only the file's checksum can tell.
    #[must_use]
    pub const fn is_unsupported(&self) -> bool {
        matches!(
            self,
            Self::Version { version: 1.. } | Self::Unsupported { .. }
        )
    }
}

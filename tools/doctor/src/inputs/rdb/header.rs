//! The nine-byte header of an RDB file.

use holdfast_formats::rdb::{Dialect, KeyRecord};

/// Size of the header.
pub(crate) const HEADER_BYTES: u64 = 9;
/// The number of leading bytes examined to guess a missing header.
const BEGINNING_BYTES: usize = 4096;
/// Files before this version have no checksum.
const VERSION_WITH_CHECKSUM: u32 = 5;
/// The opcode before a key that BLESS protects.
const BLESSED: u8 = 241;

/// The version and dialect of an RDB file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) version: u32,
    pub(crate) dialect: Dialect,
}

impl Header {
    /// The newest header of Redis.
    pub(crate) const NEWEST: Self = Self::newest(Dialect::Redis);

    /// The header under which the reader takes all that it knows.
    pub(crate) const fn newest(dialect: Dialect) -> Self {
        let version = dialect.version_max();
        Self { version, dialect }
    }

    /// Parses a header. `None` unless it has a known version.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        Self::all().find(|header| header.bytes() == bytes)
    }

    /// Guesses a missing header from auxiliary fields and size hints, which only newer versions have,
    /// and from the position of the EOF opcode.
    pub(crate) fn guess(file: &[u8]) -> Self {
        let beginning = file.get(..BEGINNING_BYTES).unwrap_or(file);
        let holds = |bytes: &[u8]| memchr::memmem::find(beginning, bytes).is_some();
        let (version, dialect) = match file.last() {
            _ if holds(b"valkey-ver") => (80, Dialect::Valkey),
            _ if holds(b"redis-ver") || holds(b"\xfe\x00\xfb") => (13, Dialect::Redis),
            Some(255) => (4, Dialect::Redis),
            _ => (6, Dialect::Redis),
        };
        Self { version, dialect }
    }

    /// The header as text, such as `REDIS0011`.
    pub(crate) fn text(self) -> String {
        String::from_utf8_lossy(&self.bytes()).into_owned()
    }

    /// Whether its server is newer than those that this program was tested with.
    pub(crate) const fn is_newer(self) -> bool {
        self.dialect.is_newer(self.version)
    }

    /// All headers that the reader accepts.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        [Dialect::Redis, Dialect::Valkey]
            .into_iter()
            .flat_map(|dialect| {
                (dialect.version_min()..)
                    .take_while(move |it| *it <= dialect.version_max() || dialect.is_newer(*it))
                    .map(move |version| Self { version, dialect })
            })
    }

    /// Whether the servers that write this header have the type code or opcode `code`.
    pub(crate) fn has_code(self, code: u8) -> bool {
        match self.dialect {
            Dialect::Redis => Self::oldest_with(code, self.dialect).version <= self.version.max(9),
            Dialect::Valkey => matches!(code, 0..=22 | 243..) || code == 23 && self.version > 80,
        }
    }

    /// The one among the type code and the opcodes of a key that needs the newest version.
    pub(crate) const fn newest_code(key: &KeyRecord) -> u8 {
        if key.is_blessed {
            BLESSED
        } else {
            key.type_code
        }
    }

    /// The header of the oldest version that has the type code or opcode `code`.
    pub(crate) fn oldest_with(code: u8, dialect: Dialect) -> Self {
        let version = match code {
            23 if dialect == Dialect::Valkey => 81,
            _ if dialect == Dialect::Valkey => 80,
            // There is no benefit in going below version 9, the last one before the listpack types.
            0..=14 => 9,
            15 | 248 | 249 | 247 => 9,
            16..=19 | 245 | 246 => 10,
            20 | 21 => 11,
            22..=25 | 244 => 12,
            26 | 243 => 13,
            27 | 28 => 14,
            29..=32 | 242 => 15,
            33..=35 | BLESSED => 17,
            _ => 9,
        };
        Self { version, dialect }
    }

    /// The encoded header.
    pub(crate) fn bytes(self) -> Vec<u8> {
        let text = match self.dialect {
            Dialect::Redis => format!("REDIS{:04}", self.version),
            Dialect::Valkey => format!("VALKEY{:03}", self.version),
        };
        text.into_bytes()
    }

    /// Whether a checksum follows the end mark.
    pub(crate) fn has_checksum(self) -> bool {
        self.version >= VERSION_WITH_CHECKSUM
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_read_as_they_are_written() {
        for header in Header::all() {
            assert_eq!(Header::parse(&header.bytes()), Some(header));
            assert_eq!(header.bytes().len() as u64, HEADER_BYTES);
        }
        for bytes in [&b"REDIS0000"[..], b"REDIS0038", b"VALKEY079", b"REDIS009"] {
            assert_eq!(Header::parse(bytes), None);
        }
    }
}

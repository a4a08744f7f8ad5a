//! Names what a file is, or what happened to it, when its beginning shows that no server can load it.

/// Where a tar header has its signature.
const TAR_MAGIC_AT: usize = 257;
/// The length of an RDB header.
pub(crate) const RDB_HEADER_BYTES: usize = 9;

/// Why a file cannot be read as RDB data or as commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// It has no bytes.
    #[error("the file is empty, as after a failed download or copy; look for another copy")]
    Empty,
    /// It has only zero bytes.
    #[error("the file contains only zeros, so nothing can be recovered from it; look for a copy")]
    Zeros,
    /// A zip archive.
    #[error("the file is a zip archive; unpack it first")]
    Zip,
    /// A tar archive, which may be compressed.
    #[error("the file is a tar archive; unpack it first")]
    Tar,
    /// It is compressed with this program.
    #[error("the file is compressed with {0}; decompress it first")]
    Compressed(&'static str),
    /// Valkey's envelope around a compressed RDB file, with an unknown version or codec.
    #[error(
        "a newer server has written the file in a compressed format of Valkey that this version cannot read; keep it as it is. With `rdbcompression yes`, that server writes a plain file"
    )]
    NewerCompression,
    /// A newer server's manifest lists a file that is neither a base nor incremental.
    #[error(
        "a newer server has written the manifest, and lists a kind of file that this version does not know; keep the directory as it is"
    )]
    NewerManifest,
    /// A web page or an XML document.
    #[error(
        "the file is an HTML or XML page, such as the error page of a failed download; download it again"
    )]
    Page,
    /// It starts with a UTF-8 byte order mark.
    #[error(
        "the file starts with a byte order mark (BOM), so a text editor or shell has saved it as text; copy the original again in binary mode"
    )]
    ByteOrderMark,
    /// It was decoded as text, and saved in this encoding.
    #[error(
        "the file was re-encoded as {0} text, which has changed its bytes; copy the original again in binary mode"
    )]
    Reencoded(&'static str),
    /// Its LF bytes were converted to CRLF.
    #[error(
        "the file's line endings were converted from LF to CRLF, as by a text-mode transfer, and no checksum confirms an undone conversion; copy the original again in binary mode"
    )]
    LfToCrlf,
    /// Its CRLF sequences were converted to LF.
    #[error(
        "the file's line endings were converted from CRLF to LF, as by Git or a text-mode transfer; copy the original again in binary mode, or run `holdfast-doctor repair`"
    )]
    CrlfToLf,
}

impl Cause {
    /// What the first bytes of a file prove. A valid file never has a cause.
    #[must_use]
    pub fn of_beginning(bytes: &[u8]) -> Option<Self> {
        let is_tar = bytes
            .get(TAR_MAGIC_AT..)
            .is_some_and(|rest| rest.starts_with(b"ustar\x0000") || rest.starts_with(b"ustar  \0"));
        match bytes {
            [] => Some(Self::Empty),
            // The first name in an archive may look like a header. It is padded with zeros.
            _ if is_tar && has_tar_checksum(bytes) => Some(Self::Tar),
            _ if is_rdb(bytes) => of_rdb(bytes),
            [b'*' | b'#', ..] => of_commands(bytes),
            [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => Some(Self::Zip),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Some(Self::Compressed("xz")),
            [b'B', b'Z', b'h', b'1'..=b'9', ..] => Some(Self::Compressed("bzip2")),
            [0x04, 0x22, 0x4d, 0x18, ..] => Some(Self::Compressed("lz4")),
            [b'7', b'z', 0xbc, 0xaf, 0x27, 0x1c, ..] => Some(Self::Compressed("7-Zip")),
            // The fourth byte is the version of the envelope.
            [b'V', b'C', b'S', 1..=8, ..] => Some(Self::NewerCompression),
            [0xef, 0xbb, 0xbf, ..] => Some(Self::ByteOrderMark),
            _ if is_utf16(bytes) => Some(Self::Reencoded("UTF-16")),
            _ if is_page(bytes) => Some(Self::Page),
            _ => None,
        }
    }
}

pub(crate) fn is_rdb(bytes: &[u8]) -> bool {
    bytes.starts_with(b"REDIS") || bytes.starts_with(b"VALKEY")
}

pub(crate) fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// A tar header holds the sum of its bytes in octal, with blanks in place of the sum itself.
fn has_tar_checksum(bytes: &[u8]) -> bool {
    let (Some(header), Some(field)) = (bytes.get(..512), bytes.get(148..156)) else {
        return false;
    };
    let sum = |bytes: &[u8]| bytes.iter().map(|byte| u32::from(*byte)).sum::<u32>();
    let digits = String::from_utf8_lossy(field);
    let stored = u32::from_str_radix(digits.trim_matches(['\0', ' ']), 8);
    stored == Ok(sum(header) - sum(field) + sum(b"        "))
}

/// Servers follow the header with an opcode, which is not valid UTF-8.
fn of_rdb(bytes: &[u8]) -> Option<Cause> {
    let records = bytes.get(RDB_HEADER_BYTES..)?;
    // The beginning may end inside a character.
    let is_text =
        std::str::from_utf8(records).map_or_else(|error| error.error_len().is_none(), |_| true);
    let has_replaced_opcode = matches!(records, [0xef, 0xbf, 0xbd, ..] | [0xc3, 0xba | 0xbe, ..]);
    let has_fields = contains(records, b"redis-bits");
    if is_text && (has_replaced_opcode || has_fields) {
        return Some(Cause::Reencoded("UTF-8"));
    }
    // The length of this name is 10, which is also LF.
    let first_fields = records.get(..64).unwrap_or(records);
    contains(first_fields, b"\xfa\r\nredis-bits").then_some(Cause::LfToCrlf)
}

/// Two lines are looked at, so that damage to one line end is not taken for a conversion.
fn of_commands(bytes: &[u8]) -> Option<Cause> {
    let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
    let (first, second) = (lines.next()?, lines.next()?);
    let end_of = |line: &[u8]| -> Option<Vec<u8>> {
        let number = [&b"*"[..], b"$", b"#TS:"]
            .iter()
            .find_map(|mark| line.strip_prefix(*mark))?;
        let digits = number
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        Some(number.get(digits..)?.to_vec())
    };
    match (&end_of(first)?[..], &end_of(second)?[..]) {
        (b"\n", b"\n") => Some(Cause::CrlfToLf),
        (b"\r\r\n", b"\r\r\n") => Some(Cause::LfToCrlf),
        _ => None,
    }
}

/// Whether a header or a command shows between zero bytes, as `>` of Windows PowerShell leaves it.
fn is_utf16(bytes: &[u8]) -> bool {
    let text = match bytes {
        [0xff, 0xfe, text @ ..] | [0xfe, 0xff, 0, text @ ..] | [0, text @ ..] => text,
        text => text,
    };
    matches!(
        text,
        [b'R', 0, b'E', 0, b'D', 0, ..]
            | [b'V', 0, b'A', 0, b'L', 0, ..]
            | [b'#', 0, b'T', 0, b'S', 0, ..]
            | [b'*', 0, b'1'..=b'9', 0, b'\r' | b'\n', 0, ..]
            | [b'f', 0, b'i', 0, b'l', 0, b'e', 0, ..]
    )
}

fn is_page(bytes: &[u8]) -> bool {
    let text = bytes.trim_ascii_start();
    [&b"<!doctype"[..], b"<html", b"<?xml"].iter().any(|start| {
        text.get(..start.len())
            .is_some_and(|text| text.eq_ignore_ascii_case(start))
    })
}

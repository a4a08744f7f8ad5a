//! Recognizes an RDB image in bytes that may be damaged anywhere.

use std::io::Cursor;
use std::ops::Range;

use holdfast_formats::crc64;
use memchr::memmem;

use super::header::Header;
use super::key_profile::{Look, Profile};
use super::resync::Scanner;

const MAGICS: [&[u8]; 2] = [b"REDIS", b"VALKEY"];
/// The magic bytes of zstd, gzip, xz, bzip2 and lz4.
const PACKED_MAGICS: [&[u8]; 6] = [
    b"\x28\xb5\x2f\xfd",
    b"\x1f\x8b\x08",
    b"\xfd7zXZ\0",
    b"BZh",
    b"VCS\x01",
    b"\x04\x22\x4d\x18",
];
/// How many offsets are tried for a record. Zeros do not count.
const OFFSETS_MAX: usize = 1 << 20;
/// How many of a file's first bytes must recur where a copy of it begins.
const REPEATED_BYTES_MIN: usize = 9;
/// How many places are tried as the start of another copy.
const STARTS_MAX: usize = 64;

/// What `longest_copy` has found.
pub(crate) const RESTARTED_COPY: &str = "a copy that broke off and began again";

/// Whether servers take the bytes for an image.
pub(crate) fn has_magic(bytes: &[u8]) -> bool {
    MAGICS.iter().any(|magic| bytes.starts_with(magic))
}

/// Whether the bytes are the output of a compression program.
pub(crate) fn is_packed(bytes: &[u8]) -> bool {
    PACKED_MAGICS.iter().any(|magic| bytes.starts_with(magic))
}

/// Whether the bytes end with the EOF opcode and a checksum. Erased flash memory is all 0xff.
pub(crate) fn has_end_mark(bytes: &[u8]) -> bool {
    matches!(bytes.last_chunk::<9>(), Some([0xff, sum @ ..]) if *sum != [0xff; 8])
}

/// Whether several plausible records follow each other somewhere.
pub(crate) fn holds_records(bytes: &[u8]) -> bool {
    let (stream, part) = (Cursor::new(bytes), 0..bytes.len() as u64);
    // An end mark alone is no evidence, so the range does not end the file.
    let mut scanner = Scanner::new(stream.clone(), stream, Header::NEWEST, &part, u64::MAX);
    let profile = Profile::default();
    let offsets = (0..).zip(bytes.windows(2)).filter(|(_, it)| it[1] != 0);
    offsets.take(OFFSETS_MAX).any(|(at, _)| {
        matches!(
            scanner.has_records_at(at, Look::Possible, &profile),
            Ok(true)
        )
    })
}

/// The longest attempt in a file whose copy broke off and began again. The others repeat its start.
pub(crate) fn longest_copy(bytes: &[u8]) -> Option<Range<usize>> {
    let mut copy = 0..bytes.len();
    for _ in 0..STARTS_MAX {
        let rest = &bytes[copy.clone()];
        let starts = memmem::find_iter(rest, rest.get(..REPEATED_BYTES_MIN)?);
        let is_repeated = |at: &usize| {
            let (one, other) = rest.split_at(*at);
            one.starts_with(other) || other.starts_with(one)
        };
        match starts.skip(1).find(is_repeated) {
            Some(at) if at * 2 <= rest.len() => copy.start += at,
            Some(at) => copy.end = copy.start + at,
            None => break,
        }
    }
    (copy.len() < bytes.len()).then_some(copy)
}

/// The start of an image that ends the file with a valid checksum, and makes up a third of it or
/// more. What precedes it is taken for the rest of an older dump, or for no data at all.
pub(super) fn intact_image_at(bytes: &[u8]) -> Option<usize> {
    let head = &bytes[..bytes.len() / 3 * 2];
    let starts = MAGICS
        .iter()
        .flat_map(|magic| memmem::find_iter(head, magic));
    let is_header = |at: &usize| bytes.get(*at..at + 9).and_then(Header::parse).is_some();
    // After an end mark it is the second of two files, and the first has keys of its own.
    let is_restart = |at: &usize| *at > 0 && is_header(at) && !has_end_mark(&bytes[..*at]);
    let mut starts = starts.filter(is_restart).take(STARTS_MAX);
    // The CRC of data followed by its own CRC is zero.
    starts.find(|at| has_end_mark(bytes) && crc64(0, &bytes[*at..]) == 0)
}

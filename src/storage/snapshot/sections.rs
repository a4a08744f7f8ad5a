//! Loads a snapshot on several threads. Each decodes one section of the file into a keyspace of its
//! own. Keys are saved in slot order, so merging those keyspaces mostly moves whole slots.
//!
//! A section starts at a block that a search for its mark has found. A value may contain bytes that
//! look like a mark, so the start only counts if the previous section's decoder arrives exactly
//! there. On any doubt this module gives up, and the caller reads the file in one piece, which also
//! yields the precise error.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_engine::keyspace::Replacement;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::rdb::BlockMark;
use holdfast_formats::{crc64, crc64_joined};

use super::decoder::{Boundary, Decoder, Found, Metadata};
use super::reader::{LoadProgress, fill};

/// A smaller section is not worth a thread.
pub(super) const SECTION_BYTES_MIN: u64 = 2 << 20;
/// How far the search for a mark goes. That is two blocks, unless they hold large values.
const SEARCH_BYTES: usize = 128 << 10;
/// The checksum at the end of the file.
const TRAILER_BYTES: u64 = 8;

/// Reads `file` in up to `sections_count` sections, into a new replacement like `empty`. `None` if
/// the file cannot be split, or has any fault.
pub(super) fn load(
    file: &File,
    sections_count: u64,
    encodings: &Encodings,
    progress: &LoadProgress,
    empty: &Replacement,
) -> Option<(Replacement, Metadata)> {
    let size = file.metadata().ok()?.len();
    let summed_bytes = size.checked_sub(TRAILER_BYTES)?;
    let starts = find_starts(file, size, sections_count);
    let ends = starts.iter().skip(1).copied().map(Some).chain([None]);
    let checksums: Vec<AtomicU64> = starts.iter().map(|_| AtomicU64::new(0)).collect();
    let stream = |bytes: Range<u64>, checksum| Stream {
        file,
        bytes,
        summed_bytes,
        checksum,
        read_bytes: &progress.read_bytes,
    };

    // The fields before the first key say how to decode all others.
    let (unused, first_end) = (AtomicU64::new(0), starts.get(1)?.at);
    let head_stream = Stream {
        read_bytes: &unused,
        ..stream(0..first_end, &unused)
    };
    let mut head = Decoder::new(head_stream, size, encodings).ok()?;
    head.next_key(None).ok()??;

    let mut sections = Vec::new();
    for ((&start, end), checksum) in starts.iter().zip(ends).zip(&checksums) {
        let bytes = start.at..end.map_or(size, |end| end.at);
        let stream = stream(bytes.clone(), checksum);
        let decoder = match start.at {
            0 => Decoder::new(stream, size, encodings).ok()?,
            _ => head.for_section(stream, size, start),
        };
        let into = empty.keyspace().replacement();
        sections.push(Section {
            decoder,
            bytes,
            end,
            into,
        });
    }
    let summed_length = |bytes: &Range<u64>| bytes.end.min(summed_bytes) - bytes.start;
    let lengths: Vec<u64> = sections.iter().map(|it| summed_length(&it.bytes)).collect();
    let (data, found) = load_all(sections, progress)?;

    let computed = checksums
        .iter()
        .zip(lengths)
        .fold(0, |sum, (next, length)| {
            crc64_joined(sum, next.load(Ordering::Relaxed), length)
        });
    let mut stored = [0; TRAILER_BYTES as usize];
    file.read_exact_at(&mut stored, summed_bytes).ok()?;
    let metadata = found.into_metadata().ok()?;
    (computed == u64::from_le_bytes(stored)).then_some((data, metadata))
}

/// The starts of sections of about equal size, in order. The first is that of the file.
fn find_starts(file: &File, size: u64, sections_count: u64) -> Vec<Boundary> {
    let mut starts = vec![Boundary::default()];
    for number in 1..sections_count {
        let found = find_block(file, size / sections_count * number);
        starts.extend(found.filter(|start| starts.last().is_some_and(|last| last.at < start.at)));
    }
    starts
}

/// The start of the first block whose mark is at or shortly after byte `from`.
fn find_block(file: &File, from: u64) -> Option<Boundary> {
    let mut bytes = vec![0; SEARCH_BYTES];
    let count = file.read_at(&mut bytes, from).ok()?;
    let fields = bytes.get(..count)?.windows(BlockMark::FIELD_BYTES);
    (from..).zip(fields).find_map(|(at, field)| {
        let mark = BlockMark::of_field(field)?;
        let is_in_place = mark.start.checked_add(mark.length) == Some(at);
        is_in_place.then_some(Boundary {
            at: mark.start,
            database: mark.database,
        })
    })
}

/// One thread's share of the file.
struct Section<'a> {
    decoder: Decoder<Stream<'a>>,
    bytes: Range<u64>,
    /// The start of the next section.
    end: Option<Boundary>,
    into: Replacement,
}

/// Loads each half of the sections on a thread, so that the merges run in parallel too.
fn load_all(
    mut earlier: Vec<Section<'_>>,
    progress: &LoadProgress,
) -> Option<(Replacement, Found)> {
    if earlier.len() == 1 {
        let mut only = earlier.pop()?;
        fill(&mut only.decoder, only.end, &mut only.into, progress).ok()?;
        return Some((only.into, only.decoder.end_section(only.bytes.end).ok()?));
    }
    let later = earlier.split_off(earlier.len() / 2);
    let (earlier, later) = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("loader".to_owned());
        let later = thread.spawn_scoped(scope, || load_all(later, progress));
        let earlier = load_all(earlier, progress);
        let later = later.ok()?.join();
        earlier.zip(later.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })?;
    Some((earlier.0.merge(later.0)?, earlier.1.followed_by(later.1)?))
}

/// The bytes of one section.
struct Stream<'a> {
    file: &'a File,
    /// What has not been read yet.
    bytes: Range<u64>,
    /// The file's checksum covers the bytes before this position.
    summed_bytes: u64,
    /// The checksum of what has been read.
    checksum: &'a AtomicU64,
    read_bytes: &'a AtomicU64,
}

impl Read for Stream<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let at = self.bytes.start;
        let up_to = |end: u64, most: usize| end.saturating_sub(at).min(most as u64) as usize;
        let room = up_to(self.bytes.end, into.len());
        let count = self.file.read_at(&mut into[..room], at)?;
        let summed = &into[..up_to(self.summed_bytes, count)];
        let checksum = crc64(self.checksum.load(Ordering::Relaxed), summed);
        self.checksum.store(checksum, Ordering::Relaxed);
        self.bytes.start += count as u64;
        self.read_bytes.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

#[cfg(test)]
mod tests;

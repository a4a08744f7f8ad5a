//! LZF, the compression of long strings in RDB files.
//!
//! Each item starts with a control byte. A value `n` below 32 is followed by `n + 1` literal bytes.
//! Any other value starts a back-reference: its top three bits are the length (if 7, the next byte
//! is added), and 13 bits are the distance.
//!
//! `decompress` inverts `compress`, and never writes or allocates more than the expected size.

use crate::integer::size_from_u32;

const LITERALS_MAX: usize = 32;
const MATCH_BYTES_MAX: usize = 264;
const DISTANCE_MAX: usize = 8192;
/// Three bytes of input give at most `MATCH_BYTES_MAX` of output.
const EXPANSION_MAX: usize = 88;
/// Bounds on the hash table's size, which scales with the input.
const TABLE_BITS_MIN: u32 = 8;
const TABLE_BITS_MAX: u32 = 14;
/// Short items are copied as this many bytes, which takes neither a call nor a branch.
const WIDE_BYTES: usize = 32;
/// After each so many bytes without a match, the search advances one byte more at a time.
const LITERALS_PER_STRIDE: usize = 128;
/// A prime, so that two passes over the same bytes meet at some offset.
const STRIDE_MAX: usize = 13;

/// An LZF decompression error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LzfError {
    /// The compressed bytes end inside an item.
    #[error("compressed string ends inside an item")]
    Cut,
    /// A back-reference points before the start of the output.
    #[error("compressed string refers to before its start")]
    Distance,
    /// The output size differs from the expected size, or the input is too short to produce it.
    #[error("compressed string does not decompress to the declared {expected} bytes")]
    Size {
        /// The announced size.
        expected: usize,
    },
}

/// Decompresses `input` into exactly `expected` bytes.
///
/// # Errors
/// If the input is malformed or decompresses to another size. A small input never causes a large
/// allocation.
pub fn decompress(input: &[u8], expected: usize) -> Result<Vec<u8>, LzfError> {
    let mut output = Vec::new();
    decompress_into(input, expected, &mut output).map(|()| output)
}

/// Like [`decompress`], but overwrites `output`.
pub(crate) fn decompress_into(
    input: &[u8],
    expected: usize,
    output: &mut Vec<u8>,
) -> Result<(), LzfError> {
    let size_error = LzfError::Size { expected };
    if expected > input.len().saturating_mul(EXPANSION_MAX) {
        return Err(size_error);
    }
    output.clear();
    output.reserve_exact(expected);
    output.resize(expected, 0);
    let (mut rest, mut at) = (input, 0usize);
    while let Some((&control, mut after)) = rest.split_first() {
        if control < 32 {
            let count = usize::from(control).saturating_add(1);
            rest = after.get(count..).ok_or(LzfError::Cut)?;
            let room = output.get_mut(at..).unwrap_or_default();
            copy_start(after, room, count).ok_or(size_error)?;
            at = at.saturating_add(count);
            continue;
        }
        let mut length = usize::from(control >> 5);
        if length == 7 {
            let &more = after.split_off_first().ok_or(LzfError::Cut)?;
            length = length.saturating_add(usize::from(more));
        }
        let &low = after.split_off_first().ok_or(LzfError::Cut)?;
        let distance = usize::from(u16::from_be_bytes([control & 0x1f, low])).saturating_add(1);
        let length = length.saturating_add(2);
        if length > expected.saturating_sub(at) {
            return Err(size_error);
        }
        let start = at.checked_sub(distance).ok_or(LzfError::Distance)?;
        copy_back(
            output.get_mut(start..).unwrap_or_default(),
            distance,
            length,
        );
        (rest, at) = (after, at.saturating_add(length));
    }
    (at == expected).ok_or(size_error)
}

/// Copies the first `count` bytes, and may overwrite later ones. `None` if either has fewer.
#[inline(always)]
fn copy_start(from: &[u8], to: &mut [u8], count: usize) -> Option<()> {
    match (from.first_chunk::<WIDE_BYTES>(), to.first_chunk_mut()) {
        (Some(from), Some(to)) if count <= WIDE_BYTES => *to = *from,
        _ => to.get_mut(..count)?.copy_from_slice(from.get(..count)?),
    }
    Some(())
}

/// Repeats the first `distance` bytes of `window` over the next `length`. May overwrite later ones.
#[inline(always)]
fn copy_back(window: &mut [u8], distance: usize, length: usize) {
    if length <= distance.min(WIDE_BYTES) && distance.saturating_add(WIDE_BYTES) <= window.len() {
        return window.copy_within(..WIDE_BYTES, distance);
    }
    let (mut at, end) = (distance, distance.saturating_add(length));
    if let (1, Some([byte, run @ ..])) = (distance, window.get_mut(..end)) {
        return run.fill(*byte);
    }
    while at < end {
        // The pattern repeats, so each iteration can copy twice as much as the previous one.
        let count = at.min(end.saturating_sub(at));
        window.copy_within(..count, at);
        at = at.saturating_add(count);
    }
}

/// Compresses strings, reusing the allocation of its hash table.
#[derive(Debug, Default)]
pub struct Compressor {
    /// Maps the hash of four bytes to the low bits of their last offset. An entry is only a guess.
    table: Vec<u16>,
}

impl Compressor {
    /// A compressor that has allocated nothing yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The compressed form of `input`, or `None` if it would be longer than `output_max` bytes.
    pub fn compress(&mut self, input: &[u8], output_max: usize) -> Option<Vec<u8>> {
        let bits = u32::try_from(input.len()).ok()?.checked_ilog2()?;
        let bits = bits.clamp(TABLE_BITS_MIN, TABLE_BITS_MAX);
        self.table.clear();
        self.table.resize(1usize.checked_shl(bits)?, 0);

        let likely_bytes = (input.len() / 2).max(input.len().min(DISTANCE_MAX));
        let mut output = Vec::with_capacity(likely_bytes.saturating_add(WIDE_BYTES));
        let mut done = 0usize;
        while let Some((at, earlier)) = next_match(&mut self.table, bits, input, done) {
            let length = match_bytes(input.get(earlier..)?, input.get(at..)?);
            put_literals(&mut output, input.get(done..)?, at.wrapping_sub(done));
            put_match(&mut output, at.wrapping_sub(earlier), length);
            done = at.wrapping_add(length);
            if output.len() > output_max {
                return None;
            }
        }
        let rest = input.get(done..)?;
        if output.len().saturating_add(rest.len()) > output_max {
            return None;
        }
        put_literals(&mut output, rest, rest.len());
        (output.len() <= output_max).then_some(output)
    }
}

/// An offset from `from` on whose four bytes have occurred within reach, and that earlier offset.
/// The format allows matches of three, but those save little and slow down both directions.
#[inline(always)]
fn next_match(table: &mut [u16], bits: u32, input: &[u8], from: usize) -> Option<(usize, usize)> {
    let four_at = |at: usize| Some(u32::from_le_bytes(*input.get(at..)?.first_chunk()?));
    let mut at = from;
    loop {
        let four = four_at(at)?;
        let hash = four.wrapping_mul(0x9e37_79b1);
        let slot = size_from_u32(hash.wrapping_shr(u32::BITS.wrapping_sub(bits)));
        let low = u16::try_from(at & 0xffff).unwrap_or(0);
        let last = std::mem::replace(table.get_mut(slot)?, low);
        let distance = usize::from(low.wrapping_sub(last));
        let earlier = at.wrapping_sub(distance);
        if four_at(earlier) == Some(four) && (1..=DISTANCE_MAX).contains(&distance) {
            return Some((at, earlier));
        }
        let stride = (at.wrapping_sub(from) / LITERALS_PER_STRIDE).wrapping_add(1);
        at = at.wrapping_add(stride.min(STRIDE_MAX));
    }
}

/// How many bytes at the start of both are equal, up to the longest match. `later` is the shorter.
#[inline(always)]
fn match_bytes(earlier: &[u8], later: &[u8]) -> usize {
    let later = later.get(..MATCH_BYTES_MAX).unwrap_or(later);
    let (words, tail) = later.as_chunks();
    let mut length = 0usize;
    for (&one, &two) in earlier.as_chunks().0.iter().zip(words) {
        let difference = u64::from_le_bytes(one) ^ u64::from_le_bytes(two);
        if difference != 0 {
            return length.wrapping_add(size_from_u32(difference.trailing_zeros() / 8));
        }
        length = length.wrapping_add(8);
    }
    let pairs = earlier.iter().skip(length).zip(tail);
    length.wrapping_add(pairs.take_while(|(one, two)| one == two).count())
}

/// Appends the first `count` bytes of `input`.
#[inline(always)]
fn put_literals(output: &mut Vec<u8>, mut input: &[u8], mut count: usize) {
    while count > 0 {
        let run = count.min(LITERALS_MAX);
        output.push(u8::try_from(run.wrapping_sub(1)).unwrap_or(0));
        let end = output.len().wrapping_add(run);
        match input.first_chunk::<LITERALS_MAX>() {
            Some(wide) => output.extend_from_slice(wide),
            None => output.extend_from_slice(input),
        }
        output.truncate(end);
        (input, count) = (
            input.get(run..).unwrap_or_default(),
            count.wrapping_sub(run),
        );
    }
}

#[inline(always)]
fn put_match(output: &mut Vec<u8>, distance: usize, length: usize) {
    let back = u16::try_from(distance.saturating_sub(1)).unwrap_or(0);
    let [high, low] = back.to_be_bytes();
    match u8::try_from(length.saturating_sub(2)) {
        Ok(short @ 0..=6) => output.extend_from_slice(&[(short << 5) | high, low]),
        _ => {
            let more = u8::try_from(length.saturating_sub(9)).unwrap_or(u8::MAX);
            output.extend_from_slice(&[(7 << 5) | high, more, low]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn runs_compress_and_round_trip() {
        let input = vec![b'a'; 10_000];
        let packed = Compressor::new()
            .compress(&input, input.len())
            .expect("shorter");
        assert!(packed.len() < 130, "{}", packed.len());
        assert_eq!(decompress(&packed, input.len()), Ok(input));
    }

    #[test]
    fn incompressible_input_returns_none() {
        let input: Vec<u8> = (0..=255).collect();
        assert_eq!(Compressor::new().compress(&input, 252), None);
        assert_eq!(Compressor::new().compress(b"", 10), None);
    }

    #[test]
    fn matches_are_found_behind_noise_and_beyond_the_offsets_of_the_table() {
        let noise = (0..25_000u64).flat_map(|n| crate::crc64(0, &n.to_be_bytes()).to_le_bytes());
        let mut input: Vec<u8> = noise.collect();
        let noise_bytes = input.len();
        input.extend((0..20_000).flat_map(|n| format!("a line with the number {n}").into_bytes()));
        let packed = Compressor::new()
            .compress(&input, input.len())
            .expect("shorter");
        let bytes_max = noise_bytes + (input.len() - noise_bytes) / 3;
        assert!(packed.len() < bytes_max, "{}", packed.len());
        assert_eq!(decompress(&packed, input.len()), Ok(input));
    }

    #[test]
    fn hostile_streams_are_refused() {
        for (stream, expected, want) in [
            (&[0][..], 1, LzfError::Cut),
            (&[3, 1, 2], 4, LzfError::Cut),
            (&[0, 1, 0x20], 4, LzfError::Cut),
            (&[0, 1, 0xe0], 4, LzfError::Cut),
            (&[0x20, 0], 3, LzfError::Distance),
            (&[0, 1, 0x20, 1], 4, LzfError::Distance),
            (&[0, 1, 0x20, 0], 3, LzfError::Size { expected: 3 }),
            (&[0, 1], 2, LzfError::Size { expected: 2 }),
            (&[1, 1, 1], 1, LzfError::Size { expected: 1 }),
            (&[0, 1], 1 << 40, LzfError::Size { expected: 1 << 40 }),
        ] {
            assert_eq!(decompress(stream, expected), Err(want), "{stream:?}");
        }
    }

    proptest! {
        #[test]
        fn strings_round_trip(
            seed in proptest::collection::vec(any::<u8>(), 1..40),
            picks in proptest::collection::vec((0usize..40, 1usize..40), 0..200),
        ) {
            // Build the input from repeated parts, so that it contains matches.
            let mut input = Vec::new();
            for (from, count) in picks {
                input.extend(seed.iter().cycle().skip(from).take(count));
            }
            if let Some(packed) = Compressor::new().compress(&input, input.len() * 2) {
                prop_assert_eq!(decompress(&packed, input.len()), Ok(input));
            } else {
                prop_assert!(input.is_empty());
            }
        }

        #[test]
        fn decompressed_output_always_has_the_expected_size(
            stream in proptest::collection::vec(any::<u8>(), 0..100),
            expected in 0usize..5000,
        ) {
            if let Ok(output) = decompress(&stream, expected) {
                prop_assert_eq!(output.len(), expected);
            }
        }
    }
}

//! Locates a small change in a file from its checksum. This is the first repair method.
//!
//! The CRC is linear, so the computed and stored checksums differ by the checksum of the change
//! alone (the syndrome). Running the CRC backwards over zero bytes from the end of the file turns
//! the syndrome into a small number at the offset of the change, and that number is the change. An
//! offset matches a three-byte change by chance once in 2^40, so a match is reliable up to
//! terabytes. The caller still reads the whole corrected file.

use holdfast_formats::crc64;

/// Maximum number of adjacent changed bytes that can be located.
pub(crate) const ADJACENT_BYTES_MAX: usize = 3;
/// In blocks up to this size, one more changed byte can be located. A false match occurs in one of
/// 2^12 such blocks.
const SMALL_BLOCK_BYTES_MAX: u64 = 1024 * 1024;
/// Maximum file size for the search for two flipped bits. The number of pairs grows quadratically.
const TWO_BITS_BYTES_MAX: u64 = 512 * 1024;
/// Maximum number of candidate patches. More would be too ambiguous to use.
const HITS_MAX: usize = 16;

/// Byte corrections, as (offset, XOR mask).
pub(crate) type Patch = Vec<(u64, u8)>;

/// Tables that step the CRC forwards and backwards by one byte.
struct CrcTables {
    forward: [u64; 256],
    /// Maps the high byte of a `forward` entry to its index. The high bytes form a permutation.
    index_of_high: [u8; 256],
}

impl CrcTables {
    fn new() -> Self {
        let mut forward = [0; 256];
        let mut index_of_high = [0; 256];
        for byte in 0..=u8::MAX {
            let entry = crc64(0, &[byte]);
            forward[usize::from(byte)] = entry;
            index_of_high[usize::from(high(entry))] = byte;
        }
        Self {
            forward,
            index_of_high,
        }
    }

    /// The CRC after appending one zero byte.
    fn forwards(&self, sum: u64) -> u64 {
        let [low, ..] = sum.to_le_bytes();
        self.forward[usize::from(low)] ^ (sum >> 8)
    }

    /// The inverse of `forwards`.
    fn backwards(&self, sum: u64) -> u64 {
        let index = self.index_of_high[usize::from(high(sum))];
        ((sum ^ self.forward[usize::from(index)]) << 8) | u64::from(index)
    }
}

fn high(sum: u64) -> u8 {
    let [.., high] = sum.to_le_bytes();
    high
}

/// Finds the small patches that reconcile `computed`, the CRC of the first `summed_bytes` bytes,
/// with `stored` in the trailer after them. There is usually at most one.
pub(crate) fn explain(summed_bytes: u64, computed: u64, stored: u64) -> Vec<Patch> {
    let steps = CrcTables::new();
    let syndrome = computed ^ stored;
    let mut patches = Vec::from_iter(in_trailer(summed_bytes, syndrome));
    patches.extend(across(&steps, summed_bytes, syndrome));
    patches.extend(adjacent(&steps, summed_bytes, syndrome, ADJACENT_BYTES_MAX));
    if patches.is_empty() && summed_bytes <= TWO_BITS_BYTES_MAX {
        patches = two_bits(&steps, summed_bytes, syndrome);
    }
    patches.truncate(HITS_MAX);
    patches
}

/// Like `explain`, for a block whose checksum is stored separately and differs by `syndrome`.
pub(crate) fn explain_block(bytes: u64, syndrome: u64) -> Vec<Patch> {
    let count_max = match bytes <= SMALL_BLOCK_BYTES_MAX {
        true => ADJACENT_BYTES_MAX + 1,
        false => ADJACENT_BYTES_MAX,
    };
    adjacent(&CrcTables::new(), bytes, syndrome, count_max)
}

/// Rewinds the syndrome to offset `end`. If all changes precede `end`, this is the CRC of their XOR
/// mask.
pub(crate) fn at_the_end_of_change(summed_bytes: u64, computed: u64, stored: u64, end: u64) -> u64 {
    let steps = CrcTables::new();
    (end..summed_bytes).fold(computed ^ stored, |sum, _| steps.backwards(sum))
}

/// The patch that XORs the bytes from `at` on with the little-endian bytes of `change`.
fn patch(at: u64, change: u64) -> Patch {
    let bytes = change.to_le_bytes();
    (at..)
        .zip(bytes)
        .filter(|(_, change)| *change != 0)
        .collect()
}

/// Finds a change within the stored checksum.
fn in_trailer(summed_bytes: u64, syndrome: u64) -> Option<Patch> {
    let patch = patch(summed_bytes, syndrome);
    let (first, last) = (patch.first()?.0, patch.last()?.0);
    (last - first < ADJACENT_BYTES_MAX as u64).then_some(patch)
}

/// Finds changes that span the end of the data and the start of the stored checksum.
fn across(steps: &CrcTables, summed_bytes: u64, syndrome: u64) -> Vec<Patch> {
    let mut patches = Vec::new();
    for before in 1..ADJACENT_BYTES_MAX as u64 {
        let behind = ADJACENT_BYTES_MAX as u64 - before;
        let Some(at) = summed_bytes.checked_sub(before) else {
            continue;
        };
        for change in 1..1u64 << (8 * before) {
            let sum = (0..before).fold(change, |sum, _| steps.forwards(sum));
            let rest = sum ^ syndrome;
            let touches_first = change & 0xff != 0;
            if touches_first && rest != 0 && rest >> (8 * behind) == 0 {
                let mut both = patch(at, change);
                both.extend(patch(summed_bytes, rest));
                patches.push(both);
            }
        }
    }
    patches
}

/// Finds changes of up to `count_max` adjacent data bytes.
fn adjacent(steps: &CrcTables, summed_bytes: u64, syndrome: u64, count_max: usize) -> Vec<Patch> {
    let mut patches = Vec::new();
    let mut sum = syndrome;
    for distance in 1..=summed_bytes {
        sum = steps.backwards(sum);
        // Require a change in the first byte, so that each patch is found only once.
        if sum >> (8 * count_max) == 0 && sum & 0xff != 0 {
            let change = patch(summed_bytes - distance, sum);
            let fits = change.last().is_some_and(|(at, _)| *at < summed_bytes);
            if fits && patches.len() < HITS_MAX {
                patches.push(change);
            }
        }
    }
    patches
}

/// Finds two flipped bits anywhere, as pairs of single-bit syndromes that XOR to `syndrome`.
fn two_bits(steps: &CrcTables, summed_bytes: u64, syndrome: u64) -> Vec<Patch> {
    let mut single = candidates(steps, summed_bytes, syndrome);
    single.sort_unstable();
    let mut patches = Vec::new();
    for (sum, place) in &single {
        let other = sum ^ syndrome;
        let found = single.binary_search_by_key(&other, |(sum, _)| *sum);
        if let Some((_, second)) = found.ok().and_then(|at| single.get(at))
            && second < place
            && patches.len() < HITS_MAX
        {
            let bit = |place: &u32| {
                let at = summed_bytes - u64::from(place / 8);
                (at, 1u8 << (place % 8))
            };
            patches.push(vec![bit(place), bit(second)]);
        }
    }
    patches
}

/// The single-bit syndromes that may have a partner, with their places. Sorting all of them would take most of the
/// time of a repair, so a Bloom filter with one hash function drops about 97 %.
fn candidates(steps: &CrcTables, summed_bytes: u64, syndrome: u64) -> Vec<(u64, u32)> {
    let words_count = (summed_bytes * 8).next_power_of_two();
    let mut filter = vec![0u32; words_count as usize];
    let word_of = |sum: u64| ((sum / 32) & (words_count - 1)) as usize;
    for_each_bit(steps, summed_bytes, |sum, _| {
        filter[word_of(sum)] |= 1 << (sum % 32);
    });
    let mut found = Vec::new();
    for_each_bit(steps, summed_bytes, |sum, place| {
        let other = sum ^ syndrome;
        if filter[word_of(other)] & (1 << (other % 32)) != 0 {
            found.push((sum, u32::try_from(place).unwrap_or(u32::MAX)));
        }
    });
    found
}

/// Visits the syndrome of each bit, and its place: eight times its byte's distance from the end, plus its number.
fn for_each_bit(steps: &CrcTables, summed_bytes: u64, mut visit: impl FnMut(u64, u64)) {
    for bit in 0..8 {
        let mut sum = 1 << bit;
        for distance in 0..summed_bytes {
            sum = steps.forwards(sum);
            visit(sum, (distance + 1) * 8 + bit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn damaged(file: &[u8], patch: &[(usize, u8)]) -> Vec<Patch> {
        let mut bad = file.to_vec();
        for (at, change) in patch {
            bad[*at] ^= change;
        }
        let (summed, stored) = bad.split_last_chunk().expect("long enough");
        explain(
            summed.len() as u64,
            crc64(0, summed),
            u64::from_le_bytes(*stored),
        )
    }

    fn file(bytes: &[u8]) -> Vec<u8> {
        [bytes, &crc64(0, bytes).to_le_bytes()].concat()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn any_change_of_adjacent_bytes_is_found_also_in_the_trailer(
            bytes in proptest::collection::vec(any::<u8>(), 20..3000),
            place: prop::sample::Index,
            first in 1u8..,
            second: u8,
            third: u8,
        ) {
            let file = file(&bytes);
            let at = place.index(file.len() - 2);
            let change = [(at, first), (at + 1, second), (at + 2, third)];
            let want: Patch = change
                .iter()
                .filter(|(_, change)| *change != 0)
                .map(|(at, change)| (*at as u64, *change))
                .collect();
            prop_assert_eq!(damaged(&file, &change), vec![want]);
        }

        #[test]
        fn two_bits_far_apart_are_found(
            bytes in proptest::collection::vec(any::<u8>(), 100..1000),
            one in 0usize..50,
            two in 60usize..100,
            bits in (0u32..8, 0u32..8),
        ) {
            let change = [(one, 1u8 << bits.0), (two, 1u8 << bits.1)];
            let want: Patch = change.iter().map(|(at, bit)| (*at as u64, *bit)).collect();
            prop_assert_eq!(damaged(&file(&bytes), &change), vec![want]);
        }
    }

    #[test]
    fn a_larger_change_is_not_explained() {
        let bytes: Vec<u8> = (0..=255).cycle().take(2000).collect();
        let change = [(100, 1), (300, 7), (900, 3)];
        assert_eq!(damaged(&file(&bytes), &change), [[]; 0]);
    }
}

//! CRC-64 "Jones", the checksum of RDB files and DUMP payloads.
//!
//! Polynomial 0xad93d23594c935a9, reflected input and output, initial value 0, no final XOR. A
//! checksum can therefore be continued over more data.

/// The polynomial with its bits reversed, as the byte-wise step needs it.
const POLYNOMIAL: u64 = 0x95ac_9329_ac4b_c9b5;

/// Bytes per step (slicing-by-8). Eight tables take 16 KiB, which leaves L1 cache for the data.
const STRIDE: usize = 8;

/// Long input is processed in three interleaved lanes of this size. Each CRC step depends on the
/// previous one, so three independent chains take little longer than one.
const LANE_BYTES: usize = 2048;
const LANES_BYTES: usize = 3 * LANE_BYTES;

/// `TABLES[k][b]`: the checksum of byte `b` followed by `k` zero bytes.
static TABLES: [[u64; 256]; STRIDE] = tables();

/// `LANE_SHIFT[k][b]`: the checksum `b << (8 * k)`, advanced over one lane of zero bytes. CRCs are
/// linear, so this table combines the checksums of adjacent lanes.
static LANE_SHIFT: [[u64; 256]; 8] = lane_shift();

#[expect(
    clippy::indexing_slicing,
    clippy::as_conversions,
    clippy::arithmetic_side_effects,
    reason = "evaluated at compile time, where a panic is a build error and iterators are not const"
)]
const fn tables() -> [[u64; 256]; STRIDE] {
    let mut tables = [[0u64; 256]; STRIDE];
    let mut byte = 0;
    while byte < 256 {
        tables[0][byte] = over_zero_byte(byte as u64);
        byte += 1;
    }
    let mut table = 1;
    while table < STRIDE {
        let mut byte = 0;
        while byte < 256 {
            tables[table][byte] = over_zero_byte(tables[table - 1][byte]);
            byte += 1;
        }
        table += 1;
    }
    tables
}

/// Advances `crc` over one zero byte.
#[expect(clippy::arithmetic_side_effects, reason = "`bit` counts to 8")]
const fn over_zero_byte(mut crc: u64) -> u64 {
    let mut bit = 0;
    while bit < 8 {
        crc = if crc & 1 == 1 {
            (crc >> 1) ^ POLYNOMIAL
        } else {
            crc >> 1
        };
        bit += 1;
    }
    crc
}

#[expect(
    clippy::indexing_slicing,
    clippy::as_conversions,
    clippy::arithmetic_side_effects,
    reason = "evaluated at compile time, where a panic is a build error and iterators are not const"
)]
const fn lane_shift() -> [[u64; 256]; 8] {
    // Build the matrix that advances a checksum over one zero byte, then square it until it covers
    // a lane.
    let mut columns = [0u64; 64];
    let mut bit = 0;
    while bit < 64 {
        columns[bit] = over_zero_byte(1 << bit);
        bit += 1;
    }
    let mut bytes = 1;
    while bytes < LANE_BYTES {
        let mut doubled = [0u64; 64];
        let mut bit = 0;
        while bit < 64 {
            doubled[bit] = sum_of_columns(&columns, columns[bit]);
            bit += 1;
        }
        columns = doubled;
        bytes *= 2;
    }
    assert!(bytes == LANE_BYTES);
    let mut shift = [[0u64; 256]; 8];
    let mut place = 0;
    while place < 8 {
        let mut byte = 0;
        while byte < 256 {
            shift[place][byte] = sum_of_columns(&columns, (byte as u64) << (8 * place));
            byte += 1;
        }
        place += 1;
    }
    shift
}

/// Multiplies a matrix by `vector` over GF(2): XORs the columns that its bits select.
#[expect(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    reason = "`bit` stays below 64, and iterators are not const"
)]
const fn sum_of_columns(columns: &[u64; 64], vector: u64) -> u64 {
    let mut sum = 0;
    let mut bit = 0;
    while bit < 64 {
        if vector >> bit & 1 == 1 {
            sum ^= columns[bit];
        }
        bit += 1;
    }
    sum
}

/// Continues the checksum `crc` (0 at the start) over `bytes`.
#[must_use]
pub fn crc64(crc: u64, bytes: &[u8]) -> u64 {
    let (blocks, rest) = bytes.as_chunks::<LANES_BYTES>();
    let mut crc = crc;
    for block in blocks {
        crc = step_lanes(crc, block);
    }
    let (strides, rest) = rest.as_chunks::<STRIDE>();
    for stride in strides {
        crc = step_stride(crc, stride);
    }
    for &byte in rest {
        let [low, ..] = crc.to_le_bytes();
        crc = entry(&TABLES, 0, low ^ byte) ^ (crc >> 8);
    }
    crc
}

/// The checksum of two parts together, from the checksum of each and the length of the second.
#[must_use]
pub fn crc64_joined(first: u64, second: u64, second_bytes: u64) -> u64 {
    // The matrix that advances a checksum over 1, 2, 4, ... zero bytes.
    let mut columns: [u64; 64] = std::array::from_fn(|bit| over_zero_byte(1 << bit));
    let (mut shifted, mut left) = (first, second_bytes);
    while left > 0 {
        if left & 1 == 1 {
            shifted = sum_of_columns(&columns, shifted);
        }
        columns = columns.map(|column| sum_of_columns(&columns, column));
        left >>= 1;
    }
    shifted ^ second
}

/// Checksums three interleaved lanes and combines the results.
fn step_lanes(crc: u64, block: &[u8; LANES_BYTES]) -> u64 {
    let (lanes, _) = block.as_chunks::<LANE_BYTES>();
    let [one, two, three] = lanes else {
        return crc;
    };
    let (mut one_crc, mut two_crc, mut three_crc) = (crc, 0, 0);
    let strides = one.as_chunks().0.iter();
    let strides = strides.zip(two.as_chunks().0).zip(three.as_chunks().0);
    for ((one, two), three) in strides {
        one_crc = step_stride(one_crc, one);
        two_crc = step_stride(two_crc, two);
        three_crc = step_stride(three_crc, three);
    }
    let two_crc = shift_by_lane(one_crc) ^ two_crc;
    shift_by_lane(two_crc) ^ three_crc
}

/// Advances `crc` over one lane of zero bytes.
fn shift_by_lane(crc: u64) -> u64 {
    let [c0, c1, c2, c3, c4, c5, c6, c7] = crc.to_le_bytes();
    entry(&LANE_SHIFT, 0, c0)
        ^ entry(&LANE_SHIFT, 1, c1)
        ^ entry(&LANE_SHIFT, 2, c2)
        ^ entry(&LANE_SHIFT, 3, c3)
        ^ entry(&LANE_SHIFT, 4, c4)
        ^ entry(&LANE_SHIFT, 5, c5)
        ^ entry(&LANE_SHIFT, 6, c6)
        ^ entry(&LANE_SHIFT, 7, c7)
}

#[inline(always)]
fn step_stride(crc: u64, stride: &[u8; STRIDE]) -> u64 {
    let [b0, b1, b2, b3, b4, b5, b6, b7] = (crc ^ u64::from_le_bytes(*stride)).to_le_bytes();
    entry(&TABLES, 7, b0)
        ^ entry(&TABLES, 6, b1)
        ^ entry(&TABLES, 5, b2)
        ^ entry(&TABLES, 4, b3)
        ^ entry(&TABLES, 3, b4)
        ^ entry(&TABLES, 2, b5)
        ^ entry(&TABLES, 1, b6)
        ^ entry(&TABLES, 0, b7)
}

/// One table entry; both indices are in range by their types and constants.
#[inline(always)]
#[expect(
    clippy::indexing_slicing,
    reason = "the table's number is a constant below 8 and a u8 is below 256: no check remains"
)]
fn entry(tables: &[[u64; 256]; 8], table: usize, byte: u8) -> u64 {
    tables[table][usize::from(byte)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The bit-by-bit reference implementation.
    fn slow(mut crc: u64, bytes: &[u8]) -> u64 {
        for &byte in bytes {
            crc ^= u64::from(byte);
            for _ in 0..8 {
                crc = if crc & 1 == 1 {
                    (crc >> 1) ^ POLYNOMIAL
                } else {
                    crc >> 1
                };
            }
        }
        crc
    }

    #[test]
    fn the_check_value_is_the_published_one() {
        assert_eq!(crc64(0, b"123456789"), 0xe9c6_d914_c4b8_d9ca);
        assert_eq!(crc64(0, b""), 0);
    }

    #[test]
    fn the_checksums_of_two_parts_give_that_of_the_whole() {
        let bytes: Vec<u8> = (0..5000_u32).flat_map(u32::to_le_bytes).collect();
        for at in [0, 1, 77, 12_345, bytes.len()] {
            let (first, second) = bytes.split_at(at);
            let length = u64::try_from(second.len()).expect("small");
            let joined = crc64_joined(crc64(0, first), crc64(0, second), length);
            assert_eq!(joined, crc64(0, &bytes), "split at {at}");
        }
    }

    #[test]
    fn lanes_match_the_bitwise_reference() {
        let bytes: Vec<u8> = (0u32..20_000)
            .flat_map(|n| n.wrapping_mul(n).to_le_bytes())
            .collect();
        for size in [6143, 6144, 6145, 12_288, 12_300, 65_536, bytes.len()] {
            assert_eq!(crc64(7, &bytes[..size]), slow(7, &bytes[..size]), "{size}");
        }
    }

    proptest! {
        #[test]
        fn strides_match_the_bitwise_reference(
            start: u64,
            bytes in proptest::collection::vec(any::<u8>(), 0..200),
            cut in 0usize..200,
        ) {
            prop_assert_eq!(crc64(start, &bytes), slow(start, &bytes));
            let (first, second) = bytes.split_at(cut.min(bytes.len()));
            prop_assert_eq!(crc64(crc64(start, first), second), slow(start, &bytes));
        }
    }
}

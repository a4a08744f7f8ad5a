//! CRC-64 "Jones", the checksum of RDB files and DUMP payloads.
//!
//! Polynomial 0xad93d23594c935a9, reflected input and output, initial value 0, no final XOR. A
//! checksum can therefore be continued over more data.

use crc_fast::{CrcAlgorithm, Digest, checksum_combine};

/// Continues the checksum `crc` (0 at the start) over `bytes`.
#[must_use]
pub fn crc64(crc: u64, bytes: &[u8]) -> u64 {
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc64Redis, crc);
    digest.update(bytes);
    digest.finalize()
}

/// The checksum of two parts together, from the checksum of each and the length of the second.
#[must_use]
pub fn crc64_joined(first: u64, second: u64, second_bytes: u64) -> u64 {
    checksum_combine(CrcAlgorithm::Crc64Redis, first, second, second_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The polynomial with its bits reversed.
    const POLYNOMIAL: u64 = 0x95ac_9329_ac4b_c9b5;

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
    fn long_inputs_match_the_bitwise_reference() {
        let bytes: Vec<u8> = (0u32..20_000)
            .flat_map(|n| n.wrapping_mul(n).to_le_bytes())
            .collect();
        for size in [6143, 6144, 6145, 12_288, 12_300, 65_536, bytes.len()] {
            assert_eq!(crc64(7, &bytes[..size]), slow(7, &bytes[..size]), "{size}");
        }
    }

    proptest! {
        #[test]
        fn short_inputs_match_the_bitwise_reference(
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

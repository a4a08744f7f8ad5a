//! Registers of six bits each, back to back, lowest bit first.

use fearless_simd::{Level, dispatch};

use super::{HEADER_BYTES, REGISTERS_COUNT, Registers};

const REGISTER_BITS: usize = 6;
const REGISTER_MAX: u16 = (1 << REGISTER_BITS) - 1;
const BYTES: usize = REGISTERS_COUNT * REGISTER_BITS / 8;

/// Length of the whole string, its header included.
pub(super) const STRING_BYTES: usize = HEADER_BYTES + BYTES;

/// A register; `dense` is the string without its header.
fn get(dense: &[u8], index: usize) -> u8 {
    let (at, shift) = place(index);
    let value = pair(dense, at) >> shift & REGISTER_MAX;
    u8::try_from(value).expect("six bits")
}

/// Raises a register. Returns whether it was lower.
pub(super) fn raise(dense: &mut [u8], index: usize, rank: u8) -> bool {
    let is_higher = rank > get(dense, index);
    if is_higher {
        set(dense, index, rank);
    }
    is_higher
}

fn set(dense: &mut [u8], index: usize, value: u8) {
    let (at, shift) = place(index);
    let cleared = pair(dense, at) & !(REGISTER_MAX << shift);
    let [low, high] = (cleared | u16::from(value) << shift).to_le_bytes();
    dense[at] = low;
    // The last register ends with the last byte.
    if let Some(byte) = dense.get_mut(at + 1) {
        *byte = high;
    }
}

/// The byte offset and bit shift of a register.
const fn place(index: usize) -> (usize, usize) {
    (index * REGISTER_BITS / 8, index * REGISTER_BITS % 8)
}

fn pair(dense: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([dense[at], dense.get(at + 1).copied().unwrap_or(0)])
}

/// Raises each of `ranks` to at least the value of its register in `dense`.
pub(super) fn merge_into(dense: &[u8], ranks: &mut [u8; REGISTERS_COUNT]) {
    dispatch!(Level::new(), _ => unpack_max(dense, ranks));
}

/// Appends all registers to a header.
pub(super) fn push_all(bytes: &mut Vec<u8>, registers: &Registers) {
    bytes.reserve_exact(BYTES);
    bytes.resize(STRING_BYTES, 0);
    dispatch!(Level::new(), _ => pack(registers.all(), &mut bytes[HEADER_BYTES..]));
}

/// Three bytes hold four registers. The compiler vectorizes these two loops, but not both in one.
#[inline(always)] // So that it is compiled for each set of vector instructions.
fn unpack_max(dense: &[u8], ranks: &mut [u8; REGISTERS_COUNT]) {
    let mut groups = [[0; 4]; REGISTERS_COUNT / 4];
    for (group, &[one, two, three]) in groups.iter_mut().zip(dense.as_chunks().0) {
        let bits = u32::from_le_bytes([one, two, three, 0]);
        let spread =
            bits & 0x3f | bits << 2 & 0x3f00 | bits << 4 & 0x3f_0000 | bits << 6 & 0x3f00_0000;
        *group = spread.to_le_bytes();
    }
    for (rank, &other) in ranks.iter_mut().zip(groups.as_flattened()) {
        *rank = other.max(*rank);
    }
}

#[inline(always)] // Likewise.
fn pack(ranks: &[u8], dense: &mut [u8]) {
    for (bytes, &[a, b, c, d]) in dense.as_chunks_mut().0.iter_mut().zip(ranks.as_chunks().0) {
        *bytes = [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registers_are_the_same_one_by_one_and_in_groups() {
        let mut bytes = vec![0; BYTES];
        for index in 0..REGISTERS_COUNT {
            let rank = u8::try_from(index * 7 % 64).expect("six bits");
            assert_eq!(raise(&mut bytes, index, rank), rank > 0);
        }
        let singles: Vec<u8> = (0..REGISTERS_COUNT).map(|at| get(&bytes, at)).collect();
        let mut merged = [0; REGISTERS_COUNT];
        merge_into(&bytes, &mut merged);
        assert_eq!(singles, merged);
        let mut packed = vec![0; BYTES];
        pack(&merged, &mut packed);
        assert_eq!(packed, bytes);
        assert!(
            singles
                .iter()
                .enumerate()
                .all(|(at, &rank)| usize::from(rank) == at * 7 % 64)
        );
    }
}

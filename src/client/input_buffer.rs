//! How an input buffer grows while a long argument or reply arrives.
//!
//! Each growth copies the buffer into fresh pages, which costs more than reading it did. Doubling
//! would touch up to three times the final size. Reserving the declared length at once would let a
//! client claim memory for data that it never sends. So the buffer grows in a few large steps, the
//! last of which fits the declared length.

use bytes::BytesMut;

/// A shorter buffer doubles.
const LONG_BYTES_MIN: usize = 1 << 20;
/// A long buffer keeps this much room for one read. A channel delivers up to 512 KiB at once.
const ROOM_BYTES_MIN: usize = 512 << 10;
/// The ratio between the steps.
const STEP_FACTOR: usize = 8;

/// Makes room to read at least `read_bytes` into `input`. The item at its end lacks
/// `missing_bytes`, as far as its sender has declared.
#[inline]
pub(crate) fn make_room(input: &mut BytesMut, read_bytes: usize, missing_bytes: usize) {
    if input.len() < LONG_BYTES_MIN {
        input.reserve(read_bytes);
    } else if input.capacity() - input.len() < ROOM_BYTES_MIN {
        let least = input.len() + 2 * ROOM_BYTES_MIN;
        let mut step = least.saturating_add(missing_bytes);
        while step / STEP_FACTOR >= least {
            step /= STEP_FACTOR;
        }
        input.reserve(step - input.len());
    }
}

#[cfg(test)]
mod tests {
    use bytes::BufMut as _;

    use super::*;

    const READ_BYTES: usize = 64 << 10;

    /// The capacities that a buffer goes through while `sent_bytes` of `declared_bytes` arrive.
    fn capacities(declared_bytes: usize, sent_bytes: usize) -> Vec<usize> {
        let (mut input, mut capacities) = (BytesMut::new(), Vec::new());
        while input.len() < sent_bytes {
            let missing_bytes = declared_bytes.saturating_sub(input.len());
            make_room(&mut input, READ_BYTES, missing_bytes);
            assert!(input.capacity() - input.len() >= READ_BYTES);
            capacities.push(input.capacity());
            input.put_bytes(0, READ_BYTES);
        }
        capacities.dedup();
        capacities
    }

    #[test]
    fn all_buffers_of_a_long_argument_are_little_larger_than_it() {
        for declared_bytes in [33 << 20, 65 << 20, 100_000_000] {
            // The arguments behind it must not make the buffer grow again.
            let total: usize = capacities(declared_bytes, declared_bytes + 1000)
                .iter()
                .sum();
            assert!(total < declared_bytes / 4 * 5 + (4 << 20), "{total}");
        }
    }

    #[test]
    fn a_declared_length_reserves_nothing_until_data_arrives() {
        for declared_bytes in [512 << 20, usize::MAX] {
            assert_eq!(capacities(declared_bytes, 1), [READ_BYTES]);
            let most = capacities(declared_bytes, 4 << 20).pop();
            assert!(most < Some(STEP_FACTOR * (5 << 20)), "{most:?}");
        }
    }
}

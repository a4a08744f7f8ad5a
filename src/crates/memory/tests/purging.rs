//! Which thread returns free pages to the system. It measures the process, so it has one to itself.

use std::hint::black_box;

use holdfast_memory::{Counting, Resident, leave_pages_to_purge, purge};
use libmimalloc_sys::mi_option_purge_delay;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const BYTES: usize = 64 << 20;
const HOUR_MS: std::ffi::c_long = 3_600_000;

#[test]
fn a_large_block_stays_resident_until_the_purge() {
    leave_pages_to_purge();
    mimalloc::option_set(mi_option_purge_delay, HOUR_MS);
    // The second block reaches its size by growing.
    for first_bytes in [BYTES, 1 << 20] {
        let mut block = vec![1_u8; first_bytes];
        block.resize(BYTES, 1);
        purge();
        let half_way = Resident::read().anonymous_bytes - BYTES / 2;
        drop(black_box(block));
        assert!(Resident::read().anonymous_bytes > half_way, "{first_bytes}");
        purge();
        assert!(Resident::read().anonymous_bytes < half_way, "{first_bytes}");
    }
}

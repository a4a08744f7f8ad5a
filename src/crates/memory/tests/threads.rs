//! A separate test binary, because the allocator counts the whole process.

use holdfast_memory::{Counting, used_bytes};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[test]
fn threads_that_have_ended_leave_no_count_behind() {
    let before = used_bytes();
    for _ in 0..200 {
        let block = std::hint::black_box(vec![0u8; 10_000]);
        std::thread::spawn(|| drop(block)).join().unwrap();
    }
    // The harness's own thread may report its count meanwhile.
    assert!(used_bytes().abs_diff(before) < 100_000);
}

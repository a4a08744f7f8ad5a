//! The memory of a replay. This is a separate test binary, because it measures the whole process.

use holdfast_doctor::base::memory_bound::MemoryBound;
use holdfast_doctor::base::os_memory::{Counting, used_bytes};
use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::inputs::aof::build::Build;
use holdfast_memory::Footprint;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const DATA_BYTES: u64 = 128 << 20;

#[test]
fn sessions_of_changing_sizes_leave_resident_memory_near_the_data() {
    let mut build = Build::new(MemoryBound::NONE, &Interrupt::default());
    for size in [1200, 2400, 4800, 9600] {
        let (value, mut names) = (vec![b'v'; size], Vec::new());
        while used_bytes() < DATA_BYTES {
            let name = format!("{size}:{}", names.len()).into_bytes();
            build.execute(&[b"SET", &name, &value]).unwrap();
            names.push(name);
        }
        let resident = Footprint::measure().active_bytes() as u64;
        assert!(
            (DATA_BYTES..DATA_BYTES * 2).contains(&resident),
            "{resident}"
        );
        for name in names.chunks(5).flat_map(|five| &five[1..]) {
            build.execute(&[b"DEL", name]).unwrap();
        }
    }
}

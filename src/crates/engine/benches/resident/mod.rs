//! The resident set size (RSS), for benchmarks that report bytes per element.
//!
//! Included by the benchmarks of the value structures with `mod`. Only RSS growth is meaningful,
//! and only while the allocator has no freed memory to reuse. Build the measured data first and
//! keep it alive.

/// Bytes of resident memory.
#[expect(
    clippy::disallowed_methods,
    reason = "a benchmark looks at its process"
)]
pub(crate) fn resident_bytes() -> usize {
    const PAGE_BYTES: usize = 4096;
    let text = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: usize = text
        .split(' ')
        .nth(1)
        .and_then(|pages| pages.parse().ok())
        .unwrap_or(0);
    pages * PAGE_BYTES
}

//! Distances between vectors. The compiler turns one loop into SIMD code for each instruction set.
//!
//! Every version adds in the same order and fuses no multiplication, so nodes with different CPUs
//! compute the same bits.

use crate::schema::Metric;

/// The number of independent sums: four AVX registers, which hides the latency of an addition.
const LANES: usize = 32;

impl Metric {
    /// Brings a vector into the form that [`Self::distance`] expects.
    pub(crate) fn prepare(self, vector: &mut [f32]) {
        if self != Self::Cosine {
            return;
        }
        let squares = vector.iter().map(|&it| f64::from(it) * f64::from(it));
        let norm = squares.sum::<f64>().sqrt();
        if norm > 0.0 {
            for component in vector {
                *component = (f64::from(*component) / norm) as f32;
            }
        }
    }

    /// The distance between two prepared vectors of equal length.
    #[allow(
        unsafe_code,
        reason = "calls code for a CPU feature that is detected at run time"
    )]
    pub(crate) fn distance(self, one: &[f32], other: &[f32]) -> f32 {
        #[cfg(target_arch = "x86_64")]
        if std::arch::is_x86_feature_detected!("avx") {
            // SAFETY: the function is safe code that needs only AVX, which this CPU has.
            return unsafe { with_avx(self, one, other) };
        }
        portable(self, one, other)
    }
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx")]
fn with_avx(metric: Metric, one: &[f32], other: &[f32]) -> f32 {
    portable(metric, one, other)
}

#[inline(always)] // So that it is compiled with the caller's CPU features.
fn portable(metric: Metric, one: &[f32], other: &[f32]) -> f32 {
    let distance = match metric {
        Metric::L2 => sum(one, other, |a, b| (a - b) * (a - b)),
        Metric::InnerProduct | Metric::Cosine => 1.0 - sum(one, other, |a, b| a * b),
    };
    // Products can overflow in both directions.
    if distance.is_nan() {
        f32::INFINITY
    } else {
        distance
    }
}

#[inline(always)]
fn sum(one: &[f32], other: &[f32], term: impl Fn(f32, f32) -> f32) -> f32 {
    let (blocks, tail) = one.as_chunks::<LANES>();
    let (other_blocks, other_tail) = other.as_chunks::<LANES>();
    let mut sums = [0.0; LANES];
    for (block, other_block) in blocks.iter().zip(other_blocks) {
        for lane in 0..LANES {
            sums[lane] += term(block[lane], other_block[lane]);
        }
    }
    let tail = tail.iter().zip(other_tail).map(|(&a, &b)| term(a, b));
    total(&sums) + tail.sum::<f32>()
}

#[inline(never)] // Inlined, it makes the compiler choose narrow registers for the loop before it.
fn total(sums: &[f32; LANES]) -> f32 {
    let column = |lane: usize| (sums[lane] + sums[lane + 8]) + (sums[lane + 16] + sums[lane + 24]);
    (0..8).map(column).sum()
}

/// Starts to load what a scan reads one memory page later. The CPU's own prefetcher falls behind.
#[cfg(target_arch = "x86_64")]
#[allow(unsafe_code, reason = "calls an intrinsic")]
pub(crate) fn prefetch_after(row: &[f32]) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    const AHEAD_BYTES: usize = 4096;
    const CACHE_LINE_BYTES: usize = 64;
    for line in row.chunks(CACHE_LINE_BYTES / size_of::<f32>()) {
        let ahead = line.as_ptr().wrapping_byte_add(AHEAD_BYTES);
        // SAFETY: a prefetch is only a hint and never faults. Every x86-64 CPU has SSE.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(ahead.cast()) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_length_gives_the_plain_sum_and_the_same_bits_on_every_cpu() {
        for len in 1..100_u8 {
            let one: Vec<f32> = (0..len).map(|it| f32::from(it).sin()).collect();
            let other: Vec<f32> = (0..len).map(|it| f32::from(it).cos()).collect();
            let pairs = || one.iter().zip(&other);
            let squares: f32 = pairs().map(|(a, b)| (a - b).powi(2)).sum();
            let product: f32 = pairs().map(|(a, b)| a * b).sum();
            for (metric, want) in [(Metric::L2, squares), (Metric::InnerProduct, 1.0 - product)] {
                let distance = metric.distance(&one, &other);
                assert!((distance - want).abs() < 1e-3, "{metric:?} of {len}");
                assert_eq!(distance.to_bits(), portable(metric, &one, &other).to_bits());
            }
        }
    }
}

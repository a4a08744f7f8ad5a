//! A run of samples, compressed or not.
//!
//! A chunk has at least one sample, and its timestamps strictly increase.

use super::compressed::Compressed;
use super::{Packing, Sample};

/// A run of samples.
#[derive(Clone, Debug)]
pub(super) enum Chunk {
    /// Sixteen bytes each.
    Plain(Vec<Sample>),
    /// Gorilla-compressed.
    Compressed(Compressed),
}

impl Chunk {
    pub(super) fn new(first: Sample, packing: Packing) -> Self {
        match packing {
            Packing::Plain => Self::Plain(vec![first]),
            Packing::Compressed => Self::Compressed(Compressed::new(first)),
        }
    }

    /// A chunk of these samples. `None` if there are none.
    pub(super) fn of(samples: &[Sample], packing: Packing) -> Option<Self> {
        let (&first, others) = samples.split_first()?;
        let mut chunk = Self::new(first, packing);
        others.iter().for_each(|&sample| chunk.push(sample));
        chunk.shrink();
        Some(chunk)
    }

    pub(super) fn first(&self) -> Sample {
        match self {
            Self::Plain(samples) => samples.first().copied().unwrap_or_default(),
            Self::Compressed(samples) => samples.first(),
        }
    }

    pub(super) fn last(&self) -> Sample {
        match self {
            Self::Plain(samples) => samples.last().copied().unwrap_or_default(),
            Self::Compressed(samples) => samples.last(),
        }
    }

    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Plain(samples) => samples.len() as u64,
            Self::Compressed(samples) => samples.len().into(),
        }
    }

    /// The bytes of its samples.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Plain(samples) => size_of_val(&samples[..]),
            Self::Compressed(samples) => samples.bits().len(),
        }
    }

    /// Adds a sample that is later than the last one.
    pub(super) fn push(&mut self, sample: Sample) {
        match self {
            Self::Plain(samples) => samples.push(sample),
            Self::Compressed(samples) => samples.push(sample),
        }
    }

    /// Releases spare capacity.
    pub(super) fn shrink(&mut self) {
        match self {
            Self::Plain(samples) => samples.shrink_to_fit(),
            Self::Compressed(samples) => samples.shrink(),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Sample> + Clone {
        let (plain, compressed) = match self {
            Self::Plain(samples) => (Some(samples), None),
            Self::Compressed(samples) => (None, Some(samples)),
        };
        let plain = plain.into_iter().flatten().copied();
        plain.chain(compressed.into_iter().flat_map(Compressed::iter))
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Plain(samples) => samples.capacity() * size_of::<Sample>(),
                Self::Compressed(samples) => samples.allocated_bytes(),
            }
    }
}

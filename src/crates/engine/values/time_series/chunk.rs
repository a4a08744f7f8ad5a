//! A run of samples, compressed or not.
//!
//! A chunk has at least one sample, and its timestamps strictly increase.

use std::ops::RangeInclusive;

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

    /// A copy in which `new` stands for the samples at these times. `None` if it would be empty.
    pub(super) fn spliced(
        &self,
        times: &RangeInclusive<u64>,
        new: Option<Sample>,
        packing: Packing,
    ) -> Option<Self> {
        if let (Self::Compressed(samples), Packing::Compressed) = (self, packing) {
            let mut copy = samples.spliced(times, new)?;
            copy.shrink();
            return Some(Self::Compressed(copy));
        }
        let before = self.iter().take_while(|it| it.ms < *times.start());
        let after = self
            .iter_from(*times.end())
            .filter(|it| it.ms > *times.end());
        Self::of(&Vec::from_iter(before.chain(new).chain(after)), packing)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Sample> + Clone {
        self.iter_from(0)
    }

    /// The samples from a time on.
    pub(super) fn iter_from(&self, ms: u64) -> impl Iterator<Item = Sample> + Clone {
        let (plain, compressed) = match self {
            Self::Plain(all) => (&all[all.partition_point(|it| it.ms < ms)..], None),
            Self::Compressed(samples) => (&[][..], Some(samples.iter_from(ms))),
        };
        plain
            .iter()
            .copied()
            .chain(compressed.into_iter().flatten())
    }

    /// The samples up to a time, latest first. They are decoded from one mark to the next.
    pub(super) fn iter_back_from(&self, mut to: u64) -> impl Iterator<Item = Sample> {
        let marked = match self {
            Self::Plain(_) => None,
            Self::Compressed(samples) => Some(samples.marked_times()),
        };
        let starts = marked.into_iter().flatten().rev().chain([0]);
        starts
            .filter(move |&from| from <= to)
            .flat_map(move |from| {
                let samples = Vec::from_iter(self.iter_from(from).take_while(|it| it.ms <= to));
                to = from.saturating_sub(1);
                samples.into_iter().rev()
            })
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Plain(samples) => samples.capacity() * size_of::<Sample>(),
                Self::Compressed(samples) => samples.allocated_bytes(),
            }
    }
}

//! Adding and removing samples.

use std::sync::Arc;

use super::chunk::Chunk;
use super::{DuplicatePolicy, Sample, TimeSeries};

/// A rewritten chunk is split in two if it exceeds the chunk size by this ratio.
const SPLIT_NUMERATOR: usize = 6;
const SPLIT_DENOMINATOR: usize = 5;

/// The result of adding a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Upserted {
    /// It is the latest now.
    Appended,
    /// It was inserted out of order, or combined with a sample at the same timestamp.
    Inside,
    /// The duplicate policy rejected it.
    Refused,
}

impl TimeSeries {
    fn chunk_bytes(&self) -> usize {
        usize::try_from(self.settings.chunk_bytes).unwrap_or(usize::MAX)
    }

    /// Inserts or updates a sample.
    pub fn upsert(&mut self, sample: Sample, duplicates: DuplicatePolicy) -> Upserted {
        if self.last.is_none_or(|last| sample.ms > last.ms) {
            self.append(sample);
            return Upserted::Appended;
        }
        if self.put_inside(sample, duplicates) {
            Upserted::Inside
        } else {
            Upserted::Refused
        }
    }

    fn append(&mut self, sample: Sample) {
        let chunk_bytes = self.chunk_bytes();
        match self.chunks.back_mut() {
            Some(chunk) if chunk.bytes() < chunk_bytes => Arc::make_mut(chunk).push(sample),
            full => {
                if let Some(chunk) = full {
                    Arc::make_mut(chunk).shrink();
                }
                let chunk = Chunk::new(sample, self.settings.packing);
                self.chunks.push_back(Arc::new(chunk));
            }
        }
        self.last = Some(sample);
        self.len += 1;
        self.let_go();
    }

    /// Drops the chunks that are entirely past the retention and that no rule still needs.
    pub fn let_go(&mut self) {
        let needed = self.rules.iter().filter_map(super::Rule::current_start);
        let bound = needed.fold(self.retained_from(), u64::min);
        while let Some(chunk) = self.chunks.front()
            && chunk.last().ms < bound
        {
            self.len -= chunk.len();
            self.chunks.pop_front();
        }
    }

    fn put_inside(&mut self, mut sample: Sample, duplicates: DuplicatePolicy) -> bool {
        let behind = self
            .chunks
            .partition_point(|chunk| chunk.first().ms <= sample.ms);
        let number = behind.saturating_sub(1);
        let Some(chunk) = self.chunks.get(number) else {
            return false;
        };
        if let Some(known) = chunk
            .iter_from(sample.ms)
            .next()
            .filter(|it| it.ms == sample.ms)
        {
            let Some(value) = duplicates.combine(known.value, sample.value) else {
                return false;
            };
            sample.value = value;
        } else {
            self.len += 1;
        }
        let changed = chunk.spliced(
            &(sample.ms..=sample.ms),
            Some(sample),
            self.settings.packing,
        );
        self.replace_chunk(number, changed);
        self.find_last();
        true
    }

    /// Replaces a chunk with zero, one or two chunks that hold the samples of `changed`.
    fn replace_chunk(&mut self, number: usize, changed: Option<Chunk>) {
        let packing = self.settings.packing;
        let Some(chunk) = changed else {
            self.chunks.remove(number);
            return;
        };
        let bytes_max = self.chunk_bytes() / SPLIT_DENOMINATOR * SPLIT_NUMERATOR;
        if chunk.bytes() > bytes_max && chunk.len() > 1 {
            let samples = Vec::from_iter(chunk.iter());
            let (early, late) = samples.split_at(samples.len() / 2);
            let parts = [early, late].map(|part| Chunk::of(part, packing));
            self.chunks.remove(number);
            for part in parts.into_iter().rev().flatten() {
                self.chunks.insert(number, Arc::new(part));
            }
        } else {
            self.chunks[number] = Arc::new(chunk);
        }
    }

    fn find_last(&mut self) {
        self.last = self.chunks.back().map(|chunk| chunk.last());
    }

    /// Removes the samples from one time to another, both included; returns how many.
    pub fn remove(&mut self, from: u64, to: u64) -> u64 {
        let mut removed = 0;
        let mut number = self.chunks.partition_point(|chunk| chunk.last().ms < from);
        while let Some(chunk) = self.chunks.get(number)
            && chunk.first().ms <= to
        {
            let (before, chunks_before) = (chunk.len(), self.chunks.len());
            // A deletion that matches nothing logs no effect, so it must not split a chunk: chunk
            // boundaries would then differ between nodes.
            if chunk.iter_from(from).next().is_none_or(|it| it.ms > to) {
                number += 1;
                continue;
            }
            let kept = chunk.spliced(&(from..=to), None, self.settings.packing);
            removed += before - kept.as_ref().map_or(0, Chunk::len);
            self.replace_chunk(number, kept);
            number += 1 + self.chunks.len() - chunks_before;
        }
        self.len -= removed;
        self.find_last();
        removed
    }
}

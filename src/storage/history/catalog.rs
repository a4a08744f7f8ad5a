//! What a history holds, as the names and sizes of its files describe it. Nothing here touches a file.

use holdfast_wal::archive::{ArchivedSegment, Base, Extent, Hold};

/// The files of one log's history, each kind oldest first and with its size.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Catalog {
    pub(super) bases: Vec<(Base, u64)>,
    pub(super) segments: Vec<(ArchivedSegment, u64)>,
    /// The granted and the requested holds, in no order.
    pub(super) holds: Vec<Hold>,
    /// The indexes after which the log continued from a snapshot.
    pub(super) gaps: Vec<u64>,
    /// The segments before this one were archived by a release that wrote no bases.
    pub(super) bases_since: u64,
}

impl Catalog {
    pub(super) fn bytes(&self) -> u64 {
        self.segment_bytes() + self.base_bytes()
    }

    pub(super) fn base_bytes(&self) -> u64 {
        self.bases.iter().map(|(_, bytes)| bytes).sum()
    }

    pub(super) fn segment_bytes(&self) -> u64 {
        self.segments.iter().map(|(_, bytes)| bytes).sum()
    }

    /// The number of leading segments that were archived without bases.
    pub(super) fn baseless_count(&self) -> usize {
        let is_older = |(segment, _): &(ArchivedSegment, u64)| segment.sequence < self.bases_since;
        self.segments.partition_point(is_older)
    }

    /// The number of leading segments that hold no entry after `index`.
    pub(super) fn count_through(&self, index: u64) -> usize {
        let is_needless = |(segment, _): &&(ArchivedSegment, u64)| {
            let indexes = segment.indexes.as_ref();
            indexes.is_none_or(|indexes| *indexes.end() <= index)
        };
        self.segments.iter().take_while(is_needless).count()
    }

    /// The size of the segments with entries between these two indexes.
    pub(super) fn log_bytes_between(&self, after: u64, through: u64) -> u64 {
        let overlaps = |(segment, _): &&(ArchivedSegment, u64)| {
            let indexes = segment.indexes.as_ref();
            indexes.is_some_and(|it| *it.end() > after && *it.start() <= through)
        };
        let segments = self.segments.iter().filter(overlaps);
        segments.map(|(_, bytes)| bytes).sum()
    }

    /// Whether the first segment of the log is here.
    pub(super) fn has_first_segment(&self) -> bool {
        let first = self.segments.first();
        first.is_some_and(|(segment, _)| segment.sequence == 1)
    }

    /// The lowest index from which the archive and the live log hold every later entry.
    pub(super) fn gapless_from(&self, live: &Extent) -> u64 {
        let (mut sequence, mut first_index) = (live.first_sequence, live.first_index);
        let archived = self.segments.iter().rev().map(|(segment, _)| segment);
        for segment in archived.skip_while(|it| it.sequence >= live.first_sequence) {
            if segment.sequence + 1 != sequence {
                break;
            }
            sequence = segment.sequence;
            if let Some(indexes) = &segment.indexes {
                first_index = first_index.min(*indexes.start());
            }
        }
        let gap = self.gaps.last().copied().max(live.resumed_after);
        first_index.saturating_sub(1).max(gap.unwrap_or(0))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Segment `n` holds the entries `100 * (n - 1)` to `100 * n - 1`, in 10 bytes.
    pub(in super::super) fn with_segments(sequences: impl IntoIterator<Item = u64>) -> Catalog {
        let segment = |sequence: u64| {
            let indexes = Some(100 * (sequence - 1)..=100 * sequence - 1);
            (ArchivedSegment { sequence, indexes }, 10)
        };
        Catalog {
            segments: sequences.into_iter().map(segment).collect(),
            ..Catalog::default()
        }
    }

    #[test]
    fn the_gapless_part_begins_after_a_missing_segment_or_an_installed_snapshot() {
        for (sequences, gaps, resumed_after, want) in [
            (vec![1, 2, 3, 4], vec![], None, 0),
            (vec![1, 2, 3, 4, 5], vec![], None, 0),
            (vec![1, 3, 4], vec![], None, 199),
            (vec![1, 2, 3], vec![], None, 399),
            (vec![], vec![], None, 399),
            (vec![1, 2, 3, 4], vec![250], None, 250),
            (vec![1, 2, 3, 4], vec![250], Some(480), 480),
        ] {
            let live = Extent {
                first_sequence: 5,
                first_index: 400,
                resumed_after,
                ..Extent::default()
            };
            let catalog = Catalog {
                gaps,
                ..with_segments(sequences)
            };
            assert_eq!(catalog.gapless_from(&live), want, "{catalog:?}");
        }
    }
}

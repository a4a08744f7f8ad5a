//! `Budget`: bounds a step of background work by bytes as well as by keys. Copying, indexing and
//! logging a key all take time in proportion to its size.

use super::{DatabaseIndex, Entry, Keyspace};

/// A value with more allocations than this is not measured, because that takes time too.
const MEASURED_WEIGHT_MAX: usize = 4096;
/// What each allocation of such a value counts.
const ALLOCATION_BYTES: usize = 64;

/// The limits of [`Keyspace::scan_step`].
const SCAN_STEP: Budget = Budget {
    count: 256,
    bytes: 1 << 20,
};

/// What a step may still do. The key that exhausts it is handled whole.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    pub(super) count: usize,
    pub(super) bytes: usize,
}

impl Budget {
    pub(super) const fn is_spent(self) -> bool {
        self.count == 0 || self.bytes == 0
    }

    pub(super) const fn spend(&mut self, count: usize, bytes: usize) {
        self.count = self.count.saturating_sub(count);
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

impl Keyspace {
    /// Like [`Self::scan`], for as many keys as can be read whole between two commands, in no order.
    pub fn scan_step(
        &self,
        index: DatabaseIndex,
        from: u64,
        visit: &mut dyn FnMut(&Entry),
    ) -> Option<u64> {
        let (mut budget, mut next) = (SCAN_STEP, from);
        while !budget.is_spent() {
            next = self.database(index).walk(next, &mut budget, visit)?;
        }
        Some(next)
    }
}

impl Entry {
    /// About its size, in bounded time.
    pub(crate) fn budget_bytes(&self) -> usize {
        match self.value().weight() {
            weight if weight > MEASURED_WEIGHT_MAX => weight * ALLOCATION_BYTES,
            _ => self.allocated_bytes(),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::captured::CapturedKeys;
    use crate::commands::testing::Harness;
    use crate::keyspace::{DatabaseIndex, Walk};

    const COUNT: usize = 12;

    fn with_long_texts() -> Harness {
        let mut harness = Harness::new();
        for number in 0..COUNT {
            harness.run(&format!("HSET k{number} text '{}'", "word ".repeat(20_000)));
            harness.run(&format!("PEXPIRE k{number} 5"));
        }
        harness.run("FT.CREATE i SCHEMA text TEXT");
        harness
    }

    fn indexed_count(harness: &Harness) -> usize {
        harness
            .keyspace
            .index(b"i")
            .unwrap()
            .index
            .documents_count()
    }

    #[test]
    fn long_texts_are_indexed_and_expired_one_by_one() {
        let mut harness = with_long_texts();
        for count in 1..=COUNT {
            assert_eq!(indexed_count(&harness), count);
            harness.keyspace.build_index(b"i", 64);
        }
        assert_eq!(harness.keyspace.unbuilt_indexes().count(), 0);
        harness.keyspace.set_now_ms(harness.keyspace.now_ms() + 10);
        assert!(harness.keyspace.has_expiry_backlog(b"i", 64));
        harness
            .keyspace
            .expire_indexed(&mut harness.effects, b"i", 64);
        assert_eq!(
            harness.keyspace.expire_step(&mut harness.effects, 64),
            Some(1)
        );
        assert_eq!(indexed_count(&harness), COUNT - 2);
    }

    #[test]
    fn a_search_that_cannot_wait_completes_the_index_of_a_small_database() {
        let found = with_long_texts().run("FT.SEARCH i word LIMIT 0 0");
        assert_eq!(found, format!("*1|:{COUNT}"));
    }

    #[test]
    fn a_step_of_a_scan_visits_few_long_strings() {
        let mut harness = Harness::new();
        for number in 0..COUNT {
            harness.run(&format!("SETRANGE k{number} 700000 x"));
        }
        let (mut cursor, mut counts) = (Some(0), Vec::new());
        while let Some(from) = cursor {
            let mut count = 0;
            cursor = harness
                .keyspace
                .scan_step(DatabaseIndex(0), from, &mut |_| count += 1);
            counts.push(count);
        }
        assert_eq!(counts.iter().sum::<usize>(), COUNT);
        assert!(counts.iter().all(|&count| count <= 2), "{counts:?}");
    }

    #[test]
    fn a_step_of_a_snapshot_copies_few_long_strings() {
        for prefix in ["apart", "{together}"] {
            let mut harness = Harness::new();
            for number in 0..COUNT {
                harness.run(&format!("SETRANGE {prefix}{number} 700000 x"));
            }
            let (keyspace, mut counts) = (&mut harness.keyspace, Vec::new());
            keyspace.begin_capture(usize::MAX);
            let mut walk = Walk::Underway;
            while walk == Walk::Underway {
                walk = keyspace.walk_capture(64);
                counts.push(keyspace.take_captured(CapturedKeys::default()).len());
            }
            assert_eq!(counts.iter().sum::<usize>(), COUNT);
            assert!(counts.iter().all(|&count| count <= 3), "{counts:?}");
        }
    }
}

//! The check of a database's indexes, for other tests.

use super::*;

impl crate::Keyspace {
    /// Checks that the counts and the indexes of every database agree with its keys.
    pub(crate) fn check_indexes(&self, note: &str) {
        for database in self.databases.iter().filter(|it| !it.slots.is_empty()) {
            let mut wanted = Database::new(self.seed);
            for entry in database.iter() {
                let place = place_of(self.seed, entry.key());
                wanted.counts.increase(place.slot);
                if let Some(at_ms) = entry.expires_at_ms() {
                    wanted.add_deadline(at_ms, place, Index::of(entry));
                }
                wanted.blessed.add(place.slot, entry);
                match entry.value() {
                    ValueRef::TimeSeries(series) => wanted.series.note(entry.key(), &series.labels),
                    value => {
                        let (noted, first) = (value.ttls().noted_ms(), value.ttls().first());
                        assert!(
                            first.is_none() || noted.is_some() && noted <= first,
                            "{note}"
                        );
                        let listed = noted.map(|at_ms| Deadline::new(at_ms, place));
                        wanted.field_deadlines.extend(listed);
                    }
                }
            }
            let sums = |it: &Database| (it.len(), it.volatile_len(), it.deadlines_sum_ms);
            assert_eq!(sums(database), sums(&wanted), "{note}");
            let deadlines = |it: &Database| &it.deadlines | &it.record_deadlines;
            assert_eq!(deadlines(database), deadlines(&wanted), "{note}");
            assert!(
                wanted
                    .record_deadlines
                    .is_subset(&database.record_deadlines),
                "{note}"
            );
            assert_eq!(database.field_deadlines, wanted.field_deadlines, "{note}");
            let blessed = |it: &Database| (it.blessed.len, it.blessed.lasting_len());
            assert_eq!(blessed(database), blessed(&wanted), "{note}");
            assert_eq!(database.series, wanted.series, "{note}");
        }
    }
}

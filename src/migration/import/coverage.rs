//! Finds the slots that a copy of a Redis Cluster lacks: one master, or its dump, has only a part.

use std::ops::RangeInclusive;

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::slots::LAST_SLOT;

const SLOTS_COUNT: usize = LAST_SLOT as usize + 1;
/// A run of empty slots is reported if random keys would leave one as long less often than this.
const CHANCE_MAX: f64 = 1e-4;

/// The slots that a source is known to have.
#[derive(Debug)]
pub(super) struct Coverage(Vec<bool>);

impl Coverage {
    pub(super) fn none() -> Self {
        Self(vec![false; SLOTS_COUNT])
    }

    /// The slots of the node that gave this reply to CLUSTER NODES, or those of its master.
    pub(super) fn of_node(nodes: &str) -> Option<Self> {
        const FLAGS: usize = 2;
        const MASTER: usize = 3;
        const SLOTS: usize = 8;
        let lines = nodes.lines().map(|line| line.split(' ').collect());
        let nodes: Vec<Vec<&str>> = lines.filter(|it: &Vec<_>| it.len() >= SLOTS).collect();
        let own = nodes.iter().find(|it| it[FLAGS].contains("myself"))?;
        let owner = nodes.iter().find(|it| it[0] == own[MASTER]).unwrap_or(own);
        let mut coverage = Self::none();
        // Brackets mark a slot that is being migrated.
        for range in owner[SLOTS..].iter().filter(|it| !it.starts_with('[')) {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let slots: RangeInclusive<usize> = first.parse().ok()?..=last.parse().ok()?;
            coverage.0.get_mut(slots)?.fill(true);
        }
        Some(coverage)
    }

    pub(super) fn add_key(&mut self, key: &[u8]) {
        self.0[usize::from(hash_slot(key))] = true;
    }

    /// All other slots, such as `0-99,200-299`.
    pub(super) fn missing(&self) -> Option<String> {
        self.gaps(|_| true)
    }

    /// The runs of slots without keys that are too long for chance. A dump does not say which slots
    /// its master owned, so only its keys can tell.
    pub(super) fn probably_missing(&self) -> Option<String> {
        let used = self.0.iter().filter(|&&is_used| is_used).count() as f64;
        self.gaps(|length| {
            (used + 1.0) * (1.0 - length as f64 / SLOTS_COUNT as f64).powf(used) < CHANCE_MAX
        })
    }

    fn gaps(&self, is_reported: impl Fn(usize) -> bool) -> Option<String> {
        let (mut gaps, mut first) = (Vec::new(), 0);
        for run in self.0.chunk_by(PartialEq::eq) {
            if !run[0] && is_reported(run.len()) {
                gaps.push(format!("{first}-{}", first + run.len() - 1));
            }
            first += run.len();
        }
        (!gaps.is_empty()).then(|| gaps.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_its_own_slots_or_those_of_its_master() {
        let missing = |nodes: &str| Coverage::of_node(nodes).map(|it| it.missing());
        let master = |slots| {
            missing(&format!(
                "a h:1@2 myself,master - 0 0 1 connected {slots}\n"
            ))
        };
        assert_eq!(master("0-16383"), Some(None));
        assert_eq!(
            master("5-9 11 [3-<-b]"),
            Some(Some("0-4,10-10,12-16383".into()))
        );
        assert_eq!(master("0-16384"), None);
        let replica =
            "a h:1@2 master - 0 0 1 connected 0-99\nb h:3@4 myself,slave a 0 0 1 connected";
        assert_eq!(missing(replica), Some(Some("100-16383".into())));
        assert_eq!(missing("myself"), None);
    }

    #[test]
    fn few_keys_are_no_sign_of_a_missing_dump() {
        let mut coverage = Coverage::none();
        for number in 0..20_000_u32 {
            if number < 4 || number.is_power_of_two() {
                assert_eq!(coverage.probably_missing(), None, "{number}");
            }
            coverage.add_key(format!("key:{number}").as_bytes());
        }
    }
}

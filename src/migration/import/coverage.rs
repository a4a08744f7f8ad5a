//! Finds the slots that a copy of a Redis Cluster lacks: one master, or its dump, has only a part.

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::slots::{LAST_SLOT, SlotMap};

use super::cluster_nodes;

const SLOTS_COUNT: usize = LAST_SLOT as usize + 1;
/// A run of empty slots is reported if random keys would leave one as long less often than this.
const CHANCE_MAX: f64 = 1e-4;
/// One dump without slot records counts as a master's if it uses this many slots, and still leaves
/// a gap this long. CRC16 is linear, so fewer similar keys of a single server can leave such a gap.
const UNMARKED_SLOTS_MIN: usize = 512;
const UNMARKED_GAP_MIN: usize = SLOTS_COUNT / 4;

/// Reported in place of ranges if the source cannot tell.
pub(super) const UNKNOWN: &str = "unknown";

/// The slots that a source is known to have.
#[derive(Debug)]
pub(super) struct Coverage(Vec<bool>);

impl Coverage {
    fn none() -> Self {
        Self(vec![false; SLOTS_COUNT])
    }

    /// The slots of the node that gave this reply to CLUSTER NODES, or those of its master.
    pub(super) fn of_node(nodes: &str) -> Option<Self> {
        let nodes = cluster_nodes::parse(nodes)?;
        let own = nodes.iter().find(|it| it.is_myself)?;
        let owner = nodes
            .iter()
            .find(|it| it.id == own.master_id)
            .unwrap_or(own);
        let mut coverage = Self::none();
        for slot in owner.slots.iter() {
            *coverage.0.get_mut(usize::from(slot))? = true;
        }
        Some(coverage)
    }

    /// All other slots, such as `0-99,200-299`.
    pub(super) fn missing(&self) -> Option<String> {
        self.gaps(|_| true)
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

/// Estimates which slots some dumps lack. A dump does not say which slots its master owned, so only
/// its keys can tell.
#[derive(Debug)]
pub(super) struct DumpCoverage {
    used: Coverage,
    dumps_count: usize,
    is_of_cluster: bool,
}

impl DumpCoverage {
    pub(super) fn new(dumps_count: usize) -> Self {
        Self {
            used: Coverage::none(),
            dumps_count,
            is_of_cluster: dumps_count > 1,
        }
    }

    pub(super) fn add_key(&mut self, key: &[u8]) {
        self.used.0[usize::from(hash_slot(key))] = true;
    }

    /// Notes a record that only a node of a cluster writes.
    pub(super) const fn note_cluster(&mut self) {
        self.is_of_cluster = true;
    }

    /// The runs of slots without keys that are too long for chance, or [`UNKNOWN`] if one more
    /// master could go unnoticed. A `shard` that imports by itself misses only its own slots.
    pub(super) fn probably_missing(mut self, shard: Option<&SlotMap>) -> Option<String> {
        let used_count = self.used.0.iter().filter(|&&is_used| is_used).count();
        let has_long_gap = self.used.gaps(|it| it >= UNMARKED_GAP_MIN).is_some();
        let looks_partial = has_long_gap && used_count >= UNMARKED_SLOTS_MIN;
        if !self.is_of_cluster && !looks_partial {
            return None;
        }
        let used = used_count as f64;
        let is_unlikely = |length: usize| {
            (used + 1.0) * (1.0 - length as f64 / SLOTS_COUNT as f64).powf(used) < CHANCE_MAX
        };
        if let Some(map) = shard {
            for range in map.ranges().iter().filter(|it| it.owner != map.shard) {
                self.used.0[usize::from(range.first)..=usize::from(range.last)].fill(true);
            }
        }
        let is_unknown = shard.is_none() && !is_unlikely(SLOTS_COUNT / (self.dumps_count + 1));
        let gaps = self.used.gaps(is_unlikely);
        gaps.or_else(|| is_unknown.then(|| UNKNOWN.to_owned()))
    }
}

/// The loss that a result of [`DumpCoverage::probably_missing`] shows, if it shows one.
pub(super) fn loss_of(slots: &str) -> Option<String> {
    (slots != UNKNOWN).then(|| {
        format!("the files have no key in slots {slots}; the dump of a master of a Redis Cluster is probably missing")
    })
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

    fn missing(dumps_count: usize, keys: impl Iterator<Item = String>) -> Option<String> {
        let mut coverage = DumpCoverage::new(dumps_count);
        keys.for_each(|key| coverage.add_key(key.as_bytes()));
        coverage.probably_missing(None)
    }

    #[test]
    fn few_hash_tags_leave_it_open_whether_a_dump_is_missing() {
        let ledger = |tags: usize| (0..2000).map(move |it| format!("{{key:{}}}{it}", it % tags));
        assert_eq!(missing(2, ledger(16)).as_deref(), Some(UNKNOWN));
        assert_eq!(missing(1, ledger(16)), None);
        assert_eq!(missing(2, ledger(1024)), None);
    }

    #[test]
    fn similar_keys_of_a_single_server_are_no_sign_of_a_cluster() {
        for suffix in (0..20).map(|length| "x".repeat(length)) {
            for count in [0, 20, 100, 1000] {
                let keys = (0..count).map(|it| format!("u:{it:04}{suffix}"));
                assert_eq!(missing(1, keys), None, "{count} {suffix}");
            }
        }
    }
}

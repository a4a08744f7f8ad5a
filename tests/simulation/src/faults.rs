//! The kinds of faults. They are chosen at random, last for a while, and may overlap.

use std::collections::{BTreeMap, BTreeSet};

use crate::chance::Chance;
use crate::network::{Link, Network};

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Two groups of nodes that cannot reach each other.
    Partition,
    /// A partition that blocks only one direction.
    OneWay,
    /// Two nodes that cannot reach each other, while a third reaches both.
    PairCut,
    /// Packet loss.
    Loss,
    /// High network latency.
    Delay,
    /// Jitter that reorders traffic across connections.
    Reorder,
    /// Connections break.
    Reset,
    /// A process is killed.
    Kill,
    /// A machine loses power.
    PowerLoss,
    /// All machines lose power at once.
    Blackout,
    /// A process is suspended and later resumed.
    Pause,
    /// Clocks of different speed.
    Skew,
    /// Syncs take long.
    SlowDisk,
    /// A sync fails.
    DiskError,
    /// A snapshot is taken, and the log is purged up to an older one.
    Snapshot,
    /// A node is added, promoted or removed.
    Membership,
    /// A leadership transfer.
    Transfer,
    /// A node loses its disk and restarts with an empty one.
    LostDisk,
    /// A node shuts down gracefully, and restarts.
    Shutdown,
    /// Connections stay open, but carry nothing. New ones work.
    Silence,
}

/// The kinds that only runs with the connection workload choose.
pub(crate) const FOR_CONNECTIONS: [Kind; 2] = [Kind::Shutdown, Kind::Silence];

/// All kinds.
pub const ALL: &[Kind] = &[
    Kind::Partition,
    Kind::OneWay,
    Kind::PairCut,
    Kind::Loss,
    Kind::Delay,
    Kind::Reorder,
    Kind::Reset,
    Kind::Kill,
    Kind::PowerLoss,
    Kind::Blackout,
    Kind::Pause,
    Kind::Skew,
    Kind::SlowDisk,
    Kind::DiskError,
    Kind::Snapshot,
    Kind::Membership,
    Kind::Transfer,
    Kind::LostDisk,
    Kind::Shutdown,
    Kind::Silence,
];

/// A fault in progress.
#[derive(Clone, Debug)]
pub struct Active {
    /// The kind of fault.
    pub kind: Kind,
    /// When it ends.
    pub until_ms: u64,
    /// The affected node, for a single-node fault.
    pub node: Option<u64>,
    /// The affected links and their state.
    pub links: Vec<((u64, u64), Link)>,
}

/// How often each kind of fault occurred, and each pair of kinds overlapped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Occurrences by kind.
    pub kinds: BTreeMap<Kind, u64>,
    /// Overlaps by pair of kinds, the smaller one first.
    pub pairs: BTreeMap<(Kind, Kind), u64>,
}

impl Counts {
    /// Counts a fault that starts while `others` are active.
    pub fn note(&mut self, kind: Kind, others: impl IntoIterator<Item = Kind>) {
        *self.kinds.entry(kind).or_default() += 1;
        let others: BTreeSet<Kind> = others.into_iter().collect();
        for other in others {
            *self
                .pairs
                .entry((kind.min(other), kind.max(other)))
                .or_default() += 1;
        }
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (kind, count) in &other.kinds {
            *self.kinds.entry(*kind).or_default() += count;
        }
        for (pair, count) in &other.pairs {
            *self.pairs.entry(*pair).or_default() += count;
        }
    }
}

/// Chooses the fault kinds of a run. Half of the runs get all kinds. The others get a few, which
/// then overlap more often.
pub fn choose_kinds(chance: &mut Chance) -> Vec<Kind> {
    let mut kinds = ALL.to_vec();
    kinds.retain(|kind| !FOR_CONNECTIONS.contains(kind));
    if chance.percent(50) {
        return kinds;
    }
    chance.shuffle(&mut kinds);
    let count = chance.between(2, 6);
    kinds.truncate(usize::try_from(count).unwrap_or(2));
    kinds
}

/// The links that a fault of the network changes.
pub fn links_of(kind: Kind, nodes: &[u64], chance: &mut Chance) -> Vec<((u64, u64), Link)> {
    let mut shuffled = nodes.to_vec();
    chance.shuffle(&mut shuffled);
    let some = usize::try_from(chance.between(1, nodes.len() as u64 / 2)).unwrap_or(1);
    let (few, rest) = shuffled.split_at(some.min(shuffled.len()));
    links_between(kind, nodes, [few, rest], chance)
}

/// Like `links_of`, with given sides for a fault that partitions the nodes.
pub(crate) fn links_between(
    kind: Kind,
    nodes: &[u64],
    [few, rest]: [&[u64]; 2],
    chance: &mut Chance,
) -> Vec<((u64, u64), Link)> {
    let cut = Link {
        is_cut: true,
        ..Link::default()
    };
    let mut links = Vec::new();
    match kind {
        Kind::Partition => {
            for (one, other) in pairs(few, rest) {
                links.extend([((one, other), cut), ((other, one), cut)]);
            }
        }
        Kind::OneWay => {
            let is_deaf = chance.percent(50);
            for (one, other) in pairs(few, rest) {
                links.push(if is_deaf {
                    ((other, one), cut)
                } else {
                    ((one, other), cut)
                });
            }
        }
        Kind::PairCut => {
            if let [one, other, ..] = [few, rest].concat().as_slice() {
                links = cut_between(*one, *other);
            }
        }
        Kind::Loss | Kind::Delay | Kind::Reorder => {
            let link = match kind {
                Kind::Loss => Link {
                    loss_percent: chance.between(2, 40),
                    ..Link::default()
                },
                Kind::Delay => {
                    let least = chance.between(5, 150);
                    Link {
                        delay_ms: (least, least + chance.below(100)),
                        ..Link::default()
                    }
                }
                _ => Link {
                    delay_ms: (1, chance.between(20, 200)),
                    ..Link::default()
                },
            };
            let all = pairs(nodes, nodes).filter(|(from, to)| from != to);
            let share = chance.between(20, 100);
            links.extend(
                all.filter(|_| chance.percent(share))
                    .map(|pair| (pair, link)),
            );
        }
        _ => {}
    }
    links
}

fn pairs<'a>(some: &'a [u64], others: &'a [u64]) -> impl Iterator<Item = (u64, u64)> + 'a {
    some.iter()
        .flat_map(move |one| others.iter().map(move |other| (*one, *other)))
}

/// Cuts both directions between two nodes.
#[must_use]
pub fn cut_between(one: u64, other: u64) -> Vec<((u64, u64), Link)> {
    let cut = Link {
        is_cut: true,
        ..Link::default()
    };
    vec![((one, other), cut), ((other, one), cut)]
}

/// Sets each link to the combined result of the active faults.
pub fn apply_links(network: &Network, nodes: &[u64], active: &[Active]) {
    for (from, to) in pairs(nodes, nodes) {
        let mut link = Link::default();
        for (pair, other) in active.iter().flat_map(|active| &active.links) {
            if *pair == (from, to) {
                link.is_cut |= other.is_cut;
                link.loss_percent = link.loss_percent.max(other.loss_percent);
                link.delay_ms = link.delay_ms.max(other.delay_ms);
            }
        }
        network.change(from, to, |now| *now = link);
    }
}

//! What goes wrong, and when: chosen by chance, several at once, for a while each.

use std::collections::{BTreeMap, BTreeSet};

use crate::chance::Chance;
use crate::network::{Link, Network};

/// A kind of fault, as it is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Two groups of nodes that cannot reach each other.
    Partition,
    /// One node reaches some others, and hears nothing of them; or the other way round.
    OneWay,
    /// Two nodes that cannot reach each other, while a third reaches both.
    PairCut,
    /// Pieces are lost.
    Loss,
    /// Everything takes long.
    Delay,
    /// Connections overtake each other.
    Reorder,
    /// Connections break.
    Reset,
    /// A process is killed.
    Kill,
    /// A machine loses power.
    PowerLoss,
    /// All machines lose power at once.
    Blackout,
    /// A process is stopped, and goes on later.
    Pause,
    /// Clocks of different speed.
    Skew,
    /// Syncs take long.
    SlowDisk,
    /// A sync fails.
    DiskError,
    /// A snapshot is taken, and the log purged behind an older one.
    Snapshot,
    /// A node joins, votes or leaves.
    Membership,
    /// Leadership is handed over.
    Transfer,
    /// A disk is lost for good, and its node begins anew.
    LostDisk,
}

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
];

/// A fault that goes on.
#[derive(Clone, Debug)]
pub struct Active {
    /// Of which kind.
    pub kind: Kind,
    /// Until when.
    pub until_ms: u64,
    /// Whom it concerns, if that is one node.
    pub node: Option<u64>,
    /// What it makes of links.
    pub links: Vec<((u64, u64), Link)>,
}

/// What has happened how often: kinds, and pairs of them at once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Kinds.
    pub kinds: BTreeMap<Kind, u64>,
    /// Pairs, the smaller one first.
    pub pairs: BTreeMap<(Kind, Kind), u64>,
}

impl Counts {
    /// Notes one that begins while others go on.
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

    /// Adds those of another run.
    pub fn add(&mut self, other: &Self) {
        for (kind, count) in &other.kinds {
            *self.kinds.entry(*kind).or_default() += count;
        }
        for (pair, count) in &other.pairs {
            *self.pairs.entry(*pair).or_default() += count;
        }
    }
}

/// The kinds that one run has: mostly all of them, sometimes a few, which then come together more often.
pub fn choose_kinds(chance: &mut Chance) -> Vec<Kind> {
    let mut kinds = ALL.to_vec();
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

/// The same, for a fault that divides the nodes into these sides if it divides them.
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

/// Nothing gets through between these two.
#[must_use]
pub fn cut_between(one: u64, other: u64) -> Vec<((u64, u64), Link)> {
    let cut = Link {
        is_cut: true,
        ..Link::default()
    };
    vec![((one, other), cut), ((other, one), cut)]
}

/// Makes the network what the faults that go on make of it.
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

//! Which wall clock a leader uses: its system clock, unless the other voters' clocks outvote it.
//!
//! Their readings come from handshakes that this node began, so the delay of each is known. They
//! are carried on the monotonic clock, and so a wrong step of the system clock never reaches the log.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use holdfast_raft::{PeerClocks, Raft};
use holdfast_wal::mutants::{Mutant, has};
use tracing::{error, info};

use super::{READING_US_MAX, READINGS_MAX, Reading, US_PER_MS};
use crate::platform::clock::monotonic_us;
use crate::platform::rare::Rare;

/// Clocks that are this close agree. An outvoted clock counts again once it is as close.
const AGREEMENT_MS: u64 = 1_000;
/// A clock must be further than this from others to be outvoted. Its alert fires there too.
const DISAGREEMENT_MS: u64 = 2_000;
/// How often an outvoted leader reads the other clocks.
const PROBE_INTERVAL_US: i64 = 1_000_000;
/// A shorter outvote may only mean that all clocks have stepped, and that the readings were old.
const ALARM_AFTER_US: i64 = 2_000_000;

/// The earliest and the latest time that a peer's wall clock may show.
type PeerMs = RangeInclusive<i64>;

/// The clocks at one instant.
#[derive(Debug)]
pub(super) struct Clocks {
    pub(super) system: Reading,
    peers: Vec<PeerMs>,
}

/// The comparison of this node's system clock with those of the other voters.
#[derive(Debug, Default)]
pub(super) struct Vote {
    peers: Option<PeerClocks>,
    /// The other voters.
    voters: Vec<u64>,
    outvote: Option<Outvote>,
}

#[derive(Clone, Copy, Debug)]
struct Outvote {
    /// What to add to the system clock.
    correction_us: i64,
    /// This and the next are on the monotonic clock.
    began_us: i64,
    next_probe_us: i64,
    is_reported: bool,
}

impl Vote {
    pub(super) fn set_peers(&mut self, peers: PeerClocks) {
        self.peers = Some(peers);
    }

    /// Takes over the current membership, so that a removed node has no say.
    pub(super) fn update_voters(&mut self, raft: &Raft) {
        if self.peers.is_some() {
            let voters = raft.membership().voters.pop().into_iter().flatten();
            self.voters = voters.filter(|id| *id != raft.id()).collect();
        }
    }

    /// What to add to the system clock, as of the last count. `None` unless it is outvoted.
    pub(super) fn correction_us(&self) -> Option<i64> {
        self.outvote.map(|it| it.correction_us)
    }

    /// This node no longer leads.
    pub(super) const fn end(&mut self) {
        self.outvote = None;
    }

    /// Reads all clocks. A stall in between would make the peers' look fast, so it tries again then.
    pub(super) fn read(&self) -> Clocks {
        let read = || {
            let system = Reading::now();
            let of_voter = |id: &u64| self.peers.as_ref()?.measured_ms(*id);
            let peers = self.voters.iter().filter_map(of_voter).collect();
            Clocks { system, peers }
        };
        let is_prompt = |it: &Clocks| monotonic_us() - it.system.monotonic_us <= READING_US_MAX;
        let mut readings = std::iter::repeat_with(read).take(READINGS_MAX);
        readings.find(is_prompt).unwrap_or_else(read)
    }

    /// The wall clock that counts. `used_us` is the time by the one that has counted so far.
    pub(super) fn count(&mut self, clocks: &Clocks, used_us: i64) -> Reading {
        let system = clocks.system;
        let apart_ms = self.outvote.map_or(DISAGREEMENT_MS, |_| AGREEMENT_MS);
        let used_ms = used_us / US_PER_MS;
        let mut others_ms = outvoting_ms(&clocks.peers, system.wall_ms(), used_ms, apart_ms);
        if has(Mutant::LeaderKeepsOwnClock) {
            others_ms = None;
        }
        let Some(ms) = others_ms else {
            if self.outvote.take().is_some_and(|it| it.is_reported) {
                info!("the other nodes no longer outvote the system clock");
            }
            return system;
        };
        if self.outvote.is_none() {
            Rare::ClockOutvoted.note();
        }
        let wall_us = ms.saturating_mul(US_PER_MS) + used_us % US_PER_MS;
        let outvote = self.outvote.get_or_insert(Outvote {
            correction_us: 0,
            began_us: system.monotonic_us,
            next_probe_us: system.monotonic_us,
            is_reported: false,
        });
        outvote.correction_us = wall_us - system.wall_us;
        Reading { wall_us, ..system }
    }

    /// While the system clock is outvoted, renews the readings, and reports it once if they confirm it.
    pub(super) fn confirm(&mut self, raft: &Raft, now_us: i64) {
        let Some(outvote) = self.outvote.as_mut() else {
            return;
        };
        if now_us < outvote.next_probe_us {
            return;
        }
        // The first probes may have waited for this thread.
        if outvote.next_probe_us - outvote.began_us >= ALARM_AFTER_US && !outvote.is_reported {
            outvote.is_reported = true;
            error!(
                ahead_seconds = -outvote.correction_us / US_PER_MS / 1000,
                "ALARM: the system clock is outvoted by the other nodes' clocks, so this leader uses their time; \
                 correct the clocks that are wrong"
            );
        }
        outvote.next_probe_us = now_us + PROBE_INTERVAL_US;
        for id in &self.voters {
            raft.probe(*id, drop);
        }
    }
}

/// The time of the largest group of agreeing clocks, unless the system clock is within `apart_ms` of
/// as many. In a tie the one nearer to the time in use wins, and that changes no more than it must.
fn outvoting_ms(peers: &[PeerMs], system_ms: i64, used_ms: i64, apart_ms: u64) -> Option<i64> {
    let (near, far): (Vec<_>, Vec<_>) = peers
        .iter()
        .partition(|peer| gap_ms(peer, system_ms) <= apart_ms);
    let group_around = |center: &&PeerMs| {
        let agrees = |peer: &&&PeerMs| peer.start().abs_diff(*center.start()) <= AGREEMENT_MS;
        let (mut count, mut span) = (0, PeerMs::clone(center));
        for peer in far.iter().filter(agrees) {
            count += 1;
            span = *span.start().min(peer.start())..=*span.end().max(peer.end());
        }
        let change_ms = gap_ms(&span, used_ms).saturating_sub(AGREEMENT_MS);
        let ms = used_ms.clamp(*span.start(), *span.end());
        ((count, Reverse(change_ms)), ms)
    };
    let (votes, ms) = far.iter().map(group_around).max()?;
    let change_ms = system_ms.abs_diff(used_ms).saturating_sub(apart_ms);
    (votes > (near.len() + 1, Reverse(change_ms))).then_some(ms)
}

fn gap_ms(peer: &PeerMs, ms: i64) -> u64 {
    ms.abs_diff(ms.clamp(*peer.start(), *peer.end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAR: i64 = 3_600_000;

    #[test]
    fn the_largest_group_of_clocks_wins_and_the_time_in_use_breaks_a_tie() {
        for (peers, system_ms, used_ms, want) in [
            (&[][..], FAR, 0, None),
            (&[0, 10], FAR, 5, Some(5)),
            (&[0, 10], FAR, FAR, Some(10)),
            (&[0, 10], -FAR, -FAR, Some(0)),
            (&[0, 0], 2000, 0, None),
            (&[0, FAR], FAR, 0, None),
            (&[0, -FAR], FAR, FAR, None),
            (&[0, -FAR], FAR, 0, Some(0)),
            (&[0], FAR, 0, Some(0)),
            (&[0], FAR, FAR, None),
            (&[0], FAR, -FAR, Some(0)),
            (&[0], FAR, 2 * FAR, None),
            (&[0, 0, 0, FAR], FAR, FAR, Some(0)),
            (&[0, 0, FAR, FAR], FAR, 0, None),
        ] {
            let peers: Vec<_> = peers.iter().map(|ms| *ms..=*ms).collect();
            let found = outvoting_ms(&peers, system_ms, used_ms, DISAGREEMENT_MS);
            assert_eq!(found, want, "{peers:?}, {system_ms}, {used_ms}");
        }
    }

    #[test]
    fn a_delayed_reading_neither_outvotes_nor_moves_the_time() {
        let peers = [-900..=50, -900..=50];
        assert_eq!(outvoting_ms(&peers, 1500, 1500, DISAGREEMENT_MS), None);
        assert_eq!(outvoting_ms(&peers, FAR, 0, DISAGREEMENT_MS), Some(0));
    }

    #[test]
    fn a_clock_near_the_limit_does_not_flap() {
        let mut vote = Vote::default();
        for (system_ms, want_ms) in [(1900, 1900), (2100, 0), (1900, 0), (900, 900), (1900, 1900)] {
            let system = Reading {
                monotonic_us: 0,
                wall_us: system_ms * US_PER_MS,
            };
            let peers = vec![0..=0, 0..=0];
            assert_eq!(vote.count(&Clocks { system, peers }, 0).wall_ms(), want_ms);
        }
    }
}

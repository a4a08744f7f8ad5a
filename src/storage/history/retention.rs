//! Decides which snapshot becomes a base, and what is pruned. Nothing here touches a file.
//!
//! A history is pruned base by base, so what is left always begins with a base or with the log's first entry. The
//! newest base at or before the start of the window stays, because the window's first moment is rebuilt from it.
//! Bases in between only make restores faster, so they are thinned out before the window shrinks.

use std::time::Duration;

use holdfast_wal::archive::Base;

use super::catalog::Catalog;
use super::space::Layout;

/// A new base is due after this fraction of the window. The history outlasts the window by about as much.
const BASES_PER_WINDOW: i64 = 4;

/// The limits of a history at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retention {
    /// `None` for `log-archive-dir`, which has no age limit and always keeps its newest base.
    pub(super) window: Option<Window>,
    pub(super) bytes_max: Option<u64>,
}

/// The time that must be restorable, up to now.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) start_ms: i64,
    pub(super) length_ms: i64,
}

/// A snapshot in the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) base: Base,
    pub(super) bytes: u64,
    /// The log or cluster that it is named after.
    pub(super) owner: [u8; 16],
}

/// The oldest files of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cut {
    pub(super) bases_count: usize,
    pub(super) segments_count: usize,
}

impl Cut {
    const ONE_SEGMENT: Self = Self {
        bases_count: 0,
        segments_count: 1,
    };

    pub(super) const fn everything(catalog: &Catalog) -> Self {
        Self {
            bases_count: catalog.bases.len(),
            segments_count: catalog.segments.len(),
        }
    }

    pub(super) const fn is_empty(self) -> bool {
        self.bases_count + self.segments_count == 0
    }
}

/// Why a cut is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// Nothing in the window is rebuilt from it.
    Obsolete,
    /// The history exceeds its size limit.
    Size,
}

impl Retention {
    /// Whether a base of this size can be kept.
    pub(super) fn has_room_for(&self, bytes: u64) -> bool {
        self.window.is_none() || !self.is_exceeded_by(bytes)
    }

    fn is_exceeded_by(&self, bytes: u64) -> bool {
        self.bytes_max.is_some_and(|bytes_max| bytes > bytes_max)
    }

    fn has_expired(&self, base: Base) -> bool {
        self.window
            .is_some_and(|it| base.log_time_ms <= it.start_ms)
    }

    /// The oldest of `snapshots` that should become a base. `last_owner` is the owner of the newest base.
    pub(super) fn next_base(
        &self,
        catalog: &Catalog,
        gapless_from: u64,
        last_owner: Option<[u8; 16]>,
        snapshots: &[Candidate],
    ) -> Option<Candidate> {
        let last = catalog.bases.last();
        let mut usable = snapshots.iter().copied().filter(|it| {
            it.base.index >= gapless_from
                && last.is_none_or(|(last, _)| it.base.index > last.index)
                && self.has_room_for(it.bytes)
        });
        let Some(&(last, _)) = last.filter(|(last, _)| last.index >= gapless_from) else {
            return usable.next();
        };
        if self.bytes_max.is_some() && catalog.baseless_count() > 0 {
            // Bases do not count towards the limit yet, so one is all that the archive gets.
            return None;
        }
        // Only a second base lets the first one go.
        let is_stuck = catalog.bases.len() == 1
            && catalog.count_through(last.index) == 0
            && self.is_exceeded_by(catalog.bytes());
        usable.find(|next| {
            is_stuck
                || last_owner != Some(next.owner)
                || catalog.log_bytes_between(last.index, next.base.index) >= next.bytes
                || self.has_expired(next.base)
                || self.is_spaced(last, *next)
        })
    }

    /// Whether enough of the window lies between two bases. Large ones are a whole window apart, or they would crowd
    /// the log out.
    fn is_spaced(&self, last: Base, next: Candidate) -> bool {
        let Some(window) = self.window else {
            return false;
        };
        let all_bases = next
            .bytes
            .saturating_mul(2 * BASES_PER_WINDOW.unsigned_abs());
        let spacing_ms = match self.is_exceeded_by(all_bases) {
            true => window.length_ms,
            false => window.length_ms / BASES_PER_WINDOW,
        };
        next.base.log_time_ms.saturating_sub(last.log_time_ms) >= spacing_ms
    }

    /// What an archive over its limit gives up if its disk is full. Archiving could never resume otherwise.
    pub(super) fn cut_on_full_disk(&self, catalog: &Catalog) -> Option<Cut> {
        if self.window.is_some() || !self.is_exceeded_by(catalog.bytes()) {
            None
        } else if catalog.baseless_count() > 0 {
            Some(Cut::ONE_SEGMENT)
        } else {
            oldest_part(catalog)
                .map(|(cut, _)| cut)
                .filter(|_| !catalog.segments.is_empty())
        }
    }

    /// What should be removed next.
    pub(super) fn next_cut(&self, catalog: &Catalog) -> Option<(Cut, Reason)> {
        self.due_cut(catalog)
            .filter(|&(cut, _)| !is_held(catalog, cut))
    }

    fn due_cut(&self, catalog: &Catalog) -> Option<(Cut, Reason)> {
        if self.window.is_none() && catalog.baseless_count() > 0 {
            // The operator has the bases of these segments. They go one by one, and only the segments count.
            let is_due = catalog.segments.len() > 1 && self.is_exceeded_by(catalog.segment_bytes());
            return is_due.then_some((Cut::ONE_SEGMENT, Reason::Size));
        }
        let (cut, successor) = oldest_part(catalog)?;
        let is_limited = self.window.is_some() || self.bytes_max.is_some();
        let is_orphan = cut.bases_count == 0 && !catalog.has_first_segment();
        if successor.is_none() && self.window.is_none() {
            None
        } else if is_orphan && is_limited || successor.is_some_and(|it| self.has_expired(it)) {
            Some((cut, Reason::Obsolete))
        } else {
            self.is_exceeded_by(catalog.bytes())
                .then_some((cut, Reason::Size))
        }
    }
}

/// Whether a hold forbids this cut. A hold also keeps the base before its own, because the moment that a restore should
/// have chosen is often a little earlier.
fn is_held(catalog: &Catalog, cut: Cut) -> bool {
    let second_left = catalog.bases.get(cut.bases_count + 1);
    let mut holds = catalog.holds.iter();
    holds.any(|hold| second_left.is_none_or(|(base, _)| base.index > hold.index))
}

/// In a history that is out of space, the oldest base that is too close to its predecessor. Bases stay at most a
/// `window` apart, or deleted data would outlive it by more than that.
pub(super) fn redundant_base(
    catalog: &Catalog,
    gapless_from: u64,
    window: Duration,
) -> Option<Base> {
    let total_bytes = catalog.bytes();
    catalog.bases.windows(3).find_map(|bases| {
        let ((before, _), (base, base_bytes), (after, _)) = (bases[0], bases[1], bases[2]);
        let spacing_bytes = Layout { base_bytes }.spacing_bytes(total_bytes);
        let is_redundant = before.index >= gapless_from
            && Duration::from_millis(after.log_time_ms.abs_diff(before.log_time_ms)) <= window
            && catalog.holds.iter().all(|hold| hold.index != base.index)
            && catalog.log_bytes_between(before.index, base.index) < spacing_bytes;
        is_redundant.then_some(base)
    })
}

/// The time by which the history ages. A step of the wall clock must not delete it, so that clock counts only as far
/// as the monotonic clock or the log's time confirms it.
pub(super) fn trusted_time(wall_ms: i64, monotonic_ms: i64, logged_ms: Option<i64>) -> i64 {
    wall_ms.min(monotonic_ms.max(logged_ms.unwrap_or(i64::MIN)))
}

/// The least that can be removed, and the base with which the rest begins.
pub(super) fn oldest_part(catalog: &Catalog) -> Option<(Cut, Option<Base>)> {
    let before = |(bases_count, &(base, _)): (usize, &(Base, u64))| {
        let segments_count = catalog.count_through(base.index);
        let cut = Cut {
            bases_count,
            segments_count,
        };
        (cut, Some(base))
    };
    let cuts = catalog.bases.iter().enumerate().map(before);
    cuts.chain([(Cut::everything(catalog), None)])
        .find(|(cut, _)| !cut.is_empty())
}

#[cfg(test)]
mod tests;

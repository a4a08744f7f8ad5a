//! What the keeper tells the command thread: the restorable moments, and how they compare with the target.

use std::time::Instant;

use holdfast_config::HistoryLimits;

use super::super::forecast::{Forecast, Outlook};
use super::super::origin::Origin;
use super::super::space::{Disk, Layout};
use super::super::{Moment, Part, State, Status, lock};
use super::{Keeper, Kind};

impl Keeper {
    pub(super) fn update_forecast(&mut self, limits: HistoryLimits, disk: Disk) {
        if limits.window.is_zero() || !matches!(self.kind, Kind::Default) {
            (self.forecast, self.rate, self.removed_until_ms) = Default::default();
            return;
        }
        let now = Instant::now();
        // After an error, the next sample covers these bytes too.
        if self.rate.is_sample_due(now)
            && let Ok((end, bytes)) = self.control.compressed_bytes_since(self.sampled_through)
        {
            self.sampled_through = end;
            self.rate.add_sample(now, bytes);
        }
        let base_bytes = self.snapshots.last().map_or(0, |it| it.bytes);
        let history_bytes = self.folder.catalog.bytes();
        // The disk is fullest when a snapshot is complete and the oldest is not deleted yet.
        let free_bytes = disk
            .free_bytes
            .saturating_add(history_bytes)
            .saturating_sub(base_bytes);
        let available_bytes = Disk { free_bytes, ..disk }
            .history_bytes_max(limits, 0)
            .min(free_bytes.saturating_sub(self.reserved_bytes()));
        self.forecast = Forecast::new(
            limits.window,
            &self.rate,
            Layout { base_bytes },
            available_bytes,
        );
    }

    pub(super) fn publish(&self) {
        let catalog = &self.folder.catalog;
        let gapless_index = catalog.gapless_from(&self.live);
        let gapless_index = gapless_index.max(self.findings.gap_index().unwrap_or(0));
        let gapless_from = self.starts().filter(|it| it.index >= gapless_index).min();
        let window_seconds = gapless_from.map_or(0, |it| self.seconds_since(it.time_ms));
        let status = Status {
            state: self.state,
            earliest: self.starts().min(),
            gapless_from,
            window_seconds,
            outlook: self.outlook(window_seconds),
            forecast: self.forecast,
            bases_count: catalog.bases.len(),
            segments_count: catalog.segments.len(),
            holds_count: catalog.holds.len(),
            bytes: catalog.bytes(),
            base_bytes: catalog.base_bytes(),
            bytes_max: self.bytes_max,
            error: (self.error.clone())
                .or_else(|| self.control.error())
                .or_else(|| self.damage_text()),
        };
        lock(&self.board).status = status;
    }

    fn outlook(&self, window_seconds: u64) -> Outlook {
        let forecast = self.forecast;
        let is_met = window_seconds >= forecast.target_seconds;
        let is_within_target = |time_ms| self.seconds_since(time_ms) < forecast.target_seconds;
        if forecast.target_seconds == 0 {
            Outlook::NoTarget
        } else if !is_met && self.removed_until_ms.is_some_and(is_within_target) {
            Outlook::Short
        } else if forecast.needed_bytes > forecast.available_bytes || self.state != State::On {
            Outlook::WillBeShort
        } else if is_met {
            Outlook::Met
        } else {
            Outlook::Growing
        }
    }

    pub(super) fn seconds_since(&self, time_ms: i64) -> u64 {
        u64::try_from(self.now_ms().saturating_sub(time_ms) / 1000).unwrap_or(0)
    }

    /// The states from which the log can be replayed.
    pub(super) fn starts(&self) -> impl Iterator<Item = Moment> {
        let origin = match self.origin {
            Origin::At(time_ms) if self.has_first_segment() => Some(Moment { index: 1, time_ms }),
            _ => None,
        };
        let bases = self.folder.catalog.bases.iter().map(|&(base, _)| base);
        let bases = bases.filter(|base| !self.findings.has(Part::Base(*base)));
        let bases = bases.chain(self.snapshots.iter().map(|it| it.base));
        origin.into_iter().chain(bases.map(|base| Moment {
            index: base.index,
            time_ms: base.log_time_ms,
        }))
    }
}

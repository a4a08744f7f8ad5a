//! Where a recovery of append-only files ends: at damage, before a flush, or at a time.

use super::file::Salvaged;
use super::salvage::SalvageOptions;

/// The file index and offset at which each option ends the recovery, if it does.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    damage: Option<(usize, usize)>,
    flush: Option<(usize, usize)>,
    time: Option<(usize, usize)>,
}

impl Ends {
    pub(super) fn of(files: &[Salvaged], options: SalvageOptions) -> Self {
        let numbered = || files.iter().enumerate();
        let damage = numbered().find_map(|(number, file)| {
            let mut dropped = file.plan.dropped.iter();
            let first = dropped.find(|one| !one.reason.is_of_crash())?;
            Some((number, first.range.start))
        });
        let flush = numbered().rev().find_map(|(number, file)| {
            let last = file.plan.flushes.last()?;
            Some((number, *last))
        });
        let time = options.until_seconds.and_then(|until| {
            numbered().find_map(|(number, file)| {
                let mut stamps = file.plan.timestamps.iter();
                let (_, at) = stamps.find(|(seconds, _)| *seconds > until)?;
                Some((number, *at))
            })
        });
        Self {
            damage: damage.filter(|_| !options.past_damage),
            flush: flush.filter(|_| options.before_flush),
            time,
        }
    }

    pub(super) fn first(self) -> Option<(usize, usize)> {
        [self.damage, self.flush, self.time]
            .into_iter()
            .flatten()
            .min()
    }

    /// Whether the recovery ends where the user has asked for, and not at earlier damage.
    pub(super) fn is_requested(self) -> bool {
        self.first().is_some() && self.first() != self.damage
    }

    /// Why the options do not give the state that they ask for, if they do not. `base_second` is
    /// when the base was made.
    pub(super) fn miss(self, options: SalvageOptions, base_second: Option<i64>) -> Option<String> {
        if options.before_flush && self.flush.is_none() {
            return Some(
                "--before-flush changed nothing: the files have no FLUSHALL or FLUSHDB; \
                 a rewrite removes it together with the earlier data"
                    .to_owned(),
            );
        }
        let until = options.until_seconds?;
        if self.time.is_none() {
            return Some(format!(
                "--until changed nothing: the files have no timestamp after {until}, which counts in Unix seconds"
            ));
        }
        let made = base_second.filter(|made| *made > until)?;
        Some(format!(
            "--until cannot go back to {until}: the files begin with the state of second {made}"
        ))
    }
}

//! `Supply`: the volumes of a rebuilt state. One without an intact file is made again, if the log still has its entries.

use std::collections::BTreeSet;

use holdfast_engine::hashing::hash_slot;
use holdfast_files::Losses;

use super::{RestoreOptions, Target, Until};
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::progress::Interrupt;
use crate::base::report::printable;
use crate::base::stdio::note;
use crate::inputs::backup::error::BackupError;
use crate::inputs::timeline::Timeline;
use crate::inputs::volumes::{LedgerVolume, Put, Volumes};
use crate::ops::selection::Selection;

pub(super) struct Supply<'t> {
    pub(super) files: Volumes,
    pub(super) timeline: &'t dyn Timeline,
    /// That of the base from which the state was rebuilt, or 0.
    pub(super) base_index: u64,
    pub(super) bound: MemoryBound,
    pub(super) interrupt: &'t Interrupt,
}

impl Supply<'_> {
    /// Copies volumes to any destination, and returns a loss for each that is gone.
    pub(super) fn copy<E: From<BackupError>>(
        &self,
        listed: &[LedgerVolume],
        put: Put<'_, E>,
    ) -> Result<Losses, E> {
        let names = listed.iter().map(|it| it.volume.name());
        let mut lost = self.files.copy(names, self.interrupt, put)?;
        let pending = listed
            .iter()
            .filter(|it| lost.contains_key(&it.volume.name()));
        let mut obstacle = None;
        for (indexes, made) in self.origins_of(pending.collect(), &mut obstacle)? {
            let Some(files) = unless_unreadable(self.replay(indexes, &made), &mut obstacle)? else {
                continue;
            };
            let names = made.iter().map(|it| it.volume.name());
            files.copy(names, self.interrupt, &mut |name, file| {
                if let Some(error) = lost.remove(&name) {
                    note(&format!("warning: {error}; the log has made it again"));
                }
                put(name, file)
            })?;
        }
        let hint = obstacle.map_or_default(|it| format!("; the log might make it again, but {it}"));
        let mut losses = Losses::default();
        losses.extend(listed.iter().filter_map(|LedgerVolume { ledger, volume }| {
            let (ledger, error) = (printable(ledger), lost.get(&volume.name())?);
            let (count, first, last) = (volume.count, volume.first, volume.last);
            Some(format!(
                "{count} old entries of the ledger {ledger}, from {first} to {last}: {error}{hint}"
            ))
        }));
        Ok(losses)
    }

    /// Groups volumes by the indexes of the two bases between which they were made.
    fn origins_of<'l>(
        &self,
        mut pending: Vec<&'l LedgerVolume>,
        obstacle: &mut Option<BackupError>,
    ) -> Result<Vec<Origin<'l>>, BackupError> {
        let (mut origins, mut newer) = (Vec::new(), self.base_index);
        if pending.is_empty() {
            return Ok(origins);
        }
        let bases = self.timeline.bases()?;
        for base in bases.iter().rev().filter(|it| it.index < self.base_index) {
            if pending.is_empty() {
                break;
            }
            let named = self.timeline.named_volumes(base, self.interrupt);
            if let Some(named) = unless_unreadable(named, obstacle)? {
                let named = BTreeSet::from_iter(named);
                let made = pending.extract_if(.., |it| !named.contains(&it.volume.name()));
                origins.push(([base.index, newer], made.collect()));
                newer = base.index;
            }
        }
        origins.push(([0, newer], pending));
        origins.retain(|([older, newer], made)| older < newer && !made.is_empty());
        Ok(origins)
    }

    /// Replays the ledgers of these volumes between two bases. `None` if that part of the log is lost too.
    fn replay(
        &self,
        [older, newer]: [u64; 2],
        made: &[&LedgerVolume],
    ) -> Result<Option<Volumes>, DoctorError> {
        if !self
            .timeline
            .seems_complete(older + 1..=newer, self.interrupt)?
        {
            return Ok(None);
        }
        let slots = || made.iter().map(|it| hash_slot(&it.ledger));
        let needed = Selection {
            slots: slots().min().zip(slots().max()),
            ..Selection::default()
        };
        let options = RestoreOptions {
            until: Until::Index(older.max(1)),
            ..RestoreOptions::newest(self.bound)
        };
        let target = Target::new(self.timeline, &options, &needed, self.interrupt);
        let mut state = target.rebuild_keeping_slots(newer)?;
        state.for_each_part(&mut |_, _| Ok(()))?;
        state.volumes().map(Some)
    }
}

/// An older part of the log may be damaged, in cold storage or under another key. That must not keep the user from
/// accepting the loss, so it becomes an `obstacle`, which the loss names.
fn unless_unreadable<T>(
    result: Result<Option<T>, DoctorError>,
    obstacle: &mut Option<BackupError>,
) -> Result<Option<T>, BackupError> {
    match result.map_err(BackupError::from) {
        Err(error)
            if error.is_denied()
                || matches!(error, BackupError::Doctor(DoctorError::NothingDone { .. })) =>
        {
            obstacle.get_or_insert(error);
            Ok(None)
        }
        result => result,
    }
}

/// The indexes of two bases, and the volumes that only the second names.
type Origin<'l> = ([u64; 2], Vec<&'l LedgerVolume>);

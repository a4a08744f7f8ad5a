//! The segments that recovery skips because a snapshot covers their entries.
//!
//! Replay then starts at the checkpoints of a later segment. The skipped frames are replayed afterwards, by
//! [`Wal::check_skipped`](crate::Wal::check_skipped) or by the first read that needs them.
//!
//! Invariants: only frames that a later one certifies as durable are skipped, so a torn tail is never among them. No
//! skipped entry is read before all skipped frames have passed the checks of a full recovery.

mod terms;

use std::sync::{Arc, Mutex, PoisonError};

use crate::frame::{Chain, Fault};
use crate::record::{Checkpoint, Record};
use crate::replay::{Group, Groups, Replay};
use crate::scan::Scan;
use crate::segments::{Frame, Segments};
use crate::state::Shared;
use crate::{GroupId, LogPosition, WalError};

/// How much of the log one step of the check reads.
const STEP_BYTES: u64 = 1 << 20;

/// Says that a snapshot holds a group's entries up to `index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Covered {
    /// The group.
    pub group: GroupId,
    /// The snapshot's last entry.
    pub index: u64,
}

/// The frame at which replay starts, and the group's log before it.
pub(crate) struct Boundary {
    pub(crate) group: GroupId,
    pub(crate) chain: Chain,
    checkpoint: Checkpoint,
    /// The first index of each term.
    pub(crate) terms: Vec<LogPosition>,
    /// False if their search met damage. `terms` is then a placeholder for the replay.
    are_terms_known: bool,
}

impl Boundary {
    /// The start of the last segment that precedes the snapshot's last entry. `None` if nothing can be skipped.
    pub(crate) fn find(scan: &Scan, covered: Covered) -> Option<Self> {
        let first = scan.start().lsn;
        let starts = scan.run.list.iter().rev().filter_map(|it| it.first_chain());
        let (chain, checkpoint) = starts.filter(|it| it.lsn > first).find_map(|chain| {
            let frame = scan
                .run
                .next_frame(&scan.log_id, &mut { chain })
                .ok()?
                .ok()?;
            let checkpoint = sole_checkpoint(&frame, covered.group)?;
            let is_certified = frame.header().durable_through >= chain.lsn;
            (is_certified && checkpoint.last_index < Some(covered.index))
                .then_some((chain, checkpoint))
        })?;
        let indexes = checkpoint.first_index?..=checkpoint.last_index?;
        let index = *indexes.start();
        let found = terms::find(scan, covered.group, indexes, chain.lsn);
        let are_terms_known = found.is_ok();
        let terms = found.unwrap_or_else(|_| vec![LogPosition { index, term: 0 }]);
        (!terms.is_empty()).then_some(Self {
            group: covered.group,
            chain,
            checkpoint,
            terms,
            are_terms_known,
        })
    }

    /// Makes skipped entries of unknown terms count as purged, up to the first replayed entry. Returns false if there is
    /// no such entry. The disk keeps them, because the snapshot may yet prove to be damaged too.
    pub(crate) fn hide_unknown_terms(&self, groups: &mut Groups) -> bool {
        if !self.are_terms_known
            && let Some(Group { log, disk }) = groups.get_mut(&self.group)
            && let Some(last_skipped) = disk.missing_until()
        {
            let index = last_skipped.saturating_add(1);
            let Some(term) = log.term_at(index) else {
                return false;
            };
            log.purge(LogPosition { index, term });
        }
        true
    }
}

/// The group's checkpoint in a segment's first frame, unless another group has earlier entries too.
fn sole_checkpoint(frame: &Frame, group: GroupId) -> Option<Checkpoint> {
    let mut found = None;
    for record in frame.records() {
        match record.ok()? {
            (id, Record::Checkpoint(checkpoint)) if id == group => found = Some(checkpoint),
            (_, Record::Checkpoint(other)) if other.first_index.is_some() => return None,
            (_, Record::Checkpoint(_)) => {}
            _ => break,
        }
    }
    found
}

/// The skipped part of an open log. Any thread may advance its check.
#[derive(Default)]
pub(crate) struct Skipped(Mutex<Option<Check>>);

struct Check {
    log_id: [u8; 16],
    boundary: Boundary,
    /// The next frame to replay.
    chain: Chain,
    replay: Replay,
    damage: Option<WalError>,
}

impl Skipped {
    pub(crate) fn before(boundary: Boundary, scan: &Scan) -> Self {
        Self(Mutex::new(Some(Check {
            log_id: scan.log_id,
            boundary,
            chain: scan.start(),
            replay: Replay::new(0),
            damage: None,
        })))
    }

    /// See [`Wal::check_skipped`](crate::Wal::check_skipped).
    pub(crate) fn step(&self, shared: &Shared) -> Result<bool, WalError> {
        let mut slot = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(check) = &mut *slot else {
            return Ok(false);
        };
        let segments = Arc::clone(&shared.lock().segments);
        let advanced = match check.damage.clone() {
            Some(damage) => Err(damage),
            None => check.advance(&segments),
        };
        let mut state = shared.lock();
        let live = state.groups.entry(check.boundary.group).or_default();
        // Once the entries are purged their segments are recycled, which looks like damage.
        if live.disk.missing_until().is_some() {
            match advanced.inspect_err(|error| check.damage = Some(error.clone()))? {
                Some(earlier) => live.disk.prepend(earlier.disk),
                None => return Ok(true),
            }
        }
        *slot = None;
        Ok(false)
    }
}

impl Check {
    /// Replays some frames. Returns the group once it has reached the boundary.
    fn advance(&mut self, segments: &Segments) -> Result<Option<Group>, WalError> {
        let (start, end) = (self.chain.lsn, self.boundary.chain.lsn);
        segments.will_read(start, STEP_BYTES);
        while self.chain.lsn < end {
            if self.chain.lsn.0 - start.0 >= STEP_BYTES {
                return Ok(None);
            }
            let frame = segments.next_frame(&self.log_id, &mut self.chain)?;
            let frame = frame.map_err(|fault| segments.damage(self.chain.lsn, fault))?;
            self.replay.apply(&frame)?;
        }
        let group = self.replay.groups.remove(&self.boundary.group);
        let group = group.unwrap_or_default();
        let compared = self.compare(&group);
        compared.map_err(|fault| segments.damage(end, fault))?;
        Ok(Some(group))
    }

    /// The skipped frames must lead to the state that recovery started from.
    fn compare(&self, group: &Group) -> Result<(), Fault> {
        let boundary = &self.boundary;
        let terms = group
            .log
            .terms_from(boundary.terms.first().map_or(0, |it| it.index));
        let expected = (
            boundary.chain,
            &boundary.checkpoint,
            boundary.are_terms_known.then_some(&boundary.terms),
        );
        let found = (
            self.chain,
            group.disk.checkpoint(),
            boundary.are_terms_known.then_some(&terms),
        );
        if expected == found {
            return Ok(());
        }
        let (expected, found) = (format!("{expected:?}"), format!("{found:?}"));
        Err(Fault::broken("log before a segment", expected, found))
    }
}

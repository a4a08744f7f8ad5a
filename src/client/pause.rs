//! The state of CLIENT PAUSE: which commands are held, until when, and which sessions wait.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::client::types::SessionId;
use crate::platform::clock;

/// Which commands a pause holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PauseScope {
    /// Commands that write or publish.
    Writes,
    /// Every command.
    All,
}

/// A pause of client commands.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    active: Option<(PauseScope, Instant)>,
    /// SHARD BACKUP holds writes, whatever clients pause or unpause.
    is_for_backup: bool,
    /// So does FAILOVER to a Redis replica.
    is_for_failover: bool,
    waiting: BTreeSet<SessionId>,
}

impl Pause {
    /// Whether writes are paused. Expiry and eviction pause with them.
    pub(crate) fn is_active(&self) -> bool {
        self.active.is_some() | self.is_for_backup | self.is_for_failover
    }

    /// Whether only SHARD BACKUP holds writes.
    pub(crate) const fn is_only_for_backup(&self) -> bool {
        self.is_for_backup && self.active.is_none()
    }

    pub(crate) const fn set_for_backup(&mut self, is_for_backup: bool) {
        self.is_for_backup = is_for_backup;
    }

    pub(crate) const fn begin_for_failover(&mut self) {
        self.is_for_failover = true;
    }

    pub(crate) const fn end_for_failover(&mut self) {
        self.is_for_failover = false;
    }

    /// The scope of the CLIENT PAUSE in force, and the time that it has left.
    pub(crate) fn remaining(&self) -> Option<(PauseScope, Duration)> {
        let (scope, until) = self.active.filter(|_| !self.is_overdue())?;
        Some((scope, until.saturating_duration_since(clock::now())))
    }

    /// Whether reads are paused too.
    pub(crate) fn holds_all(&self) -> bool {
        !self.is_overdue() && matches!(self.active, Some((PauseScope::All, _)))
    }

    /// Starts a pause. Overlapping pauses combine into the longer time and the wider scope.
    pub(crate) fn start(&mut self, scope: PauseScope, until: Instant) {
        self.active = Some(match self.active {
            Some((other, other_until)) => (scope.max(other), until.max(other_until)),
            None => (scope, until),
        });
    }

    pub(crate) const fn end(&mut self) {
        self.active = None;
    }

    /// Whether the time of the pause is over and it has not been ended yet.
    pub(crate) fn is_overdue(&self) -> bool {
        self.active.is_some_and(|(_, until)| clock::now() >= until)
    }

    /// Whether the pause holds a command that only a pause of at least `scope` would hold. If so,
    /// the session is registered as waiting.
    pub(crate) fn holds(&mut self, scope: PauseScope, id: SessionId) -> bool {
        let is_held = self.active.is_some_and(|(active, _)| active >= scope)
            || (self.is_for_backup || self.is_for_failover) && scope == PauseScope::Writes;
        if is_held {
            self.waiting.insert(id);
        } else {
            self.waiting.remove(&id);
        }
        is_held
    }

    pub(crate) fn waiting_count(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn take_waiting(&mut self) -> BTreeSet<SessionId> {
        std::mem::take(&mut self.waiting)
    }

    pub(super) fn forget(&mut self, id: SessionId) {
        self.waiting.remove(&id);
    }
}

//! What one session asked for by CLIENT TRACKING. The session and the table share it.

use std::cell::{Cell, RefCell};

use crate::client::session::SessionId;

/// Of which changes a session is to hear.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Of keys that it has read.
    Keys(Choice),
    /// Of keys that begin so, whether it has read them or not.
    Broadcast(Vec<Box<[u8]>>),
}

/// Which of its reads count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    /// All of them.
    All,
    /// Those before which it said CLIENT CACHING YES.
    OptIn,
    /// Those before which it did not say CLIENT CACHING NO.
    OptOut,
}

/// A session that caches.
#[derive(Debug)]
pub(crate) struct TrackingOptions {
    pub(crate) mode: Mode,
    /// It does not want to hear of its own changes.
    pub(crate) no_loop: bool,
    /// Who hears it in its place.
    pub(crate) redirect: Option<SessionId>,
    /// It said CLIENT CACHING, for the next command or transaction.
    pub(crate) has_chosen: Cell<bool>,
    /// The keys that its script declares, while it runs one.
    pub(crate) declared: RefCell<Vec<Box<[u8]>>>,
    /// Whoever was to hear it in its place is gone.
    pub(crate) is_broken: Cell<bool>,
}

impl TrackingOptions {
    /// Whether the keys that the running command reads are remembered.
    pub(crate) fn remembers(&self) -> bool {
        match self.mode {
            Mode::Keys(Choice::All) => true,
            Mode::Keys(Choice::OptIn) => self.has_chosen.get(),
            Mode::Keys(Choice::OptOut) => !self.has_chosen.get(),
            Mode::Broadcast(_) => false,
        }
    }

    /// Whether it hears of changes by prefix.
    pub(crate) const fn is_broadcast(&self) -> bool {
        matches!(self.mode, Mode::Broadcast(_))
    }

    /// Its prefixes.
    pub(crate) fn prefixes(&self) -> &[Box<[u8]>] {
        match &self.mode {
            Mode::Broadcast(prefixes) => prefixes,
            Mode::Keys(_) => &[],
        }
    }
}

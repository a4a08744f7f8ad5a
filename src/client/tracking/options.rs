//! The options of CLIENT TRACKING. The session and the tracking table share them. They are a
//! part of a `Handback`, so their names are a peer format.

use std::cell::{Cell, RefCell};

use serde::{Deserialize, Serialize};

use crate::client::types::SessionId;

/// Which changes a session is notified of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Mode {
    /// Changes to keys that the session has read.
    Keys(Choice),
    /// Changes to keys with one of these prefixes, whether or not the session has read them.
    Broadcast(Vec<Box<[u8]>>),
}

/// Which reads are tracked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Choice {
    /// Every read.
    All,
    /// Only reads that follow CLIENT CACHING YES.
    OptIn,
    /// All reads except those that follow CLIENT CACHING NO.
    OptOut,
}

/// The tracking options and state of one session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TrackingOptions {
    pub(crate) mode: Mode,
    /// NOLOOP: the session is not notified of its own writes.
    pub(crate) no_loop: bool,
    /// REDIRECT: the session that receives the invalidations instead.
    pub(crate) redirect: Option<SessionId>,
    /// Whether CLIENT CACHING applies to the next command or transaction.
    pub(crate) has_chosen: Cell<bool>,
    /// The keys declared by the script that the session is running.
    #[serde(skip)]
    pub(crate) declared: RefCell<Vec<Box<[u8]>>>,
    /// Whether the redirect target has disconnected.
    pub(crate) is_broken: Cell<bool>,
    /// Whether the redirect target may still be on its way from the previous leader.
    #[serde(skip)]
    pub(crate) awaits_target: Cell<bool>,
}

impl TrackingOptions {
    /// Whether the keys that the running command reads are tracked.
    pub(crate) fn remembers(&self) -> bool {
        match self.mode {
            Mode::Keys(Choice::All) => true,
            Mode::Keys(Choice::OptIn) => self.has_chosen.get(),
            Mode::Keys(Choice::OptOut) => !self.has_chosen.get(),
            Mode::Broadcast(_) => false,
        }
    }

    /// Whether the session is in BCAST mode.
    pub(crate) const fn is_broadcast(&self) -> bool {
        matches!(self.mode, Mode::Broadcast(_))
    }

    /// The prefixes of BCAST mode.
    pub(crate) fn prefixes(&self) -> &[Box<[u8]>] {
        match &self.mode {
            Mode::Broadcast(prefixes) => prefixes,
            Mode::Keys(_) => &[],
        }
    }
}

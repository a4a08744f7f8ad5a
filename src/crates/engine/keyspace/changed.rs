//! Collects the names of all changed keys for client tracking. When no client is tracking, a change
//! costs one comparison.

/// What has changed since it was last taken.
#[derive(Debug, Default)]
pub struct ChangedKeys {
    is_followed: bool,
    names: Vec<Box<[u8]>>,
    all: bool,
}

/// Keys that changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Their names, in order of change, across all databases.
    pub names: Vec<Box<[u8]>>,
    /// A database as a whole has changed, too.
    pub all: bool,
}

impl ChangedKeys {
    /// Turns the collection of changed keys on or off.
    pub fn follow(&mut self, is_followed: bool) {
        self.is_followed = is_followed;
        if !is_followed {
            self.take();
        }
    }

    pub(super) const fn is_followed(&self) -> bool {
        self.is_followed
    }

    #[inline]
    pub(super) fn note(&mut self, key: &[u8]) {
        if self.is_followed {
            self.names.push(key.into());
        }
    }

    pub(super) fn note_all(&mut self) {
        self.all |= self.is_followed;
    }

    /// Whether any changes are pending.
    #[inline]
    pub fn any(&self) -> bool {
        self.all || !self.names.is_empty()
    }

    /// Returns the changes since the last call.
    pub fn take(&mut self) -> Changes {
        Changes {
            names: std::mem::take(&mut self.names),
            all: std::mem::take(&mut self.all),
        }
    }
}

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
    /// Their names, in order, in whichever database.
    pub names: Vec<Box<[u8]>>,
    /// A database as a whole has changed, too.
    pub all: bool,
}

impl ChangedKeys {
    /// Says whether anybody has to hear of changes from now on.
    pub fn follow(&mut self, is_followed: bool) {
        self.is_followed = is_followed;
        if !is_followed {
            self.take();
        }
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

    /// Whether there are any.
    #[inline]
    pub fn any(&self) -> bool {
        self.all || !self.names.is_empty()
    }

    /// Those since the last call.
    pub fn take(&mut self) -> Changes {
        Changes {
            names: std::mem::take(&mut self.names),
            all: std::mem::take(&mut self.all),
        }
    }
}

//! `Checksums`: follows the chain of a journal's checks, which a lost, doubled or changed entry breaks.

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::journal::{Stored, Unpacked};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Checksums {
    /// The last entry's, if that is known.
    previous: Option<u64>,
}

impl Checksums {
    /// Before a journal's first entry.
    pub(super) const START: Self = Self { previous: Some(0) };
    /// Before an entry whose predecessor cannot be read.
    pub(super) const UNKNOWN: Self = Self { previous: None };

    pub(super) fn after(entry: &Stored<'_>) -> Self {
        Self::after_check(entry.check())
    }

    pub(super) const fn after_check(check: u64) -> Self {
        let previous = Some(check);
        Self { previous }
    }

    /// Whether an entry is known to be the next one.
    pub(super) fn leads_to(self, entry: &Stored<'_>) -> bool {
        let follows = |previous| entry.read(|it| entry.follows(it, previous));
        self.previous.and_then(follows) == Some(true)
    }

    /// Takes the next entry, and says what is wrong with it. The chain goes on after a fault.
    pub(super) fn take(
        &mut self,
        entry: &Stored<'_>,
        unpacked: &Unpacked<'_>,
    ) -> Option<&'static str> {
        let previous = self.previous.replace(unpacked.check);
        Some(match previous.filter(|it| !entry.follows(unpacked, *it))? {
            0 => {
                "its checksum is not that of a first entry, so the journal's start is lost, or it was changed"
            }
            _ => {
                "its checksum does not follow from the previous one, so an entry is lost, doubled or changed"
            }
        })
    }
}

pub(super) fn lost_end(last: StreamId) -> String {
    format!("the last entries, up to {last}, are lost")
}

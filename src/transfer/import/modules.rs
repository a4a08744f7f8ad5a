//! What modules saved that this server does not have: it ends an import, or is left out by name.

use holdfast_engine::saved::{ValueBuilder, absent_module};
use holdfast_formats::rdb::{Part, Refused, ValueSink};
use tracing::warn;

/// What Redis 8.6 saves for modules beside a key and its value.
pub(super) const KEY_METADATA: &str = "what a module keeps beside the key (KEY_META)";

/// So many keys are named in the log; the others are only counted.
const NAMED_MAX: u64 = 100;

/// Whether `holdfast-import-skips-modules` is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Absent {
    /// They end the import.
    Refused,
    /// They are left out.
    Skipped,
}

/// Builds a value, unless it is one to leave out.
pub(super) struct Arriving<'e> {
    pub(super) builder: ValueBuilder<'e>,
    pub(super) absent: Absent,
    /// What it is, if it is left out.
    pub(super) skipped: Option<&'static str>,
}

impl ValueSink for Arriving<'_> {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        if let (Absent::Skipped, Part::Module { id, .. }) = (self.absent, &part) {
            self.skipped = absent_module(*id);
        }
        match self.skipped {
            Some(_) => Ok(()),
            None => self.builder.part(part),
        }
    }
}

/// Says in the log that `what` was at a key and is left out, the `count`-th time.
pub(super) fn tell_skipped(count: u64, key: &[u8], what: &str) {
    let key = String::from_utf8_lossy(key);
    if count <= NAMED_MAX {
        warn!(%key, what, "left out");
    }
    if count == NAMED_MAX {
        warn!("more may be left out; the end of the import says how many");
    }
}

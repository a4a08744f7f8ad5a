//! Data of unsupported Redis modules. It fails the import, or is skipped and logged on request.

use holdfast_engine::saved::{ValueBuilder, absent_module};
use holdfast_formats::rdb::{Part, Refused, ValueSink};
use tracing::warn;

/// How messages name the per-key metadata that Redis 8.6 saves for modules.
pub(super) const KEY_METADATA: &str = "a module's key metadata (KEY_META)";

/// The number of skipped keys that are logged by name. Further ones are only counted.
const NAMED_MAX: u64 = 100;

/// What to do with such data (`holdfast-import-skips-modules`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ModulePolicy {
    /// Fail the import.
    Refused,
    /// Skip the data.
    Skipped,
}

/// Builds a value, unless it is to be skipped.
pub(super) struct ModuleFilter<'e> {
    pub(super) builder: ValueBuilder<'e>,
    pub(super) modules: ModulePolicy,
    /// The kind of value, if it is skipped.
    pub(super) skipped: Option<&'static str>,
}

impl ValueSink for ModuleFilter<'_> {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        if let (ModulePolicy::Skipped, Part::Module { id, .. }) = (self.modules, &part) {
            self.skipped = absent_module(*id);
        }
        match self.skipped {
            Some(_) => Ok(()),
            None => self.builder.part(part),
        }
    }
}

/// Logs the `count`-th skipped key.
pub(super) fn log_skipped(count: u64, key: &[u8], what: &str) {
    let key = String::from_utf8_lossy(key);
    if count <= NAMED_MAX {
        warn!(%key, what, "skipped data of an unsupported module");
    }
    if count == NAMED_MAX {
        warn!("further skipped keys are not logged; the import's summary has the total");
    }
}

//! Data that this server cannot hold: values of modules, arrays and vector sets.
//! It fails the import, or is skipped and logged on request.

use holdfast_engine::copies::Skipping;
use holdfast_engine::newer::Omitted;
use holdfast_engine::origin::Doubt;
use holdfast_engine::pieces::Splitter;
use holdfast_engine::saved::absent_module;
use holdfast_formats::rdb::{Part, Refused, ReleasedEntry, ValueSink};
use tracing::warn;

use crate::node::core::Core;

/// How messages name the per-key metadata that Redis 8.6 saves for modules.
pub(super) const KEY_METADATA: &str = "a module's key metadata (KEY_META)";

/// The number of keys that are logged by name. Further ones are only counted.
const NAMED_MAX: u64 = 100;

/// What to do with such data (`holdfast-import-skips-modules`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ModulePolicy {
    /// Fail the import.
    Refused,
    /// Skip the data.
    Skipped,
}

impl ModulePolicy {
    /// A copy that an earlier leader let skip data goes on doing so.
    pub(super) fn of(core: &Core) -> Self {
        let is_inherited = core.features.migration.primary().copy.skipping != Skipping::Refused;
        match core.config.transfers.skips_modules || is_inherited {
            true => Self::Skipped,
            false => Self::Refused,
        }
    }
}

/// Builds a value, and notes what it leaves out.
pub(super) struct ModuleFilter<'e> {
    pub(super) splitter: Splitter<'e>,
    /// What the value is, if it is left out.
    pub(super) absent: Option<&'static str>,
}

impl ValueSink for ModuleFilter<'_> {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        if let Part::Module { id, .. } = part
            && let Some(what) = absent_module(id)
        {
            self.absent = Some(what);
            return Ok(());
        }
        self.splitter.part(part)
    }

    fn released(&mut self, entries: &[ReleasedEntry]) -> bool {
        self.splitter.released(entries)
    }
}

/// Data that is neither supported nor to be skipped, or a command whose meaning is in doubt.
#[derive(Debug, thiserror::Error)]
#[error("{problem}; {remedy}")]
pub(crate) struct Unsupported {
    problem: String,
    remedy: &'static str,
}

impl Unsupported {
    fn data(holder: &str, what: &str) -> Self {
        Self {
            problem: format!("{holder} has {what}, which this version does not support"),
            remedy: "`holdfast-import-skips-modules yes` leaves it out",
        }
    }

    pub(super) fn command(doubt: Doubt) -> Self {
        let remedy = match doubt {
            Doubt::UnknownVersion => "set `holdfast-import-json-module`",
            _ => "import a newer RDB file, or run REPLICAOF again",
        };
        Self {
            problem: doubt.to_string(),
            remedy,
        }
    }
}

/// Counts and logs what an import leaves out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Omissions {
    /// How often data was skipped.
    pub(super) skipped: u64,
    details: u64,
}

impl Omissions {
    /// Notes data outside the keys, such as a search index.
    ///
    /// # Errors
    /// The policy is to refuse it.
    pub(super) fn note_keyless(
        &mut self,
        policy: ModulePolicy,
        what: &str,
    ) -> Result<(), Unsupported> {
        if policy == ModulePolicy::Refused {
            return Err(Unsupported {
                remedy: "`holdfast-import-skips-modules yes` leaves it out, and `holdfast-import-search-indexes yes` imports the indexes that fit",
                ..Unsupported::data("the source", what)
            });
        }
        self.skipped += 1;
        if self.skipped <= NAMED_MAX {
            warn!("skipped unsupported data: {what}");
        }
        Ok(())
    }

    /// Notes a search index or alias that does not fit. All of them are logged.
    pub(super) fn note_search(&mut self, kind: &str, name: &[u8], reason: &str) {
        self.skipped += 1;
        let (name, reason) = (name.escape_ascii(), reason.trim_start_matches("ERR "));
        warn!("skipped the search {kind} \"{name}\": {reason}");
    }

    /// Notes something of `key` that is left out.
    ///
    /// # Errors
    /// It is data, and the policy is to refuse it.
    pub(super) fn note(
        &mut self,
        policy: ModulePolicy,
        key: &[u8],
        omitted: Omitted,
    ) -> Result<(), Unsupported> {
        let key = String::from_utf8_lossy(key);
        let (count, what, message) = match (omitted, policy) {
            (Omitted::Data(what), ModulePolicy::Refused) => {
                let key = format!("{key:.128}");
                return Err(Unsupported::data(&format!("key {key:?}"), what));
            }
            (Omitted::Data(what), ModulePolicy::Skipped) => {
                (&mut self.skipped, what, "skipped unsupported data")
            }
            (Omitted::Detail(what), _) => {
                (&mut self.details, what, "part of a key's state is not kept")
            }
        };
        *count += 1;
        if *count <= NAMED_MAX {
            warn!(?key, what, "{message}");
        }
        if *count == NAMED_MAX {
            warn!("{message}: further keys are not logged");
        }
        Ok(())
    }
}

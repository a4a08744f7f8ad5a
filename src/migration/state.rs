//! [`MigrationState`]: the state of data that moves between this node and files or other servers.
//! Dispatch and the background tasks consult it, and the rest of `migration` does the work.
//!
//! - `queue`: HOLDFAST IMPORT and HOLDFAST EXPORT.
//! - `primary_link`: REPLICAOF, and FAILOVER to a Redis replica.
//! - `migrating_keys`: MIGRATE.
//! - `source`: a cluster's initial import and REPLICAOF, as replicated state.
//! - `uploads`: drops the pieces of values that nobody will finish.

pub(crate) mod migrating_keys;
pub(crate) mod primary_link;
pub(crate) mod queue;
pub(crate) mod source;
pub(crate) mod uploads;

use migrating_keys::MigratingKeys;
use primary_link::{Failover, Primary};
use queue::Jobs;

use crate::migration::state::source::SourceTracker;

/// Imports, exports, the link to a primary, and keys in migration.
#[derive(Debug, Default)]
pub(crate) struct MigrationState {
    queue: Jobs,
    primary: Primary,
    failover: Failover,
    migrating_keys: MigratingKeys,
    source: SourceTracker,
    is_loading_import: bool,
    is_import_interrupted: bool,
    promotions_count: u64,
}

impl MigrationState {
    /// Whether an import is replacing all data, or has stopped halfway. Nothing is served until one has finished.
    pub(crate) const fn is_loading_import(&self) -> bool {
        self.is_loading_import | self.is_import_interrupted
    }

    /// Whether only an interrupted HOLDFAST IMPORT keeps the data from being served.
    pub(crate) const fn is_import_interrupted(&self) -> bool {
        self.is_import_interrupted && !self.is_loading_import
    }

    const fn set_import_interrupted(&mut self, is_interrupted: bool) {
        self.is_import_interrupted = is_interrupted;
    }

    pub(crate) const fn set_loading_import(&mut self, is_loading: bool) {
        self.is_loading_import = is_loading;
    }

    /// How often this single node has stopped being a replica.
    pub(crate) const fn promotions_count(&self) -> u64 {
        self.promotions_count
    }

    pub(crate) const fn count_promotion(&mut self) {
        self.promotions_count += 1;
    }

    pub(crate) const fn source_mut(&mut self) -> &mut SourceTracker {
        &mut self.source
    }

    pub(crate) const fn source(&self) -> &SourceTracker {
        &self.source
    }

    /// Whether HOLDFAST IMPORT is running, beside the clients' commands.
    pub(crate) const fn is_import_running(&self) -> bool {
        self.queue.is_importing()
    }

    pub(crate) const fn queue(&self) -> &Jobs {
        &self.queue
    }

    pub(crate) const fn queue_mut(&mut self) -> &mut Jobs {
        &mut self.queue
    }

    pub(crate) const fn primary(&self) -> &Primary {
        &self.primary
    }

    pub(crate) const fn primary_mut(&mut self) -> &mut Primary {
        &mut self.primary
    }

    pub(crate) const fn failover(&self) -> &Failover {
        &self.failover
    }

    pub(crate) fn set_failover(&mut self, state: Failover) {
        self.failover = state;
    }

    pub(crate) const fn migrating_keys(&self) -> &MigratingKeys {
        &self.migrating_keys
    }

    pub(crate) const fn migrating_keys_mut(&mut self) -> &mut MigratingKeys {
        &mut self.migrating_keys
    }
}

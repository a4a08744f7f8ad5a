//! Records that a single node's data is no longer a mere copy of a primary's. That must be on the
//! disk before a client writes, or a later full synchronization could replace the write.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use tracing::warn;

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::files;
use crate::node::files::inputs::{self, Input, Plan};
use crate::node::tasks::eviction;
use crate::storage::marker::Marker;

/// The markers of a promoted copy.
#[derive(Debug, PartialEq, Eq)]
struct Promotion {
    dir: PathBuf,
    /// Whether the copy has yet to be seen to fit into `maxmemory`.
    is_protected: bool,
    /// The promotions before this one.
    earlier_count: u64,
}

impl Promotion {
    fn of(core: &Core) -> Self {
        Self {
            dir: core.config.dir.clone(),
            is_protected: core.process.eviction().protects_copy()
                || core.has_primary() && !eviction::are_indexes_built(core),
            earlier_count: core.jobs.promotions_count(),
        }
    }

    /// Returns whether the data was marked as a copy.
    fn store(&self) -> io::Result<bool> {
        if self.is_protected && !Marker::PROMOTED.is_set(&self.dir) {
            Marker::PROMOTED.set(&self.dir)?;
        }
        let was_copy = Marker::COPY.is_set(&self.dir);
        Marker::COPY.remove(&self.dir).map(|()| was_copy)
    }
}

impl Input for Promotion {
    type Value = Result<bool, Arc<io::Error>>;

    fn fetch(&self) -> Self::Value {
        // Clients may write from now on, even if no copy has arrived.
        if Marker::UNUSED.is_set(&self.dir) {
            Marker::UNUSED.remove(&self.dir).map_err(Arc::new)?;
        }
        self.store().map_err(Arc::new)
    }

    fn revert(&self, was_copy: &Self::Value, core: &Core) {
        if !matches!(was_copy, Ok(true)) || core.jobs.promotions_count() != self.earlier_count {
            return;
        }
        let dir = self.dir.clone();
        files::thread(core).spawn(move || {
            if let Err(error) = Marker::COPY.set(&dir) {
                warn!(%error, "cannot mark the data as a copy again; a restart will not replace it");
            }
        });
    }
}

/// Declares the input of REPLICAOF NO ONE. During a full synchronization, that is refused.
pub(crate) fn declare(plan: &mut Plan<'_>) {
    let core = plan.core;
    let may_have_primary = core.has_primary()
        || core.jobs.primary().error.is_some()
        || plan.session.transaction.is_some();
    if core.config.cluster.is_empty() && may_have_primary && !core.jobs.is_loading_import() {
        plan.add(Promotion::of(core));
    }
}

/// Completes the markers for REPLICAOF NO ONE.
///
/// # Errors
/// They could not be stored.
pub(super) fn record(core: &mut Core, session: &Session) -> Result<(), Arc<io::Error>> {
    let promotion = Promotion::of(core);
    inputs::value(core, session, &promotion)?;
    core.jobs.count_promotion();
    // Another client's attempt may have been reverted meanwhile.
    files::thread(core).spawn(move || {
        if let Err(error) = Marker::COPY.remove(&promotion.dir) {
            warn!(%error, "cannot remove the marker of the copy");
        }
    });
    Ok(())
}

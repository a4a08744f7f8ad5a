//! Turns a copy into the group's own data. That must be in the log, or in a single node's markers,
//! before a client writes, or a later full synchronization could replace the write.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_engine::CommandError;
use holdfast_engine::copies::{CopyState, Stage};
use holdfast_engine::error::ClusterError;
use holdfast_engine::source::{Contents, Source};
use tracing::{info, warn};

use super::refusal;
use super::survey::Survey;
use crate::client::replicas::position::Reader;
use crate::client::session::Session;
use crate::migration::state::source;
use crate::node::core::Core;
use crate::node::effects::internal;
use crate::node::exec::memory::eviction;
use crate::node::exec::memory::process_memory;
use crate::node::files;
use crate::node::files::inputs::{self, Input, Plan};
use crate::node::settings;
use crate::storage::marker::Marker;

/// PSYNC FAILOVER, with which the primary hands over. Returns its offset, and what it reads.
///
/// # Errors
/// Nothing has changed, and the primary takes writes again.
pub(crate) fn take_over(
    core: &mut Core,
    session: &Session,
    id: &[u8],
    next_offset: i64,
) -> Result<(u64, Reader), CommandError> {
    check_failover(core, session, id, next_offset)
        .map_err(|reason| refusal(&format!("PSYNC FAILOVER {reason}")))
        .and_then(|found| promote(core, session).map(|()| found))
        .inspect_err(|error| warn!(address = session.address(), %error, "refused to take over from the primary"))
}

fn check_failover(
    core: &Core,
    session: &Session,
    id: &[u8],
    next_offset: i64,
) -> Result<(u64, Reader), &'static str> {
    let feed = match &core.features.migration.primary().feeds[..] {
        _ if !core.has_primary() => return Err("can't be sent to a master."),
        _ if !core.config.copy.accepts_failover => {
            return Err("needs `holdfast-accept-failover yes`");
        }
        _ if session.is_forwarded() => return Err("must be sent to the leader"),
        [feed] => feed.borrow(),
        _ => return Err("needs a running copy of one primary"),
    };
    match &feed.durable {
        _ if (1..eviction::counted_bytes(core)).contains(&core.config.maxmemory) => Err(
            "would evict keys or stop writes, because the copy exceeds maxmemory; raise that first",
        ),
        _ if process_memory::lacks_room_for_data(core, 0) => Err(
            "would stop writes, because the copy fills the memory of the process; give it more first",
        ),
        _ if feed.has_skipped => Err("would lose the data that this copy has skipped"),
        Some(at) if at.id.as_bytes() != id => Err("replid must match my replid."),
        Some(at) if i128::from(at.offset) + 1 == i128::from(next_offset) => {
            Ok((at.offset, feed.reader))
        }
        _ => Err("names another offset than the one that is durable here"),
    }
}

/// REPLICAOF NO ONE.
///
/// # Errors
/// The copy is incomplete or would be evicted, or the marker cannot be removed. Nothing has changed.
pub(crate) fn promote(core: &mut Core, session: &Session) -> Result<(), CommandError> {
    super::warn_of_missing_slots(core);
    if let Some(survey) = Survey::of(core) {
        let verdict = inputs::value(core, session, &survey);
        verdict.map_err(|reason| refusal(&format!("the copy may be incomplete: {reason}")))?;
    }
    let is_single_node = core.config.cluster.is_empty();
    if source::contents(&core.group) == Contents::Partial {
        return Err(CommandError::PartialCopy);
    } else if is_single_node && core.features.migration.is_loading_import() {
        return Err(CommandError::Loading);
    }
    check_copy_fits(core)?;
    report_failure(core)?;
    let was_marked = is_single_node && record(core, session)?;
    let subject = if is_single_node { "node" } else { "cluster" };
    info!(
        offset = core.features.migration.primary().offset,
        "this {subject} is no longer a replica and accepts writes"
    );
    source::copy::record(core);
    let missing_slots = core
        .features
        .migration
        .primary_mut()
        .copy
        .missing_slots
        .take();
    if was_marked || source::is_logged(core) {
        log_own(core);
    }
    source::use_primary(core, None);
    source::copy::record(core);
    // INFO goes on showing that the data is only a part.
    core.features.migration.primary_mut().copy.missing_slots = missing_slots;
    Ok(())
}

/// REPLICAOF NO ONE ABORT: ends the copy and deletes its data, whatever the primary is doing.
///
/// # Errors
/// The data is not only a copy, or a replica would lose it too. Nothing has changed.
pub(crate) fn abort(core: &mut Core, session: &Session) -> Result<(), CommandError> {
    match source::copy::state(core).stage {
        Stage::None => return Ok(()),
        Stage::Promoted => {
            return Err(refusal(
                "the copy has been promoted, so it cannot be aborted",
            ));
        }
        _ if !core.clients.replicas().sessions().is_empty() => {
            return Err(refusal(
                "replicas follow this copy, and would lose their data; detach them first",
            ));
        }
        _ if core.features.migration.is_loading_import() && !source::is_logged(core) => {
            return Err(CommandError::Loading);
        }
        _ => {}
    }
    let was_marked = core.config.cluster.is_empty() && record(core, session)?;
    let is_copy = was_marked || source::contents(&core.group) != Contents::Own;
    if !is_copy && source::holds_data(core.group.keyspace()) {
        return Err(refusal(
            "this data is not a copy; REPLICAOF NO ONE keeps it and accepts writes again",
        ));
    }
    internal::record(&mut core.group, &[b"FLUSHALL", b"ASYNC"])?;
    internal::record(&mut core.group, &[b"FUNCTION", b"FLUSH"])?;
    info!("the copy was aborted, and its data deleted");
    if was_marked || source::is_logged(core) {
        log_own(core);
    }
    source::use_primary(core, None);
    source::copy::log(core, CopyState::default());
    Ok(())
}

fn log_own(core: &mut Core) {
    source::log(core, Source::default());
    settings::forget_primary_login(core);
}

/// Refuses to promote a copy that has failed. It does so only once, because the primary may be lost.
fn report_failure(core: &mut Core) -> Result<(), CommandError> {
    let primary = core.features.migration.primary_mut();
    if primary.copy.stage != Stage::Failed
        || primary.has_own_data
        || std::mem::replace(&mut primary.is_failure_known, true)
    {
        return Ok(());
    }
    Err(refusal(
        "the copy has failed and lacks some or all of the primary's data; see master_link_error in INFO, \
         and copy again with REPLICAOF, or repeat this command to accept the loss",
    ))
}

/// A replica ignores `maxmemory`, so its promotion could evict much of a complete copy.
fn check_copy_fits(core: &Core) -> Result<(), CommandError> {
    if core.has_primary() && !eviction::are_indexes_built(core) {
        core.eviction.protect_copy();
    }
    if !core.has_primary() || !eviction::is_imminent(core) {
        return Ok(());
    }
    let reason = format!(
        "OOM the copy takes {} bytes and maxmemory is {}, so a promotion would evict keys; raise maxmemory first",
        eviction::counted_bytes(core),
        core.config.maxmemory
    );
    Err(ClusterError::Refused(reason.into()).into())
}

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
            is_protected: core.eviction.protects_copy()
                || core.has_primary() && !eviction::are_indexes_built(core),
            earlier_count: core.features.migration.promotions_count(),
        }
    }

    /// Returns whether the data was marked as a copy.
    fn store(&self) -> io::Result<bool> {
        if self.is_protected && !Marker::PROMOTED.is_set(&self.dir) {
            Marker::PROMOTED.set(&self.dir)?;
        }
        let was_copy = Marker::COPY.is_set(&self.dir);
        Marker::COPY.remove(&self.dir)?;
        Marker::REPLICA.remove(&self.dir).map(|()| was_copy)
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
        source::role::record(core);
        if !matches!(was_copy, Ok(true))
            || core.features.migration.promotions_count() != self.earlier_count
        {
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

/// Declares the inputs of REPLICAOF NO ONE. During a full synchronization, that is refused.
pub(crate) fn declare(plan: &mut Plan<'_>) {
    declare_markers(plan);
    if let Some(survey) = Survey::of(plan.core) {
        plan.add(survey);
    }
}

/// Declares the input of its ABORT form.
pub(crate) fn declare_markers(plan: &mut Plan<'_>) {
    let core = plan.core;
    let may_have_primary = core.has_primary()
        || core.features.migration.primary().error.is_some()
        || plan.session.transaction.is_some();
    if core.config.cluster.is_empty()
        && may_have_primary
        && !core.features.migration.is_loading_import()
    {
        plan.add(Promotion::of(core));
    }
}

/// Completes the markers. Returns whether the data was marked as a copy.
fn record(core: &mut Core, session: &Session) -> Result<bool, CommandError> {
    let promotion = Promotion::of(core);
    let was_copy = inputs::value(core, session, &promotion)
        .map_err(|error| CommandError::StillReplica(error.to_string().into()))?;
    core.features.migration.count_promotion();
    // Another client's attempt may have been reverted meanwhile.
    files::thread(core).spawn(move || {
        if let Err(error) = Marker::COPY.remove(&promotion.dir) {
            warn!(%error, "cannot remove the marker of the copy");
        }
    });
    Ok(was_copy)
}

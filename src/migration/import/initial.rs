//! `--import` on a member: fills a new cluster before it serves.
//!
//! The leader imports, and `migration::state::source` moves leadership to a node that has the option. Each
//! attempt belongs to one term and starts from nothing. The last batch holds the imported users and
//! ends the import, so an attempt that fails leaves no user behind.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_engine::source::Source;
use holdfast_engine::state::Route;
use tracing::{info, warn};

use super::backup::{self, Input};
use super::execute::{can_execute, failed};
use super::source::SourceError;
use super::{
    ImportError, as_long_as, exit_after, files, identity, in_background, load_and_verify,
    log_success, on_loss_of, outdated, state, wait_until,
};
use crate::migration::state::queue::Counts;
use crate::migration::state::source;
use crate::migration::state::source::restore::Request;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::effects::internal;
use crate::node::files::import_options::Present;
use crate::raft_group::replication::Phase;
use crate::shards;
use crate::shards::{claims, strangers};
use crate::storage::identity::parse_hex;

/// How often the node checks whether it is its turn to import.
const TURN_INTERVAL: Duration = Duration::from_millis(50);

/// What to import, and which steps have had an effect that outlasts a failure.
pub(super) struct Plan {
    path: PathBuf,
    request: Request,
    pub(super) takeover: Cell<Takeover>,
    /// An attempt has logged its last batch, which a later leader may commit.
    pub(super) has_logged_end: Cell<bool>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Takeover {
    None,
    /// The doctor goes on if the import is cancelled.
    Running,
    Done,
}

impl Plan {
    pub(super) const fn new(path: PathBuf, request: Request) -> Self {
        Self {
            path,
            request,
            takeover: Cell::new(Takeover::None),
            has_logged_end: Cell::new(false),
        }
    }
}

/// Imports whenever this node leads a cluster that waits for its data. Exits the process if the
/// source is at fault.
pub(crate) async fn run(shared: Shared, path: PathBuf) {
    let request = Request {
        time: shared.borrow().config.import_time.clone(),
        takes_over: false,
        on_loss: on_loss_of(&shared.borrow().config),
    };
    let plan = Plan::new(path, request);
    match import_when_leading(&shared, &plan).await {
        Ok(Some(counts)) => log_success(&counts),
        Ok(None) if shared.borrow().group.initial_import().is_required() => {
            info!("--import has nothing to do: this cluster has its data");
        }
        Ok(None) => warn!(
            "--import is ignored because this cluster is not new; HOLDFAST IMPORT loads a file into a running cluster"
        ),
        Err(error) => exit_after(&shared, &plan.path, &error),
    }
}

/// Returns `None` if the cluster has its data from elsewhere.
pub(super) async fn import_when_leading(
    shared: &Shared,
    plan: &Plan,
) -> Result<Option<Counts>, ImportError> {
    let (mut input, mut is_checked) = (None, false);
    while !is_settled(&shared.borrow()) {
        let turn = turn(&shared.borrow());
        match (turn, &input) {
            (None, _) => tokio::time::sleep(TURN_INTERVAL).await,
            (Some(_), None) if !is_checked => {
                let checked =
                    outdated::check(shared, &plan.path, plan.request.time.as_deref()).await;
                // Another leader may have imported meanwhile.
                if !is_settled(&shared.borrow()) {
                    checked?;
                }
                is_checked = true;
            }
            (Some(_), None) => {
                // The doctor may need the memory of what another leader has imported.
                if !shared.borrow().group.keyspace().is_empty() {
                    remove_earlier_attempt(&mut shared.borrow_mut())?;
                }
                input = Some(fetch(shared, plan).await?);
            }
            (Some(term), Some(input)) => match in_term(shared, term, plan, input.path()).await {
                Err(ImportError::Stopped) => warn!("leadership moved; the import starts again"),
                result => {
                    let counts = result?;
                    input.report(&mut shared.borrow_mut(), &counts);
                    return Ok(Some(counts));
                }
            },
        }
    }
    Ok(None)
}

/// A takeover follows the doctor's restore and the checks of its result, so that a backup that cannot
/// be restored keeps its owner.
async fn fetch(shared: &Shared, plan: &Plan) -> Result<Input, ImportError> {
    let fetch = || Input::fetch(shared, &plan.path, plan.request.time.clone());
    let end_ms = match plan.request.takes_over {
        true => outdated::look_at(&plan.path).await.end_ms(),
        false => None,
    };
    let input = fetch().await?;
    let checked = check(shared, plan, &input).await;
    // Another leader may have imported meanwhile.
    if is_settled(&shared.borrow()) {
        return Ok(input);
    }
    checked?;
    if !plan.request.takes_over {
        return Ok(input);
    }
    let dir = shared.borrow().config.dir.clone();
    plan.takeover.set(Takeover::Running);
    let taken = backup::take_over(dir, plan.path.clone()).await;
    taken.inspect_err(|_| plan.takeover.set(Takeover::None))?;
    plan.takeover.set(Takeover::Done);
    // The old uploader may have run until a moment ago.
    if end_ms.is_some() && end_ms == outdated::look_at(&plan.path).await.end_ms() {
        return Ok(input);
    }
    drop(input);
    fetch().await
}

/// Refuses a restored state that this cluster cannot take, or that is probably not the intended one.
async fn check(shared: &Shared, plan: &Plan, input: &Input) -> Result<(), ImportError> {
    let own_id = shared.borrow().group.replication().owner().name();
    if let Some(superseded) = &input.superseded
        && parse_hex(&superseded.owner) != Some(own_id)
    {
        let warning = &superseded.warning;
        return Err(ImportError::Backup(format!(
            "{warning}. To restore it regardless, give the latest restorable moment of `holdfast-doctor check` as the time"
        )));
    }
    if !shared
        .borrow()
        .features
        .migration
        .source()
        .restores
        .is_running()
    {
        return Ok(());
    }
    let (map, mut losses) = identity::to_adopt(shared, input.path()).await?;
    losses.extend(&input.lost_volumes);
    match map {
        Some(map) if plan.request.time.is_none() && !shards::is_alone(&map) => {
            Err(ImportError::Backup(format!(
                "it is of shard {} alone, and may not fit the other shards; use `holdfast-doctor recover` as in {}",
                map.shard,
                strangers::RUNBOOK
            )))
        }
        _ => {
            let accepted = losses.accept(plan.request.on_loss);
            Ok(accepted.map(drop).map_err(SourceError::Lossy)?)
        }
    }
}

/// Whether the cluster needs no import, and no rollback can change that.
pub(super) fn is_settled(core: &Core) -> bool {
    let group = &core.group;
    let is_committed = match group.phase() {
        Phase::Loading | Phase::Frozen => false,
        Phase::Following => true,
        Phase::Leading => group.replication().is_all_committed(group.keyspace()),
    };
    is_committed && !source::awaits_import(group)
}

/// The term in which this node can import now.
fn turn(core: &Core) -> Option<u64> {
    let is_due = core.group.keyspace().source == Some(Source::AWAITED) && can_execute(core);
    core.group.leading_term().filter(|_| is_due)
}

/// Runs one attempt, and none of its steps in a later term: another leader may have finished the
/// import by then.
async fn in_term(
    shared: &Shared,
    term: u64,
    plan: &Plan,
    path: &Path,
) -> Result<Counts, ImportError> {
    let is_leading = |core: &Core| core.group.leading_term() == Some(term);
    as_long_as(shared, is_leading, attempt(shared, plan, path)).await
}

async fn attempt(shared: &Shared, plan: &Plan, path: &Path) -> Result<Counts, ImportError> {
    let (shard_map, losses) = identity::to_adopt(shared, path).await?;
    let (source, names) = (path.to_owned(), files::names(&shared.borrow().config));
    let settings = in_background(move || state::leading_settings(&source, &names)).await?;
    wait_until(shared, can_execute).await;
    remove_earlier_attempt(&mut shared.borrow_mut())?;
    state::restore_settings(&mut shared.borrow_mut(), &settings)?;
    let (tally, counts) =
        load_and_verify(shared, path, Present::Flushed, losses, plan.request.on_loss).await?;
    wait_until(shared, can_execute).await;
    let last_seq = {
        let core = &mut *shared.borrow_mut();
        if let Some(map) = &shard_map {
            claims::adopt(core, map);
        }
        state::finish(core, &tally.state, Route::Recovery)?;
        source::log(core, Source::default());
        source::restore::log_records(core);
        plan.has_logged_end.set(true);
        core.group.keyspace().dirty.need_of_all()
    };
    wait_until(shared, |core| core.group.committed() >= last_seq).await;
    Ok(counts)
}

fn remove_earlier_attempt(core: &mut Core) -> Result<(), ImportError> {
    core.tick();
    // Each attempt has flushed the scripts. Before the first, any setting is the operator's.
    if core.group.keyspace().scripts.flushes_count() > 0 {
        state::remove_settings(core);
    }
    let commands: [&[&[u8]]; 3] = [
        &[b"FLUSHALL"],
        &[b"FUNCTION", b"FLUSH"],
        &[b"SCRIPT", b"FLUSH"],
    ];
    for command in commands {
        internal::record(&mut core.group, command).map_err(failed("FLUSHALL"))?;
    }
    completion::propagate(core);
    Ok(())
}

//! Executes the items that `source` reads, on the command thread, as effects in the log.
//!
//! Each key is verified against the input right after it is stored. A time slice lasts at most
//! [`TIME_SLICE_MAX`] plus one item.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_engine::commands::generic::bless;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::error::ClusterError;
use holdfast_engine::keyspace::{DatabaseIndex, KEYS_WARMED_AT_ONCE};
use holdfast_engine::options::Compatibility;
use holdfast_engine::state::Entries;
use holdfast_formats::DecimalBuffer;
use smallvec::SmallVec;
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::commands::{self, Replayer};
use super::coverage;
use super::indexes::mirror::IndexMirror;
use super::source;
use super::source::{Batch, SourceError};
use super::state::restore_users;
use super::upload::Uploader;
use super::{
    BATCHES_WAITING_MAX, ImportError, POLL_INTERVAL, REPORT_INTERVAL, ledgers, scripts,
    verify_totals, volumes, wait_until,
};
use crate::client::refusal::OUT_OF_PROCESS_MEMORY;
use crate::migration::import::item::Item;
use crate::migration::state::queue::Counts;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::effects::internal;
use crate::node::exec::blocking;
use crate::node::exec::memory::eviction;
use crate::node::exec::memory::process_memory;
use crate::node::exec::scripts::sandbox_limits;
use crate::node::files::import_options::Present;
use crate::node::settings::compatibility;
use crate::platform::allocator::{self, Exemption};
use crate::platform::{clock, thread};
use crate::raft_group::role::Space;

/// How long items are executed before other tasks can run.
pub(super) const TIME_SLICE_MAX: Duration = Duration::from_millis(1);

/// Totals of what an import has executed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    /// Keys that were stored.
    keys: u64,
    /// The users, settings and change rules of the source.
    pub(super) state: Entries,
    /// The indexes of RediSearch, if they are imported.
    pub(super) indexes: Option<IndexMirror>,
    /// The digest of the keys at the time they were stored.
    digest: Digest,
    /// That of the large keys, which the reader cannot compute.
    large_digest: Digest,
    items_count: u64,
}

/// Reads the files on another thread, executes their items, and verifies the totals.
///
/// # Errors
/// Stops at the first item that cannot be read or executed. Earlier items stay.
pub(super) async fn read_and_execute(
    shared: &Shared,
    settings: source::Settings,
    present: Present,
) -> Result<(Tally, Counts), ImportError> {
    let _suspension = shared.borrow().eviction.suspend();
    let failed_builds_count = || shared.borrow().eviction.failed_builds_count();
    let failed_before = failed_builds_count();
    let mut replayer = Replayer::new(&settings, sandbox_limits(&shared.borrow().config));
    let state = Arc::clone(&settings.state);
    let missing_slots = Arc::clone(&settings.missing_slots);
    let uploader = Uploader::new(&settings, present);
    let (sender, receiver) = mpsc::channel(BATCHES_WAITING_MAX);
    let read = move || source::read(&settings, &sender);
    let reader = thread::spawn_blocking(|| allocator::with_exemption(read));
    // The reader's exemption grows with each batch, and this one shrinks as they are freed.
    let mut freed = Exemption::default();
    shared.borrow_mut().features.migration.queue_mut().script = None;
    let mut tally = execute_all(
        shared,
        receiver,
        present,
        &mut replayer,
        uploader,
        &mut freed,
    )
    .await?;
    while shared.borrow().execution.scripts().is_busy() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    scripts::check_last(&shared.borrow())?;
    let (counts, _) = reader.await.map_err(|_| SourceError::Died)?;
    let mut counts = counts?;
    counts.skipped += replayer.omissions.skipped;
    let mode = counts
        .compatibility
        .or_else(|| replayer.origin().compatibility());
    if let Some(mode) = mode.filter(|_| present != Present::Replaced) {
        wait_until(shared, can_execute).await;
        let core = &mut *shared.borrow_mut();
        compatibility::adopt(core, mode);
        completion::propagate(core);
    }
    tally.indexes = replayer.indexes;
    tally.state = state.get().cloned().unwrap_or_default();
    verify_totals(&counts, tally.keys, tally.digest)?;
    counts.digest = counts.digest.plus(tally.large_digest);
    drop(freed);
    check_fits(shared).await?;
    if failed_builds_count() > failed_before {
        return Err(ImportError::Memory);
    }
    if missing_slots
        .get()
        .is_some_and(|it| it == coverage::UNKNOWN)
    {
        warn!(
            "the keys use too few slots to tell whether the dump of a master is missing; compare the key count with the source's"
        );
    }
    Ok((tally, counts))
}

/// The last item may have crossed `maxmemory`. A copy of a primary is checked at its promotion.
async fn check_fits(shared: &Shared) -> Result<(), ImportError> {
    wait_until(shared, |core| {
        core.config.maxmemory == 0 || core.has_primary() || eviction::are_indexes_built(core)
    })
    .await;
    let fits = |core: &Core| core.has_primary() || !eviction::is_imminent(core);
    wait_until(shared, |core| {
        fits(core) || core.lazy_free.pending_count() == 0
    })
    .await;
    fits(&shared.borrow()).ok_or(ImportError::Memory)
}

async fn execute_all(
    shared: &Shared,
    mut batches: mpsc::Receiver<Batch>,
    present: Present,
    replayer: &mut Replayer,
    mut uploader: Uploader,
    freed: &mut Exemption,
) -> Result<Tally, ImportError> {
    let started = Instant::now();
    let (mut tally, mut reported) = (Tally::default(), started);
    while let Some(batch) = batches.recv().await {
        match &batch {
            Batch::Items(items) => {
                execute_items(shared, items, present, replayer, &mut tally).await?;
            }
            Batch::Piece(upload, step, piece) => {
                uploader.stage(shared, (upload, *step), piece).await?;
            }
            Batch::Users(source, route) => {
                write(shared, |core| restore_users(core, source, *route)).await?;
            }
            Batch::Volume(file, listed) => volumes::add(shared, file.clone(), listed).await?,
            Batch::Ledger(ledger, arrival) => ledgers::mark(shared, ledger, *arrival).await?,
            Batch::End(key) => {
                tally.large_digest = tally.large_digest.plus(uploader.finish(shared, key).await?);
                tally.keys += 1;
                tally.items_count += 1;
            }
        }
        freed.cover(|| drop(batch));
        let executed = tally.items_count;
        shared
            .borrow_mut()
            .features
            .migration
            .queue_mut()
            .items_count = executed;
        if reported.elapsed() >= REPORT_INTERVAL {
            reported = Instant::now();
            let rate = executed as f64 / started.elapsed().as_secs_f64();
            info!(executed, per_second = rate as u64, "importing");
        }
    }
    Ok(tally)
}

async fn execute_items(
    shared: &Shared,
    items: &[Item],
    present: Present,
    replayer: &mut Replayer,
    tally: &mut Tally,
) -> Result<(), ImportError> {
    let mut done_count = 0;
    while done_count < items.len() {
        let must_wait = {
            let mut core = shared.borrow_mut();
            if !core.group.is_leading() {
                return Err(ImportError::Stopped);
            }
            let slice_start = clock::now();
            core.tick();
            while can_write(&core)
                && clock::elapsed(slice_start) < TIME_SLICE_MAX
                && let Some(item) = items.get(done_count)
            {
                if done_count.is_multiple_of(KEYS_WARMED_AT_ONCE) {
                    warm(&core, &items[done_count..]);
                }
                execute_item(&mut core, item, present, replayer, tally)?;
                tally.items_count += 1;
                done_count += 1;
            }
            core.features.migration.queue_mut().items_count = tally.items_count;
            !can_write(&core)
        };
        if must_wait {
            tokio::time::sleep(POLL_INTERVAL).await;
        } else {
            tokio::task::yield_now().await;
        }
        await_seal_of_large_batch(shared).await;
    }
    Ok(())
}

/// Prefetches the places of the next keys, which a file has in no useful order.
fn warm(core: &Core, items: &[Item]) {
    if let Some(Item::Key { database, .. }) = items.first() {
        let keys = items.iter().map_while(|item| match item {
            Item::Key { key, .. } => Some(key.as_slice()),
            _ => None,
        });
        core.group.keyspace().warm(DatabaseIndex(*database), keys);
    }
}

/// The open batch grows while commits are slow, and a follower applies it in one step.
async fn await_seal_of_large_batch(shared: &Shared) {
    let seq = shared.borrow().group.keyspace().dirty.filling();
    wait_until(shared, |core| {
        core.config.cluster.is_empty()
            || !core.group.is_leading()
            || !core.group.replication().batch_is_large()
            || core.group.keyspace().dirty.filling() != seq
    })
    .await;
}

/// Makes one change, as soon as writes may be executed.
pub(super) async fn write(
    shared: &Shared,
    change: impl FnOnce(&mut Core) -> Result<(), ImportError>,
) -> Result<(), ImportError> {
    let is_leading = |core: &Core| core.group.is_leading();
    super::wait_until(shared, |core| can_write(core) || !is_leading(core)).await;
    let core = &mut *shared.borrow_mut();
    if !is_leading(core) {
        return Err(ImportError::Stopped);
    }
    core.tick();
    change(core)?;
    completion::propagate(core);
    Ok(())
}

/// Whether writes may be executed now.
pub(super) fn can_write(core: &Core) -> bool {
    !core.group.replication().is_full()
        && core.may_log(Space::Ordinary)
        && core.eviction.headroom() != eviction::Headroom::Coming
        && !process_memory::holds_writes(core)
}

/// Ends an import before the kernel would kill the node.
pub(super) fn check_process_memory(core: &mut Core) -> Result<(), ImportError> {
    match process_memory::check(core) {
        true => Err(failed("RESTORE")(
            ClusterError::Refused(OUT_OF_PROCESS_MEMORY.into()).into(),
        )),
        false => Ok(()),
    }
}

/// Whether this node leads, and writes may be executed now.
pub(super) fn can_execute(core: &Core) -> bool {
    core.group.may_serve() && can_write(core)
}

fn execute_item(
    core: &mut Core,
    item: &Item,
    present: Present,
    replayer: &mut Replayer,
    tally: &mut Tally,
) -> Result<(), ImportError> {
    scripts::check_last(core)?;
    check_process_memory(core)?;
    if eviction::make_room(core) == eviction::Headroom::Lacking {
        return Err(ImportError::Memory);
    }
    match item {
        Item::Key {
            database,
            key,
            digest,
            ..
        } if core
            .group
            .keyspace()
            .change_rules
            .is_stream(DatabaseIndex(*database), key) =>
        {
            warn!(key = %key.escape_ascii(), "not imported: the key is a change stream here");
            (tally.keys, tally.digest) = (tally.keys + 1, tally.digest.plus(*digest));
        }
        Item::Key { .. } => restore_key(core, item, present, tally)?,
        Item::Command {
            database,
            arguments,
        } => {
            let command: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
            if scripts::is_call(&command) {
                // Only Redis up to 6.2 logs a script in place of its effects.
                if present != Present::Replaced {
                    compatibility::adopt(core, Compatibility::Seven);
                }
                scripts::run(core, replayer.origin(), DatabaseIndex(*database), &command)?;
            } else {
                let (mut engine, table) = core.group.engine_with_replay_table();
                replayer.replay(&mut engine, table, DatabaseIndex(*database), &command)?;
            }
        }
        Item::Library(code) => {
            let (mut engine, table) = core.group.engine_with_replay_table();
            let command: [&[u8]; 4] = [b"FUNCTION", b"LOAD", b"REPLACE", code];
            replayer.replay(&mut engine, table, DatabaseIndex(0), &command)?;
        }
        Item::Script(body) => {
            let loaded = internal::record(&mut core.group, &[b"SCRIPT", b"LOAD", body]);
            loaded.map_err(failed("SCRIPT LOAD"))?;
        }
    }
    blocking::serve_touched_keys(core);
    completion::propagate(core);
    Ok(())
}

fn restore_key(
    core: &mut Core,
    item: &Item,
    present: Present,
    tally: &mut Tally,
) -> Result<(), ImportError> {
    let Item::Key {
        database,
        key,
        payload,
        expires_at_ms,
        is_blessed,
        idle_seconds,
        frequency,
        digest,
    } = item
    else {
        return Ok(());
    };
    tally.keys += 1;
    let mut ttl = DecimalBuffer::new();
    with_restore_options(present, (*idle_seconds, *frequency), |options| {
        let mut command = SmallVec::<&[u8], 8>::from([
            &b"RESTORE"[..],
            key,
            ttl.format(expires_at_ms.unwrap_or(0)),
            payload,
            b"ABSTTL",
        ]);
        command.extend_from_slice_copy(options);
        core.in_log_time(|core| {
            let (mut engine, table) = core.group.engine_with_replay_table();
            commands::execute(&mut engine, table, DatabaseIndex(*database), &command)
        })
    })?;
    let found = digest::of_name(core.group.keyspace(), DatabaseIndex(*database), key);
    if found != Some(*digest) {
        return Err(ImportError::Key(key.escape_ascii().to_string()));
    }
    if *is_blessed {
        let (mut engine, table) = core.group.engine_with_replay_table();
        commands::execute(
            &mut engine,
            table,
            DatabaseIndex(*database),
            &bless::effect(key),
        )?;
    }
    tally.digest = tally.digest.plus(*digest);
    Ok(())
}

/// Calls `run` with the options of RESTORE for a key with this idle time or LFU counter.
pub(super) fn with_restore_options<R>(
    present: Present,
    usage: (Option<u64>, Option<u8>),
    run: impl FnOnce(&[&[u8]]) -> R,
) -> R {
    let usage = match usage {
        (Some(seconds), _) => Some((&b"IDLETIME"[..], seconds.to_string())),
        (None, Some(frequency)) => Some((&b"FREQ"[..], frequency.to_string())),
        (None, None) => None,
    };
    let mut options = SmallVec::<&[u8], 3>::new();
    if present == Present::Replaced {
        options.push(b"REPLACE");
    }
    if let Some((name, value)) = &usage {
        options.extend([*name, value.as_bytes()]);
    }
    run(&options)
}

pub(super) fn failed(name: &str) -> impl FnOnce(holdfast_engine::CommandError) -> ImportError {
    let name = name.to_owned();
    move |source| ImportError::Failed { name, source }
}

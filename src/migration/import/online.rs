//! HOLDFAST IMPORT: imports files while the node serves.
//!
//! The result goes to INFO and the server log. After an error, what was already executed stays;
//! each key is imported atomically. `migration::state::source::online` keeps that part from being served if the
//! import has flushed the old keys, or if no leader is left to report its failure.

use std::sync::Arc;

use holdfast_engine::imports::Stage;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::state::Route;
use tracing::{error, info};

use super::dry_run::validate;
use super::execute::{read_and_execute, write};
use super::losses::{self, Reading};
use super::source::{self, Commands};
use super::{ImportError, as_long_as, identity, ledgers, state, wait_until};
use crate::ledger::calls::check_flush;
use crate::migration::state::queue::{Counts, Imported};
use crate::migration::state::source::online as stage;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::effects::hiding;
use crate::node::effects::internal;
use crate::node::exec::blocking;
use crate::node::files::import_options::{ImportOptions, Present};
use crate::shards::plans::import::{is_for_all_shards, note_added_rules};

/// Imports while the node serves.
pub(crate) async fn run(shared: Shared, options: ImportOptions) {
    let result = import(&shared, &options).await;
    stage::stop(&mut shared.borrow_mut());
    shared
        .borrow_mut()
        .features
        .migration
        .queue_mut()
        .kept_ledgers = None;
    let path = options.path;
    let result = match result {
        Ok(counts) => {
            info!(
                path = %path.display(),
                keys = counts.keys,
                commands = counts.commands,
                expired = counts.expired,
                skipped = counts.skipped,
                digest = %counts.digest,
                "imported; the keys from RDB data were verified against the input"
            );
            Ok(Imported { path, counts })
        }
        Err(error) => {
            error!(path = %path.display(), %error, "import failed; the data imported so far remains");
            Err(error.to_string())
        }
    };
    shared
        .borrow_mut()
        .features
        .migration
        .queue_mut()
        .last_import = Some(result);
}

fn settings(core: &Core, options: &ImportOptions) -> source::Settings {
    let commands = match options.present {
        Present::Replaced => Commands::Refused,
        Present::Absent | Present::Flushed => Commands::Executed,
    };
    let route = match (is_for_all_shards(core), options.present) {
        (false, Present::Absent) => Route::Import,
        (false, _) => Route::ImportOverData,
        (true, Present::Absent) => Route::ShardImport,
        (true, _) => Route::ShardImportOverData,
    };
    source::Settings {
        on_loss: options.on_loss,
        ..source::Settings::new(core, &options.path, commands, route)
    }
}

async fn import(shared: &Shared, options: &ImportOptions) -> Result<Counts, ImportError> {
    if !is_for_all_shards(&shared.borrow()) {
        identity::refuse_all_shards(shared, &options.path).await?;
    }
    let losses = identity::losses_of_one_shard(shared, &options.path).await?;
    let for_checks = settings(&shared.borrow(), options);
    if options.present == Present::Flushed {
        losses::check(for_checks.clone(), losses, Reading::Unseen).await?;
        validate(shared, for_checks).await?;
    } else {
        losses::check(for_checks, losses, Reading::Served).await?;
    }
    // The flush must not land between two commands of a suspended script.
    wait_until(shared, |core| !core.execution.scripts().is_busy()).await;
    let settings = {
        let mut core = shared.borrow_mut();
        if !core.group.is_leading() {
            return Err(ImportError::Stopped);
        }
        let before = core.group.keyspace().import;
        match options.present {
            Present::Absent if core.group.keyspace().has_client_keys() => {
                return Err(ImportError::NotEmpty);
            }
            Present::Absent => stage::begin(&mut core, before),
            Present::Replaced => {}
            Present::Flushed => {
                let flushed = check_flush(&core)
                    .and_then(|()| internal::execute(&mut core, DatabaseIndex(0), &[b"FLUSHALL"]));
                flushed.map_err(|source| ImportError::Failed {
                    name: "FLUSHALL".to_owned(),
                    source,
                })?;
                // After the flush, so that the doctor finds a whole state just before it.
                stage::begin(&mut core, before);
                blocking::serve_touched_keys(&mut core);
            }
        }
        completion::propagate(&mut core);
        ledgers::note_kept(&mut core);
        core.features.migration.queue_mut().replays_commands = options.present != Present::Replaced;
        hiding::update(&mut core);
        let settings = settings(&core, options);
        core.features.migration.queue_mut().foreign_count = Arc::clone(&settings.foreign_count);
        core.features.migration.queue_mut().missing_slots = Arc::clone(&settings.missing_slots);
        settings
    };
    let term = shared.borrow().group.replication().term();
    // Settings of its own, because a read counts keys in them.
    let for_check = self::settings(&shared.borrow(), options);
    ledgers::check_kept(shared, for_check).await?;
    let is_same_term = |core: &Core| core.group.replication().term() == term;
    let executed = as_long_as(
        shared,
        is_same_term,
        load(shared, settings, options.present),
    )
    .await;
    end_replay(&mut shared.borrow_mut());
    let counts = executed?;
    await_commit(shared, term).await?;
    Ok(counts)
}

fn end_replay(core: &mut Core) {
    core.features.migration.queue_mut().replays_commands = false;
    hiding::update(core);
}

/// Waits until all that this leader has executed is applied. Fails if its term ends first.
async fn await_commit(shared: &Shared, term: u64) -> Result<(), ImportError> {
    let required_seq = {
        let core = shared.borrow();
        // `executed_seq` counts only sealed batches, so wait for the open one as well.
        core.group.replication().executed_seq(core.group.keyspace()) + 1
    };
    wait_until(shared, |core| {
        let is_idle = core.group.replication().uncommitted_bytes() == 0;
        core.group.replication().is_applied_through(required_seq)
            || is_idle
            || core.group.replication().term() != term
    })
    .await;
    if shared.borrow().group.replication().term() != term {
        return Err(ImportError::Stopped);
    }
    Ok(())
}

/// Executes the source, and then adds its state other than keys.
async fn load(
    shared: &Shared,
    settings: source::Settings,
    present: Present,
) -> Result<Counts, ImportError> {
    let route = settings.route;
    let executed = read_and_execute(shared, settings, present).await;
    // Nothing was erased, and this leader reports the error.
    let is_reported = !matches!(executed, Ok(_) | Err(ImportError::Stopped));
    let is_running = shared.borrow().group.keyspace().import == Stage::Running;
    // Commands may have left a ledger at an earlier moment, in which it would pay later ids again.
    let has_ledger = ledgers::whole(&shared.borrow()).next().is_some();
    if is_reported && is_running && present == Present::Absent && !has_ledger {
        let end = |core: &mut Core| {
            stage::end(core);
            Ok(())
        };
        write(shared, end).await?;
    }
    let (tally, counts) = executed?;
    write(shared, |core| {
        let rules_before = core.group.keyspace().change_rules.clone();
        state::finish(core, &tally.state, route)?;
        note_added_rules(core, &rules_before);
        stage::end(core);
        Ok(())
    })
    .await?;
    Ok(counts)
}

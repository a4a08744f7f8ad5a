//! SHARD IMPORT: every shard's leader imports the same files, and keeps the keys of its own slots.
//!
//! No slot moves to or from a shard while it imports. One could move between the end of one shard's
//! import and the start of another's, so each names its slots as it starts, and together they must
//! name every slot once.

use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_engine::CommandError;
use holdfast_engine::changes::{self, Rule, Rules};
use holdfast_files::OnLoss;

use super::report::{self, Scope};
use super::{all_ok, ask_each, number, refusal, text};
use crate::ledger::calls;
use crate::node::core::{Core, Shared};
use crate::node::features;
use crate::node::files::import_options::{ImportOptions, Present};
use crate::node::files::paths::Resolved;
use crate::platform::random::random_hex;
use crate::shards;
use crate::shards::link::Answer;
use crate::shards::moves;

/// How often the coordinator asks whether the imports have ended.
const ASK_INTERVAL: Duration = Duration::from_millis(50);

const MODES: [(Present, &[u8]); 3] = [
    (Present::Absent, b"EMPTY"),
    (Present::Flushed, b"FLUSH"),
    (Present::Replaced, b"REPLACE"),
];

/// Starts an import on this node.
pub(crate) fn start_here(core: &mut Core, options: ImportOptions) -> Result<(), CommandError> {
    if !core.group.is_leading() || core.has_primary() {
        return Err(CommandError::ImportFollows);
    }
    if moves::is_busy(core) || shards::is_fenced(core) {
        return Err(refusal("this shard's slots are changing; see SHARD STATUS").into());
    }
    if options.present == Present::Absent && core.group.keyspace().has_client_keys() {
        return Err(CommandError::ImportNotEmpty);
    }
    if options.present == Present::Flushed {
        calls::check_flush(core)?;
    }
    if !features::begin_import(core, options) {
        return Err(CommandError::TransferUnderway);
    }
    core.features.shards.plans.import.clear();
    core.features.shards.plans.imported_rules = Rules::default();
    Ok(())
}

/// Whether the last import on this node is a part of SHARD IMPORT.
pub(crate) fn is_for_all_shards(core: &Core) -> bool {
    !core.features.shards.plans.import.is_empty()
}

/// Coordinates the import of `name`, and replies with each shard's counts.
pub(crate) async fn run(
    shared: Shared,
    name: Vec<u8>,
    present: Present,
    on_loss: OnLoss,
) -> Result<Answer, String> {
    let (_, reports) = report::gather(&shared, Scope::Brief).await?;
    for (shard, report) in &reports {
        let report = report.as_ref().map_err(|error| format!("ERR {error}"))?;
        if report.is_active() {
            return Err("ERR slots are moving; try again when SHARD STATUS is stable".to_owned());
        } else if present == Present::Absent && report.keys_count > 0 {
            return Err(CommandError::ImportNotEmpty.to_string());
        } else if present == Present::Flushed && report.has_ledger {
            return Err(format!(
                "ERR FLUSH would delete a ledger on shard {shard}; only LEDGER.DROP does that"
            ));
        }
    }
    let shards: Vec<_> = reports.into_keys().collect();
    let id = random_hex().into_bytes();
    let mode = MODES.iter().find(|(mode, _)| *mode == present);
    let mode = mode.map_or(&b""[..], |(_, word)| *word);
    let mut request: Vec<&[u8]> = vec![b"IMPORT", &id, &name, mode];
    request.extend((on_loss == OnLoss::Allow).then_some(&b"ALLOWLOSS"[..]));
    let started = ask_each(&shared, &shards, &request).await;
    // Also after a failure, the reply waits for the imports that have started.
    let ended = loop {
        let ended = ask_each(&shared, &shards, &[b"IMPORTED", &id]).await;
        if !ended.values().flatten().any(|it| *it == Answer::Null) {
            break ended;
        }
        tokio::time::sleep(ASK_INTERVAL).await;
    };
    let covered = all_ok(started).and_then(|slots| report::check_coverage(&slots));
    let ended = covered.and(all_ok(ended));
    if ended.is_err() {
        // SHARD STATUS warns of a shard that misses this, since its rules then differ.
        ask_each(&shared, &shards, &[b"IMPORTFAILED", &id]).await;
    }
    let counts = ended?.into_iter().map(|(shard, counts)| {
        let count = |at: usize| counts.items().and_then(|it| it.get(at)).cloned();
        let names = ["keys", "other-shards", "missing-slots"]
            .into_iter()
            .enumerate();
        let known = names.filter_map(|(at, name)| {
            Some((text(name), count(at).filter(|it| *it != Answer::Null)?))
        });
        Answer::Map(
            [(text("shard"), number(shard))]
                .into_iter()
                .chain(known)
                .collect(),
        )
    });
    Ok(Answer::Array(counts.collect()))
}

/// Answers `IMPORT id name mode [ALLOWLOSS]` with this shard's slots.
pub(super) fn begin(
    core: &mut Core,
    id: &[u8],
    file: Result<Resolved, CommandError>,
    words: &[&[u8]],
) -> Result<Answer, String> {
    let start = || {
        let (mode, on_loss) = match *words {
            [mode] => (mode, OnLoss::Refuse),
            [mode, b"ALLOWLOSS"] => (mode, OnLoss::Allow),
            _ => return Err(CommandError::Syntax),
        };
        let found = MODES.iter().find(|(_, word)| *word == mode);
        let present = found.ok_or(CommandError::Syntax)?.0;
        let path = file?.path;
        start_here(
            core,
            ImportOptions {
                path,
                present,
                on_loss,
            },
        )
    };
    start().map_err(|error| error.to_string())?;
    core.features.shards.plans.import = id.to_vec();
    Ok(report::own_slots(core))
}

/// Answers `IMPORTED id`: Null while it runs, and then the keys that were taken and skipped, and
/// the slots that the files lack.
pub(super) fn outcome(core: &Core, id: &[u8]) -> Result<Answer, String> {
    let jobs = features::transfers(core);
    let is_known = core.features.shards.plans.import == id;
    match &jobs.last_import {
        _ if is_known && jobs.is_importing() => Ok(Answer::Null),
        Some(Ok(done)) if is_known => Ok(Answer::Array(vec![
            number(done.counts.keys),
            number(jobs.foreign_count.load(Ordering::Relaxed)),
            jobs.missing_slots.get().map_or(Answer::Null, text),
        ])),
        Some(Err(error)) if is_known => Err(format!("ERR {error}")),
        _ => Err("ERR the leader changed during the import".to_owned()),
    }
}

/// Remembers which change rules an import has just added to those in `before`.
pub(crate) fn note_added_rules(core: &mut Core, before: &Rules) {
    let is_new = |rule: &&Rule| before.named(rule.database, &rule.name).is_none();
    let added = core.group.keyspace().change_rules.iter().filter(is_new);
    core.features.shards.plans.imported_rules = added.cloned().collect();
}

/// Answers `IMPORTFAILED id`. With these rules, the next attempt would skip the streams of its source,
/// and capture every key.
pub(super) fn remove_added_rules(core: &mut Core, id: &[u8]) -> Answer {
    if core.features.shards.plans.import == id {
        for rule in std::mem::take(&mut core.features.shards.plans.imported_rules).iter() {
            changes::remove(&mut core.group.engine(), rule.database, &rule.name);
        }
    }
    Answer::ok()
}

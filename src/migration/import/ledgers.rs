//! Keeps an import away from the ledgers that a node has, and clients away from those that it brings.

use std::sync::Arc;

use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger::{guard, import_mark_key, is_arriving, owner_of};

use super::execute::{failed, write};
use super::source;
use super::source::{Arrival, Batch};
use super::{ImportError, commands, in_background};
use crate::ledger::calls;
use crate::migration::import::item::Item;
use crate::node::core::{Core, Shared};

/// From now until the import ends, only the ledgers that exist take calls.
pub(super) fn note_kept(core: &mut Core) {
    let kept = whole(core).map(|(database, name)| (database, Box::from(name)));
    let kept = Arc::new(kept.collect());
    core.features.migration.queue_mut().kept_ledgers = Some(kept);
}

/// The node's ledgers, without what an earlier import has left of one.
pub(super) fn whole(core: &Core) -> impl Iterator<Item = (DatabaseIndex, &[u8])> {
    let keyspace = core.group.keyspace();
    calls::guarded(keyspace).filter(|it| !is_arriving(keyspace, it.0, it.1))
}

/// Marks a ledger before its first key, in place of any remains of it, or removes that mark after its head.
pub(super) async fn mark(
    shared: &Shared,
    (database, ledger): &(DatabaseIndex, Vec<u8>),
    arrival: Arrival,
) -> Result<(), ImportError> {
    let Some(key) = import_mark_key(ledger) else {
        return Ok(());
    };
    write(shared, |core| {
        let has_remains = is_arriving(core.group.keyspace(), *database, ledger);
        let (mut engine, table) = core.group.engine_with_replay_table();
        let mut run = |words: &[&[u8]]| commands::execute(&mut engine, table, *database, words);
        match arrival {
            Arrival::Begins if has_remains => run(&[b"LEDGER.DROP", ledger])?,
            Arrival::Begins => {}
            Arrival::Ends => return run(&[b"DEL", &key]),
        }
        run(&[b"SET", &key, b"1"])
    })
    .await
}

/// Reads the whole source, unless there is no such ledger.
///
/// # Errors
/// The source has a key of one, or cannot be read.
pub(super) async fn check_kept(
    shared: &Shared,
    settings: source::Settings,
) -> Result<(), ImportError> {
    let kept = shared
        .borrow()
        .features
        .migration
        .queue()
        .kept_ledgers
        .clone();
    let Some(kept) = kept.filter(|it| !it.is_empty()) else {
        return Ok(());
    };
    let find = move || {
        let mut found = None;
        let mut note = |database, key: &[u8]| {
            let ledger = (database, Box::from(owner_of(key).unwrap_or(key)));
            if kept.contains(&ledger) {
                found = Some(ledger.1);
            }
        };
        let read = source::read_into(&settings, &mut |batch| {
            for_each_key(&batch, &mut note);
            Ok(())
        });
        read.map(|_| found)
    };
    let Some(ledger) = in_background(find).await?? else {
        return Ok(());
    };
    let refusal = guard::refusal(shared.borrow().group.keyspace(), &ledger);
    Err(failed("RESTORE")(refusal))
}

fn for_each_key(batch: &Batch, visit: &mut impl FnMut(DatabaseIndex, &[u8])) {
    match batch {
        Batch::Items(items) => {
            for item in items {
                if let Item::Key { database, key, .. } = item {
                    visit(DatabaseIndex(*database), key);
                }
            }
        }
        Batch::End(key) => visit(key.upload.database, &key.upload.key),
        Batch::Users(..) | Batch::Piece(..) | Batch::Volume(..) | Batch::Ledger(..) => {}
    }
}

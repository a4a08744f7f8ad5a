//! Keeps an import away from the ledgers that a node has, and clients away from those that it brings.

use std::sync::Arc;

use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger::{guard, owner_of};

use super::execute::failed;
use super::source;
use super::source::Batch;
use super::{ImportError, in_background};
use crate::ledger::calls;
use crate::migration::import::item::Item;
use crate::node::core::{Core, Shared};

/// From now until the import ends, only the ledgers that exist take calls.
pub(super) fn note_kept(core: &mut Core) {
    let kept = calls::guarded(core.group.keyspace());
    let kept = kept.map(|(database, name)| (database, Box::from(name)));
    let kept = Arc::new(kept.collect());
    core.features.migration.queue_mut().kept_ledgers = Some(kept);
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
        Batch::Users(..) | Batch::Piece(..) | Batch::Volume(..) => {}
    }
}

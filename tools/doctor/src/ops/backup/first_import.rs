//! Tells whether a node awaits or loads the import with which its database begins.
//!
//! A backup does not begin until then. After a failed import it would hold a part of the data, and
//! look newer than the source.

use holdfast_engine::source::{self, Source};
use holdfast_files::leading_fields;

use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::timeline::Timeline;
use crate::inputs::timeline::batch_cursor::BatchCursor;
use crate::inputs::timeline::batches::Chain;

/// The server's marker of a cluster that began with an import.
const INITIAL_IMPORT: &str = "initial-import";

pub(super) fn is_unfinished(
    node: &dyn Timeline,
    interrupt: &Interrupt,
) -> Result<bool, DoctorError> {
    // These are the server's markers. A single node has the first from before its log until it serves.
    let has = |marker: &str| node.location().join(marker).exists();
    let is_single = node.data_set_id() == node.log_id();
    if is_single && has("had-backup") && !has("copy-of-primary") || has("import-unfinished") {
        return Ok(true);
    }
    if is_single || !has(INITIAL_IMPORT) {
        return Ok(false);
    }
    let mut first = 1;
    if let Some(base) = node.bases()?.pop() {
        let Some(file) = node.fetch(&base, interrupt)? else {
            return Ok(true);
        };
        let [field] = leading_fields(file.path(), [source::FIELD]);
        let state = field.and_then(|text| Source::parse(&text));
        if base.time_ms > 0 && state.is_none_or(|it| !it.is_partial()) {
            return Ok(false);
        }
        first = base.index + 1;
    }
    let last = node.horizon(interrupt)?;
    let mut batches = BatchCursor::open(node, first, Chain::default())?;
    while let Some(batch) = batches.next(last, interrupt)? {
        if source::last_in(&batch.body).is_some_and(|it| !it.is_partial()) {
            return Ok(false);
        }
    }
    // Damage must not keep a backup from beginning.
    Ok(batches.check_is_complete().is_ok())
}

/// The log time at which a cluster finished its import, if the node still has its log until then.
pub(super) fn end_ms(
    node: &dyn Timeline,
    interrupt: &Interrupt,
) -> Result<Option<i64>, DoctorError> {
    if !node.location().join(INITIAL_IMPORT).exists() {
        return Ok(None);
    }
    let last = node.horizon(interrupt)?;
    let mut batches = BatchCursor::open(node, 1, Chain::default())?;
    while let Some(batch) = batches.next(last, interrupt)?
        && batches.resumed_at.is_none()
    {
        if source::last_in(&batch.body).is_some_and(|it| !it.is_partial()) {
            return Ok(Some(batch.time_ms));
        }
    }
    Ok(None)
}

//! Names the ONCE records of the requests that a restore has undone, if they are not selected
//! themselves. While such a record exists, a retry gets the old reply and changes nothing.

use std::convert::Infallible;

use holdfast_engine::keyspace::ONCE_RECORD_TAG;

use super::named::Reason;
use super::restorer::Restorer;
use crate::base::error::DoctorError;
use crate::base::name_list::NameList;
use crate::base::progress::Progress;
use crate::inputs::aof::command_names::changed_keys;
use crate::inputs::timeline::batches::{for_each_change, transactions};
use crate::ops::live::keys;
use crate::ops::restore::target::Rebuilt;
use crate::ops::selection::{Selection, Type};

/// Reads the log after the state, and asks the server which of the records it still has.
pub(super) fn name_records(
    state: &Rebuilt<'_>,
    selection: &Selection,
    restorer: &mut Restorer<'_>,
) -> Result<(), DoctorError> {
    if selection.pattern.is_none() && selection.slots.is_none() && !selection.depends_on_values() {
        return Ok(());
    }
    let Restorer {
        plan, nodes, tally, ..
    } = restorer;
    let mut batches = state.later_batches()?;
    let (last, mut records) = (state.timeline.horizon(plan.interrupt)?, NameList::new());
    let progress = Progress::of_entries("Reading the later changes", plan.interrupt);
    while let Some(batch) = batches.next(last, plan.interrupt)? {
        progress.at(batch.index)?;
        for (database, name) in
            transactions(&batch.body).flat_map(|body| records_in(body, selection))
        {
            if plan.database_for(database) == Some(database) {
                records.push(database, &name)?;
            }
        }
    }
    records.for_each_group(&mut |database, names| {
        let replies = keys::ask(nodes, database, b"EXISTS", names)
            .map_err(|what| plan.endpoint.failed(what))?;
        for (name, reply) in names.iter().zip(replies) {
            if reply.is_err() || keys::exists(&reply) {
                tally.note(database, name, Reason::UndoneOnce);
            }
        }
        plan.interrupt.check()
    })?;
    batches.check_is_complete()
}

/// The unselected records that follow a change of a selected key.
fn records_in(transaction: &[u8], selection: &Selection) -> Vec<(u64, Vec<u8>)> {
    let (mut records, mut is_undone) = (Vec::new(), false);
    let Ok(_) = for_each_change(transaction, &mut |database, words| {
        let database = u64::from(database);
        let is_selected =
            |name: &[u8]| selection.wants_database(database) && selection.wants_name(name);
        match words {
            [b"SET", name, value, b"PXAT", _] if value.starts_with(ONCE_RECORD_TAG) => {
                let is_covered = is_selected(name)
                    && selection.wants_value(Type::String, Some(0), || value.len() as u64);
                if std::mem::take(&mut is_undone) && !is_covered {
                    records.push((database, name.to_vec()));
                }
            }
            _ => is_undone |= changed_keys(words).into_iter().any(is_selected),
        }
        Ok::<(), Infallible>(())
    });
    records
}

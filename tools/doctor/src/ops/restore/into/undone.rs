//! Finds the ONCE records of the requests that a restore has undone. While such a record exists, a retry gets the old
//! reply and changes nothing.
//!
//! Those of a ledger's calls are deleted, because the ledger refuses their retries. The others are named, unless the
//! restore rewinds them too.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::keyspace::ONCE_RECORD_TAG;
use holdfast_engine::ledger::owner_of;

use super::ledgers::LedgerId;
use super::named::Reason;
use super::restorer::{OnSurplus, Restorer, STAGING};
use crate::base::error::DoctorError;
use crate::base::name_list::NameList;
use crate::base::progress::Progress;
use crate::inputs::aof::command_names::changed_keys;
use crate::inputs::timeline::batches::{for_each_change, transactions};
use crate::ops::live::keys;
use crate::ops::restore::target::Rebuilt;
use crate::ops::selection::{Selection, Type};

/// Reads the log after the state, and asks the server which of the records it still has.
pub(super) fn settle_records(
    state: &Rebuilt<'_>,
    selection: &Selection,
    restorer: &mut Restorer<'_>,
) -> Result<(), DoctorError> {
    let Restorer {
        plan, nodes, tally, ..
    } = restorer;
    let is_partial =
        selection.pattern.is_some() || selection.slots.is_some() || selection.depends_on_values();
    if !(is_partial && plan.on_surplus.is_some()) && tally.ledgers.is_empty() {
        return Ok(());
    }
    let ledgers = tally.ledgers.iter().map(|it| (&it.id, &it.staged_head[..]));
    let mut undone = Undone {
        selection,
        on_surplus: plan.on_surplus,
        selected_ledgers: &tally.selected_ledgers,
        ledgers: ledgers.collect(),
        of_payments: BTreeSet::new(),
    };
    let mut batches = state.later_batches()?;
    let (last, mut records) = (state.timeline.horizon(plan.interrupt)?, NameList::new());
    let progress = Progress::of_entries("Reading the later changes", plan.interrupt);
    while let Some(batch) = batches.next(last, plan.interrupt)? {
        progress.at(batch.index)?;
        for (database, name) in transactions(&batch.body).flat_map(|body| undone.records_in(body)) {
            if plan.database_for(database) == Some(database) {
                records.push(database, &name)?;
            }
        }
    }
    let mut of_payments = undone.of_payments;
    of_payments.retain(|it| plan.database_for(it.0) == Some(it.0));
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
    delete(of_payments, restorer)?;
    batches.check_is_complete()
}

fn delete(
    records: BTreeSet<(u64, Vec<u8>)>,
    Restorer {
        plan, nodes, tally, ..
    }: &mut Restorer<'_>,
) -> Result<(), DoctorError> {
    let command = if plan.is_dry_run {
        b"EXISTS"
    } else {
        b"UNLINK"
    };
    let mut all = NameList::new();
    for (database, name) in &records {
        all.push(*database, name)?;
    }
    tally.settled_records = records;
    all.for_each_group(&mut |database, names| {
        let replies = keys::ask(nodes, database, command, names)
            .map_err(|what| plan.endpoint.failed(what))?;
        for (name, reply) in names.iter().zip(replies) {
            match reply {
                Ok(count) if count == b"0" => {}
                Ok(_) => tally.note(database, name, Reason::DeletedOnce),
                Err(_) => tally.note(database, name, Reason::UndoneOnce),
            }
        }
        plan.interrupt.check()
    })
}

/// For a restore that overwrites no key. A ledger that it brings back has lost its later calls all the same.
pub(super) fn settle_records_of_ledgers(
    state: &Rebuilt<'_>,
    selection: &Selection,
    restorer: &mut Restorer<'_>,
) -> Result<(), DoctorError> {
    if restorer.tally.stopped.is_none()
        && let Err(error) = settle_records(state, selection, restorer)
    {
        state.interrupt.check()?;
        let what = "cannot delete the ONCE records of undone payments";
        restorer
            .tally
            .missing
            .push(format!("{what}: {}", error.with_causes()));
    }
    Ok(())
}

/// What the restore has undone.
struct Undone<'u> {
    selection: &'u Selection,
    on_surplus: Option<OnSurplus>,
    selected_ledgers: &'u BTreeSet<LedgerId>,
    /// The restored ledgers, until the log shows their restore. Each has its staged head.
    ledgers: BTreeMap<&'u LedgerId, &'u [u8]>,
    /// The records that follow an undone change of a ledger, and that nothing has replaced since.
    of_payments: BTreeSet<(u64, Vec<u8>)>,
}

impl Undone<'_> {
    /// The remaining records that follow undone changes of other keys alone.
    fn records_in(&mut self, transaction: &[u8]) -> Vec<(u64, Vec<u8>)> {
        let (mut records, mut of_key, mut of_ledger) = (Vec::new(), false, false);
        let selection = self.selection;
        let Ok(_) = for_each_change(transaction, &mut |database, words| {
            let database = u64::from(database);
            let is_selected =
                |name: &[u8]| selection.wants_database(database) && selection.wants_name(name);
            match *words {
                [b"SET", name, value, b"PXAT", _] if value.starts_with(ONCE_RECORD_TAG) => {
                    let is_covered = is_selected(name)
                        && selection.wants_value(Type::String, Some(0), || value.len() as u64);
                    let record = (database, name.to_vec());
                    self.of_payments.remove(&record);
                    if of_ledger {
                        self.of_payments.insert(record);
                    } else if of_key && !is_covered {
                        records.push(record);
                    }
                    (of_key, of_ledger) = (false, false);
                }
                [b"RENAME", from, _] if from.starts_with(STAGING) => {
                    self.ledgers.retain(|_, head| *head != from);
                }
                _ => {
                    for key in changed_keys(words) {
                        self.of_payments.remove(&(database, key.to_vec()));
                        let id = (database, owner_of(key).unwrap_or(key).to_vec());
                        match self.selected_ledgers.contains(&id) {
                            true => of_ledger |= self.ledgers.contains_key(&id),
                            false => of_key |= self.on_surplus.is_some() && is_selected(key),
                        }
                    }
                }
            }
            Ok::<(), !>(())
        });
        records
    }
}

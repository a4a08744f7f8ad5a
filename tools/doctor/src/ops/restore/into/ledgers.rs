//! Restores the selected ledgers, each whole, after the other keys.
//!
//! A restored ledger forgets its later calls, so a resend of one would pay again. The server voids
//! the ids that its present ledger has. Those that only the log still shows are collected here.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::ledger::{EFFECT, owner_of};
use holdfast_engine::slots::moves::Step;
use holdfast_ledger::words_of_fact;
use serde::Serialize;

use super::restorer::{OnExisting, Restorer};
use crate::base::error::DoctorError;
use crate::base::progress::Progress;
use crate::base::report::printable;
use crate::inputs::timeline::batches::{for_each_change, move_step};
use crate::ops::restore::target::Rebuilt;

/// A ledger's database in the restored state, and its name.
pub(super) type LedgerId = (u64, Vec<u8>);

/// What the log shows of a ledger after the restored state.
#[derive(Default)]
pub(super) struct Later {
    pub(super) entries_count: u64,
    pub(super) ids: BTreeMap<Vec<u8>, IdState>,
    /// The days that were sealed.
    pub(super) seals: BTreeSet<String>,
    /// Whether the ledger may have had calls after those of this log.
    pub(super) may_go_on: bool,
}

/// What has become of an id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum IdState {
    Held,
    Final,
}

/// A ledger that was restored. In a dry run, one that would be.
#[derive(Debug, Serialize)]
pub(crate) struct RestoredLedger {
    pub(super) database: u64,
    /// Escaped, as in the text report.
    pub(super) name: String,
    /// How many later entries of its journal are gone, at least.
    pub(super) lost_entries: u64,
    pub(super) voided_ids: u64,
    /// The days of the seals that are gone.
    pub(super) undone_seals: BTreeSet<String>,
    #[serde(skip)]
    pub(super) id: LedgerId,
    /// The key whose RENAME ends the restore in the server's log.
    #[serde(skip)]
    pub(super) staged_head: Vec<u8>,
}

impl RestoredLedger {
    pub(super) fn to_text(&self, verb: &str) -> String {
        let seals = match Vec::from_iter(self.undone_seals.iter().cloned()).join(", ") {
            days if days.is_empty() => days,
            days => format!("; seals UNDONE: {days}"),
        };
        format!(
            "the ledger {} (db {}) {verb} restored whole; later entries LOST: {}; later ids voided: {}{seals}\n",
            self.name, self.database, self.lost_entries, self.voided_ids
        )
    }
}

pub(super) fn put_all(
    state: &mut Rebuilt<'_>,
    ledgers: BTreeSet<LedgerId>,
    on_existing: &OnExisting,
    restorer: &mut Restorer<'_>,
) -> Result<(), DoctorError> {
    if ledgers.is_empty() || matches!(on_existing, OnExisting::Verify) {
        return Ok(());
    }
    let unread = |id| {
        let later = Later {
            may_go_on: !state.timeline.is_live(),
            ..Later::default()
        };
        (id, later)
    };
    let mut pending: BTreeMap<_, _> = ledgers.into_iter().map(unread).collect();
    let (read, interrupt) = (read_later(state, &mut pending), state.interrupt);
    interrupt.check()?;
    let volumes = state.supply()?;
    state.for_each_part(&mut |part, _| {
        let is_here = |id: &LedgerId, _: &mut Later| part.ledger_keys(id.0, &id.1).next().is_some();
        for (id, later) in pending.extract_if(.., is_here) {
            restorer.put_ledger((part, &volumes), &id, &later, on_existing);
            interrupt.check()?;
        }
        Ok(())
    })?;
    if let (Err(error), false) = (read, restorer.tally.ledgers.is_empty()) {
        restorer.tally.missing.push(format!(
            "cannot read all later calls of the ledgers, so a resend may pay again if the server did not know its id either: {}",
            error.with_causes()
        ));
    }
    Ok(())
}

fn read_later(
    state: &Rebuilt<'_>,
    ledgers: &mut BTreeMap<LedgerId, Later>,
) -> Result<(), DoctorError> {
    let (mut batches, interrupt) = (state.later_batches()?, state.interrupt);
    let last = state.timeline.horizon(interrupt)?;
    let progress = Progress::of_entries("Reading the later calls", interrupt);
    while let Some(batch) = batches.next(last, interrupt)? {
        progress.at(batch.index)?;
        let Ok(_) = for_each_change(&batch.body, &mut |database, words| {
            note_effect(ledgers, database.into(), words);
            Ok::<(), !>(())
        });
    }
    batches.check_is_complete()
}

/// Below format level 9, the log has the ordinary commands that change a ledger's keys.
fn note_effect(ledgers: &mut BTreeMap<LedgerId, Later>, database: u64, words: &[&[u8]]) {
    if let Some((Step::Give, open)) = move_step(words) {
        for ((_, name), later) in ledgers.iter_mut() {
            later.may_go_on |= open.slots().contains(&hash_slot(name));
        }
    }
    let name = match *words {
        [EFFECT, name, _] => Some(name),
        [b"XADD" | b"HSET", key, ..] => owner_of(key),
        _ => None,
    };
    let Some(later) = name.and_then(|it| ledgers.get_mut(&(database, it.to_vec()))) else {
        return;
    };
    match *words {
        [EFFECT, _, fact] => later.note_fact(&words_of_fact(fact).unwrap_or_default()),
        [b"HSET", key, ref pairs @ ..] => {
            let fields = pairs.iter().step_by(2);
            fields.for_each(|field| later.note_field(key, field));
        }
        _ => later.entries_count += 1,
    }
}

impl Later {
    fn note_fact(&mut self, words: &[Vec<u8>]) {
        let [kind, id, ..] = words else {
            return;
        };
        let (has_entry, state) = match kind.as_slice() {
            b"OPEN" | b"SET" | b"ALLOW" | b"REVOKE" => (true, None),
            b"SEAL" => {
                self.seals.insert(printable(id));
                (true, None)
            }
            b"HOLD" => (true, Some(IdState::Held)),
            b"TRANSFER" | b"REVERSE" | b"CAPTURE" | b"VOID" | b"EXPIRE" => {
                (true, Some(IdState::Final))
            }
            b"REFUSE" => (false, Some(IdState::Final)),
            _ => (false, None),
        };
        self.entries_count += u64::from(has_entry);
        if let Some(state) = state {
            self.note_id(id.clone(), state);
        }
    }

    /// The empty field is no id. A key `ids-N` has each UUIDv7 as its 16 bytes.
    fn note_field(&mut self, key: &[u8], field: &[u8]) {
        match (table_of(key), field.try_into().map(u128::from_be_bytes)) {
            _ if field.is_empty() => {}
            (b"holds", _) => self.note_id(field.to_vec(), IdState::Held),
            (b"ids", _) => self.note_id(field.to_vec(), IdState::Final),
            (table, Ok(bits)) if table.starts_with(b"ids-") => {
                let mut text = format!("{bits:032x}").into_bytes();
                [20, 16, 12, 8]
                    .into_iter()
                    .for_each(|at| text.insert(at, b'-'));
                self.note_id(text, IdState::Final);
            }
            _ => {}
        }
    }

    fn note_id(&mut self, id: Vec<u8>, state: IdState) {
        let known = self.ids.entry(id).or_insert(state);
        *known = state.max(*known);
    }

    /// The warning for a ledger that the server did not have, so that only the log shows its ids.
    pub(super) fn warning(&self, name: &[u8]) -> Option<String> {
        self.may_go_on.then(|| format!(
            "the ids that the ledger {} has used after the end of this source are unknown, so a resend of one PAYS AGAIN; \
             void those of your own records before the writers start",
            printable(name)
        ))
    }
}

/// The end of the name of a ledger's key, such as `accounts`.
pub(super) fn table_of(key: &[u8]) -> &[u8] {
    key.rsplit(|byte| *byte == b':').next().unwrap_or_default()
}

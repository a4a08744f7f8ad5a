//! Restores one ledger: stages its keys under other names, sends its volumes, and lets LEDGER.RESTORE swap them in.
//!
//! Each run has a prefix of its own, so that two runs never mix their keys. One further key holds that
//! prefix, so that the next run finds what a killed one has left.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};

use holdfast_engine::ledger::{journal_key, keys_of, later_ids_key, owner_of, staged_key};
use holdfast_ledger::volume::{self, VolumeName};

use super::{
    Found, INVALID_PAYLOAD, OnExisting, PIPELINE_KEYS, Restorer, Subject, cause_of, payload,
};
use crate::base::report::printable;
use crate::inputs::aof::replay::Replay;
use crate::inputs::backup::error::BackupError;
use crate::model::memory_estimate::memory_of;
use crate::model::stored::Stored;
use crate::ops::journal::reply::Nested;
use crate::ops::live::keys::{self, Live};
use crate::ops::live::nodes::{Request, code_of, is_about_key};
use crate::ops::live::server::Reply;
use crate::ops::restore::into::Reason;
use crate::ops::restore::into::ledgers::{IdState, Later, LedgerId, RestoredLedger, table_of};
use crate::ops::restore::supply::Supply;

/// Starts every key that is staged.
pub(in crate::ops::restore::into) const STAGING: &[u8] = b"hf-restore:";
/// The start of the reply to a LEDGER.RESTORE that has passed all other checks.
const NOTHING_STAGED: &str = "ERR no ledger is staged";
const VALID: &str = "the state has a ledger of this name, and the prefix has no brace";

/// A ledger of the restored state.
#[derive(Clone, Copy)]
struct Ledger<'l> {
    part: &'l Replay,
    volumes: &'l Supply<'l>,
    source: u64,
    name: &'l [u8],
    prefix: &'l [u8],
}

/// What the server has under a ledger's name, as far as the swap cares.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occupant {
    /// Nothing may be overwritten.
    MustBeAbsent,
    AnyLedger,
    OtherKey,
}

/// What a restore takes back.
struct Undone {
    voided_ids: u64,
    /// Those of them that are known.
    listed: Vec<Vec<u8>>,
    /// Their days.
    seals: BTreeSet<String>,
}

/// Why a volume has not reached the server.
struct Unsent(String);

impl From<BackupError> for Unsent {
    fn from(error: BackupError) -> Self {
        Self(format!("cannot read a volume: {error}"))
    }
}

impl Restorer<'_> {
    /// Restores a ledger, unless the restore has stopped. It counts as one key.
    pub(in crate::ops::restore::into) fn put_ledger(
        &mut self,
        (part, volumes): (&Replay, &Supply<'_>),
        id @ (source, name): &LedgerId,
        later: &Later,
        on_existing: &OnExisting,
    ) {
        self.flush();
        let Some(database) = self.plan.database_for(*source) else {
            self.tally.other_databases += 1;
            return;
        };
        let damage = part.ledger_damage(*source, name);
        if damage.is_none() && !part.key(*source, name).is_some_and(|it| it.is_of_ledger()) {
            return self.tally.missing.push(format!(
                "the consumer groups of the ledger {} are not restored, because it was not open yet",
                printable(name)
            ));
        }
        self.database = database;
        self.tally.selected_ledgers.insert(id.clone());
        let run = format!("{}:", RandomState::new().hash_one(name));
        let ledger = Ledger {
            part,
            volumes,
            source: *source,
            name,
            prefix: &[STAGING, run.as_bytes()].concat(),
        };
        let result = match damage {
            _ if self.tally.stopped.is_some() => Ok(()),
            Some(it) => Err(format!(
                "BROKEN at that moment too, so choose an earlier one: {it}"
            )),
            None => self.restore_ledger(ledger, later, on_existing),
        };
        match result {
            Ok(()) => {}
            Err(error)
                if is_about_key(&error) || matches!(code_of(&error), "BROKEN" | "ASSERT") =>
            {
                self.tally.note(*source, name, Reason::Refused(error));
            }
            Err(error) => self.tally.stopped = Some(error),
        }
    }

    fn restore_ledger(
        &mut self,
        ledger: Ledger<'_>,
        later: &Later,
        on_existing: &OnExisting,
    ) -> Result<(), String> {
        let (source, name) = (ledger.source, ledger.name);
        let live_count = self.entries_added(name);
        let found = self.compare_ledger_with_server(ledger, live_count)?;
        let subject = Subject {
            database: source,
            name,
            on_existing,
        };
        if !self.needs_write(subject, &found) {
            return Ok(());
        }
        let occupant = self.probe(ledger, on_existing)?;
        let bytes = ledger.keys().map(|key| bytes_of(&key)).sum();
        let is_absent = matches!(found, Found::Absent);
        let sizes = [if is_absent { 0 } else { bytes }, bytes];
        self.memory
            .reserve_pieces(&mut self.nodes, &self.plan, name, sizes)?;
        let undone = match self.plan.is_dry_run {
            true => {
                self.send_volumes(ledger)?;
                Undone {
                    voided_ids: later.ids.len() as u64,
                    listed: later.ids.keys().cloned().collect(),
                    seals: BTreeSet::new(),
                }
            }
            false => self.replace_ledger(ledger, later, occupant)?,
        };
        self.count(subject, &found, Ok(Vec::new()))?;
        let newer_count = live_count
            .unwrap_or(0)
            .saturating_sub(ledger.entries_added());
        self.tally.ledgers.push(RestoredLedger {
            database: source,
            name: printable(name),
            lost_entries: later.entries_count.max(newer_count),
            voided_ids: undone.voided_ids,
            undone_seals: &undone.seals | &later.seals,
            id: (source, name.to_vec()),
            staged_head: ledger.staged(name),
        });
        for id in &undone.listed {
            self.note(subject, Reason::voided(id));
        }
        if undone.voided_ids > undone.listed.len() as u64 {
            let (name, count) = (printable(name), undone.listed.len());
            let what =
                format!("the server has listed only {count} voided ids of the ledger {name}");
            self.tally.missing.push(what);
        }
        // A ledger that was opened again lacks ids too.
        if live_count.is_none_or(|it| it < ledger.entries_added()) {
            self.tally.warnings.extend(later.warning(name));
        }
        self.memory.count_evictions(&mut self.nodes, &self.plan)
    }

    /// How many entries the journal on the server has ever had.
    fn entries_added(&mut self, name: &[u8]) -> Option<u64> {
        let info = self.send_encoded(name, &[&[b"XINFO", b"STREAM", &journal_key(name)?]]);
        Nested(&info.ok()?).field("entries-added")?.count()
    }

    /// The records of ids are not compared, nor the head that counts them: an earlier run may have voided some.
    fn compare_ledger_with_server(
        &mut self,
        ledger: Ledger<'_>,
        live_count: Option<u64>,
    ) -> Result<Found, String> {
        let (name, mut exists) = (ledger.name, false);
        let names = keys_of(name).expect(VALID);
        let names: Vec<&[u8]> = names.iter().map(Vec::as_slice).collect();
        for reply in keys::ask(&mut self.nodes, self.database, b"EXISTS", &names)? {
            exists |= reply? != b"0";
        }
        if !exists {
            return Ok(Found::Absent);
        }
        let mut is_same = live_count == Some(ledger.entries_added())
            && self
                .send(
                    name,
                    &[b"LEDGER.SCAN", name, b"0", b"HOLDS", b"COUNT", b"1"],
                )
                .is_ok();
        let is_compared = |it: &Stored<'_>| {
            owner_of(it.name()).is_some() && !table_of(it.name()).starts_with(b"ids")
        };
        for key in ledger.keys().filter(is_compared) {
            is_same = is_same && self.has_same(key)?;
        }
        Ok(Found::Compared { is_same })
    }

    fn has_same(&mut self, key: Stored<'_>) -> Result<bool, String> {
        Ok(match key {
            Stored::Decoded(key) => {
                let live = keys::read(&mut self.nodes, self.database, &[&key.name])?;
                matches!(&live[..], [Live::Present(it)] if keys::is_same(&key, &it.key))
            }
            Stored::Large(key) => {
                let (found, _) = self.compare_with_server(key, Subject::new(key.entry.key()))?;
                matches!(found, Found::Compared { is_same: true })
            }
        })
    }

    /// Tries both steps with nothing to store, so that the server checks the permissions and changes nothing.
    fn probe(&mut self, ledger: Ledger<'_>, on_existing: &OnExisting) -> Result<Occupant, String> {
        let head = ledger.staged(ledger.name);
        match self.send(&head, &[b"RESTORE", &head, b"0", b""]) {
            Err(error) if !error.starts_with(INVALID_PAYLOAD) => return Err(error),
            _ => {}
        }
        let occupant = match on_existing {
            OnExisting::Replace => Occupant::AnyLedger,
            _ => Occupant::MustBeAbsent,
        };
        match self.swap(ledger, occupant) {
            Err(error) if code_of(&error) == "WRONGTYPE" && occupant == Occupant::AnyLedger => {
                Ok(Occupant::OtherKey)
            }
            Err(error) if !error.starts_with(NOTHING_STAGED) => Err(error),
            _ => Ok(occupant),
        }
    }

    fn replace_ledger(
        &mut self,
        ledger: Ledger<'_>,
        later: &Later,
        occupant: Occupant,
    ) -> Result<Undone, String> {
        let name = ledger.name;
        let pointer = staged_key(name, STAGING, name).expect(VALID);
        let earlier = self.send(name, &[b"GET", &pointer])?;
        if earlier.starts_with(STAGING) {
            self.unstage(name, &earlier, &pointer)?;
        }
        self.send(name, &[b"SET", &pointer, ledger.prefix])?;
        let swapped = self
            .stage(ledger, later)
            .and_then(|()| self.send_volumes(ledger))
            .and_then(|lost| {
                self.swap(ledger, occupant)
                    .inspect(|_| self.write_off(name, &lost))
            });
        if let Err(error) = self.unstage(name, ledger.prefix, &pointer) {
            self.tally.warnings.push(format!(
                "keys that start with {} remain until the next restore of the ledger {}: {error}",
                printable(STAGING),
                printable(name)
            ));
        }
        undone_in(&swapped?, occupant).ok_or_else(|| "LEDGER.RESTORE has an odd reply".to_owned())
    }

    fn stage(&mut self, ledger: Ledger<'_>, later: &Later) -> Result<(), String> {
        for key in ledger.keys() {
            self.plan.interrupt.check().map_err(|_| "interrupted")?;
            let staged = ledger.staged(key.name());
            match key {
                Stored::Decoded(key) => {
                    self.send(&staged, &[b"RESTORE", &staged, b"0", &payload(&key.value)])
                }
                Stored::Large(key) => self.upload(key, Subject::new(&staged), &Live::Absent),
            }?;
        }
        let key = later_ids_key(ledger.name, ledger.prefix).expect(VALID);
        let mut words = later.ids.iter().flat_map(|(id, state)| match state {
            IdState::Held => [id.as_slice(), b"held"],
            IdState::Final => [id.as_slice(), b"final"],
        });
        for _ in 0..later.ids.len().div_ceil(PIPELINE_KEYS) {
            let mut command: Vec<&[u8]> = vec![b"HSET", &key];
            command.extend(words.by_ref().take(2 * PIPELINE_KEYS));
            self.send(&key, &command)?;
        }
        // The head does not count these ids, so nothing else would show that they are gone.
        match self.send(&key, &[b"HLEN", &key])? == later.ids.len().to_string().as_bytes() {
            true => Ok(()),
            false => Err("ERR a staged key was deleted; is another restore running?".to_owned()),
        }
    }

    /// They follow the staged list, which keeps the nodes from deleting them. A dry run only reads them.
    /// Returns those whose loss the user has accepted.
    fn send_volumes(&mut self, ledger: Ledger<'_>) -> Result<BTreeSet<VolumeName>, String> {
        let (name, listed) = (
            ledger.name,
            ledger.part.volumes_of(ledger.source, ledger.name),
        );
        let mut unsent: BTreeSet<_> = listed.iter().map(|it| it.volume.name()).collect();
        let losses = ledger.volumes.copy(&listed, &mut |sent, file| {
            unsent.remove(&sent);
            if !self.plan.is_dry_run {
                self.send(name, &[volume::COMMAND, name, file])
                    .map_err(Unsent)?;
            }
            Ok(())
        });
        let accepted = losses.map_err(|Unsent(why)| why)?.accept(self.plan.on_loss);
        let losses = accepted.map_err(|lossy| {
            format!("BROKEN in this source, so try another node or a backup: {lossy}")
        })?;
        self.tally.missing.extend(losses.iter().map(str::to_owned));
        Ok(unsent)
    }

    /// Makes gaps of the volumes that a restored ledger lacks, so that they block nothing.
    fn write_off(&mut self, name: &[u8], lost: &BTreeSet<VolumeName>) {
        let lost: Vec<_> = lost.iter().map(VolumeName::to_string).collect();
        let mut command: Vec<&[u8]> = vec![b"LEDGER.WRITEOFF", name];
        command.extend(lost.iter().map(String::as_bytes));
        if !lost.is_empty()
            && let Err(error) = self.send(name, &command)
        {
            self.tally.warnings.push(format!(
                "the lost volumes of the ledger {} are not written off, so the server will raise an alarm: {error}",
                printable(name)
            ));
        }
    }

    fn swap(&mut self, Ledger { name, prefix, .. }: Ledger<'_>, occupant: Occupant) -> Reply {
        let restore: &[&[u8]] = &[b"LEDGER.RESTORE", name, prefix];
        let is_absent: &[&[u8]] = &[b"ASSERT", name, b"EXISTS", b"EQ", b"0"];
        let reply = match occupant {
            Occupant::MustBeAbsent => {
                self.send_encoded(name, &[&[b"MULTI"], is_absent, restore, &[b"EXEC"]])
            }
            Occupant::AnyLedger => self.send_encoded(name, &[restore]),
            Occupant::OtherKey => self.send_encoded(name, &[&[b"UNLINK", name], restore]),
        };
        reply.map_err(|error| cause_of(&error).to_owned())
    }

    /// Deletes all keys of one run in one step.
    fn unstage(&mut self, name: &[u8], prefix: &[u8], pointer: &[u8]) -> Reply {
        let keys = keys_of(name).expect(VALID).into_iter();
        let keys = keys.filter_map(|key| staged_key(name, prefix, &key));
        let keys: Vec<_> = keys.chain(later_ids_key(name, prefix)).collect();
        let mut command: Vec<&[u8]> = vec![b"UNLINK", pointer];
        command.extend(keys.iter().map(Vec::as_slice));
        self.send(name, &command)
    }

    fn send_encoded(&mut self, name: &[u8], commands: &[&[&[u8]]]) -> Reply {
        let request = Request::new(name, commands).with_encoded_replies(usize::MAX);
        self.nodes
            .exchange(self.database, &[request])
            .swap_remove(0)
    }
}

impl<'l> Ledger<'l> {
    fn keys(self) -> impl Iterator<Item = Stored<'l>> {
        self.part.ledger_keys(self.source, self.name)
    }

    fn staged(self, key: &[u8]) -> Vec<u8> {
        staged_key(self.name, self.prefix, key).expect(VALID)
    }

    fn entries_added(self) -> u64 {
        let journal = journal_key(self.name).expect(VALID);
        self.part.entries_added(self.source, &journal)
    }
}

impl<'k> Subject<'k> {
    /// A key that is only read or created, and never counted.
    const fn new(name: &'k [u8]) -> Self {
        Self {
            database: 0,
            name,
            on_existing: &OnExisting::Keep,
        }
    }
}

fn bytes_of(key: &Stored<'_>) -> u64 {
    match key {
        Stored::Decoded(key) => memory_of(key),
        Stored::Large(key) => key.entry.allocated_bytes() as u64,
    }
}

/// Takes the replies to [`Restorer::swap`].
fn undone_in(replies: &[u8], occupant: Occupant) -> Option<Undone> {
    let mut reply = Nested::sequence(replies).last()?;
    if occupant == Occupant::MustBeAbsent {
        reply = reply.items()?.last()?;
    }
    let mut items = reply.items()?;
    let (voided_ids, ids) = (items.next()?.count()?, items.next()?.items()?);
    // Release 0.8.0 has no seals.
    let seals = items.next().and_then(Nested::items).into_iter().flatten();
    Some(Undone {
        voided_ids,
        listed: ids
            .map(|it| Some(it.bytes()?.to_vec()))
            .collect::<Option<_>>()?,
        seals: seals
            .map(|it| it.bytes().map(printable))
            .collect::<Option<_>>()?,
    })
}

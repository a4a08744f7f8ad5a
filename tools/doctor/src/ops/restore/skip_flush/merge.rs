//! `Merge`: runs each effect after a flush twice, on what the server had and on the old values.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use holdfast_engine::changes::Rules;
use holdfast_engine::control::CHANGES;
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::pieces;
use holdfast_engine::slots::moves::{OpenMove, Step};
use holdfast_resp::{Token, tokens};

use super::deletion::{DeletedStreams, is_deletion};
use super::doubts::{Doubts, KeyId, Transaction};
use super::once::{OnceKeys, Record};
use super::rules::{Probe, Rule, is_idempotent, is_of_consumer, rule};
use crate::base::report::printable;
use crate::inputs::aof::command_names::{
    changed_keys, for_each_independent, is_flush, keys, other_database, swapped,
};
use crate::inputs::aof::replay::Replay;
use crate::inputs::timeline::batch_cursor::Batch;
use crate::inputs::timeline::batches::{for_each_change, move_step, transactions};
use crate::model::stored::Stored;
use crate::ops::restore::into::Reason;
use crate::ops::selection::Selection;

#[derive(Default)]
pub(super) struct Merge {
    selection: Selection,
    /// Set if the repair is of deletions, which leave all other keys as they are.
    deleted: Option<DeletedStreams>,
    /// The keys that a flush removed and that are not back yet, with their later effects.
    pub(super) repaired: Replay,
    /// The selected keys as the server has them, apart from the conflicts.
    pub(super) actual: Replay,
    /// The keys that cannot be repaired, each with the first reason.
    pub(super) conflicts: BTreeMap<KeyId, Reason>,
    /// The keys that an earlier restore has made right.
    pub(super) already_restored: BTreeSet<KeyId>,
    /// The conflicts whose later effects would have met other elements too, such as a queue.
    diverged: BTreeSet<KeyId>,
    flushed_at_ms: Option<i64>,
    /// The server fills these, so they are left alone.
    pub(super) change_streams: BTreeSet<KeyId>,
    /// A selected key of a ledger, which no repair may touch.
    pub(super) ledger_key: Option<Vec<u8>>,
    once: OnceKeys,
    unselected_records_count: u64,
    pub(super) doubts: Doubts,
    open: OpenTransaction,
    has_received_slots: bool,
    /// The slots that have left, each with the index of its move.
    given_slots: BTreeMap<u16, u64>,
    flushes_count: u64,
}

/// What the current transaction has done so far.
#[derive(Default)]
struct OpenTransaction {
    /// What it has changed since its last ONCE record, which ends a request.
    request: Vec<KeyId>,
    /// The keys that are wrong if it should not have run.
    at_stake: Vec<KeyId>,
    written: Vec<(KeyId, Probe)>,
    /// A key on whose old value an effect has failed, or has met other elements.
    conflict: Option<KeyId>,
    effects_count: usize,
}

/// An effect in the log.
#[derive(Clone, Copy)]
struct Effect<'e> {
    batch: &'e Batch,
    database: u32,
    words: &'e [&'e [u8]],
}

impl Merge {
    pub(super) fn new(selection: &Selection, deleted: Option<DeletedStreams>) -> Self {
        Self {
            selection: selection.clone(),
            deleted,
            ..Self::default()
        }
    }

    pub(super) fn wants(&self, key: &Stored<'_>) -> bool {
        match &self.deleted {
            Some(streams) => streams.0.contains(&(key.database(), key.name().to_vec())),
            None => self.selection.wants_stored(key),
        }
    }

    /// Takes a key of the state before the flush.
    pub(super) fn add_old(&mut self, key: Stored<'_>) {
        if key.is_of_ledger() && self.wants(&key) {
            self.ledger_key = Some(key.name().to_vec());
        }
        if self.deleted.is_some() {
            if self.wants(&key) {
                self.actual.put_stored(key);
            }
            return;
        }
        let is_record = self.selection.wants_database(key.database())
            && matches!(&key, Stored::Decoded(key) if self.once.add_old(key));
        match self.selection.wants_stored(&key) {
            true => self.repaired.put_stored(key),
            false => self.unselected_records_count += u64::from(is_record),
        }
    }

    /// Takes a batch, without its first `skipped_count` changes.
    ///
    /// # Errors
    /// Why no repair is possible beyond it.
    pub(super) fn add_batch(
        &mut self,
        batch: &Batch,
        mut skipped_count: usize,
    ) -> Result<(), &'static str> {
        for body in transactions(&batch.body) {
            let is_intact = for_each_change(body, &mut |database, words| {
                if let Some(rest) = skipped_count.checked_sub(1) {
                    skipped_count = rest;
                    return Ok(());
                }
                for_each_independent(words, &mut |words| {
                    self.add(Effect {
                        batch,
                        database,
                        words,
                    })
                })
            })?;
            is_intact.ok_or("is malformed")?;
            self.end_transaction(batch);
        }
        Ok(())
    }

    fn end_transaction(&mut self, batch: &Batch) {
        let open = std::mem::take(&mut self.open);
        if open.effects_count < 2 || open.at_stake.is_empty() {
            return;
        }
        let transaction = Rc::new(Transaction {
            index: batch.index,
            time_ms: batch.time_ms,
            flushes_count: self.flushes_count,
            keys: open.at_stake.into(),
        });
        if let Some(cause) = open.conflict {
            self.doubts.found.extend(transaction.doubts(&cause));
        }
        for (id, probe) in open.written {
            self.doubts.add(&transaction, &id, probe);
        }
    }

    /// Leaves the keys of doubtful transactions alone, unless they are back already.
    pub(super) fn give_up_doubtful(&mut self) {
        for (id, reason) in std::mem::take(&mut self.doubts.found) {
            if !self.already_restored.contains(&id) || self.repaired.has(id.0, &id.1) {
                self.give_up(id, reason);
            }
        }
    }

    fn add(&mut self, effect: Effect<'_>) -> Result<(), &'static str> {
        let (database, words) = (u64::from(effect.database), effect.words);
        let is_flushed = |database| self.selection.wants_database(database);
        if swapped(words).is_some_and(|(one, other)| is_flushed(one) || is_flushed(other)) {
            return Err("swaps a flushed database");
        }
        if is_flush(effect.name()) {
            return self.add_flush(effect);
        }
        if let Some((step, open)) = move_step(words) {
            self.add_move(effect, step, open);
            return Ok(());
        }
        if let [CHANGES, rules] = words {
            let rules = Rules::decode(rules).ok_or("is malformed")?;
            let streams = rules
                .streams()
                .map(|(database, key)| (database.0.into(), key.to_vec()));
            self.change_streams.extend(streams);
            return Ok(());
        }
        if let [_, name, ..] = words
            && pieces::Step::is_invisible(words)
        {
            if self.follows(&(database, name.to_vec())) {
                effect.run(&mut self.actual);
            }
            return Ok(());
        }
        if self.skips_for_deletion(effect) {
            return Ok(());
        }
        let other = other_database(words);
        let is_derived = other.is_some() || keys(words).len() > 1;
        let databases = match other {
            Some((target, true)) => vec![database, target],
            Some((target, false)) => vec![target],
            None => vec![database],
        };
        for name in changed_keys(words) {
            for id in databases.iter().map(|database| (*database, name.to_vec())) {
                if self.diverged.contains(&id) && rule(words) == Rule::IfSameReply {
                    self.open.conflict = Some(id.clone());
                }
                if !self.follows(&id) {
                    continue;
                }
                let applied = if is_derived {
                    Err(Reason::Derived(effect.label()))
                } else {
                    self.apply(effect, name)
                };
                self.note_applied(effect, id, applied);
            }
        }
        // After a deletion, the keys that guard against duplicates were still there.
        if self.deleted.is_none() {
            self.note_guards(effect);
        }
        Ok(())
    }

    /// Skips the deletion of a stream, and what consumers have done with its successor.
    fn skips_for_deletion(&mut self, effect: Effect<'_>) -> bool {
        let (database, words) = (u64::from(effect.database), effect.words);
        if self.deleted.is_none() {
            return false;
        }
        let [name] = changed_keys(words)[..] else {
            return false;
        };
        if !self.follows(&(database, name.to_vec())) {
            return false;
        }
        let is_deleted = is_deletion(effect.name());
        if is_deleted
            && !self.repaired.has(database, name)
            && let Some(key) = self.actual.key(database, name)
        {
            self.repaired.put_stored(key);
        }
        let is_skipped = is_deleted || is_of_consumer(effect.name());
        if is_skipped {
            effect.run(&mut self.actual);
        }
        is_skipped
    }

    fn note_applied(&mut self, effect: Effect<'_>, id: KeyId, applied: Result<(), Reason>) {
        let Err(reason) = applied else {
            if !is_idempotent(effect.name()) {
                self.open.at_stake.push(id.clone());
            }
            return self.open.request.push(id);
        };
        if let (Reason::Failed(_), _)
        | (Reason::Overwritten(_), Rule::IfSameReply | Rule::IfSameRead(_)) =
            (&reason, rule(effect.words))
        {
            self.open.conflict = Some(id.clone());
            self.diverged.insert(id.clone());
        }
        self.give_up(id, reason);
    }

    /// Notes what may have guarded the transaction: a ONCE record, or any other thing that it sets.
    fn note_guards(
        &mut self,
        Effect {
            batch,
            database,
            words,
        }: Effect<'_>,
    ) {
        let database = u64::from(database);
        self.open.effects_count += 1;
        match self.once.add_effect(database, words, batch.time_ms) {
            Some(Record::New) => self.open.request.clear(),
            Some(Record::Repeated) => {
                let reason = Reason::RepeatedOnce(format!("its change at index {}", batch.index));
                for id in std::mem::take(&mut self.open.request) {
                    self.give_up(id, reason.clone());
                }
            }
            None if self.selection.wants_database(database) => {
                let since_flush = self.flushed_at_ms.unwrap_or(0) + 1..=batch.time_ms;
                for name in changed_keys(words) {
                    let probes = Probe::all_of(words, &since_flush).into_iter();
                    self.open
                        .written
                        .extend(probes.map(|probe| ((database, name.to_vec()), probe)));
                }
            }
            None => {}
        }
    }

    /// Whether the effects on a key matter.
    fn follows(&self, id: &KeyId) -> bool {
        self.selection.wants_database(id.0)
            && self.selection.wants_name(&id.1)
            && self.deleted.as_ref().is_none_or(|it| it.0.contains(id))
            && !self.conflicts.contains_key(id)
            && !self.change_streams.contains(id)
    }

    /// Applies an effect on one key to both states.
    fn apply(&mut self, effect: Effect<'_>, name: &[u8]) -> Result<(), Reason> {
        let Self {
            repaired, actual, ..
        } = self;
        let exists = |state: &mut Replay| effect.call(state, &[b"EXISTS", name]) == Some(b":1\r\n");
        let was_removed = repaired.has(effect.database.into(), name);
        if !exists(repaired) {
            if was_removed && exists(actual) {
                return Err(Reason::Outlived);
            }
            // No flush has removed it, or it would have expired anyway.
            let has_failed = effect.run(actual).is_none();
            return match pieces::Step::of(effect.words) {
                // Its first pieces precede the flush, so its value is unknown.
                Some(_) if has_failed => Err(Reason::Overwritten(effect.label())),
                _ => Ok(()),
            };
        }
        let (rule, overwritten) = (rule(effect.words), || Reason::Overwritten(effect.label()));
        let is_allowed = match &rule {
            Rule::Always | Rule::IfSameReply => true,
            // If the read fails, so will the effect.
            Rule::IfSameRead(read) => effect
                .call(repaired, read)
                .is_none_or(|old| Some(old) == effect.call(actual, read)),
            Rule::IfExpiresBy(time_ms) => {
                let reply = effect.call(repaired, &[b"PEXPIRETIME", name]);
                let expiry = reply.and_then(|reply| tokens(reply).next());
                matches!(expiry, Some(Token::Integer(old_ms)) if (0..=*time_ms).contains(&old_ms))
            }
            Rule::Never => false,
        };
        let actual_reply = effect.run(actual);
        if is_allowed {
            let reply = effect
                .run(repaired)
                .ok_or_else(|| Reason::Failed(effect.label()))?;
            let takes_other = rule == Rule::IfSameReply && Some(reply) != actual_reply;
            return if takes_other {
                Err(overwritten())
            } else {
                Ok(())
            };
        }
        let digest = |state: &Replay| state.digest_of_key(effect.database.into(), name);
        if !effect.name().eq_ignore_ascii_case(b"restore") || digest(repaired) != digest(actual) {
            return Err(overwritten());
        }
        effect.call(repaired, &[b"DEL", name]);
        self.already_restored
            .insert((effect.database.into(), name.to_vec()));
        Ok(())
    }

    /// Skips a flush: what it removed must come back too.
    fn add_flush(&mut self, effect: Effect<'_>) -> Result<(), &'static str> {
        let only = effect
            .name()
            .eq_ignore_ascii_case(b"flushdb")
            .then_some(effect.database.into());
        if only.is_some_and(|database| !self.selection.wants_database(database)) {
            return Ok(());
        }
        if self.has_received_slots {
            return Err("is another flush, after slots have moved to this shard");
        }
        self.flushes_count += 1;
        self.flushed_at_ms = Some(effect.batch.time_ms);
        let Ok(()) = self.actual.for_each_stored(&mut |key| {
            let is_removed = only.is_none_or(|database| database == key.database());
            if is_removed
                && self.selection.wants_stored(&key)
                && !self.repaired.has(key.database(), key.name())
            {
                if key.is_of_ledger() {
                    self.ledger_key = Some(key.name().to_vec());
                }
                self.repaired.put_stored(key);
            }
            Ok::<(), !>(())
        });
        effect.run(&mut self.actual);
        Ok(())
    }

    /// A key whose slot has left is still repaired, if its new shard has the expected value. One
    /// that has come back may have had any effects meanwhile.
    fn add_move(&mut self, effect: Effect<'_>, step: Step, open: OpenMove) {
        self.has_received_slots |= matches!(step, Step::Expect | Step::Take);
        if step == Step::Give {
            self.given_slots
                .extend(open.slots().map(|slot| (slot, effect.batch.index)));
        }
        if step != Step::Take {
            return;
        }
        for slot in open.slots() {
            for name in self.repaired.names_in_slot(slot) {
                self.give_up(
                    (0, name),
                    Reason::Moved(format!("index {}", effect.batch.index)),
                );
            }
        }
    }

    /// Why the server may have another value than `actual`.
    pub(super) fn why_unexpected(&self, name: &[u8]) -> Reason {
        let moved_at = self.given_slots.get(&hash_slot(name));
        moved_at.map_or(Reason::ChangedMeanwhile, |index| {
            Reason::Moved(format!("index {index}"))
        })
    }

    fn give_up(&mut self, id: KeyId, reason: Reason) {
        if let Ok(database) = u32::try_from(id.0) {
            self.repaired.call_at(database, &[b"DEL", &id.1], 0);
            self.actual.call_at(database, &[b"DEL", &id.1], 0);
        }
        self.conflicts.entry(id).or_insert(reason);
    }

    /// What the user must know about the result.
    pub(super) fn warnings(&self) -> Vec<String> {
        if self.deleted.is_some() {
            let warning = "consumer groups return to their state before the deletion, so they get the later entries again";
            return vec![warning.to_owned()];
        }
        let mut warnings = vec![
            "this is a repair and not the true history: the commands after the flush ran without the flushed \
             keys. A DEL, SREM, HDEL or EXPIRE of a missing key was never logged, so data that clients deleted \
             after the flush is back, such as a session after a logout. A request that relied on a flushed \
             counter to detect retries may be applied twice"
                .to_owned(),
        ];
        if let count @ 1.. = self.flushes_count.saturating_sub(1) {
            warnings.push(format!("{count} later flushes are skipped too"));
        }
        if let count @ 1.. = self.unselected_records_count {
            warnings.push(format!("{count} flushed ONCE records are not selected; until they are restored, a retry runs its request again"));
        }
        warnings
    }
}

impl<'e> Effect<'e> {
    fn name(self) -> &'e [u8] {
        self.words.first().copied().unwrap_or_default()
    }

    fn label(self) -> String {
        format!(
            "{} at index {}",
            printable(&self.name().to_ascii_uppercase()),
            self.batch.index
        )
    }

    fn run(self, state: &mut Replay) -> Option<&[u8]> {
        self.call(state, self.words)
    }

    /// Runs another command in its database and at its time.
    fn call<'s>(self, state: &'s mut Replay, words: &[&[u8]]) -> Option<&'s [u8]> {
        state.call_at(self.database, words, self.batch.time_ms)
    }
}

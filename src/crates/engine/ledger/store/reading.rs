//! `Reading`: the keyspace as the source of one ledger.

use holdfast_ledger::{
    ClockStep, Environment, Journal, JournalIndex, Level, Occasion, Part, Source, Table, Unfit,
    VolumeList, is_head,
};

use super::Keys;
use crate::clock::{self, ClockRecord};
use crate::context::ReadContext;
use crate::keyspace::{DatabaseIndex, Entry, EvictionPolicy, Keyspace};
use crate::ledger::values::text_of;
use crate::ledger::volumes;
use crate::level::FormatLevel;
use crate::pattern;
use crate::value::{Collection as _, ValueRef};
use crate::values::stream::StreamValue;

pub(super) struct Reading<'a> {
    keyspace: &'a Keyspace,
    database: DatabaseIndex,
    keys: &'a Keys,
}

impl<'a> Reading<'a> {
    #[inline]
    pub(super) const fn of(context: &ReadContext<'a>, keys: &'a Keys) -> Self {
        Self {
            keyspace: context.keyspace,
            database: context.database,
            keys,
        }
    }

    #[inline]
    fn part(&self, part: Part) -> Result<&'a Entry, Unfit> {
        match self
            .keyspace
            .peek(self.database, self.keys.part(self.keyspace, part))
        {
            None => Err(Unfit::Missing),
            Some(entry) if entry.has_deadline() => Err(Unfit::Expiring),
            Some(entry) => Ok(entry),
        }
    }
}

impl Source for Reading<'_> {
    fn name(&self) -> &[u8] {
        &self.keys.name
    }

    fn head(&self) -> Result<&[u8], Unfit> {
        let entry = self.keyspace.peek(self.database, self.keys.head.as_key());
        let entry = entry.ok_or(Unfit::Missing)?;
        let bytes = text_of(entry.value()).ok_or(Unfit::OtherType)?;
        match entry.expires_at_ms() {
            Some(_) if is_head(bytes) => Err(Unfit::Expiring),
            _ => Ok(bytes),
        }
    }

    fn journal(&self) -> Result<&dyn Journal, Unfit> {
        let stream = StreamValue::of(self.part(Part::Journal)?.value());
        Ok(stream.ok_or(Unfit::OtherType)?)
    }

    fn table(&self, part: Part) -> Result<&dyn Table, Unfit> {
        let entry = self.part(part)?;
        match (entry.value(), part.is_sorted_set()) {
            (ValueRef::SortedSet(_), true) | (ValueRef::Hash(_), false) => Ok(entry),
            _ => Err(Unfit::OtherType),
        }
    }

    fn journal_index(&self) -> JournalIndex {
        self.keyspace.journal_index(self.database, &self.keys.name)
    }

    fn volume_list(&self) -> VolumeList {
        volumes::share(self.part(Part::Volumes).ok().map(Entry::value))
    }

    fn has(&self, part: Part) -> bool {
        let key = self.keys.name().key(part);
        self.keyspace
            .peek(self.database, self.keyspace.key(&key))
            .is_some()
    }

    fn environment(&self) -> Environment<'_> {
        let keyspace = self.keyspace;
        let (now, policy) = (keyspace.now(), keyspace.access.policy);
        Environment {
            now: Occasion {
                log_ms: now.log_ms,
                wall_ms: now.wall_ms(),
                id_ms: keyspace.options.ledger.id_ms,
                user: &keyspace.ledger_sender.user,
                level: keyspace.format_level().into(),
                is_replay: false,
            },
            limits: &keyspace.options.ledger,
            is_out_of_memory: keyspace.ledger_sender.is_out_of_memory,
            needs_routes: keyspace.ledger_sender.needs_routes,
            evicts_any_key: policy != EvictionPolicy::NoEviction && !policy.is_volatile(),
            recall: &keyspace.ledger_recall,
            unwritten: &keyspace.volumes,
        }
    }

    fn deadline_in(&self, lifetime_ms: i64) -> Option<(i64, i64)> {
        let now = self.keyspace.now();
        let at_ms = now.deadline_in(lifetime_ms)?;
        Some((at_ms, now.clock.shown_deadline(at_ms)))
    }

    fn clock_steps(&self, from_log_ms: i64) -> Vec<ClockStep> {
        if self.keyspace.wall_clock.log_ms < from_log_ms {
            return Vec::new();
        }
        let logged = self.keyspace.clock_records.as_slice().iter().copied();
        let records = logged.chain(clock::unlogged(self.keyspace));
        let step_of = |it: ClockRecord| ClockStep {
            log_ms: it.log_ms,
            before_ms: it.wall_ms - it.step_ms,
            after_ms: it.wall_ms,
        };
        records
            .filter(|it| it.log_ms >= from_log_ms)
            .map(step_of)
            .collect()
    }

    fn matches(&self, pattern: &[u8], name: &[u8]) -> bool {
        pattern::matches(pattern, name)
    }
}

impl From<FormatLevel> for Level {
    #[inline]
    fn from(level: FormatLevel) -> Self {
        match level.0 {
            ..10 => Self::Nine,
            10.. => Self::Ten,
        }
    }
}

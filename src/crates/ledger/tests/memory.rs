//! `Memory`: the simplest store of one ledger. A rollback puts a clone of its state back.

use std::cell::RefCell;
use std::collections::BTreeMap;

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;

use crate::journal::Stored;
use crate::{
    Action, ClockStep, Environment, Journal, Level, Limits, Occasion, Part, ReadOrder, Recall,
    Source, Store, Table, Unfit, UnwrittenVolumes, Update, Write,
};

pub(super) const START_MS: i64 = 1_800_000_000_000;

pub(super) struct Memory {
    pub(super) state: State,
    pub(super) now_ms: i64,
    pub(super) level: Level,
    limits: Limits,
    recall: RefCell<Recall>,
    unwritten: UnwrittenVolumes,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    pub(super) log: Vec<Vec<u8>>,
    head: Option<Vec<u8>>,
    journal: Option<Entries>,
    tables: BTreeMap<Part, Fields>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Fields(BTreeMap<Vec<u8>, (Vec<u8>, i64)>);

#[derive(Clone, Debug, Default, PartialEq)]
struct Entries {
    by_id: BTreeMap<StreamId, Vec<u8>>,
    end: (StreamId, u64),
}

impl Memory {
    /// Its journal holds about ten entries, so most runs close volumes.
    pub(super) fn new(level: Level) -> Self {
        Self {
            state: State::default(),
            now_ms: START_MS,
            level,
            limits: Limits {
                journal_bytes: 600,
                ..Limits::default()
            },
            recall: RefCell::default(),
            unwritten: UnwrittenVolumes::default(),
        }
    }
}

impl Store for Memory {
    fn source(&self) -> impl Source {
        self
    }

    fn write(&mut self, write: Write<'_>) -> usize {
        let state = &mut self.state;
        match write {
            Write::Delete(part) => drop(state.tables.remove(&part)),
            Write::Append(id, packed) => {
                let journal = state.journal.get_or_insert_default();
                journal.by_id.insert(id, packed.to_vec());
                journal.end = (id, journal.end.1 + 1);
            }
            Write::Edit(part, edits) => {
                let mut fields = state.tables.remove(&part).unwrap_or_default();
                for (field, action) in edits.iter() {
                    match action {
                        Action::Set(value) => fields.0.insert(field.to_vec(), (value.to_vec(), 0)),
                        Action::Score(score) => {
                            fields.0.insert(field.to_vec(), (Vec::new(), score))
                        }
                        Action::Remove => fields.0.remove(field),
                    };
                }
                let len = fields.0.len();
                state.tables.extend((len > 0).then_some((part, fields)));
                return len;
            }
            Write::Close(volume) => {
                let entries = &mut state.journal.as_mut().unwrap().by_id;
                let by_id = entries.extract_if(..=volume.last, |_, _| true).collect();
                self.unwritten.add_closed(
                    volume,
                    Box::new(Entries {
                        by_id,
                        ..Entries::default()
                    }),
                );
            }
            Write::Head(head) => state.head = Some(head.to_vec()),
        }
        0
    }

    fn log(&mut self, update: &Update, _: &[u8]) {
        self.state.log.push(update.fact().to_vec());
    }
}

impl Source for &Memory {
    fn name(&self) -> &[u8] {
        b"wallet"
    }

    fn head(&self) -> Result<&[u8], Unfit> {
        self.state.head.as_deref().ok_or(Unfit::Missing)
    }

    fn journal(&self) -> Result<&dyn Journal, Unfit> {
        Ok(self.state.journal.as_ref().ok_or(Unfit::Missing)?)
    }

    fn table(&self, part: Part) -> Result<&dyn Table, Unfit> {
        Ok(self.state.tables.get(&part).ok_or(Unfit::Missing)?)
    }

    fn journal_index(&self) -> crate::JournalIndex {
        crate::JournalIndex::default()
    }

    fn volume_list(&self) -> crate::VolumeList {
        let table = self.table(Part::Volumes).ok();
        let members = (0..).map_while(|at| table?.at_rank(at));
        let volumes = Vec::from_iter(members.map(crate::volume::Listed::parse));
        crate::VolumeList::new(volumes.len(), move |at| *volumes.get(at)?)
    }

    fn has(&self, part: Part) -> bool {
        self.state.tables.contains_key(&part)
    }

    fn environment(&self) -> Environment<'_> {
        Environment {
            now: Occasion {
                log_ms: self.now_ms,
                wall_ms: self.now_ms,
                id_ms: self.limits.id_ms,
                user: b"app",
                level: self.level,
                is_replay: false,
            },
            limits: &self.limits,
            is_out_of_memory: false,
            needs_routes: false,
            evicts_any_key: false,
            recall: &self.recall,
            unwritten: &self.unwritten,
        }
    }

    fn deadline_in(&self, lifetime_ms: i64) -> Option<(i64, i64)> {
        self.now_ms.checked_add(lifetime_ms).map(|ms| (ms, ms))
    }

    fn clock_steps(&self, _: i64) -> Vec<ClockStep> {
        Vec::new()
    }

    fn matches(&self, pattern: &[u8], name: &[u8]) -> bool {
        pattern == name
    }
}

impl Table for Fields {
    fn fields_count(&self) -> usize {
        self.0.len()
    }

    fn get(&self, field: &[u8]) -> Option<Element<'_>> {
        self.0.get(field).map(|it| Element::Text(&it.0))
    }

    fn warm(&self, _: &[&[u8]]) {}

    fn scan(
        &self,
        _: u64,
        _: usize,
        visit: &mut dyn FnMut(Element<'_>, Element<'_>),
    ) -> Option<u64> {
        self.0
            .iter()
            .for_each(|(field, it)| visit(Element::Text(field), Element::Text(&it.0)));
        None
    }

    fn at_rank(&self, rank: usize) -> Option<(Element<'_>, f64)> {
        let mut ranked = Vec::from_iter(self.0.iter().map(|(field, it)| (it.1, field)));
        ranked.sort_unstable();
        ranked
            .get(rank)
            .map(|&(score, field)| (Element::Text(field), score as f64))
    }
}

impl Journal for Entries {
    fn entries_count(&self) -> u64 {
        self.by_id.len() as u64
    }

    fn end(&self) -> (StreamId, u64) {
        self.end
    }

    fn entry(&self, id: StreamId) -> Option<Stored<'_>> {
        self.entries(id, id, ReadOrder::OldestFirst).next()
    }

    fn id_at(&self, position: u64) -> Option<StreamId> {
        self.by_id.keys().nth(position as usize).copied()
    }

    fn entries(
        &self,
        from: StreamId,
        to: StreamId,
        order: ReadOrder,
    ) -> Box<dyn Iterator<Item = Stored<'_>> + '_> {
        let within = self
            .by_id
            .iter()
            .filter(move |it| (from..=to).contains(it.0));
        let entries = within.map(|(&id, bytes)| Stored {
            id,
            bytes: bytes.into(),
        });
        match order {
            ReadOrder::OldestFirst => Box::new(entries),
            ReadOrder::NewestFirst => Box::new(entries.rev()),
        }
    }

    fn first_unacknowledged(&self) -> Option<(&[u8], StreamId)> {
        None
    }

    fn share(&self) -> Box<dyn Journal> {
        Box::new(self.clone())
    }

    fn memory_bytes(&self) -> usize {
        self.by_id.values().map(Vec::len).sum()
    }
}

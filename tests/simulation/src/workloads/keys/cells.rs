//! The cells of a run, and what the plan lets their requests get.
//!
//! Requests go to a few cells at a time, so that they meet. A cell makes room for a new one once it has many
//! calls, or many without a reply, whose explanations would multiply. It is still judged, and sometimes read.

use std::ops::RangeInclusive;

use super::Scene;
use super::grammar::{Grammar, Vocabulary};
use crate::chance::Chance;
use crate::clients::Reply;
use crate::history::{Cell, Leeway};
use crate::model::Request;
use crate::oracle::{Excuse, Oracle};
use crate::rules::{Rule, Violation};

const CALLS_COUNT_MAX: usize = 200;
const LOST_COUNT_MAX: usize = 8;

#[derive(Debug)]
pub(super) struct Cells {
    /// Each with its hash tag. The number of a cell is its place.
    all: Vec<(String, Option<Cell>)>,
    pub(super) vocabulary: Vocabulary,
    /// Whether some client sends slow scripts.
    may_be_busy: bool,
    values_count: u64,
    /// How many of the oracle's batches have been judged.
    batches_count: usize,
}

impl Cells {
    pub(super) const fn new(vocabulary: Vocabulary, may_be_busy: bool) -> Self {
        Self {
            all: Vec::new(),
            vocabulary,
            may_be_busy,
            values_count: 0,
            batches_count: 0,
        }
    }

    /// The cell that takes the requests with this hash tag now.
    pub(super) fn current(&mut self, tag: &str) -> usize {
        let has_room =
            |it: &Cell| it.calls_count < CALLS_COUNT_MAX && it.lost_count() < LOST_COUNT_MAX;
        let newest = self.all.iter().rposition(|it| it.0 == tag);
        if let Some(number) = newest.filter(|it| self.all[*it].1.as_ref().is_some_and(has_room)) {
            return number;
        }
        self.all.push((tag.to_owned(), Some(Cell::new())));
        self.all.len() - 1
    }

    /// The number and the hash tag of each cell that is judged.
    pub(super) fn judged(&self) -> impl Iterator<Item = (usize, &str)> {
        let all = self.all.iter().enumerate();
        all.filter_map(|(number, (tag, cell))| cell.as_ref().map(|_| (number, tag.as_str())))
    }

    pub(super) fn get(&mut self, number: usize) -> Option<&mut Cell> {
        self.all.get_mut(number)?.1.as_mut()
    }

    pub(super) fn tag(&self, number: usize) -> &str {
        &self.all[number].0
    }

    pub(super) fn grammar<'a>(&'a mut self, cell: usize, chance: &'a mut Chance) -> Grammar<'a> {
        Grammar {
            vocabulary: &self.vocabulary,
            cell: (&self.all[cell].0, cell),
            values_count: &mut self.values_count,
            chance,
        }
    }

    /// Lets a cell judge something. After a violation it judges no more, which matters if the rule is waived.
    pub(super) fn judge(
        &mut self,
        number: usize,
        check: impl FnOnce(&mut Cell) -> Result<(), String>,
    ) -> Result<(), Violation> {
        let result = self.get(number).map_or(Ok(()), check);
        Rule::History.forbid(result.inspect_err(|_| self.all[number].1 = None).err())
    }

    /// Judges the effects that have been committed since the last call.
    pub(super) fn follow_log(&mut self, oracle: &Oracle) -> Result<(), Violation> {
        while let Some(batch) = oracle.batches().get(self.batches_count) {
            self.batches_count += 1;
            let leeway = leeway(oracle, batch.seen_ms..=batch.seen_ms);
            self.judge(batch.cell, |it| it.commit(batch.clone(), leeway))?;
        }
        Ok(())
    }

    /// Stops judging all cells that there are. Later requests go to new ones.
    pub(super) fn abandon(&mut self) {
        self.all.iter_mut().for_each(|it| it.1 = None);
        self.batches_count = 0;
    }

    /// Whether the plan has given a cause for this error, since the request was sent.
    pub(super) fn explains(
        &self,
        error: &Reply,
        request: &Request,
        sent_ms: u64,
        scene: Scene<'_>,
    ) -> bool {
        match error.code() {
            "MISCONF" if request.only_reads() => false,
            "BUSY" => self.may_be_busy,
            _ => scene.has_cause_for(error, sent_ms),
        }
    }
}

pub(super) fn leeway(oracle: &Oracle, time_ms: RangeInclusive<u64>) -> Leeway {
    let has = |excuse| oracle.excuses.has(excuse, time_ms.clone());
    Leeway {
        may_evict: has(Excuse::Eviction),
        may_hide: has(Excuse::FullDisk) || has(Excuse::ClientPause),
    }
}

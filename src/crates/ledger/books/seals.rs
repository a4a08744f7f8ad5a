//! Reads a ledger's seals. Their days rise with their entries.

use holdfast_formats::rdb::StreamId;

use crate::books::source::Table;
use crate::books::{Books, EDITED, broken, first_rank};
use crate::error::LedgerError;
use crate::format::date::Date;
use crate::format::part::Part;

/// A day through which the books are closed, and the entry that has closed them.
pub type Seal = (Date, StreamId);

/// Those of a stored table, oldest first.
pub fn seals_in(table: &dyn Table) -> impl Iterator<Item = Seal> {
    (0..table.fields_count()).filter_map(|rank| seal_at(table, rank).ok())
}

fn seal_at(table: &dyn Table, rank: usize) -> Result<Seal, LedgerError> {
    let read = || {
        let (entry, day) = table.at_rank(rank)?;
        Date::of_number(day as u32).zip(StreamId::parse(&entry.to_vec()))
    };
    read().ok_or_else(|| broken(Part::Seals, EDITED))
}

impl Books<'_> {
    /// The last day that is sealed.
    pub fn sealed_through(&self) -> Result<Option<Date>, LedgerError> {
        let last = |it: &dyn Table| seal_at(it, it.fields_count() - 1).map(|it| it.0);
        self.table(Part::Seals)?.map(last).transpose()
    }

    /// The first seal that covers a day.
    pub fn seal_of(&self, day: Date) -> Result<Option<Seal>, LedgerError> {
        let Some(table) = self.table(Part::Seals)? else {
            return Ok(None);
        };
        let rank = first_rank(table, |_, score| score >= f64::from(day.number()));
        let is_sealed = rank < table.fields_count();
        is_sealed.then(|| seal_at(table, rank)).transpose()
    }
}

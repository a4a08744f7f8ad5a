//! Holdfast's ledger: double-entry books that decide on each call, and book it. It has no keyspace, file, clock or
//! socket. The engine lends it a [`Source`] to read and a [`Store`] to write.
//!
//! A call reads the [`Books`] and decides on a *fact*. Booking that fact gives an [`Update`], and only then is anything
//! stored. The log holds the fact alone, and every other node books it with the same code. See "The ledger" in
//! `docs/internals/state.md`.
//!
//! A module uses only those above it:
//!
//! | module | job |
//! |---|---|
//! | `error` | what a call may be told |
//! | `format` | amounts, ids, accounts, entries, facts and volumes, and how each is stored |
//! | `books` | reading a ledger: its tables, its ids, and its entries at any age |
//! | `booking` | what follows from a fact |
//! | `rules` | deciding on each call, and on upkeep |
//! | `open` | takes a call or a logged fact through these steps |

mod booking;
mod books;
mod error;
mod format;
mod open;
pub mod rules;
#[cfg(test)]
mod tests;

pub use booking::update::{Action, Edit, Edits, Store, Update, Write};
pub use books::entries::{
    AllEntries, EntryReader, Job, JournalIndex, ReadError, Recall, VolumeList,
};
pub use books::routes::Routes;
pub use books::seals::{Seal, seals_in};
pub use books::source::{ClockStep, Environment, Journal, Limits, ReadOrder, Source, Table, Unfit};
pub use books::summary::Summary;
pub use books::unwritten::{Unwritten, UnwrittenVolumes};
pub use books::warming::Upcoming;
pub use books::{Books, Listing, lookup, statement};
pub use error::{LedgerError, Reason};
pub use format::account::Account;
pub use format::amount::{Amount, DECIMALS_MAX, Money};
pub use format::date::Date;
pub use format::head::{Due, is_head, is_head_of};
pub use format::id::time_in;
pub use format::moments::{Moment, SEQUENCES_PER_MS, Steps, time_of};
pub use format::notes::Notes;
pub use format::occasion::{Level, Occasion};
pub use format::order::{Booking, Kind, Order, Orders};
pub use format::part::Part;
pub use format::record::{OpenHold, Record};
pub use format::route::Route;
pub use format::wording::words_of_fact;
pub use format::{journal, volume};
pub use open::OpenLedger;

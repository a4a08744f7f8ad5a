//! Reads a built-in ledger from a server, a data directory or a backup: its audit, its reports and its close.
//!
//! The doctor only reads, in small pages, so payments go on. Entries that are missing or unreadable are an error.
//!
//! | file | job |
//! |---|---|
//! | `source`, `offline` | answers the ledger's read commands: a server, or a state that the doctor has rebuilt |
//! | `entries`, `checksums` | all entries in order, from volumes, the journal and an archive; verifies that each follows the one before it |
//! | `gaps`, `stated` | go on after a volume that is lost; the trial balance without it |
//! | `audit`, `observation` | compares the stored accounts and holds with the books |
//! | `books`, `reversals`, `findings` | what the entries add up to, and which rules they break |
//! | `period`, `bound` | the entries between two ids or times |
//! | `days` | value dates, and the entries between two of them |
//! | `postings`, `rows` | a statement or an export, and the columns of an export |
//! | `balances`, `tally` | the trial balance |
//! | `close` | writes and verifies the evidence of a sealed period |
//! | `table` | writes rows as CSV, JSON lines or Parquet |

pub(crate) mod audit;
pub(crate) mod balances;
mod books;
mod bound;
mod checksums;
pub(crate) mod close;
pub(crate) mod days;
mod entries;
mod findings;
mod gaps;
mod observation;
pub(crate) mod offline;
mod period;
pub(crate) mod postings;
mod reversals;
pub(crate) mod rows;
pub(crate) mod source;
mod stated;
pub(crate) mod table;
mod tally;

use self::entries::Entries;
use self::source::{Place, Source};
use crate::base::progress::Interrupt;

/// The code of the error that means damage.
const BROKEN: &str = "BROKEN";

/// A ledger, and how far its entries have been read.
pub(crate) struct Ledger<'l> {
    source: Source<'l>,
    entries: Entries<'l>,
}

impl<'l> Ledger<'l> {
    pub(crate) const fn new(name: &'l [u8], place: Place<'l>, interrupt: &'l Interrupt) -> Self {
        Self {
            source: Source { name, place },
            entries: Entries::new(interrupt),
        }
    }
}

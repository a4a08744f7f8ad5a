//! Audits a built-in ledger and prints its statements, across a journal archive and a running server.
//!
//! The doctor only reads, in small pages, so payments go on.
//!
//! | file | job |
//! |---|---|
//! | `audit` | compares the server's accounts and holds with the books |
//! | `books` | the accounts and open holds that the journal's entries add up to |
//! | `observation` | one reply of the server, and how it differs from the books |
//! | `findings` | what is wrong with a ledger |
//! | `statement` | prints a period of one account |
//! | `bound` | places the ends of that period among the entries |
//! | `checksums` | verifies that each entry follows the one before it |

pub(crate) mod audit;
mod books;
mod bound;
mod checksums;
mod findings;
mod observation;
pub(crate) mod statement;

use holdfast_formats::rdb::StreamId;

use super::journal::client::Client;
use super::journal::error::JournalError;
use super::journal::feed::Feed;
use super::live::server::{Endpoint, Reply};
use crate::base::progress::Interrupt;
use crate::inputs::backup::store::Store;

/// The code of the error that means damage.
const BROKEN: &str = "BROKEN";

/// A ledger on a server, and its journal.
pub(crate) struct Ledger<'l> {
    name: &'l [u8],
    client: Client<'l>,
    feed: Feed<'l>,
}

impl<'l> Ledger<'l> {
    pub(crate) fn new(
        endpoint: &'l Endpoint,
        (name, journal_key): (&'l [u8], &'l [u8]),
        archive: Option<&'l dyn Store>,
        interrupt: &'l Interrupt,
    ) -> Result<Self, JournalError> {
        let database = endpoint.address().database.unwrap_or(0);
        let client = Client::new(endpoint, database, interrupt);
        let feed = Feed::new(&client, journal_key, archive)?;
        Ok(Self { name, client, feed })
    }

    /// Says so if the archive has entries in this period that the ledger lacks.
    fn find_rewound(&mut self, period: [StreamId; 2]) -> Result<Option<String>, JournalError> {
        let found = self.feed.find_rewound(&mut self.client, period)?;
        Ok(found.map(|text| {
            format!(
                "{text}, so the ledger lacks archived entries; see docs/undo.md#restore-a-ledger"
            )
        }))
    }

    /// Sends one command about the ledger.
    fn ask(&mut self, command: &str, arguments: &[&[u8]]) -> Result<Reply, JournalError> {
        let words = [&[command.as_bytes(), self.name], arguments].concat();
        Ok(self.client.ask_each(self.name, &[words])?.remove(0))
    }
}

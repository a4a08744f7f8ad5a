//! `OpenLedger`: runs a call on a ledger, or books a fact from the Raft log.

use crate::booking;
use crate::booking::update::{Store, Update};
use crate::books::source::Source;
use crate::books::{Books, KnownHead};
use crate::error::LedgerError;
use crate::format::codec::Reader;
use crate::format::fact::Fact;
use crate::format::occasion::Occasion;
use crate::rules::upkeep;

/// How many overdue holds one call releases, so that they do not cause its refusal.
const RELEASES_MAX: usize = 1024;

/// What is worth keeping of one ledger from call to call. Each call compares it with the stored head, so a rollback or a
/// restore need not tell it, and a new one gives the same results.
#[derive(Debug, Default)]
pub struct OpenLedger {
    head: KnownHead,
    update: Update,
}

impl OpenLedger {
    /// Whether the ledger has existed at the last call.
    #[inline]
    #[must_use]
    pub const fn exists(&self) -> bool {
        !self.head.bytes.is_empty()
    }

    /// The books of a ledger that exists.
    #[inline]
    pub fn books<'a>(&'a mut self, source: &'a dyn Source) -> Result<Books<'a>, LedgerError> {
        let books = Books::open(source, &mut self.head)?;
        books.check_exists()?;
        Ok(books)
    }

    /// Runs a call on a ledger, which need not exist. Its update is stored if it succeeds or is refused.
    /// Where upkeep has to come first, the call is decided again after that.
    #[inline]
    pub fn run<T>(
        &mut self,
        store: &mut impl Store,
        call: impl Fn(&Books<'_>, &mut Update) -> Result<T, LedgerError>,
    ) -> Result<T, LedgerError> {
        let (update, mut releases_count) = (&mut self.update, 0);
        loop {
            let result = {
                let source = store.source();
                let books = Books::open(&source, &mut self.head)?;
                update.begin(&books)?;
                let result = call(&books, update);
                let is_overdue = matches!(result, Err(LedgerError::Overdue));
                if update.is_empty() && (!is_overdue || releases_count == RELEASES_MAX) {
                    return result;
                } else if let Some(fact) = upkeep::before(&books, update) {
                    update.begin(&books)?;
                    booking::book(&books, update, &fact)?;
                    None
                } else if is_overdue {
                    upkeep::expire_first(&books, update)?;
                    releases_count += 1;
                    None
                } else {
                    Some(result)
                }
            };
            update.store(store, &mut self.head);
            if let Some(result) = result {
                return result;
            }
        }
    }

    /// Books and stores a fact that a leader has logged.
    pub fn replay(&mut self, store: &mut impl Store, logged: &[u8]) -> Result<(), LedgerError> {
        self.book_logged(&store.source(), logged)?;
        self.update.store(store, &mut self.head);
        Ok(())
    }

    fn book_logged(&mut self, source: &dyn Source, logged: &[u8]) -> Result<(), LedgerError> {
        let (id, reader) = (&mut [0; _], &mut Reader(logged));
        let now = Occasion::read(reader).ok_or(LedgerError::InvalidFact)?;
        let fact = Fact::read(reader, id).filter(|_| reader.0.is_empty());
        let fact = fact.ok_or(LedgerError::InvalidFact)?;
        let mut books = Books::open(source, &mut self.head)?;
        books.environment.now = now;
        if !matches!(fact, Fact::Open { .. }) {
            books.check_exists()?;
        }
        if books.head.is_old() != matches!(fact, Fact::Convert) {
            return Err(LedgerError::Conflict("the ledger has another format"));
        }
        self.update.begin(&books)?;
        booking::book(&books, &mut self.update, &fact)
    }
}

//! Runs a call on a ledger, or books a fact from the Raft log.

use holdfast_resp::Reply;

use super::books::Books;
use super::codec::Reader;
use super::fact::{Fact, Occasion};
use super::keys::Name;
use super::update::Update;
use super::{booking, upkeep};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::{CommandError, LedgerError};

/// How many overdue holds one call releases, so that they do not cause its refusal.
const RELEASES_MAX: usize = 1024;

/// Runs a call on a ledger, which need not exist. Its update is stored if it succeeds or is refused.
/// Where upkeep has to come first, the call is decided again after that.
#[inline]
pub(crate) fn run<T>(
    context: &mut WriteContext<'_>,
    name: &[u8],
    call: impl Fn(&Books<'_>, &mut Update) -> Result<T, LedgerError>,
) -> Result<T, LedgerError> {
    let (name, mut releases_count) = (Name::new(name)?, 0);
    loop {
        let books = Books::open_or_new(&context.looking(), name)?;
        let mut update = Update::new(&books)?;
        let result = call(&books, &mut update);
        let is_overdue = matches!(result, Err(LedgerError::Overdue));
        if update.is_empty() && (!is_overdue || releases_count == RELEASES_MAX) {
            return result;
        }
        let first = upkeep::before_change(&books);
        let is_done = first.is_none() && !is_overdue;
        if let Some(fact) = first {
            update = Update::new(&books)?;
            booking::book(&books, &mut update, &fact)?;
        } else if is_overdue {
            upkeep::expire_first(&books, &mut update)?;
            releases_count += 1;
        }
        drop(books);
        update.store(context, name);
        if is_done {
            return result;
        }
    }
}

/// The handler of [`super::EFFECT`].
pub(crate) fn replay(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _: &mut Reply,
) -> Result<(), CommandError> {
    let (name, bytes) = (Name::new(args.next()?)?, args.next()?);
    let mut update = {
        let id = &mut [0; _];
        let reader = &mut Reader(bytes);
        let now = Occasion::read(reader).ok_or(CommandError::Syntax)?;
        let fact = Fact::read(reader, id).filter(|_| reader.0.is_empty());
        let fact = fact.ok_or(CommandError::Syntax)?;
        let mut books = Books::open_or_new(&context.looking(), name)?;
        books.now = now;
        if !matches!(fact, Fact::Open { .. }) {
            books.check_exists()?;
        }
        if books.head.is_old() != matches!(fact, Fact::Convert) {
            return Err(LedgerError::Conflict("the ledger has another format").into());
        }
        let mut update = Update::new(&books)?;
        booking::book(&books, &mut update, &fact)?;
        update
    };
    update.store(context, name);
    Ok(())
}

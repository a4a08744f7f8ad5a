//! The rules of routes and seals: who may move which money, and which days are closed.
//!
//! Invariant: they judge only a call that has no recorded answer, and what they refuse is not recorded.

use holdfast_formats::rdb::StreamId;

use crate::booking;
use crate::booking::update::Update;
use crate::books::Books;
use crate::error::LedgerError;
use crate::format::date::Date;
use crate::format::fact::Fact;
use crate::format::notes::Notes;
use crate::format::route::Route;

/// Checks that the sender may book or hold these legs, each a payer and a payee, on their date.
#[inline]
pub(crate) fn check<'l>(
    books: &Books<'_>,
    legs: impl IntoIterator<Item = (&'l [u8], &'l [u8])>,
    notes: &Notes<'_>,
) -> Result<(), LedgerError> {
    let (user, is_forcing) = (books.now().user, notes.is_forced);
    if books.environment.needs_routes && (books.has_routes() || is_forcing) {
        for (from, to) in legs {
            let leg = Route {
                user,
                from,
                to,
                is_forcing,
            };
            books.has_route_for(leg)?.ok_or(LedgerError::NoRoute)?;
        }
    }
    match notes.date {
        Some(day)
            if let Some(last) = books.sealed_through()?
                && day <= last =>
        {
            Err(LedgerError::Sealed(last.to_string()))
        }
        _ => Ok(()),
    }
}

/// Grants a route, or changes its FORCE.
pub fn allow(books: &Books<'_>, update: &mut Update, route: Route<'_>) -> Result<(), LedgerError> {
    books.check_exists()?;
    if books.route(route)? == Some(route) {
        return Ok(());
    }
    books.check_name("user", route.user)?;
    books.check_name("pattern", route.from)?;
    books.check_name("pattern", route.to)?;
    books.check_memory()?;
    booking::book(books, update, &Fact::Allow(route))
}

/// Takes a route away, with or without FORCE. Returns whether there was one. A full memory does not prevent it.
pub fn revoke(
    books: &Books<'_>,
    update: &mut Update,
    route: Route<'_>,
) -> Result<bool, LedgerError> {
    books.check_exists()?;
    match books.route(route)? {
        Some(stored) => booking::book(books, update, &Fact::Revoke(stored)).map(|()| true),
        None => Ok(false),
    }
}

/// Closes a day and all earlier ones. Returns the first entry that has covered it.
pub fn seal(books: &Books<'_>, update: &mut Update, day: Date) -> Result<StreamId, LedgerError> {
    books.check_exists()?;
    if let Some((_, entry)) = books.seal_of(day)? {
        return Ok(entry);
    }
    if books.now().wall_ms < day.first_end_ms() {
        return Err(LedgerError::DayNotEnded);
    }
    books.check_memory()?;
    booking::book(books, update, &Fact::Seal(day)).map(|()| update.entry)
}

//! Statements and past balances. They follow the links between an account's entries, so they need
//! no index, and read only entries that are later than the moment which they look for.

use std::fmt;
use std::rc::Rc;

use holdfast_formats::rdb::StreamId;

use crate::books::Books;
use crate::books::entries::{AllEntries, Question};
use crate::books::lookup;
use crate::error::LedgerError;
use crate::format::amount::Money;
use crate::format::date::Date;
use crate::format::journal::{Links, Payment, Stored};
use crate::format::moments::{Moment, Step};
use holdfast_formats::parse_i64;

/// A page ends at about this size, whatever COUNT says.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// About what a line takes beside its texts.
const LINE_BYTES: usize = 200;

/// Where a page begins: at an entry, after so many of its lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    entry: StreamId,
    shown_count: usize,
}

impl Cursor {
    /// `None` for `0`, the start.
    pub fn parse(text: &[u8]) -> Result<Option<Self>, LedgerError> {
        let parse = || {
            let (entry, count) = text.split_at(text.iter().position(|&byte| byte == b':')?);
            Some(Self {
                entry: StreamId::parse(entry)?,
                shown_count: parse_i64(&count[1..])?.try_into().ok()?,
            })
        };
        match text {
            b"0" => Ok(None),
            _ => parse().map(Some).ok_or(LedgerError::InvalidCursor),
        }
    }

    const fn at(entry: StreamId) -> Self {
        Self {
            entry,
            shown_count: 0,
        }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.entry, self.shown_count)
    }
}

/// The options of LEDGER.STATEMENT. The period includes both ends.
#[derive(Clone, Copy, Debug)]
pub struct Query {
    /// FROM.
    pub from_ms: i64,
    /// TO.
    pub to_ms: i64,
    /// COUNT.
    pub count: usize,
    /// CURSOR.
    pub cursor: Option<Cursor>,
}

/// One leg, as one of its accounts sees it.
#[derive(Debug)]
pub struct Line {
    /// The entry that has the leg.
    pub entry: StreamId,
    /// The caller's id.
    pub id: Rc<[u8]>,
    /// The other account.
    pub other: Vec<u8>,
    /// It is negative for the payer.
    pub amount: Money,
    /// After the leg.
    pub balance: Money,
    /// That of the payment.
    pub memo: Rc<[u8]>,
    /// Its REF.
    pub reference: Rc<[u8]>,
    /// Its DATE.
    pub date: Option<Date>,
}

/// A page of lines, newest first, and the cursor of the next page unless the period has no more.
pub type Page = (Option<Cursor>, Vec<Line>);

/// An account's balance at the end of a millisecond.
pub fn balance_at(books: &Books<'_>, account: &[u8], ms: i64) -> Result<Money, LedgerError> {
    let (trace, entries) = (Trace::of(books, account)?, AllEntries::of(books)?);
    let balance = trace.balance_at(ms, &mut |id| entries.known(id));
    entries.or_ask(balance, || Question::Balance(trace, ms))
}

/// A page of an account's statement.
pub fn page(books: &Books<'_>, account: &[u8], query: Query) -> Result<Page, LedgerError> {
    let (trace, entries) = (Trace::of(books, account)?, AllEntries::of(books)?);
    let page = trace.page(query, &mut |id| entries.known(id));
    entries.or_ask(page, || Question::Page(trace, query))
}

/// Gives the entry with an id.
type Entries<'a, 'e> = &'a mut dyn FnMut(StreamId) -> Result<Stored<'e>, LedgerError>;

/// All that a walk through the entries of one account needs beside them, so that any thread can take it.
#[derive(Debug)]
pub(crate) struct Trace {
    name: Vec<u8>,
    balance: Money,
    last: Option<StreamId>,
    steps: Vec<Step>,
}

impl Trace {
    fn of(books: &Books<'_>, name: &[u8]) -> Result<Self, LedgerError> {
        let account = books.account(name)?.ok_or(LedgerError::NoAccount)?;
        Ok(Self {
            name: name.to_vec(),
            balance: account.money(account.balance),
            last: account.trail.last(),
            steps: books.steps().0,
        })
    }

    pub(crate) fn balance_at(
        &self,
        ms: i64,
        entries: Entries<'_, '_>,
    ) -> Result<Money, LedgerError> {
        let (_, before) = self.rewind(self.last, Moment::find(ms, &self.steps)?, entries)?;
        let units = before.unwrap_or(self.balance.units);
        Ok(Money {
            units,
            ..self.balance
        })
    }

    pub(crate) fn page(&self, query: Query, entries: Entries<'_, '_>) -> Result<Page, LedgerError> {
        if let Some(cursor) = query.cursor
            && let Err(LedgerError::Broken(_)) = self.lines(cursor.entry, entries)
        {
            return Err(LedgerError::InvalidCursor);
        }
        let start = query.cursor.map(|it| it.entry).or(self.last);
        let before = Moment::find(query.from_ms - 1, &self.steps)?;
        let (first, _) = self.rewind(start, Moment::find(query.to_ms, &self.steps)?, entries)?;
        let mut next = query
            .cursor
            .filter(|it| Some(it.entry) == first)
            .or(first.map(Cursor::at));
        let (mut page, mut bytes) = (Vec::new(), 0);
        let has_room = |page: &[Line], bytes| page.len() < query.count && bytes < PAGE_BYTES_MAX;
        loop {
            next = next.filter(|it| before.precedes(it.entry));
            let Some(mut cursor) = next.filter(|_| has_room(&page, bytes)) else {
                return Ok((next, page));
            };
            let (lines, links) = match self.lines(cursor.entry, entries) {
                Err(LedgerError::Archived) if !page.is_empty() => return Ok((next, page)),
                found => found?,
            };
            for line in lines.into_iter().rev().skip(cursor.shown_count) {
                if !has_room(&page, bytes) {
                    return Ok((Some(cursor), page));
                }
                bytes += LINE_BYTES + line.id.len() + line.other.len();
                bytes += line.memo.len() + line.reference.len();
                page.push(line);
                cursor.shown_count += 1;
            }
            next = links.previous.map(Cursor::at);
        }
    }

    /// Goes back from `start` to the last entry before a moment. If it passes an entry,
    /// it also returns the balance before the earliest.
    fn rewind(
        &self,
        start: Option<StreamId>,
        moment: Moment,
        entries: Entries<'_, '_>,
    ) -> Result<(Option<StreamId>, Option<i128>), LedgerError> {
        let (mut next, mut balance_before) = (start, None);
        while let Some(entry) = next.filter(|&it| moment.precedes(it)) {
            let (lines, links) = self.lines(entry, entries)?;
            balance_before = lines
                .first()
                .map(|it| it.balance.units.saturating_sub(it.amount.units));
            next = links.towards(|it| moment.precedes(it));
        }
        Ok((next, balance_before))
    }

    /// The account's lines in one entry, in the order of their legs, and its links there.
    fn lines(
        &self,
        entry: StreamId,
        entries: Entries<'_, '_>,
    ) -> Result<(Vec<Line>, Links), LedgerError> {
        lookup::read(&entries(entry)?, |it| {
            self.lines_of(entry, it.change.payment()?)
        })
    }

    fn lines_of(&self, entry: StreamId, payment: &Payment<'_>) -> Option<(Vec<Line>, Links)> {
        let (id, memo) = (Rc::from(payment.id), Rc::from(payment.notes.memo));
        let reference = Rc::from(payment.notes.reference);
        let (mut lines, mut links) = (Vec::new(), None);
        for leg in &payment.legs {
            let (own, other, units) = match &self.name[..] {
                name if name == leg.from.account => (leg.from, leg.to, -leg.amount.units),
                name if name == leg.to.account => (leg.to, leg.from, leg.amount.units),
                _ => continue,
            };
            links = Some(own.links);
            lines.push(Line {
                entry,
                id: Rc::clone(&id),
                other: other.account.to_vec(),
                amount: Money {
                    units,
                    ..leg.amount
                },
                balance: own.balance,
                memo: Rc::clone(&memo),
                reference: Rc::clone(&reference),
                date: payment.notes.date,
            });
        }
        Some((lines, links?))
    }
}

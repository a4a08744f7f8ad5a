//! The commands that look for ids.

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::journal::{Basis, Change, Leg, Unpacked};
use holdfast_ledger::lookup::{self, Entries};
use holdfast_ledger::{Books, LedgerError, Money, Notes, Record, time_of};
use holdfast_resp::Reply;

use super::read::{COUNT, count, field};
use super::terms::{ID, LEDGER};
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Group};
use crate::commands::stream::ids;
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::ledger::store;

const IDS_COUNT_DEFAULT: usize = 100;
/// LEDGER.FIND takes any higher COUNT for this one.
const IDS_COUNT_MAX: usize = 1000;

pub(super) const GET: Command<Handler> = Command::read("ledger.get", Group::Module, get)
    .arity(Exactly(3))
    .fast()
    .doc(
        "0.7.0",
        "O(1), or for a forgotten id O(log N) with N volumes",
        "Returns what became of an id.",
        &[LEDGER, ID],
    );

pub(super) const FIND: Command<Handler> = Command::read("ledger.find", Group::Module, find)
    .arity(AtLeast(3))
    .doc(
        "0.8.0",
        "O(log N + M) with N volumes and M ids returned",
        "Returns a page of the ids with a reference, newest first.",
        &[
            LEDGER,
            Argument::string("ref"),
            COUNT,
            Argument::string("cursor").token("CURSOR").optional(),
        ],
    );

/// A map whose length is not known beforehand.
struct Fields {
    reply: Reply,
    count: usize,
}

impl Fields {
    /// Returns the reply to write the value to.
    fn add(&mut self, name: &str) -> &mut Reply {
        self.count += 1;
        self.reply.bulk(name.as_bytes());
        &mut self.reply
    }

    fn add_leg(&mut self, from: &[u8], to: &[u8], amount: Money) {
        self.add("from").bulk(from);
        self.add("to").bulk(to);
        self.add("amount").bulk(&amount.text());
    }
}

fn get(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, id) = (args.next()?, args.next()?);
    store::read(context, name, |books| {
        write_outcome(context, books, id, reply)
    })
}

fn write_outcome(
    context: &ReadContext<'_>,
    books: &Books<'_>,
    id: &[u8],
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (_, Some(record)) = books.record(id)? else {
        reply.null();
        return Ok(());
    };
    let mut fields = Fields {
        reply: Reply::new(reply.protocol()),
        count: 0,
    };
    let (state, entry) = record.state();
    fields.add("state").bulk(state.as_bytes());
    fields
        .add("entry")
        .bulk_or_null(entry.map(StreamId::text).as_deref());
    match &record {
        Record::Held(hold) => {
            fields.add_leg(hold.from, hold.to, books.amount_of(hold)?);
            match hold
                .deadline_ms
                .map(|ms| context.keyspace.now().clock.shown_deadline(ms))
            {
                Some(ms) => fields.add("deadline").integer(ms),
                None => fields.add("deadline").null(),
            }
        }
        Record::Refused { reason, .. } => fields.add("reason").bulk(reason.word().as_bytes()),
        _ => {}
    }
    match books.entries(&record) {
        Ok(Some(entries)) => add_entries(&mut fields, &record, &entries)?,
        // Release 0.7.0 has answered without the entries, so their archive must not fail the call.
        Ok(None) | Err(LedgerError::Archived) => {}
        Err(error) => return Err(error.into()),
    }
    reply.map(fields.count);
    reply.append(&mut fields.reply);
    Ok(())
}

fn add_entries(
    fields: &mut Fields,
    record: &Record<'_>,
    entries: &Entries<'_>,
) -> Result<(), LedgerError> {
    fields
        .add("time")
        .integer(time_of(entries.last.id).cast_signed());
    lookup::read(&entries.last, |Unpacked { change, user, .. }| {
        fields.add("user").bulk_or_null(*user);
        if let Record::Booked(..) | Record::Captured { .. } = record {
            write_legs(
                fields.add("legs"),
                &change.payment()?.legs,
                &entries.reversed,
            );
        }
        Some(())
    })?;
    lookup::read(&entries.first, |it| {
        match &it.change {
            Change::Transfer(payment) => {
                add_notes(fields, &payment.notes);
                match payment.basis {
                    Basis::None => {}
                    Basis::Hold { id, .. } => fields.add("against").bulk(id),
                    Basis::Original { id, .. } => fields.add("original").bulk(id),
                }
            }
            Change::Hold(hold, notes, _) => {
                let date = match *record {
                    Record::Captured { date, .. } => date,
                    _ => None,
                };
                add_notes(fields, &Notes { date, ..*notes });
                if let Record::Released { .. } = record {
                    fields.add_leg(hold.from, hold.to, hold.amount);
                }
            }
            _ => return None,
        }
        Some(())
    })
}

fn add_notes(fields: &mut Fields, notes: &Notes<'_>) {
    fields.add("memo").bulk(notes.memo);
    fields.add("ref").bulk(notes.reference);
    let date = notes.date.map(|it| it.to_string());
    fields.add("date").bulk(date.unwrap_or_default().as_bytes());
    if notes.is_forced {
        fields.add("forced").integer(1);
    }
}

fn write_legs(reply: &mut Reply, legs: &[Leg<'_>], reversed: &[Money]) {
    reply.array(legs.len());
    for (at, leg) in legs.iter().enumerate() {
        let units = reversed.get(at).map_or(0, |it| it.units);
        reply.map(4);
        field(reply, "from", leg.from.account);
        field(reply, "to", leg.to.account);
        field(reply, "amount", &leg.amount.text());
        field(
            reply,
            "reversed",
            &Money {
                units,
                ..leg.amount
            }
            .text(),
        );
    }
}

fn find(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, reference) = (args.next()?, args.next()?);
    let (mut wanted_count, mut last) = (IDS_COUNT_DEFAULT, StreamId::MAX);
    while !args.is_done() {
        if args.accept("COUNT") {
            wanted_count = count(args)?.min(IDS_COUNT_MAX);
        } else if args.accept("CURSOR") {
            last = match args.next()? {
                b"0" => StreamId::MAX,
                text => ids::parse(text, 0)
                    .ok()
                    .filter(|_| text.contains(&b'-'))
                    .ok_or(LedgerError::InvalidCursor)?,
            };
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if reference.is_empty() {
        return Err(LedgerError::Empty("reference").into());
    }
    let (next, found) = store::read(context, name, |books| {
        books.ids_with(reference, last, wanted_count)
    })?;
    reply.array(2);
    reply.bulk(next.map(StreamId::text).as_deref().unwrap_or(b"0"));
    reply.array(found.len());
    found.iter().for_each(|id| reply.bulk(id));
    Ok(())
}

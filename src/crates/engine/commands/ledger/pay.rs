//! The commands that move or hold money.

use holdfast_ledger::rules::payments;
use holdfast_resp::Reply;

use super::booking::{Parse, amount_or_zero, date, parse_hold, parse_reversal, parse_transfer};
use super::terms::{AMOUNT, ID, LEDGER};
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Group};
use crate::commands::stream::ids;
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::ledger::{refusals, store};

const FROM: Argument = Argument::string("from");
const TO: Argument = Argument::string("to");
const MEMO: Argument = Argument::string("text").token("MEMO").optional();
const REF: Argument = Argument::string("ref").token("REF").optional();
const DATE: Argument = Argument::string("yyyy-mm-dd").token("DATE").optional();
const FORCE: Argument = Argument::word("force", "FORCE").optional();

pub(super) const TRANSFER: Command<Handler> =
    Command::write("ledger.transfer", Group::Module, |context, args, reply| {
        book(context, args, reply, parse_transfer)
    })
    .arity(AtLeast(6))
    .doc(
        "0.7.0",
        "O(1) for each leg",
        "Moves money, once for each id. All legs run, or none.",
        &[
            LEDGER,
            ID,
            FROM,
            TO,
            AMOUNT,
            Argument::block("leg", &[Argument::word("and", "AND"), FROM, TO, AMOUNT])
                .multiple()
                .optional(),
            MEMO,
            REF,
            DATE,
            Argument::string("hold").token("AGAINST").optional(),
            FORCE,
        ],
    );

pub(super) const HOLD: Command<Handler> =
    Command::write("ledger.hold", Group::Module, |context, args, reply| {
        book(context, args, reply, parse_hold)
    })
    .arity(AtLeast(6))
    .doc(
        "0.7.0",
        "O(log N) with N holds that expire",
        "Reserves money for a later capture, once for each id.",
        &[
            LEDGER,
            ID,
            FROM,
            TO,
            AMOUNT,
            Argument::one_of(
                "expiration",
                &[
                    Argument::integer("seconds").token("EX"),
                    Argument::integer("milliseconds").token("PX"),
                ],
            )
            .optional(),
            MEMO,
            REF,
        ],
    );

pub(super) const REVERSE: Command<Handler> =
    Command::write("ledger.reverse", Group::Module, |context, args, reply| book(context, args, reply, parse_reversal))
        .arity(AtLeast(4))
        .doc(
            "0.8.0",
            "O(1) for each leg",
            "Pays legs of a transfer or a capture back, once for each id, and never more than they have paid.",
            &[
                LEDGER,
                ID,
                Argument::string("original"),
                Argument::block("amounts", &[Argument::integer("count"), AMOUNT.multiple()]).token("AMOUNTS").optional(),
                MEMO,
                DATE,
                FORCE,
            ],
        );

pub(super) const CAPTURE: Command<Handler> =
    Command::write("ledger.capture", Group::Module, capture)
        .arity(AtLeast(3))
        .doc(
            "0.7.0",
            "O(log N) with N holds that expire",
            "Pays a hold or a part of it, and releases the rest.",
            &[LEDGER, ID, AMOUNT.optional(), DATE],
        );

pub(super) const VOID: Command<Handler> = Command::write("ledger.void", Group::Module, void)
    .arity(Exactly(3))
    .doc(
        "0.7.0",
        "O(log N) with N holds that expire",
        "Releases a hold, and makes sure that the id never moves money.",
        &[LEDGER, ID],
    );

fn book(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    parse: Parse,
) -> Result<(), CommandError> {
    let (name, booking) = (args.next()?, parse(args)?);
    let entry = store::run(context, name, |books, update| {
        payments::book(books, update, &booking)
    });
    refusals::note(context, (name, booking.id), Some(&booking), &entry);
    ids::write(reply, entry?);
    Ok(())
}

fn capture(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, id) = (args.next()?, args.next()?);
    let has_amount = args.remaining() % 2 == 1;
    let wanted = has_amount.then(|| args.next()).transpose()?;
    let wanted = wanted.map(amount_or_zero).transpose()?;
    let day = args.accept("DATE").then(|| date(args)).transpose()?;
    args.finish()?;
    if day.is_some() {
        context.keyspace.require_level_ten("dates of captures")?;
    }
    let entry = store::run(context, name, |books, update| {
        payments::capture(books, update, id, wanted, day)
    });
    refusals::note(context, (name, id), None, &entry);
    ids::write(reply, entry?);
    Ok(())
}

fn void(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, id) = (args.next()?, args.next()?);
    store::run(context, name, |books, update| {
        payments::void(books, update, id)
    })?;
    reply.ok();
    Ok(())
}

//! The commands that change a ledger.

use holdfast_resp::Reply;
use smallvec::smallvec;

use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Group};
use crate::commands::stream::ids;
use crate::context::WriteContext;
use crate::error::{CommandError, LedgerError};
use crate::execute::Handler;
use crate::ledger::amount::{Amount, DECIMALS_MAX};
use crate::ledger::fact::{Booking, Kind, Order, Orders};
use crate::ledger::terms::{self, Opening, Overdraft, Setting};
use crate::ledger::{LEVEL, call, payments, refusals};

pub(super) const LEDGER: Argument = Argument::key("ledger");
pub(super) const ACCOUNT: Argument = Argument::string("account");
pub(super) const ID: Argument = Argument::string("id");
const FROM: Argument = Argument::string("from");
const TO: Argument = Argument::string("to");
const AMOUNT: Argument = Argument::double("amount");
const MEMO: Argument = Argument::string("text").token("MEMO").optional();
const OVERDRAFT: Argument = Argument::one_of(
    "overdraft",
    &[AMOUNT, Argument::word("unlimited", "UNLIMITED")],
)
.token("OVERDRAFT")
.optional();

pub(super) const OPEN: Command<Handler> = Command::write("ledger.open", Group::Module, open)
    .arity(AtLeast(4))
    .doc(
        "0.7.0",
        "O(1)",
        "Opens an account. The first one creates the ledger.",
        &[
            LEDGER,
            ACCOUNT,
            Argument::string("asset"),
            Argument::integer("decimals").token("DECIMALS").optional(),
            OVERDRAFT,
        ],
    );

pub(super) const SET: Command<Handler> = Command::write("ledger.set", Group::Module, set)
    .arity(AtLeast(5))
    .doc(
        "0.7.0",
        "O(1)",
        "Changes an account's overdraft, or freezes it.",
        &[
            LEDGER,
            ACCOUNT,
            OVERDRAFT,
            Argument::one_of(
                "frozen",
                &[Argument::word("yes", "YES"), Argument::word("no", "NO")],
            )
            .token("FROZEN")
            .optional(),
        ],
    );

pub(super) const TRANSFER: Command<Handler> =
    Command::write("ledger.transfer", Group::Module, transfer)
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
            ],
        );

pub(super) const HOLD: Command<Handler> = Command::write("ledger.hold", Group::Module, hold)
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
        ],
    );

pub(super) const CAPTURE: Command<Handler> =
    Command::write("ledger.capture", Group::Module, capture)
        .arity(AtLeast(3))
        .doc(
            "0.7.0",
            "O(log N) with N holds that expire",
            "Pays a hold or a part of it, and releases the rest.",
            &[LEDGER, ID, AMOUNT.optional()],
        );

pub(super) const VOID: Command<Handler> = Command::write("ledger.void", Group::Module, void)
    .arity(Exactly(3))
    .doc(
        "0.7.0",
        "O(log N) with N holds that expire",
        "Releases a hold, and makes sure that the id never moves money.",
        &[LEDGER, ID],
    );

/// Whether a line of LEDGER.OPEN lets its account go below 0. The line need not be well-formed.
#[must_use]
pub fn grants_overdraft(words: &[&[u8]]) -> bool {
    let mut options = words.get(4..).unwrap_or_default().as_chunks().0.iter();
    options.any(|[name, value]| {
        name.eq_ignore_ascii_case(b"OVERDRAFT") && Overdraft::parse(value) != Ok(Overdraft::NONE)
    })
}

fn open(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, account, asset) = (args.next()?, args.next()?, args.next()?);
    let (mut decimals, mut overdraft) = (None, None);
    while !args.is_done() {
        if decimals.is_none() && args.accept("DECIMALS") {
            let given = u8::try_from(args.next_i64()?)
                .ok()
                .filter(|&it| it <= DECIMALS_MAX);
            decimals = Some(given.ok_or(LedgerError::InvalidDecimals)?);
        } else if overdraft.is_none() && args.accept("OVERDRAFT") {
            overdraft = Some(overdraft_of(context, args.next()?)?);
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let opening = Opening {
        account,
        asset,
        decimals,
        overdraft: overdraft.unwrap_or(Overdraft::NONE),
    };
    let is_new = call::run(context, name, |books, update| {
        terms::open(books, update, opening)
    })?;
    reply.integer(is_new.into());
    Ok(())
}

fn set(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let name = args.next()?;
    let mut setting = Setting {
        account: args.next()?,
        overdraft: None,
        is_frozen: None,
    };
    while !args.is_done() {
        if setting.overdraft.is_none() && args.accept("OVERDRAFT") {
            setting.overdraft = Some(overdraft_of(context, args.next()?)?);
        } else if setting.is_frozen.is_none()
            && args.accept("FROZEN")
            && (args.next_is("YES") || args.next_is("NO"))
        {
            setting.is_frozen = Some(args.next()?.eq_ignore_ascii_case(b"YES"));
        } else {
            return Err(CommandError::Syntax);
        }
    }
    call::run(context, name, |books, update| {
        terms::set(books, update, setting)
    })?;
    reply.ok();
    Ok(())
}

fn transfer(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, id) = (args.next()?, args.next()?);
    let mut orders: Orders<'_> = smallvec![order(context, args)?];
    while args.accept("AND") {
        orders.push(order(context, args)?);
    }
    let memo = if args.accept("MEMO") {
        args.next()?
    } else {
        b""
    };
    args.finish()?;
    let (orders, kind) = (&orders[..], Kind::Transfer);
    book(
        context,
        name,
        &Booking {
            id,
            orders,
            memo,
            kind,
        },
        reply,
    )
}

fn hold(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, id, orders) = (args.next()?, args.next()?, &[order(context, args)?]);
    let (mut lifetime_ms, mut memo) = (None, None);
    while !args.is_done() {
        let unit_ms = if args.next_is("EX") { 1000 } else { 1 };
        if lifetime_ms.is_none() && (args.accept("EX") || args.accept("PX")) {
            let given = args.next_i64()?.checked_mul(unit_ms).filter(|&ms| ms > 0);
            lifetime_ms = Some(given.ok_or(LedgerError::InvalidLifetime)?);
        } else if memo.is_none() && args.accept("MEMO") {
            memo = Some(args.next()?);
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let (memo, kind) = (memo.unwrap_or_default(), Kind::Hold { lifetime_ms });
    book(
        context,
        name,
        &Booking {
            id,
            orders,
            memo,
            kind,
        },
        reply,
    )
}

fn book(
    context: &mut WriteContext<'_>,
    name: &[u8],
    booking: &Booking<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let entry = call::run(context, name, |books, update| {
        payments::book(books, update, booking)
    });
    refusals::note(context, (name, booking.id), Some(booking), &entry);
    ids::write(reply, entry?);
    Ok(())
}

fn capture(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, id) = (args.next()?, args.next()?);
    let wanted = args.next().ok().map(|it| amount(context, it)).transpose()?;
    args.finish()?;
    let entry = call::run(context, name, |books, update| {
        payments::capture(books, update, id, wanted)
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
    call::run(context, name, |books, update| {
        payments::void(books, update, id)
    })?;
    reply.ok();
    Ok(())
}

fn order<'a>(context: &WriteContext<'_>, args: &mut Args<'a>) -> Result<Order<'a>, CommandError> {
    let (from, to, amount) = (args.next()?, args.next()?, amount(context, args.next()?)?);
    match from == to {
        true => Err(LedgerError::SameAccount.into()),
        false => Ok(Order { from, to, amount }),
    }
}

fn amount(context: &WriteContext<'_>, text: &[u8]) -> Result<Amount, LedgerError> {
    let amount = Amount::parse(text).filter(|&it| it != Amount::ZERO);
    check_exponent(context, amount.and(Some(text)))?;
    amount.ok_or(LedgerError::InvalidAmount)
}

fn overdraft_of(context: &WriteContext<'_>, text: &[u8]) -> Result<Overdraft, LedgerError> {
    check_exponent(context, Amount::parse(text).and(Some(text)))?;
    Overdraft::parse(text)
}

/// A resend may reach a leader of release 0.7.0, which knows no exponents.
fn check_exponent(context: &WriteContext<'_>, amount: Option<&[u8]>) -> Result<(), LedgerError> {
    match context.keyspace.format_level() < LEVEL && amount.is_some_and(Amount::has_exponent) {
        true => Err(LedgerError::EarlyExponent),
        false => Ok(()),
    }
}

//! The commands that read accounts.

use holdfast_ledger::journal::UNLIMITED;
use holdfast_ledger::statement::{self, Cursor, Query};
use holdfast_ledger::{Books, LedgerError, Listing, time_of};
use holdfast_resp::Reply;

use super::terms::{self, LEDGER};
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Group};
use crate::commands::cursors::Scanned;
use crate::commands::scan_options::{self, ScanOptions};
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::ledger::store;
use crate::number::parse_i64;

const LINES_COUNT_DEFAULT: usize = 100;
/// LEDGER.SCAN and LEDGER.HOLDS take any higher COUNT for this one.
const NAMES_COUNT_MAX: usize = 10_000;
/// How long BALANCE AT waits for its moment.
pub const WAIT_MS_MAX: i64 = 1000;

pub(super) const COUNT: Argument = Argument::integer("count").token("COUNT").optional();

pub(super) const BALANCE: Command<Handler> =
    Command::read("ledger.balance", Group::Module, balance)
        .arity(AtLeast(3))
        .fast()
        .doc(
            "0.7.0",
            "O(1), or with AT O(log N) in the account's entries",
            "Returns an account's balance, now or at an earlier moment.",
            &[
                LEDGER,
                terms::ACCOUNT,
                Argument::integer("unix-ms").token("AT").optional(),
            ],
        );

pub(super) const ACCOUNT: Command<Handler> =
    Command::read("ledger.account", Group::Module, account)
        .arity(Exactly(3))
        .fast()
        .doc(
            "0.7.0",
            "O(1)",
            "Returns an account's terms, balance and held money.",
            &[LEDGER, terms::ACCOUNT],
        );

pub(super) const STATEMENT: Command<Handler> =
    Command::read("ledger.statement", Group::Module, statement)
        .arity(AtLeast(3))
        .doc(
            "0.7.0",
            "O(log N + M) with N entries of the account and M lines returned",
            "Returns a page of an account's payments, newest first.",
            &[
                LEDGER,
                terms::ACCOUNT,
                Argument::integer("from-ms").token("FROM").optional(),
                Argument::integer("to-ms").token("TO").optional(),
                COUNT,
                Argument::string("cursor").token("CURSOR").optional(),
            ],
        );

pub(super) const SCAN: Command<Handler> = Command::read("ledger.scan", Group::Module, scan)
    .arity(AtLeast(4))
    .tips(&["nondeterministic_output"])
    .doc(
        "0.7.0",
        "O(1) for each call",
        "Iterates over a ledger's accounts or open holds.",
        &[
            LEDGER,
            Argument::integer("cursor"),
            Argument::one_of(
                "kind",
                &[
                    Argument::word("accounts", "ACCOUNTS"),
                    Argument::word("holds", "HOLDS"),
                    Argument::word("volumes", "VOLUMES"),
                ],
            ),
            COUNT,
        ],
    );

pub(super) const HOLDS: Command<Handler> = Command::read("ledger.holds", Group::Module, holds)
    .arity(AtLeast(3))
    .doc(
        "0.9.0",
        "O(M log N) with N open holds and M ids returned",
        "Returns a page of the open holds that name an account.",
        &[
            LEDGER,
            terms::ACCOUNT,
            COUNT,
            Argument::string("cursor").token("CURSOR").optional(),
        ],
    );

fn balance(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, account) = (args.next()?, args.next()?);
    let at_ms = args.accept("AT").then(|| time(args)).transpose()?;
    args.finish()?;
    let ahead_ms = at_ms.map(|ms| (ms, ms - context.keyspace.now().wall_ms()));
    let balance = store::read(context, name, |books| match ahead_ms {
        None => {
            let account = books.account(account)?.ok_or(LedgerError::NoAccount)?;
            Ok(account.money(account.balance))
        }
        Some((ms, ..0)) => statement::balance_at(books, account, ms),
        Some((_, 0..=WAIT_MS_MAX)) => Err(LedgerError::NotPast),
        Some(_) => Err(LedgerError::TimeAhead),
    })?;
    reply.bulk(&balance.text());
    Ok(())
}

/// The moment that must have passed before a command line can be answered, in wall time. The line need not be
/// well-formed. The handler fails until then, so the server lets it wait for up to [`WAIT_MS_MAX`].
#[must_use]
pub fn awaited_ms(words: &[&[u8]]) -> Option<i64> {
    let [name, _, _, option, ms] = words else {
        return None;
    };
    let is_moment =
        name.eq_ignore_ascii_case(b"LEDGER.BALANCE") && option.eq_ignore_ascii_case(b"AT");
    is_moment.then(|| parse_i64(ms))?
}

fn account(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, account) = (args.next()?, args.next()?);
    store::read(context, name, |books| write_account(books, account, reply))
}

fn write_account(books: &Books<'_>, name: &[u8], reply: &mut Reply) -> Result<(), CommandError> {
    let account = books.account(name)?.ok_or(LedgerError::NoAccount)?;
    let text = |units| account.money(units).text();
    reply.map(8);
    field(reply, "asset", account.asset);
    field(reply, "balance", &text(account.balance));
    field(reply, "held", &text(account.held));
    field(reply, "available", &text(account.available()));
    field(
        reply,
        "overdraft",
        account.overdraft.map(text).as_deref().unwrap_or(UNLIMITED),
    );
    reply.bulk(b"frozen");
    reply.integer(account.standing.is_frozen.into());
    field(reply, "entry", &books.last_entry().text());
    reply.bulk(b"closed");
    reply.integer(account.standing.is_closed.into());
    Ok(())
}

fn statement(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, account) = (args.next()?, args.next()?);
    let mut query = Query {
        from_ms: 0,
        to_ms: i64::MAX,
        count: LINES_COUNT_DEFAULT,
        cursor: None,
    };
    while !args.is_done() {
        if args.accept("FROM") {
            query.from_ms = time(args)?;
        } else if args.accept("TO") {
            query.to_ms = time(args)?;
        } else if args.accept("COUNT") {
            query.count = count(args)?;
        } else if args.accept("CURSOR") {
            query.cursor = Cursor::parse(args.next()?)?;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let (next, lines) = store::read(context, name, |books| {
        statement::page(books, account, query)
    })?;
    reply.array(2);
    match next {
        Some(cursor) => reply.bulk_display(cursor),
        None => reply.bulk(b"0"),
    }
    reply.array(lines.len());
    for line in lines {
        reply.map(9);
        field(reply, "entry", &line.entry.text());
        field(reply, "id", &line.id);
        field(reply, "other", &line.other);
        field(reply, "amount", &line.amount.text());
        field(reply, "balance", &line.balance.text());
        field(reply, "memo", &line.memo);
        reply.bulk(b"time");
        reply.integer(time_of(line.entry).cast_signed());
        field(
            reply,
            "date",
            line.date.map_or_default(|it| it.to_string()).as_bytes(),
        );
        field(reply, "ref", &line.reference);
    }
    Ok(())
}

fn holds(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, account) = (args.next()?, args.next()?);
    let (mut wanted_count, mut cursor) = (LINES_COUNT_DEFAULT, Vec::new());
    while !args.is_done() {
        if args.accept("COUNT") {
            wanted_count = count(args)?.min(NAMES_COUNT_MAX);
        } else if args.accept("CURSOR") {
            cursor = match args.next()? {
                b"0" => Vec::new(),
                text => hex::decode(text).map_err(|_| LedgerError::InvalidCursor)?,
            };
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let (next, ids) = store::read(context, name, |books| {
        books.holds_of(account, &cursor, wanted_count)
    })?;
    reply.array(2);
    reply.bulk(next.map(hex::encode).as_deref().unwrap_or("0").as_bytes());
    reply.array(ids.len());
    ids.iter().for_each(|id| reply.bulk(id));
    Ok(())
}

fn scan(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let name = args.next()?;
    let mut options = ScanOptions::cursor(context.keyspace, args)?;
    let listing = if args.accept("ACCOUNTS") {
        Listing::Accounts
    } else if args.accept("HOLDS") {
        Listing::Holds
    } else if args.accept("VOLUMES") {
        args.finish()?;
        return super::history::list_volumes(context, name, reply);
    } else {
        return Err(CommandError::Syntax);
    };
    if args.accept("COUNT") {
        options.count = count(args)?.min(NAMES_COUNT_MAX);
    }
    args.finish()?;
    let mut names = Vec::new();
    let next = store::read(context, name, |books| {
        let table = books.listed(listing)?;
        let page = (options.from, options.count);
        Ok::<_, LedgerError>(Scanned::Elements.page(
            context.keyspace,
            page,
            &mut |from, count, admit| {
                table?.scan(from, count, &mut |field, value| {
                    let field = field.to_vec();
                    if admit(&field) && !field.is_empty() {
                        names.push(listing.spelling_in(value).unwrap_or(field));
                    }
                })
            },
        ))
    })?;
    scan_options::write(reply, next, &names);
    Ok(())
}

/// Other units would give the believable answer for a moment before the first entry, or after the last.
fn time(args: &mut Args<'_>) -> Result<i64, CommandError> {
    match args.next_i64()? {
        ..0 => Err(CommandError::NotPositive),
        1_000_000_000..10_000_000_000 => Err(LedgerError::TimeInSeconds.into()),
        100_000_000_000_000.. => Err(LedgerError::TimeTooFine.into()),
        ms => Ok(ms),
    }
}

pub(super) fn count(args: &mut Args<'_>) -> Result<usize, CommandError> {
    let count = usize::try_from(args.next_i64()?).ok();
    count.filter(|&it| it > 0).ok_or(CommandError::NotPositive)
}

pub(super) fn field(reply: &mut Reply, name: &str, value: &[u8]) {
    reply.bulk(name.as_bytes());
    reply.bulk(value);
}

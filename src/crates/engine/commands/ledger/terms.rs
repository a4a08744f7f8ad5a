//! The commands that open an account and set its terms.

use holdfast_ledger::rules::terms::{self, Opening, Overdraft, Setting};
use holdfast_ledger::{DECIMALS_MAX, LedgerError};
use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Group};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::ledger::store;

pub(super) const LEDGER: Argument = Argument::key("ledger");
pub(super) const ACCOUNT: Argument = Argument::string("account");
pub(super) const ID: Argument = Argument::string("id");
pub(super) const AMOUNT: Argument = Argument::double("amount");
const YES_OR_NO: &[Argument] = &[Argument::word("yes", "YES"), Argument::word("no", "NO")];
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
        "Changes an account's overdraft, freezes it or closes it.",
        &[
            LEDGER,
            ACCOUNT,
            OVERDRAFT,
            Argument::one_of("frozen", YES_OR_NO)
                .token("FROZEN")
                .optional(),
            Argument::one_of("closed", YES_OR_NO)
                .token("CLOSED")
                .optional(),
        ],
    );

/// Whether a line of LEDGER.OPEN lets its account go below 0. The line need not be well-formed.
pub(super) fn grants_overdraft(words: &[&[u8]]) -> bool {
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
            overdraft = Some(Overdraft::parse(args.next()?)?);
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
    let is_new = store::run(context, name, |books, update| {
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
        is_closed: None,
    };
    while !args.is_done() {
        if setting.overdraft.is_none() && args.accept("OVERDRAFT") {
            setting.overdraft = Some(Overdraft::parse(args.next()?)?);
        } else if setting.is_frozen.is_none() && args.accept("FROZEN") {
            setting.is_frozen = Some(yes_or_no(args)?);
        } else if setting.is_closed.is_none() && args.accept("CLOSED") {
            setting.is_closed = Some(yes_or_no(args)?);
        } else {
            return Err(CommandError::Syntax);
        }
    }
    store::run(context, name, |books, update| {
        terms::set(books, update, setting)
    })?;
    reply.ok();
    Ok(())
}

fn yes_or_no(args: &mut Args<'_>) -> Result<bool, CommandError> {
    match args.accept("YES") {
        false if !args.accept("NO") => Err(CommandError::Syntax),
        is_yes => Ok(is_yes),
    }
}

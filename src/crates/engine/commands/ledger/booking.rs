//! Parses what follows the ledger's name in LEDGER.TRANSFER, LEDGER.HOLD and LEDGER.REVERSE.

use holdfast_ledger::{Amount, Booking, Date, Kind, LedgerError, Notes, Order, Orders};
use smallvec::SmallVec;

use crate::args::Args;
use crate::error::CommandError;

pub(super) type Parse = for<'a> fn(&mut Args<'a>) -> Result<Booking<'a>, CommandError>;

/// The booking of a whole command line. `None` if it is malformed, or of another command.
pub(super) fn in_line<'a>(words: &'a [&'a [u8]]) -> Option<Booking<'a>> {
    let is = |name: &[u8]| words[0].eq_ignore_ascii_case(name);
    let args = &mut Args::new(words.get(2..)?, 0);
    match () {
        () if is(b"LEDGER.TRANSFER") => parse_transfer(args).ok(),
        () if is(b"LEDGER.REVERSE") => parse_reversal(args).ok(),
        () => None,
    }
}

pub(super) fn parse_transfer<'a>(args: &mut Args<'a>) -> Result<Booking<'a>, CommandError> {
    let id = args.next()?;
    let mut orders: Orders<'_> = SmallVec::from([order(args)?]);
    while args.accept("AND") {
        orders.push(order(args)?);
    }
    let (notes, kind) = options(
        args,
        Kind::Transfer,
        &["MEMO", "REF", "DATE", "AGAINST", "FORCE"],
    )?;
    Ok(Booking {
        id,
        orders,
        notes,
        kind,
    })
}

pub(super) fn parse_hold<'a>(args: &mut Args<'a>) -> Result<Booking<'a>, CommandError> {
    let (id, orders) = (args.next()?, SmallVec::from([order(args)?]));
    let (notes, kind) = options(args, Kind::Hold(None), &["MEMO", "REF", "EX", "PX"])?;
    Ok(Booking {
        id,
        orders,
        notes,
        kind,
    })
}

pub(super) fn parse_reversal<'a>(args: &mut Args<'a>) -> Result<Booking<'a>, CommandError> {
    let (id, kind) = (args.next()?, Kind::Reverse(args.next()?, Vec::new()));
    let (notes, kind) = options(args, kind, &["AMOUNTS", "MEMO", "DATE", "FORCE"])?;
    let orders = Orders::new();
    Ok(Booking {
        id,
        orders,
        notes,
        kind,
    })
}

/// Each of the `known` ones may come once, in any order.
fn options<'a>(
    args: &mut Args<'a>,
    mut kind: Kind<'a>,
    known: &[&str],
) -> Result<(Notes<'a>, Kind<'a>), CommandError> {
    let (mut notes, mut seen) = (Notes::default(), 0_u8);
    while !args.is_done() {
        let at = (0..known.len()).find(|&at| seen & 1 << at == 0 && args.accept(known[at]));
        let at = at.ok_or(CommandError::Syntax)?;
        seen |= 1 << at;
        match (known[at], &mut kind) {
            ("MEMO", _) => notes.memo = args.next()?,
            ("REF", _) => notes.reference = args.next()?,
            ("DATE", _) => notes.date = Some(date(args)?),
            ("FORCE", _) => notes.is_forced = true,
            ("AGAINST", _) => kind = Kind::Against(args.next()?),
            ("AMOUNTS", Kind::Reverse(_, wanted)) => *wanted = amounts(args)?,
            (unit, Kind::Hold(lifetime_ms @ None)) => {
                let given = args
                    .next_i64()?
                    .checked_mul(if unit == "EX" { 1000 } else { 1 });
                *lifetime_ms = Some(
                    given
                        .filter(|&ms| ms > 0)
                        .ok_or(LedgerError::InvalidLifetime)?,
                );
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok((notes, kind))
}

/// Some may be 0, but not all.
fn amounts(args: &mut Args<'_>) -> Result<Vec<Amount>, CommandError> {
    let count = args.next_i64().ok().and_then(|it| usize::try_from(it).ok());
    let count = count.filter(|it| (1..=args.remaining()).contains(it));
    let mut amounts = Vec::new();
    for _ in 0..count.ok_or(LedgerError::InvalidAmounts)? {
        amounts.push(amount_or_zero(args.next()?)?);
    }
    match amounts.iter().all(|&it| it == Amount::ZERO) {
        true => Err(LedgerError::InvalidAmount.into()),
        false => Ok(amounts),
    }
}

fn order<'a>(args: &mut Args<'a>) -> Result<Order<'a>, CommandError> {
    let (from, to, amount) = (args.next()?, args.next()?, amount_or_zero(args.next()?)?);
    match amount {
        Amount::ZERO => Err(LedgerError::InvalidAmount.into()),
        _ if from == to => Err(LedgerError::SameAccount.into()),
        _ => Ok(Order { from, to, amount }),
    }
}

pub(super) fn date(args: &mut Args<'_>) -> Result<Date, CommandError> {
    Ok(Date::parse(args.next()?).ok_or(LedgerError::InvalidDate)?)
}

pub(super) fn amount_or_zero(text: &[u8]) -> Result<Amount, LedgerError> {
    Amount::parse(text).ok_or(LedgerError::InvalidAmount)
}

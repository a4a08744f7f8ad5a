//! The trial balance after a gap. Nothing can be added up across one, so each sum is the last that an entry states, or
//! the one that the next entry starts from, or else the present one.

use foldhash::HashMap;
use holdfast_formats::rdb::StreamId;
use holdfast_ledger::Money;
use holdfast_ledger::journal::{Basis, Change};
use holdfast_ledger::volume::Listed;

use super::Ledger;
use super::period::Period;
use super::source::{Source, failure, parse_page};
use super::tally::Tally;
use crate::base::report::Printable;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::reply::Nested;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Figure {
    Balance,
    Held,
}

/// In the smallest unit of the account's asset. `None` if only the gap could tell.
type Sums = HashMap<(Box<[u8]>, Figure), Option<i128>>;

/// The asset, the balance and the held sum of each account.
type Accounts = HashMap<Box<[u8]>, (Box<[u8]>, [Money; 2])>;

/// Goes on with a period whose read has ended with `error`. That stands, unless its cause is written off.
pub(super) fn after_gaps(
    ledger: &mut Ledger<'_>,
    period: Period,
    mut error: JournalError,
) -> Result<Tally, JournalError> {
    let mut sums = Sums::default();
    let last = loop {
        let gaps = ledger.pass_gaps(&error)?;
        let is_needless = |it: &Listed| it.is_gap && !period.ends_before(it.volume.last);
        if gaps.is_empty() || !gaps.iter().all(is_needless) {
            return Err(error);
        }
        sums.clear();
        let read = ledger.read(period, &mut |_, it| {
            for_each_sum(&it.change, &mut |name, figure, after, _| {
                sums.insert((name.into(), figure), Some(after.units));
            });
            Ok(())
        });
        match read {
            Ok(last) => break last,
            Err(next) => error = next,
        }
    };
    // The read after this covers all that may have changed these since.
    let mut accounts = present_accounts(&mut ledger.source)?;
    let rest = ledger.begin([last, StreamId::MAX])?;
    ledger.read(rest, &mut |_, it| {
        if let Change::Open(terms, _) = &it.change {
            accounts.remove(terms.account);
        }
        for_each_sum(&it.change, &mut |name, figure, after, gain| {
            let before = gain.map(|it| after.units.saturating_sub(it));
            sums.entry((name.into(), figure)).or_insert(before);
        });
        Ok(())
    })?;
    tally_of(accounts, &sums)
}

/// It gets an account, one of its sums, and what that has gained if the entry shows it.
type Visitor<'v> = &'v mut dyn FnMut(&[u8], Figure, Money, Option<i128>);

/// Visits each sum that an entry states.
fn for_each_sum(change: &Change<'_>, visit: Visitor<'_>) {
    for leg in change.payment().iter().flat_map(|it| &it.legs) {
        for (side, gain) in [(&leg.from, -leg.amount.units), (&leg.to, leg.amount.units)] {
            visit(side.account, Figure::Balance, side.balance, Some(gain));
        }
    }
    match change {
        Change::Hold(hold, ..) => {
            visit(hold.from, Figure::Held, hold.held, Some(hold.amount.units));
        }
        Change::Void(hold) | Change::Expire(hold) | Change::Release(hold) => {
            visit(hold.from, Figure::Held, hold.held, Some(-hold.amount.units));
        }
        Change::Transfer(payment) if let Basis::Hold { held, .. } = payment.basis => {
            let leg = &payment.legs[0];
            visit(
                leg.from.account,
                Figure::Held,
                held,
                Some(-leg.amount.units),
            );
        }
        Change::Capture(payment, held) => {
            visit(payment.legs[0].from.account, Figure::Held, *held, None);
        }
        _ => {}
    }
}

fn present_accounts(source: &mut Source<'_>) -> Result<Accounts, JournalError> {
    let (mut accounts, mut cursor) = (Accounts::default(), b"0".to_vec());
    let parse = |reply: Nested<'_>| {
        let money = |field| Money::parse(reply.field(field)?.bytes()?);
        let asset = Box::from(reply.field("asset")?.bytes()?);
        Some((asset, [money("balance")?, money("held")?]))
    };
    loop {
        let page = source
            .ask("LEDGER.SCAN", &[&cursor, b"ACCOUNTS", b"COUNT", b"250"])?
            .map_err(failure)?;
        let (next, names) = parse_page(Nested(&page))?;
        let commands = Vec::from_iter(
            names
                .iter()
                .map(|&it| vec![&b"LEDGER.ACCOUNT"[..], source.name, it]),
        );
        for (&name, reply) in names.iter().zip(source.ask_each(&commands)?) {
            let account =
                parse(Nested(&reply.map_err(failure)?)).ok_or_else(JournalError::malformed)?;
            accounts.insert(name.into(), account);
        }
        if next == b"0" {
            return Ok(accounts);
        }
        cursor = next.to_vec();
    }
}

fn tally_of(accounts: Accounts, sums: &Sums) -> Result<Tally, JournalError> {
    let mut tally = Tally::default();
    for (name, (asset, [balance, held])) in accounts {
        let units = |figure, present: Money| {
            let stated = sums.get(&(name.clone(), figure)).copied();
            stated.unwrap_or(Some(present.units)).ok_or_else(|| {
                let name = Printable(&name);
                JournalError::Damaged(format!(
                    "only the entries of a gap show what {name} had held at that moment"
                ))
            })
        };
        let account = tally.account(&name, &asset, balance.decimals);
        account.balance.add(units(Figure::Balance, balance)?);
        account.held.add(units(Figure::Held, held)?);
    }
    Ok(tally)
}

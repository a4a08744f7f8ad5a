//! `ledger balances`: the trial balance. Each account has the balance that its last entry states, so the sums are a test.

use std::collections::BTreeMap;

use foldhash::HashMap;
use holdfast_formats::rdb::StreamId;
use holdfast_ledger::Money;
use holdfast_ledger::journal::Change;

use super::Ledger;
use super::table::{Cell, Column, Kind, Output, Table};
use crate::base::report::Printable;
use crate::ops::journal::error::JournalError;

const COLUMNS: &[Column] = &[
    ("kind", Kind::Text),
    ("name", Kind::Text),
    ("asset", Kind::Text),
    ("balance", Kind::Money),
];
/// The kinds of rows, which sort in this order.
const ACCOUNT: &str = "account";
const GROUP: &str = "group";
const SUM: &str = "sum";

/// The asset and the balance of each account.
type Accounts = HashMap<Box<[u8]>, (Box<[u8]>, Money)>;

/// Writes the balances at the end of a millisecond, or after the last entry. The accounts that begin
/// with one of `groups` are added up under the longest.
pub(crate) fn write(
    mut ledger: Ledger<'_>,
    at_ms: Option<i64>,
    groups: &[&[u8]],
    output: Output<'_>,
) -> Result<(), JournalError> {
    let accounts = accounts_at(&mut ledger, at_ms)?;
    check_selection(&accounts, groups)?;
    let mut rows = BTreeMap::new();
    for (name, (asset, balance)) in &accounts {
        let groups = groups.iter().filter(|it| name.starts_with(it));
        let own = groups
            .max_by_key(|it| it.len())
            .map_or((ACCOUNT, &**name), |it| (GROUP, *it));
        for (kind, name) in [own, (SUM, b"")] {
            let (sum, carry) = rows.entry((kind, name, &**asset)).or_insert((
                Money {
                    units: 0,
                    ..*balance
                },
                0,
            ));
            // A partial sum may overflow although the whole does not.
            let has_wrapped;
            (sum.units, has_wrapped) = sum.units.overflowing_add(balance.units);
            *carry += i128::from(has_wrapped) * balance.units.signum();
        }
    }
    for ((kind, name, asset), (sum, carry)) in &rows {
        let (name, asset) = (Printable(name), Printable(asset));
        if *kind == SUM && (sum.units, *carry) != (0, 0) {
            return Err(JournalError::Damaged(format!(
                "the balances of {asset} add up to {sum}"
            )));
        } else if *carry != 0 {
            return Err(JournalError::Refused(format!(
                "the sum of the group {name} has more than 38 digits"
            )));
        }
    }
    let mut table = Table::new(COLUMNS, output)?;
    for ((kind, name, asset), (sum, _)) in rows {
        table.write(&[
            Cell::Text(kind.as_bytes()),
            Cell::Text(name),
            Cell::Text(asset),
            Cell::Money(sum),
        ])?;
    }
    Ok(table.finish()?)
}

/// A mistyped year or group must not look like a report.
fn check_selection(accounts: &Accounts, groups: &[&[u8]]) -> Result<(), JournalError> {
    let is_empty = |group: &&&[u8]| !accounts.keys().any(|it| it.starts_with(group));
    let problem = match groups.iter().find(is_empty) {
        _ if accounts.is_empty() => "the ledger had no account at that moment".to_owned(),
        Some(group) => format!("no account of that moment begins with {}", Printable(group)),
        None => return Ok(()),
    };
    Err(JournalError::Refused(problem))
}

fn accounts_at(ledger: &mut Ledger<'_>, at_ms: Option<i64>) -> Result<Accounts, JournalError> {
    ledger.check_has(None)?;
    let mut until = StreamId::MAX;
    if let Some(ms) = at_ms {
        ledger.source.check_passed(ms)?;
        until.ms = ms.unsigned_abs();
    }
    let (period, mut accounts) = (ledger.begin([StreamId::MIN, until])?, Accounts::default());
    ledger.read(period, &mut |_, unpacked| {
        if let Change::Open(terms, decimals) = unpacked.change {
            accounts.insert(
                terms.account.into(),
                (terms.asset.into(), Money { units: 0, decimals }),
            );
        }
        for leg in unpacked.change.payment().iter().flat_map(|it| &it.legs) {
            for side in [&leg.from, &leg.to] {
                if let Some((_, balance)) = accounts.get_mut(side.account) {
                    *balance = side.balance;
                }
            }
        }
        Ok(())
    })?;
    Ok(accounts)
}

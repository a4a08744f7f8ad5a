//! Checks the bank against the log. The journal must explain every balance that an account has ever
//! had, so the sum is constant after each entry. No balance may be negative. A change stream must
//! report each new balance once, in the log entry of its transfer.
//!
//! The last reads of a run, and the digests, compare the nodes' data with the same log.

use std::collections::BTreeMap;

use super::Bank;
use super::transfer::{OPENING_BALANCE, Outcome, Transfer};
use crate::oracle::{Oracle, Position, Version};

/// The balances that an account has had, each with the number of the entry that set it.
type Statement = Vec<(u64, String)>;

pub(super) fn check(bank: &Bank, oracle: &Oracle) -> Vec<String> {
    let open = bank
        .tellers
        .iter()
        .map(|it| (it.transfer.clone(), Outcome::Unknown));
    let ended = &Vec::from_iter(bank.ended.iter().cloned().chain(open));
    let mut wrong = Vec::new();
    let journal = journal(ended, oracle, &mut wrong);
    let statements = replay(&journal, &mut wrong);
    let accounts = ended.iter().flat_map(|(it, _)| [&it.payer, &it.payee]);
    let logged: BTreeMap<_, _> = accounts
        .map(|it| (it, oracle.versions(it.as_bytes())))
        .collect();
    for (account, versions) in logged {
        let found = statement_of(versions);
        let explained = statements.get(account.as_str()).map_or(&[][..], |it| it);
        if found != explained {
            wrong.push(format!(
                "{account} has had the balances {found:?}, but the journal explains {explained:?}"
            ));
        }
        // The opening balance is set within the first transfer, so it has no entry of its own.
        let changes = explained.get(1..).unwrap_or_default();
        let captured = statement_of(oracle.captured(account.as_bytes()));
        if bank.has_change_stream && captured != changes {
            wrong.push(format!(
                "the change stream has {captured:?} for {account}, but the journal explains {changes:?}"
            ));
        }
    }
    wrong
}

fn statement_of(versions: &[Version]) -> Statement {
    let balances = versions.iter().map(|version| {
        let balance = String::from_utf8_lossy(version.value.as_deref().unwrap_or_default());
        (version.from.0, balance.into_owned())
    });
    balances.collect()
}

/// The transfers that are in the log, in its order.
fn journal<'t>(
    ended: &'t [(Transfer, Outcome)],
    oracle: &Oracle,
    wrong: &mut Vec<String>,
) -> BTreeMap<Position, &'t (Transfer, Outcome)> {
    let mut journal = BTreeMap::new();
    for item @ (transfer, outcome) in ended {
        match (outcome, oracle.made(transfer.to_string().as_bytes())) {
            (Outcome::Done(_) | Outcome::Unknown, [at]) => _ = journal.insert(*at, item),
            (Outcome::RolledBack | Outcome::Unknown, []) => {}
            (_, positions) => wrong.push(format!(
                "transfer {transfer} ended as {outcome:?}, and is in the log at {positions:?}"
            )),
        }
    }
    journal
}

/// The statement of each account according to the journal.
fn replay<'t>(
    journal: &BTreeMap<Position, &'t (Transfer, Outcome)>,
    wrong: &mut Vec<String>,
) -> BTreeMap<&'t str, Statement> {
    let mut balances = BTreeMap::new();
    let mut statements: BTreeMap<&str, Statement> = BTreeMap::new();
    for (&(entry, _), (transfer, outcome)) in journal {
        let changes = [
            (transfer.payer.as_str(), -transfer.amount),
            (transfer.payee.as_str(), transfer.amount),
        ];
        let after = changes.map(|(account, change)| {
            let statement = statements.entry(account).or_default();
            let balance = balances.entry(account).or_insert_with(|| {
                statement.push((entry, OPENING_BALANCE.to_string()));
                OPENING_BALANCE
            });
            *balance += change;
            statement.push((entry, balance.to_string()));
            *balance
        });
        if after[0] < 0 || ![Outcome::Done(after), Outcome::Unknown].contains(outcome) {
            wrong.push(format!(
                "transfer {transfer} ended as {outcome:?}, and leaves the balances {after:?}"
            ));
        }
    }
    statements
}

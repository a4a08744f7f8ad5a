//! Judges the replies to reads. Each must be right for some moment between its sending and now.

use super::super::calls::{ACCOUNTS, Call, amount};
use super::{Books, Sending, field, require, time_of};
use crate::clients::Reply;

impl Books {
    pub(super) fn check_read(&mut self, sending: Sending, reply: &Reply) -> Result<(), String> {
        let position = sending.position;
        match sending.call {
            Call::Balance(account) | Call::Account(account) => {
                let sums = self.sums[position..].iter().filter_map(|it| it[account]);
                require(shows_one_of(reply, sums), "the account had no such sums")
            }
            Call::BalanceAt(account, ms) => self.check_past(account, ms, reply),
            Call::Statement(account) => {
                let line = |it: &Reply| {
                    ["entry", "id", "balance"]
                        .map(|name| text_of(it.field(name)))
                        .join(" ")
                };
                self.check_list(page_of(reply)?.map(line), position, |it| {
                    lines_of(it, ACCOUNTS[account].0)
                })
            }
            Call::Find(reference) => {
                self.check_list(page_of(reply)?.map(Reply::to_string), position, |it| {
                    let is_found = field(it, "ref") == Some(&format!("r{reference}"))
                        && field(it, "kind") != Some("capture");
                    Vec::from_iter(field(it, "id").filter(|_| is_found).map(str::to_owned))
                })
            }
            Call::Get(number) => self.check_state(number, reply, position),
            _ => self.check_journal(reply, position),
        }
    }

    /// The clocks are true. No later entry may change the answer.
    fn check_past(&mut self, account: usize, ms: i64, reply: &Reply) -> Result<(), String> {
        self.told_until_ms[account] = self.told_until_ms[account].max(ms);
        let position = self.entries.partition_point(|it| time_of(it) <= ms);
        let balance = amount(self.sums[position][account].unwrap_or_default().0);
        require(reply.to_string() == balance, &format!("it was {balance}"))
    }

    /// The list must have the items of all entries up to a position, or up to a later one.
    fn check_list(
        &self,
        found: impl Iterator<Item = String>,
        position: usize,
        items_of: impl Fn(&[String]) -> Vec<String>,
    ) -> Result<(), String> {
        let items =
            |entries: &[Vec<String>]| Vec::from_iter(entries.iter().flat_map(|it| items_of(it)));
        let (found, all) = (Vec::from_iter(found), items(&self.entries));
        let is_right =
            all.starts_with(&found) && found.len() >= items(&self.entries[..position]).len();
        require(is_right, &format!("the books have {all:?}"))
    }

    fn check_state(&self, number: usize, reply: &Reply, position: usize) -> Result<(), String> {
        let changes = self.entered.iter().filter(|(call, _)| {
            **call == Call::Pay(number) || self.hold_of(**call) == Some(number)
        });
        let (earlier, later): (Vec<usize>, _) =
            changes.map(|it| *it.1).partition(|it| *it < position);
        let mut fitting = later
            .into_iter()
            .map(Some)
            .chain([earlier.into_iter().max()]);
        let shown = reply
            .field("entry")
            .filter(|it| **it != Reply::Value(None))
            .map(Reply::to_string);
        let is_right = fitting.any(|at| at.map(|it| &self.entries[it][0]) == shown.as_ref());
        require(is_right, "that is not its latest entry")
    }

    /// Only a ledger with volumes may lack its first entries.
    fn check_journal(&self, reply: &Reply, position: usize) -> Result<(), String> {
        let Reply::Array(found) = reply else {
            return Err("that is no journal".to_owned());
        };
        let logged = Vec::from_iter(
            self.entries
                .iter()
                .map(|it| format!("[{} [{}]]", it[0], it[1..].join(" "))),
        );
        let found = Vec::from_iter(found.iter().map(Reply::to_string));
        let first = logged.iter().position(|it| Some(it) == found.first());
        let first = first.filter(|_| self.may_have_volumes).unwrap_or(0);
        let is_right = logged[first..].starts_with(&found) && first + found.len() >= position;
        require(
            is_right,
            &format!("the log has {position} entries: {logged:?}"),
        )
    }
}

/// The items of a last page, oldest first.
fn page_of(reply: &Reply) -> Result<impl Iterator<Item = &Reply>, String> {
    match reply {
        Reply::Array(both)
            if let [cursor, Reply::Array(items)] = &both[..]
                && cursor.to_string() == "0" =>
        {
            Ok(items.iter().rev())
        }
        _ => Err("that is no whole list".to_owned()),
    }
}

/// The entry, the id and the balance of each of an account's lines in an entry.
fn lines_of(entry: &[String], account: &str) -> Vec<String> {
    let line = |[name, value]: &[String; 2]| {
        let (side, leg) = name.split_at(name.find('.').unwrap_or(name.len()));
        let balance = field(entry, &format!("{side}-balance{leg}")).filter(|_| value == account)?;
        Some(format!("{} {} {balance}", entry[0], field(entry, "id")?))
    };
    entry[1..].as_chunks().0.iter().filter_map(line).collect()
}

fn text_of(reply: Option<&Reply>) -> String {
    reply.map(Reply::to_string).unwrap_or_default()
}

/// Whether the reply of BALANCE or ACCOUNT shows one of these balances, with its held sum.
fn shows_one_of(reply: &Reply, mut sums: impl Iterator<Item = (i64, i64)>) -> bool {
    let has = |name, cents| reply.field(name).map(Reply::to_string) == Some(amount(cents));
    sums.any(|(balance, held)| match reply {
        Reply::Array(_) => {
            has("balance", balance) && has("held", held) && has("available", balance - held)
        }
        _ => reply.to_string() == amount(balance),
    })
}

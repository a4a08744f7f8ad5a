//! Judges the replies to reads. Each must be right for some moment between its sending and now.

use std::collections::BTreeSet;
use std::ops::RangeBounds;

use super::super::calls::{ACCOUNTS, Call, Leg, List, amount, spellings_of_reference};
use super::postings::{Account, Sums};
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
                self.check_list(List::Statement(account), .., reply, position)
            }
            Call::Period(account, from_ms, to_ms) => {
                self.check_list(List::Statement(account), from_ms..=to_ms, reply, position)
            }
            Call::Find(reference) => self.check_list(List::Find(reference), .., reply, position),
            Call::Page(list, cursor) => self.check_page(list, cursor, reply, position),
            Call::ScanAccounts => {
                let names = |sums: &Sums| {
                    let open = (0..ACCOUNTS.len()).filter(|it| sums[*it].is_some());
                    BTreeSet::from_iter(open.map(|it| ACCOUNTS[it].0.to_owned()))
                };
                let found = BTreeSet::from_iter(whole_of(reply)?.iter().map(Reply::to_string));
                require(
                    self.sums[position..].iter().any(|it| names(it) == found),
                    "others were open",
                )
            }
            Call::ScanHolds => self.check_holds(reply, position, |_| true),
            Call::Holds(account) => self.check_holds(reply, position, |leg| {
                leg.from == account || leg.to == account
            }),
            Call::ScanVolumes => self.check_volumes(whole_of(reply)?),
            Call::Routes => self.check_routes(reply, position),
            Call::Get(number) => self.check_state(number, sending, reply),
            _ => self.check_journal(reply, position),
        }
    }

    /// They divide the first entries among them. Each is given by its first and last entry and its count.
    fn check_volumes(&self, volumes: &[Reply]) -> Result<(), String> {
        let mut rest = &self.entries[..];
        for volume in volumes {
            let Reply::Value(Some(bytes)) = volume else {
                return Err("that is no volume".to_owned());
            };
            let words = Vec::from_iter(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes));
            let own = rest
                .split_off(..words[4] as usize)
                .ok_or("the books have fewer entries")?;
            let ends = [own.first(), own.last()].map(|it| it.map(|entry| entry[0].clone()));
            let listed = [0, 2].map(|at| Some(format!("{}-{}", words[at], words[at + 1])));
            require(ends == listed, &format!("a volume should have {ends:?}"))?;
        }
        Ok(())
    }

    fn check_holds(
        &self,
        reply: &Reply,
        position: usize,
        is_wanted: impl Fn(Leg) -> bool,
    ) -> Result<(), String> {
        let number_of = |id: &Reply| {
            self.payments
                .iter()
                .rposition(|it| it.spellings.contains(&id.to_string()))
        };
        let found: Option<BTreeSet<_>> = whole_of(reply)?.iter().map(number_of).collect();
        let wanted = |open: &BTreeSet<usize>| {
            open.iter()
                .copied()
                .filter(|it| is_wanted(self.payments[*it].legs[0]))
                .collect()
        };
        require(
            self.holds[position..]
                .iter()
                .any(|it| found == Some(wanted(it))),
            "others were open",
        )
    }

    /// The clocks are true. No later entry may change the answer.
    fn check_past(&mut self, account: usize, ms: i64, reply: &Reply) -> Result<(), String> {
        self.told_until_ms[account] = self.told_until_ms[account].max(ms);
        let position = self.entries.partition_point(|it| time_of(it) <= ms);
        let balance = amount(self.sums[position][account].unwrap_or_default().balance);
        require(reply.to_string() == balance, &format!("it was {balance}"))
    }

    /// The list must have the items of all entries up to a position, or up to a later one.
    fn check_list(
        &self,
        list: List,
        times: impl RangeBounds<i64>,
        reply: &Reply,
        position: usize,
    ) -> Result<(), String> {
        let (found, all) = (
            list.shown(whole_of(reply)?),
            list.items(&self.entries, &times),
        );
        let least_count = list.items(&self.entries[..position], &times).len();
        let is_right = all.starts_with(&found) && found.len() >= least_count;
        require(is_right, &format!("the books have {all:?}"))
    }

    /// A page has the items right before those of the page that gave its cursor, or the newest.
    fn check_page(
        &mut self,
        list: List,
        cursor: Option<usize>,
        reply: &Reply,
        position: usize,
    ) -> Result<(), String> {
        let ((next, items), all) = (page_of(reply)?, list.items(&self.entries, &..));
        let mut ends = match cursor {
            Some(number) => self.cursors[number].1..=self.cursors[number].1,
            None => list.items(&self.entries[..position], &..).len()..=all.len(),
        };
        let found = list.shown(items);
        let fits =
            |end: &usize| all[..*end].ends_with(&found) && (next != "0" || found.len() == *end);
        let end = ends
            .find(fits)
            .ok_or_else(|| format!("the books have {all:?}"))?;
        self.cursors
            .extend((next != "0").then_some((next, end - found.len())));
        Ok(())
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

impl List {
    /// Its items in the entries of these times, oldest first.
    fn items(self, entries: &[Vec<String>], times: &impl RangeBounds<i64>) -> Vec<String> {
        let entries = entries.iter().filter(|it| times.contains(&time_of(it)));
        match self {
            Self::Statement(account) => entries
                .flat_map(|it| lines_of(it, ACCOUNTS[account].0))
                .collect(),
            Self::Find(reference) => {
                let spellings = spellings_of_reference(reference);
                let has_it = |entry: &&Vec<String>| {
                    field(entry, "ref").is_some_and(|text| spellings.iter().any(|it| it == text))
                };
                let found = entries
                    .filter(has_it)
                    .filter(|it| field(it, "kind") != Some("capture"));
                found
                    .filter_map(|it| field(it, "id"))
                    .map(str::to_owned)
                    .collect()
            }
        }
    }

    /// The items of a page, in the same form and order.
    fn shown(self, page: &[Reply]) -> Vec<String> {
        let item = |it: &Reply| match self {
            Self::Statement(_) => ["entry", "id", "balance"]
                .map(|name| text_of(it.field(name)))
                .join(" "),
            Self::Find(_) => it.to_string(),
        };
        page.iter().rev().map(item).collect()
    }
}

/// The next cursor, and the items.
fn page_of(reply: &Reply) -> Result<(String, &[Reply]), String> {
    match reply {
        Reply::Array(both) if let [cursor, Reply::Array(items)] = &both[..] => {
            Ok((cursor.to_string(), items))
        }
        _ => Err("that is no page".to_owned()),
    }
}

/// The items of a last page.
fn whole_of(reply: &Reply) -> Result<&[Reply], String> {
    let (cursor, items) = page_of(reply)?;
    require(cursor == "0", "that is no whole list").map(|()| items)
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

/// Whether the reply of BALANCE or ACCOUNT shows one of these states of an account.
fn shows_one_of(reply: &Reply, mut states: impl Iterator<Item = Account>) -> bool {
    let is_shown = |it: Account| {
        let fields = [
            ("balance", amount(it.balance)),
            ("held", amount(it.held)),
            ("available", amount(it.balance - it.held)),
            (
                "overdraft",
                it.overdraft.map_or("unlimited".to_owned(), amount),
            ),
            ("frozen", u8::from(it.is_frozen).to_string()),
            ("closed", u8::from(it.is_closed).to_string()),
        ];
        fields
            .iter()
            .all(|(name, wanted)| text_of(reply.field(name)) == *wanted)
    };
    match reply {
        Reply::Array(_) => states.any(is_shown),
        _ => states.any(|it| reply.to_string() == amount(it.balance)),
    }
}

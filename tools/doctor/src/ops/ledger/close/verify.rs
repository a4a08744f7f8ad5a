//! `ledger verify`: checks a close in itself, against the previous close, and against today's books.

use std::fs::{self, File};
use std::path::Path;

use holdfast_ledger::Money;

use super::folder::{
    CLOSING, ENTRIES, Folder, Manifest, OPENING, POSTINGS, PREVIOUS_SUMS, Sums, fault, line_of,
    read,
};
use crate::base::progress::Interrupt;
use crate::base::report::{Printable, shown_path};
use crate::ops::journal::error::JournalError;
use crate::ops::ledger::Ledger;
use crate::ops::ledger::days::parse_day;
use crate::ops::ledger::tally::{ACCOUNT, SUM, Sum, Tally};

const BALANCE_COLUMNS: [&str; 4] = ["kind", "name", "asset", "balance"];
const POSTING_COLUMNS: [&str; 4] = ["date", "account", "asset", "amount"];
const ENTRY_COLUMNS: [&str; 4] = ["kind", "entry", "check", "through"];

impl Folder {
    /// Opens a close that is valid in itself.
    pub(crate) fn verified(path: &Path, interrupt: &Interrupt) -> Result<Self, JournalError> {
        let close = Self::open(path)?;
        close.check_opening()?;
        close.check_balances(interrupt)?;
        close.check_entries(interrupt)?;
        Ok(close)
    }

    fn check_opening(&self) -> Result<(), JournalError> {
        if self.manifest.previous.is_none() {
            return Ok(());
        }
        let listed = read(&self.path, PREVIOUS_SUMS, |it| fs::read(it))?;
        let is_listed =
            String::from_utf8_lossy(&listed).contains(&line_of(CLOSING, &self.sums.0[OPENING]));
        is_listed.ok_or_else(|| {
            fault(
                &self.path,
                &format!("{OPENING} is not the {CLOSING} of {PREVIOUS_SUMS}"),
            )
        })
    }

    /// The entries end with the seal. There are none if that has ended the previous close too.
    fn check_entries(&self, interrupt: &Interrupt) -> Result<(), JournalError> {
        let Manifest { previous, seal, .. } = &self.manifest;
        let mut is_at_seal = previous
            .as_ref()
            .is_some_and(|it| (&it.entry, &it.check) == (&seal.entry, &seal.check));
        self.for_each_row(
            (ENTRIES, ENTRY_COLUMNS),
            interrupt,
            |[kind, entry, check, through]| {
                (!is_at_seal).ok_or("it follows the seal")?;
                is_at_seal = [kind, entry, check]
                    == ["seal", seal.entry.as_str(), seal.check.as_str()]
                    && through >= seal.through.as_str();
                Ok(())
            },
        )?;
        is_at_seal
            .ok_or_else(|| fault(&self.path, &format!("{ENTRIES} does not end with its seal")))
    }

    /// Checks that each opening balance and its postings make the closing balance, and that each asset adds up to 0.
    fn check_balances(&self, interrupt: &Interrupt) -> Result<(), JournalError> {
        let mut differences = Tally::default();
        for (file, columns, sign) in [
            (OPENING, BALANCE_COLUMNS, 1),
            (POSTINGS, POSTING_COLUMNS, 1),
            (CLOSING, BALANCE_COLUMNS, -1),
        ] {
            let mut assets = Tally::default();
            self.for_each_row(
                (file, columns),
                interrupt,
                |[first, name, asset, amount]| {
                    if file == POSTINGS {
                        parse_day(first)
                            .is_ok_and(|it| self.days.contains(it))
                            .ok_or("its date is not in the period")?;
                    } else if file == OPENING && self.days.after.is_none() {
                        return Err("a first close has no opening balances");
                    } else if first != ACCOUNT {
                        let is_zero =
                            Money::parse(amount.as_bytes()).is_some_and(|it| it.units == 0);
                        return (first == SUM && is_zero)
                            .ok_or("it is neither an account nor a sum of 0");
                    }
                    let Money { units, decimals } =
                        Money::parse(amount.as_bytes()).ok_or("it has no amount")?;
                    for (tally, name) in [(&mut differences, name), (&mut assets, asset)] {
                        let account = tally.account(name.as_bytes(), asset.as_bytes(), decimals);
                        let is_same =
                            (&*account.asset, account.decimals) == (asset.as_bytes(), decimals);
                        is_same.ok_or(
                            "an earlier row has another asset for its account, or other decimals",
                        )?;
                        account.balance.add(sign * units);
                    }
                    Ok(())
                },
            )?;
            if let Some(asset) = first_unbalanced(&assets) {
                return Err(fault(
                    &self.path,
                    &format!("{asset} does not add up to 0 in {file}"),
                ));
            }
        }
        first_unbalanced(&differences).map_or(Ok(()), |name| {
            Err(fault(
                &self.path,
                &format!(
                    "the postings of {name} do not lead from its opening to its closing balance"
                ),
            ))
        })
    }

    pub(crate) fn check_follows(&self, previous: &Self) -> Result<(), JournalError> {
        broken_link((&self.manifest, &self.sums), previous).map_or(Ok(()), |why| {
            Err(fault(
                &self.path,
                &format!("it does not follow {}: {why}", shown_path(&previous.path)),
            ))
        })
    }

    /// Checks that the books give the same files.
    pub(crate) fn check_against(&self, ledger: &mut Ledger<'_>) -> Result<(), JournalError> {
        let why = match super::write(ledger, &self.days, None)? {
            None => "they lack its seal".to_owned(),
            Some((_, Sums(sums))) => {
                let differing = sums
                    .iter()
                    .filter(|(name, hash)| self.sums.0[*name] != **hash);
                match &differing.map(|it| *it.0).collect::<Vec<_>>()[..] {
                    [] => return Ok(()),
                    names => format!("they give another {}", names.join(", ")),
                }
            }
        };
        let path = shown_path(&self.path);
        Err(JournalError::Damaged(format!(
            "the books differ from the close {path}: {why}"
        )))
    }

    pub(crate) fn verdict(&self) -> String {
        let (path, digest) = (shown_path(&self.path), self.sums.digest());
        format!(
            "{path} is a valid close {}\ndigest: {digest}\n",
            self.subject()
        )
    }

    /// Its ledger, last day and zone.
    pub(crate) fn subject(&self) -> String {
        let Manifest {
            ledger, zone, seal, ..
        } = &self.manifest;
        format!(
            "of {} through {} in {zone}",
            Printable(ledger.as_bytes()),
            seal.through
        )
    }

    fn for_each_row(
        &self,
        (file, columns): (&str, [&str; 4]),
        interrupt: &Interrupt,
        mut take: impl FnMut([&str; 4]) -> Result<(), &'static str>,
    ) -> Result<(), JournalError> {
        let mut reader = csv::Reader::from_reader(read(&self.path, file, |it| File::open(it))?);
        let unreadable = |error: csv::Error| fault(&self.path, &format!("{file}: {error}"));
        let (head, mut row) = (
            reader.headers().map_err(unreadable)?,
            csv::StringRecord::new(),
        );
        let [Some(a), Some(b), Some(c), Some(d)] =
            columns.map(|name| head.iter().position(|it| it == name))
        else {
            return Err(fault(&self.path, &format!("{file} lacks a column")));
        };
        while reader.read_record(&mut row).map_err(unreadable)? {
            interrupt.check()?;
            take([a, b, c, d].map(|at| &row[at])).map_err(|why| {
                let line = row.position().map_or(0, csv::Position::line);
                fault(&self.path, &format!("line {line} of {file}: {why}"))
            })?;
        }
        Ok(())
    }
}

/// Says why a close does not begin where another one ends.
pub(super) fn broken_link(
    (manifest, sums): (&Manifest, &Sums),
    previous: &Folder,
) -> Option<&'static str> {
    let earlier = &previous.manifest;
    let rules = [
        (
            (&manifest.ledger, &manifest.zone) == (&earlier.ledger, &earlier.zone),
            "that is of another ledger or zone",
        ),
        (
            manifest.previous.as_ref() == Some(&earlier.seal),
            "that ends with another seal, or has other entries",
        ),
        (
            sums.0[OPENING] == previous.sums.0[CLOSING],
            "that has other balances",
        ),
        (
            sums.0.get(PREVIOUS_SUMS) == Some(&previous.sums.digest()),
            "that has another digest",
        ),
    ];
    rules.into_iter().find(|it| !it.0).map(|it| it.1)
}

fn first_unbalanced(tally: &Tally) -> Option<Printable<'_>> {
    let unbalanced = tally
        .accounts
        .iter()
        .filter(|it| it.1.balance != Sum::default());
    unbalanced.map(|it| it.0).min().map(|it| Printable(it))
}

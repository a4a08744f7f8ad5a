//! `ledger audit`: recomputes the books from the entries, and compares the stored ones with them.
//!
//! A server is never seen at one moment. Each reply names the entry at which it was true, and is
//! compared when the books have got exactly that far.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::volume::Listed;

use super::books::Books;
use super::checksums::lost_end;
use super::observation::{Kind, Observation};
use super::source::{failure, parse_page};
use super::{BROKEN, Ledger};
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::report::Printable;
use crate::base::stdio::print;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::feed::End;
use crate::ops::journal::reply::Nested;
use crate::ops::live::nodes::code_of;

/// How many accounts or holds one pipeline asks for.
const PAGE_NAMES: usize = 250;

/// Prints the verdict. An error leaves none, unless damage was found before it.
pub(crate) fn audit(ledger: Ledger<'_>) -> Result<Shortfall, JournalError> {
    let name = Printable(ledger.source.name);
    let books = Books::default();
    let mut audit = Audit { ledger, books };
    let incomplete = match audit.run() {
        Err(error) if audit.books.findings.count == 0 => return Err(error),
        Err(error) => Some(format!("the audit is incomplete: {error}")),
        Ok(()) => None,
    };
    let Books { findings, .. } = &audit.books;
    if findings.count > 0 {
        let (count, list) = (findings.count, findings.to_text());
        print(&format!("{name} is damaged (findings: {count})\n{list}"))?;
        return Ok(Shortfall::from(Outcome::Damaged).with(incomplete));
    }
    print(&format!(
        "{name} is intact (entries: {}, accounts: {}, open holds: {}, assets: {})\n",
        audit.books.entries_count,
        audit.books.accounts.len(),
        audit.books.holds.len(),
        audit.books.sums().len()
    ))?;
    Ok(Shortfall::default())
}

struct Audit<'a> {
    ledger: Ledger<'a>,
    books: Books,
}

impl Audit<'_> {
    fn run(&mut self) -> Result<(), JournalError> {
        match self.ledger.check_has(None) {
            // The listing of the accounts reports it.
            Err(JournalError::Damaged(error)) if code_of(&error) == BROKEN => {}
            checked => checked?,
        }
        // The accounts come first: a hold is known to be closed only once the books are current.
        for kind in [Kind::Account, Kind::Hold] {
            if let Err(broken) = self.compare_listed(kind)? {
                self.books.findings.add(broken);
                self.catch_up(VecDeque::new())?;
                break;
            }
            for names in kind.uncompared(&self.books).chunks(PAGE_NAMES) {
                self.compare(kind, &names.iter().map(|it| &**it).collect::<Vec<_>>())?;
            }
        }
        let sums = self.books.sums().into_iter().filter(|it| it.1.units != 0);
        let finding =
            |(asset, sum)| format!("the balances of {} add up to {sum}", Printable(asset));
        for finding in sums.map(finding).collect::<Vec<_>>() {
            self.books.findings.add(finding);
        }
        if let Some(finding) = self
            .ledger
            .source
            .find_rewound([StreamId::MIN, StreamId::MAX])?
        {
            self.books.findings.add(finding);
        }
        self.check_originals()
    }

    /// Reads the entries again, up to the last payment that was reversed.
    fn check_originals(&mut self) -> Result<(), JournalError> {
        let (Ledger { source, entries }, books) = (&mut self.ledger, &mut self.books);
        let (end, reversals) = (entries.position, &mut books.reversals);
        if reversals.is_empty() {
            return Ok(());
        }
        entries.go_to(source, StreamId::MIN)?;
        // Only reversals before the first gap are kept, so their originals are there too.
        entries.catch_up(source, &mut |entry, unpacked, _| {
            let payment = unpacked.and_then(|it| it.change.payment());
            if let Some(finding) = payment.and_then(|it| reversals.check(entry, it)) {
                books.findings.add(finding);
            }
            match reversals.is_empty() || entry >= end {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })?;
        reversals.unchecked().for_each(|it| books.findings.add(it));
        Ok(())
    }

    /// Compares all that the server lists. The inner error is its BROKEN.
    fn compare_listed(&mut self, kind: Kind) -> Result<Result<(), String>, JournalError> {
        let (mut cursor, count) = (b"0".to_vec(), PAGE_NAMES.to_string());
        let listing: &[u8] = match kind {
            Kind::Account => b"ACCOUNTS",
            Kind::Hold => b"HOLDS",
        };
        loop {
            let arguments: [&[u8]; 4] = [&cursor, listing, b"COUNT", count.as_bytes()];
            let page = match self.ledger.source.ask("LEDGER.SCAN", &arguments)? {
                Err(error) if code_of(&error) == BROKEN => return Ok(Err(error)),
                reply => reply.map_err(failure)?,
            };
            let (next, mut names) = parse_page(Nested(&page))?;
            // A hold's reply needs its entry. So those that the books have are compared later, one volume after the other.
            names.retain(|it| kind == Kind::Account || !self.books.holds.contains_key(*it));
            self.compare(kind, &names)?;
            if next == b"0" {
                return Ok(Ok(()));
            }
            cursor = next.to_vec();
        }
    }

    fn compare(&mut self, kind: Kind, names: &[&[u8]]) -> Result<(), JournalError> {
        let command: &[u8] = match kind {
            Kind::Account => b"LEDGER.ACCOUNT",
            Kind::Hold => b"LEDGER.GET",
        };
        let (ledger, position) = (self.ledger.source.name, self.ledger.entries.position);
        let commands: Vec<_> = names.iter().map(|it| vec![command, ledger, it]).collect();
        let replies = self.ledger.source.ask_each(&commands)?;
        let mut observations = Vec::new();
        for (name, reply) in names.iter().zip(replies) {
            match reply {
                Err(error) if code_of(&error) == BROKEN => {
                    kind.mark_compared(&mut self.books, name);
                    self.books.findings.add(kind.finding(name, &error));
                }
                // The hold's entry is in a gap, which has its own finding.
                Err(error) if self.books.has_gap && code_of(&error) == "IOERR" => {
                    kind.mark_compared(&mut self.books, name);
                }
                reply => observations.push(Observation::of(kind, name, reply, position)?),
            }
        }
        observations.sort_by_key(|it| it.at);
        self.catch_up(observations.into())
    }

    /// Names the gaps at which a read has failed, or returns its error.
    fn pass_gaps(&mut self, error: JournalError) -> Result<(), JournalError> {
        let gaps = self.ledger.pass_gaps(&error)?;
        if gaps.is_empty() {
            return Err(error);
        }
        for Listed { volume, is_gap, .. } in gaps {
            let (name, count, first, last) =
                (volume.name(), volume.count, volume.first, volume.last);
            let why = match is_gap {
                true => format!("the volume {name} is written off"),
                false => error.to_string(),
            };
            self.books.findings.add_gap(format!(
                "gap: {count} entries from {first} to {last}: {why}"
            ));
        }
        self.books.forget();
        Ok(())
    }

    /// Adds the new entries to the books, and compares each observation on the way.
    fn catch_up(&mut self, mut waiting: VecDeque<Observation<'_>>) -> Result<(), JournalError> {
        let end = loop {
            let (Ledger { source, entries }, books) = (&mut self.ledger, &mut self.books);
            let read = entries.catch_up(source, &mut |entry, unpacked, fault| {
                while let Some(due) = waiting.pop_front_if(|it| it.at < entry) {
                    due.compare(books);
                }
                books.add(entry, unpacked.map(|it| &it.change), fault);
                ControlFlow::Continue(())
            });
            match read {
                Ok(end) => break end,
                Err(error) => self.pass_gaps(error)?,
            }
        };
        let (entries, books) = (&self.ledger.entries, &mut self.books);
        if end == End::Lost {
            books.findings.add(lost_end(entries.position));
        }
        for observation in waiting {
            if observation.kind == Kind::Account && observation.at > entries.position {
                return Err(JournalError::Changed);
            }
            observation.compare(books);
        }
        Ok(())
    }
}

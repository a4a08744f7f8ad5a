//! Goes on after volumes that cannot be read. The ledger's list has the last entry of each, and that entry's check.

use std::io;

use holdfast_formats::Element;
use holdfast_ledger::volume::Listed;

use super::Ledger;
use super::source::parse_page;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::reply::Nested;
use crate::ops::live::nodes::code_of;

impl Ledger<'_> {
    /// Goes past the volume whose read has ended with `error`, and past those that follow it and are written off.
    /// Returns them. There are none if the error has another cause.
    pub(super) fn pass_gaps(&mut self, error: &JournalError) -> Result<Vec<Listed>, JournalError> {
        match error {
            JournalError::Damaged(reply) if code_of(reply) == "IOERR" => {
                is_loss(reply).ok_or_else(|| JournalError::Outage(reply.clone()))?;
            }
            _ => return Ok(Vec::new()),
        }
        // A server of release 0.8.0 does not list them.
        let Ok(reply) = self.source.ask("LEDGER.SCAN", &[b"0", b"VOLUMES"])? else {
            return Ok(Vec::new());
        };
        let (_, members) = parse_page(Nested(&reply))?;
        let listed = members
            .into_iter()
            .filter_map(|it| Listed::parse((Element::Text(it), 0.0)));
        let mut ahead = listed.skip_while(|it| it.volume.last <= self.entries.position);
        let failed = ahead.next();
        let gaps = Vec::from_iter(failed.into_iter().chain(ahead.take_while(|it| it.is_gap)));
        gaps.last().inspect(|it| self.entries.go_past(&it.volume));
        Ok(gaps)
    }
}

/// An IOERR may also quote an error of the system that says nothing about the file, such as too many open files.
fn is_loss(reply: &str) -> bool {
    let code = reply
        .rsplit_once("(os error ")
        .and_then(|it| it.1.split_once(')')?.0.parse().ok());
    code.map(io::Error::from_raw_os_error)
        .is_none_or(|it| it.kind() == io::ErrorKind::NotFound || holdfast_wal::is_damage(&it))
}

//! Visits the entries of a period, or fails.
//!
//! The checksums are followed from the entry before the period to the one after it, so a gap at either end shows too.

use std::ops::ControlFlow;

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::journal::Unpacked;
use holdfast_ledger::time_of;

use super::Ledger;
use super::bound::Bound;
use super::checksums::lost_end;
use super::source::failure;
use crate::base::error::DoctorError;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::feed::End;
use crate::ops::live::nodes::code_of;

const NEEDS_HEAD: &str = "the server's clock was set back, so a period of times needs the permission to GET the ledger's name";

type Visitor<'v, T = ()> = &'v mut dyn FnMut(StreamId, &Unpacked<'_>) -> Result<T, DoctorError>;

/// The reader stands before its first entry.
#[derive(Clone, Copy)]
pub(super) struct Period {
    after: Bound,
    until: Bound,
}

impl Period {
    pub(super) fn ends_before(self, entry: StreamId) -> bool {
        self.until.precedes(entry)
    }
}

impl Ledger<'_> {
    /// Fails unless the ledger exists, with this account if one is given, and its keys belong together.
    pub(super) fn check_has(&mut self, account: Option<&[u8]>) -> Result<(), JournalError> {
        match self
            .source
            .ask("LEDGER.ACCOUNT", &[account.unwrap_or_default()])?
        {
            Err(error) if account.is_some() || code_of(&error) != "NOACCOUNT" => {
                Err(failure(error))
            }
            _ => self.source.check_archive(),
        }
    }

    /// Goes to the period after the first id and up to the second.
    pub(super) fn begin(&mut self, [after, until]: [StreamId; 2]) -> Result<Period, JournalError> {
        let period = Period {
            after: Bound::of(&mut self.source, after)?,
            until: Bound::of(&mut self.source, until)?,
        };
        self.entries
            .go_to(&mut self.source, period.after.passed_id())?;
        Ok(period)
    }

    /// Returns the last entry up to the period's end.
    pub(super) fn read(
        &mut self,
        period: Period,
        visit: Visitor<'_>,
    ) -> Result<StreamId, JournalError> {
        self.read_while(period, &mut |entry, unpacked| {
            visit(entry, unpacked).map(ControlFlow::Continue)
        })
    }

    /// Like `read`, but the visitor may end the period.
    pub(super) fn read_while(
        &mut self,
        Period { after, until }: Period,
        visit: Visitor<'_, ControlFlow<()>>,
    ) -> Result<StreamId, JournalError> {
        let (mut last, mut result) = (self.entries.position, Ok(ControlFlow::Continue(())));
        let is_unchecked = after.is_unchecked() || until.is_unchecked();
        let end = self
            .entries
            .catch_up(&mut self.source, &mut |entry, unpacked, fault| {
                let is_past = until.precedes(entry);
                if let Some(fault) = fault {
                    result = Err(JournalError::Damaged(format!("entry {entry}: {fault}")));
                } else if is_unchecked && time_of(entry) != entry.ms {
                    result = Err(JournalError::Refused(NEEDS_HEAD.to_owned()));
                } else if !is_past {
                    last = entry;
                    if let Some(unpacked) = unpacked.filter(|_| after.precedes(entry)) {
                        result = visit(entry, unpacked).map_err(JournalError::from);
                    }
                }
                // Without the head, only the rest of the journal shows that no later entry is in the period.
                match result {
                    Ok(flow) if !is_past || until.is_unchecked() => flow,
                    _ => ControlFlow::Break(()),
                }
            })?;
        result.map(drop)?;
        let damage = match end {
            End::Lost => Some(lost_end(self.entries.position)),
            _ => self
                .source
                .find_rewound([after.passed_id(), until.passed_id().max(last)])?,
        };
        damage.map_or(Ok(last), |it| Err(JournalError::Damaged(it)))
    }
}

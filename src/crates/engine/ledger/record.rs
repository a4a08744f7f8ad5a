//! What a ledger remembers of an id. Only the record of an open hold ever changes.

use holdfast_formats::rdb::StreamId;

use super::amount::Amount;
use super::codec::{Reader, Writer};
use crate::error::{LedgerError, Reason};

/// A digest of a call's terms, which tells a repeat from another use of its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call(pub(super) u64);

/// A call that has written an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Accepted {
    pub(super) call: Call,
    pub(crate) entry: StreamId,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record<'a> {
    Booked(Accepted),
    Held(Hold<'a>),
    Captured {
        hold: Accepted,
        entry: StreamId,
        amount: Amount,
        is_whole: bool,
    },
    /// The reason is `Voided` or `Expired`.
    Released {
        hold: Accepted,
        entry: StreamId,
        reason: Reason,
    },
    Refused {
        call: Call,
        reason: Reason,
        /// Counted from 1, or 0 if the call has only one.
        leg: u16,
    },
    /// VOID came before any call.
    Voided,
}

/// An open hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hold<'a> {
    pub(crate) accepted: Accepted,
    pub(crate) from: &'a [u8],
    pub(crate) to: &'a [u8],
    pub(crate) amount: Amount,
    /// In the log's time.
    pub(crate) deadline_ms: Option<i64>,
    pub(super) memo: &'a [u8],
    /// Its id as its entry has it, unless that is the standard spelling.
    pub(super) spelling: Option<&'a [u8]>,
}

impl<'a> Record<'a> {
    /// The reply to a TRANSFER or HOLD with this record's id.
    pub(super) fn repeat(&self, given: Call) -> Result<StreamId, LedgerError> {
        let (call, reply) = match *self {
            Self::Booked(first)
            | Self::Held(Hold {
                accepted: first, ..
            })
            | Self::Captured { hold: first, .. }
            | Self::Released { hold: first, .. } => (first.call, Ok(first.entry)),
            Self::Refused { call, reason, leg } => (call, Err(LedgerError::Refused(reason, leg))),
            Self::Voided => (given, Err(LedgerError::Refused(Reason::Voided, 0))),
        };
        match call == given {
            true => reply,
            false => Err(LedgerError::Conflict("this id was used with other terms")),
        }
    }

    /// The word that LEDGER.GET reports, and the entry of the latest change.
    pub(crate) const fn state(&self) -> (&'static str, Option<StreamId>) {
        match *self {
            Self::Booked(first) => ("booked", Some(first.entry)),
            Self::Held(ref hold) => ("held", Some(hold.accepted.entry)),
            Self::Captured { entry, .. } => ("captured", Some(entry)),
            Self::Released { entry, reason, .. } => (reason.word(), Some(entry)),
            Self::Refused { .. } => ("refused", None),
            Self::Voided => ("voided", None),
        }
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        match *self {
            Self::Booked(accepted) => accepted.write(b'b', writer),
            Self::Held(ref hold) => hold.write(writer),
            Self::Captured {
                hold,
                entry,
                amount,
                is_whole,
            } => {
                hold.write(b'c', writer);
                writer.entry(entry);
                writer.signed(amount.0);
                writer.number(is_whole);
            }
            Self::Released {
                hold,
                entry,
                reason,
            } => {
                hold.write(b'l', writer);
                writer.entry(entry);
                writer.number(reason as u8);
            }
            Self::Refused { call, reason, leg } => {
                writer.number(b'r');
                writer.word(call.0);
                writer.number(reason as u8);
                writer.number(leg);
            }
            Self::Voided => writer.number(b'v'),
        }
    }

    pub(super) fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let reason = |reader: &mut Reader<'_>| Reason::of_number(reader.number()?);
        let accepted = |reader: &mut Reader<'_>| {
            let (call, entry) = (Call(reader.word()?), reader.entry()?);
            Some(Accepted { call, entry })
        };
        Some(match reader.number()? {
            b'b' => Self::Booked(accepted(reader)?),
            b'h' => Self::Held(Hold {
                accepted: accepted(reader)?,
                from: reader.text()?,
                to: reader.text()?,
                amount: Amount::stored(reader.signed()?)?,
                deadline_ms: reader.optional()?,
                memo: reader.text()?,
                spelling: Some(reader.rest()).filter(|it| !it.is_empty()),
            }),
            b'c' => Self::Captured {
                hold: accepted(reader)?,
                entry: reader.entry()?,
                amount: Amount::stored(reader.signed()?)?,
                is_whole: reader.flag()?,
            },
            b'l' => Self::Released {
                hold: accepted(reader)?,
                entry: reader.entry()?,
                reason: reason(reader)?,
            },
            b'r' => Self::Refused {
                call: Call(reader.word()?),
                reason: reason(reader)?,
                leg: reader.number()?,
            },
            b'v' => Self::Voided,
            _ => return None,
        })
    }
}

impl Accepted {
    fn write(self, kind: u8, writer: &mut Writer) {
        writer.number(kind);
        writer.word(self.call.0);
        writer.entry(self.entry);
    }
}

impl Hold<'_> {
    pub(super) fn write(&self, writer: &mut Writer) {
        self.accepted.write(b'h', writer);
        writer.text(self.from);
        writer.text(self.to);
        writer.signed(self.amount.0);
        writer.optional(self.deadline_ms);
        writer.text(self.memo);
        writer.bytes(self.spelling.unwrap_or_default());
    }
}

//! What a ledger remembers of an id. Only the record of an open hold changes, and a payment's last reversal.

use holdfast_formats::rdb::StreamId;

use crate::error::{LedgerError, Reason};
use crate::format::amount::Amount;
use crate::format::codec::{Reader, Writer};
use crate::format::date::Date;
use crate::format::order::Booking;

/// A digest of a call's terms, which tells a repeat from another use of its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call(pub(crate) u64);

/// A call that has written an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted {
    pub(crate) call: Call,
    pub(crate) entry: StreamId,
}

/// What became of an id.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it all")]
pub enum Record<'a> {
    /// With the entry of its last reversal.
    Booked(Accepted, Option<StreamId>),
    Held(OpenHold<'a>),
    Captured {
        hold: Accepted,
        entry: StreamId,
        amount: Amount,
        is_whole: bool,
        date: Option<Date>,
        reversal: Option<StreamId>,
    },
    Released {
        hold: Accepted,
        entry: StreamId,
        ending: Ending,
        has_paid: bool,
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

/// How a hold has ended without a payment of its own. The first two numbers are those of release 0.7.0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Voided = 6,
    Expired = 7,
    /// Transfers against it have taken all of it.
    UsedUp = 8,
    /// By a capture of 0.
    Released = 9,
}

impl Ending {
    pub(crate) fn of_number(number: u8) -> Option<Self> {
        let all = [Self::Voided, Self::Expired, Self::UsedUp, Self::Released];
        all.into_iter().find(|&it| it as u8 == number)
    }

    /// Why nothing can be paid from the hold now.
    pub(crate) const fn reason(self) -> Reason {
        match self {
            Self::Voided => Reason::Voided,
            Self::Expired => Reason::Expired,
            Self::UsedUp | Self::Released => Reason::Spent,
        }
    }
}

/// An open hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenHold<'a> {
    pub(crate) accepted: Accepted,
    /// The payer.
    pub from: &'a [u8],
    /// The payee.
    pub to: &'a [u8],
    /// What is left.
    pub(crate) amount: Amount,
    /// The entry of the last transfer against it.
    pub(crate) last_payment: Option<StreamId>,
    /// In the log's time.
    pub deadline_ms: Option<i64>,
    pub(crate) memo: &'a [u8],
    pub(crate) reference: &'a [u8],
    /// Its id as its entry has it, unless that is the standard spelling.
    pub(crate) spelling: Option<&'a [u8]>,
}

impl<'a> Record<'a> {
    /// The call that has written the id's first entry.
    pub(crate) const fn accepted(&self) -> Option<Accepted> {
        match *self {
            Self::Booked(first, _)
            | Self::Held(OpenHold {
                accepted: first, ..
            })
            | Self::Captured { hold: first, .. }
            | Self::Released { hold: first, .. } => Some(first),
            Self::Refused { .. } | Self::Voided => None,
        }
    }

    pub(crate) const fn reversal(&self) -> Option<StreamId> {
        match *self {
            Self::Booked(_, reversal) | Self::Captured { reversal, .. } => reversal,
            _ => None,
        }
    }

    pub(crate) const fn with_reversal(mut self, entry: StreamId) -> Self {
        if let Self::Booked(_, reversal) | Self::Captured { reversal, .. } = &mut self {
            *reversal = Some(entry);
        }
        self
    }

    /// The final no that an id without an entry has got.
    pub(crate) const fn refusal(&self) -> Option<LedgerError> {
        match *self {
            Self::Refused { reason, leg, .. } => Some(LedgerError::Refused(reason, leg)),
            Self::Voided => Some(LedgerError::Refused(Reason::Voided, 0)),
            _ => None,
        }
    }

    /// The reply to a TRANSFER, HOLD or REVERSE with this record's id.
    pub(crate) fn repeat(&self, given: &Booking<'_>) -> Result<StreamId, LedgerError> {
        let (call, reply) = match (self.accepted(), self) {
            (Some(first), _) => (first.call, Ok(first.entry)),
            (_, &Self::Refused { call, reason, leg }) => {
                (call, Err(LedgerError::Refused(reason, leg)))
            }
            _ => return Err(LedgerError::Refused(Reason::Voided, 0)),
        };
        match given.repeats(call) {
            true => reply,
            false => Err(LedgerError::Conflict("this id was used with other terms")),
        }
    }

    /// The word that LEDGER.GET reports, and the entry of the latest change.
    pub fn state(&self) -> (&'static str, Option<StreamId>) {
        match *self {
            Self::Booked(first, _) => ("booked", Some(first.entry)),
            Self::Held(ref hold) => ("held", hold.last_payment.or(Some(hold.accepted.entry))),
            Self::Captured { entry, .. } => ("captured", Some(entry)),
            Self::Released { entry, ending, .. } => (ending.reason().word(), Some(entry)),
            Self::Refused { .. } => ("refused", None),
            Self::Voided => ("voided", None),
        }
    }

    /// What release 0.7.0 does not know is at the end, and is left out if it says nothing.
    pub(crate) fn write(&self, writer: &mut Writer) {
        match *self {
            Self::Booked(accepted, _) => accepted.write(b'b', writer),
            Self::Held(ref hold) => hold.write(writer),
            Self::Captured {
                hold,
                entry,
                amount,
                is_whole,
                date,
                ..
            } => {
                hold.write(if date.is_some() { b'C' } else { b'c' }, writer);
                writer.entry(entry);
                writer.signed(amount.0);
                writer.number(is_whole);
                date.inspect(|it| writer.number(it.number()));
            }
            Self::Released {
                hold,
                entry,
                ending,
                has_paid,
            } => {
                hold.write(b'l', writer);
                writer.entry(entry);
                writer.number(ending as u8);
                if has_paid {
                    writer.number(true);
                }
            }
            Self::Refused { call, reason, leg } => {
                writer.number(b'r');
                writer.word(call.0);
                writer.number(reason as u8);
                writer.number(leg);
            }
            Self::Voided => writer.number(b'v'),
        }
        self.reversal().inspect(|&it| writer.entry(it));
    }

    pub(crate) fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let accepted = |reader: &mut Reader<'_>| {
            let (call, entry) = (Call(reader.word()?), reader.entry()?);
            Some(Accepted { call, entry })
        };
        Some(match reader.number()? {
            b'b' => Self::Booked(accepted(reader)?, reader.entry()),
            kind @ (b'h' | b'H') => Self::Held(OpenHold {
                accepted: accepted(reader)?,
                from: reader.text()?,
                to: reader.text()?,
                amount: Amount::stored(reader.signed()?)?,
                deadline_ms: reader.optional()?,
                memo: reader.text()?,
                reference: if kind == b'H' { reader.text()? } else { b"" },
                last_payment: match kind == b'H' && reader.flag()? {
                    true => Some(reader.entry()?),
                    false => None,
                },
                spelling: Some(reader.rest()).filter(|it| !it.is_empty()),
            }),
            kind @ (b'c' | b'C') => Self::Captured {
                hold: accepted(reader)?,
                entry: reader.entry()?,
                amount: Amount::stored(reader.signed()?)?,
                is_whole: reader.flag()?,
                date: match kind {
                    b'C' => Some(Date::of_number(reader.number()?)?),
                    _ => None,
                },
                reversal: reader.entry(),
            },
            b'l' => Self::Released {
                hold: accepted(reader)?,
                entry: reader.entry()?,
                ending: Ending::of_number(reader.number()?)?,
                has_paid: reader.flag().unwrap_or(false),
            },
            b'r' => Self::Refused {
                call: Call(reader.word()?),
                reason: Reason::of_number(reader.number()?)?,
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

impl OpenHold<'_> {
    pub(crate) fn write(&self, writer: &mut Writer) {
        let is_plain = self.reference.is_empty() && self.last_payment.is_none();
        self.accepted
            .write(if is_plain { b'h' } else { b'H' }, writer);
        writer.text(self.from);
        writer.text(self.to);
        writer.signed(self.amount.0);
        writer.optional(self.deadline_ms);
        writer.text(self.memo);
        if !is_plain {
            writer.text(self.reference);
            writer.number(self.last_payment.is_some());
            self.last_payment.inspect(|&it| writer.entry(it));
        }
        writer.bytes(self.spelling.unwrap_or_default());
    }
}

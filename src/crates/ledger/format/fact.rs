//! `Fact`: one change of a ledger as the leader has decided it, and its form in the Raft log.
//!
//! Booking a fact reads no clock and no option. What it needs of them is in its [`crate::Occasion`].

use holdfast_formats::rdb::StreamId;

use crate::format::amount::{Amount, DECIMALS_MAX, Money};
use crate::format::codec::{Reader, Writer};
use crate::format::date::Date;
use crate::format::generations::Times;
use crate::format::head::{read_step, write_step};
use crate::format::id::Id;
use crate::format::journal::Standing;
use crate::format::moments::Step;
use crate::format::order::Booking;
use crate::format::part::GENERATIONS_MAX;
use crate::format::record::{Ending, Record};
use crate::format::route::Route;
use crate::format::spelling::UuidText;
use crate::format::volume::{Listed, Volume};

#[derive(Debug)]
pub(crate) enum Fact<'a> {
    Open {
        account: &'a [u8],
        asset: &'a [u8],
        decimals: u8,
        overdraft: Option<i128>,
    },
    Set {
        account: &'a [u8],
        overdraft: Option<i128>,
        standing: Standing,
    },
    /// A transfer, a hold or a reversal.
    Book(Booking<'a>, Derived),
    Capture(&'a [u8], Amount, Option<Date>),
    /// A hold ends without a payment.
    Release(&'a [u8], Ending),
    /// An id gets the record of a refusal, or of a VOID.
    Refuse(&'a [u8], Record<'a>),
    /// Ids are forgotten, and with them the generation of this number.
    Forget(Times, Option<u8>),
    /// The clock has jumped before this log time.
    Step(Step, i64),
    /// A ledger of release 0.7.0 gets the current format.
    Convert,
    /// So many entries, up to this one, leave the journal for a volume.
    Close(StreamId, u64),
    /// A volume goes before all entries. So many are still missing before it.
    Prepend(Volume, u64),
    Allow(Route<'a>),
    Revoke(Route<'a>),
    Seal(Date),
    /// The open holds are listed by their accounts from now on.
    IndexHolds,
    /// A volume is written off, or taken back.
    Relist(Listed),
}

/// What the leader has worked out for a booking, from its clock or from entries that another node may have on disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Derived {
    /// A hold's deadline in the log's time, and as its entry shows it.
    pub(crate) deadline: Option<(i64, i64)>,
    /// For a reversal, what will have gone back of each leg of its original.
    pub(crate) reversed: Vec<Money>,
}

impl Derived {
    /// Writes a [`Fact::Book`].
    pub(crate) fn write_fact(
        &self,
        booking: &Booking<'_>,
        known: Option<&Id<'_>>,
        writer: &mut Writer,
    ) {
        writer.number(b'b');
        writer.id(booking.id, known);
        writer.optional(self.deadline.map(|it| it.0));
        self.deadline.inspect(|it| writer.signed(it.1));
        writer.list(&self.reversed, |writer, it| writer.money(*it));
        booking.write_terms(writer);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let deadline = match reader.optional()? {
            Some(log_ms) => Some((log_ms, reader.signed()?)),
            None => None,
        };
        let reversed = reader.list(Reader::money)?;
        Some(Self { deadline, reversed })
    }
}

impl<'a> Fact<'a> {
    /// Whether the ledger does it by itself, and not for a user.
    pub(crate) const fn is_upkeep(&self) -> bool {
        matches!(
            self,
            Self::Release(_, Ending::Expired)
                | Self::Forget(..)
                | Self::Step(..)
                | Self::Convert
                | Self::Close(..)
                | Self::IndexHolds
                | Self::Relist(Listed { is_gap: false, .. })
        )
    }

    #[expect(clippy::too_many_lines, reason = "it has one arm for each kind")]
    pub(crate) fn write(&self, writer: &mut Writer) {
        let mut begin = |kind: u8, id: &[u8]| {
            writer.number(kind);
            writer.id(id, None);
        };
        match *self {
            Self::Open {
                account,
                asset,
                decimals,
                overdraft,
            } => {
                begin(b'o', account);
                writer.text(asset);
                writer.number(decimals);
                writer.optional(overdraft);
            }
            Self::Set {
                account,
                overdraft,
                standing,
            } => {
                begin(b's', account);
                writer.optional(overdraft);
                writer.number(standing.number());
            }
            Self::Book(ref booking, ref derived) => derived.write_fact(booking, None, writer),
            Self::Capture(id, amount, date) => {
                begin(if date.is_some() { b'C' } else { b'c' }, id);
                writer.signed(amount.0);
                date.inspect(|it| writer.number(it.number()));
            }
            Self::Release(id, ending) => {
                begin(b'l', id);
                writer.number(ending as u8);
            }
            Self::Refuse(id, ref record) => {
                begin(b'r', id);
                record.write(writer);
            }
            Self::Forget((oldest_ms, newest_ms), generation) => {
                writer.number(b'f');
                writer.time(oldest_ms);
                writer.time(newest_ms);
                writer.optional(generation);
            }
            Self::Step(ref step, log_ms) => {
                writer.number(b't');
                write_step(step, writer);
                writer.time(log_ms);
            }
            Self::Convert => writer.number(b'u'),
            Self::Close(last, count) => {
                writer.number(b'v');
                writer.entry(last);
                writer.number(count);
            }
            Self::Prepend(volume, missing_count) => {
                writer.number(b'p');
                writer.text(&volume.to_bytes());
                writer.number(missing_count);
            }
            Self::Allow(route) => {
                writer.number(b'a');
                route.write(writer);
            }
            Self::Revoke(route) => {
                writer.number(b'x');
                route.write(writer);
            }
            Self::Seal(day) => {
                writer.number(b'd');
                writer.number(day.number());
            }
            Self::IndexHolds => writer.number(b'i'),
            Self::Relist(listed) => {
                writer.number(b'g');
                writer.text(&listed.member());
                writer.number(listed.earlier_count);
            }
        }
    }

    /// The fact borrows room for a UUID.
    pub(crate) fn read(reader: &mut Reader<'a>, id: &'a mut UuidText) -> Option<Self> {
        Some(match reader.number()? {
            b'o' => Self::Open {
                account: reader.id(id)?,
                asset: reader.text()?,
                decimals: reader.number().filter(|&it| it <= DECIMALS_MAX)?,
                overdraft: reader.optional()?,
            },
            b's' => Self::Set {
                account: reader.id(id)?,
                overdraft: reader.optional()?,
                standing: Standing::of_number(reader.number()?),
            },
            b'b' => {
                let (id, derived) = (reader.id(id)?, Derived::read(reader)?);
                Self::Book(Booking::read(id, reader)?, derived)
            }
            kind @ (b'c' | b'C') => Self::Capture(
                reader.id(id)?,
                Amount::stored(reader.signed()?)?,
                match kind {
                    b'C' => Some(Date::of_number(reader.number()?)?),
                    _ => None,
                },
            ),
            b'l' => Self::Release(reader.id(id)?, Ending::of_number(reader.number()?)?),
            b'r' => Self::Refuse(reader.id(id)?, Record::read(reader)?),
            b'f' => {
                let (times, generation) = ((reader.time()?, reader.time()?), reader.optional()?);
                (generation < Some(GENERATIONS_MAX)).then_some(Self::Forget(times, generation))?
            }
            b't' => Self::Step(read_step(reader)?, reader.time()?),
            b'u' => Self::Convert,
            b'v' => Self::Close(reader.entry()?, reader.number()?),
            b'p' => Self::Prepend(Volume::from_bytes(reader.text()?)?, reader.number()?),
            b'a' => Self::Allow(Route::read(reader)?),
            b'x' => Self::Revoke(Route::read(reader)?),
            b'd' => Self::Seal(Date::of_number(reader.number()?)?),
            b'i' => Self::IndexHolds,
            b'g' => Self::Relist(Listed::of_member(reader.text()?, reader.number()?)?),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests;

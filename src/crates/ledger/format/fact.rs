//! `Fact`: one change of a ledger as the leader has decided it, and its form in the Raft log.
//!
//! Booking a fact reads no clock and no option. What it needs of them is in its [`Occasion`].

use holdfast_formats::rdb::StreamId;

use super::VALUES_LEVEL;
use super::amount::{Amount, DECIMALS_MAX, Money};
use super::codec::{Reader, Writer};
use super::generations::Times;
use super::head::{read_step, write_step};
use super::journal::Standing;
use super::keys::GENERATIONS_MAX;
use super::moments::Step;
use super::order::Booking;
use super::record::{Ending, Record};
use super::spelling::UuidText;
use super::volume::Volume;
use crate::keyspace::Keyspace;
use crate::level::FormatLevel;

/// The level of a fact that names none.
const FIRST_LEVEL: FormatLevel = FormatLevel(9);
/// It precedes the kind of a fact of [`VALUES_LEVEL`], and is no kind itself.
const LEVEL_MARK: u8 = VALUES_LEVEL.0 as u8;

/// When a fact is booked, and for whom.
#[derive(Clone, Copy, Debug)]
pub(super) struct Occasion<'a> {
    pub(super) log_ms: i64,
    pub(super) wall_ms: i64,
    /// How long a UUIDv7 is remembered.
    pub(super) id_ms: i64,
    pub(super) user: &'a [u8],
    /// The format level whose rules apply.
    pub(super) level: FormatLevel,
    /// The fact comes from the log, so its payer's funds and terms have been judged.
    pub(super) is_replay: bool,
}

#[derive(Debug)]
pub(super) enum Fact<'a> {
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
    Capture(&'a [u8], Amount),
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
}

/// What the leader has worked out for a booking, from its clock or from entries that another node may have on disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Derived {
    /// A hold's deadline in the log's time, and as its entry shows it.
    pub(super) deadline: Option<(i64, i64)>,
    /// For a reversal, what will have gone back of each leg of its original.
    pub(super) reversed: Vec<Money>,
}

impl Derived {
    fn write(&self, writer: &mut Writer) {
        writer.optional(self.deadline.map(|it| it.0));
        self.deadline.inspect(|it| writer.signed(it.1));
        writer.list(&self.reversed, |writer, it| writer.money(*it));
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let deadline = match reader.optional()? {
            Some(log_ms) => Some((log_ms, reader.signed()?)),
            None => None,
        };
        let reversed = reader.list(Reader::money)?;
        Some(Self { deadline, reversed })
    }
}

impl<'a> Occasion<'a> {
    pub(super) fn of(keyspace: &'a Keyspace) -> Self {
        let now = keyspace.now();
        Self {
            log_ms: now.log_ms,
            wall_ms: now.wall_ms(),
            id_ms: keyspace.options.ledger.id_ms,
            user: &keyspace.ledger_sender.user,
            level: keyspace.format_level(),
            is_replay: false,
        }
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        writer.signed(self.log_ms);
        writer.signed(i128::from(self.wall_ms) - i128::from(self.log_ms));
        writer.signed(self.id_ms);
        writer.text(self.user);
        if self.level >= VALUES_LEVEL {
            writer.number(LEVEL_MARK);
        }
    }

    pub(super) fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let log_ms: i64 = reader.signed()?;
        Some(Self {
            log_ms,
            wall_ms: log_ms.checked_add(reader.signed()?)?,
            id_ms: reader.signed()?,
            user: reader.text()?,
            level: match reader.accept(LEVEL_MARK) {
                true => VALUES_LEVEL,
                false => FIRST_LEVEL,
            },
            is_replay: true,
        })
    }
}

impl<'a> Fact<'a> {
    /// Whether the ledger does it by itself, and not for a user.
    pub(super) const fn is_upkeep(&self) -> bool {
        matches!(
            self,
            Self::Release(_, Ending::Expired)
                | Self::Forget(..)
                | Self::Step(..)
                | Self::Convert
                | Self::Close(..)
        )
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        let mut begin = |kind: u8, id: &[u8]| {
            writer.number(kind);
            writer.id(id);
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
            Self::Book(ref booking, ref derived) => {
                begin(b'b', booking.id);
                derived.write(writer);
                booking.write_terms(writer);
            }
            Self::Capture(id, amount) => {
                begin(b'c', id);
                writer.signed(amount.0);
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
        }
    }

    /// The fact borrows room for a UUID.
    pub(super) fn read(reader: &mut Reader<'a>, id: &'a mut UuidText) -> Option<Self> {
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
            b'c' => Self::Capture(reader.id(id)?, Amount::stored(reader.signed()?)?),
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
            _ => return None,
        })
    }
}

#[cfg(test)]
#[path = "fact/tests.rs"]
mod tests;

//! `Fact`: one change of a ledger as the leader has decided it, and its form in the Raft log.
//!
//! Booking a fact reads no clock and no option. What it needs of them is in its [`Occasion`].

use smallvec::SmallVec;
use twox_hash::XxHash3_64;

use super::amount::{Amount, DECIMALS_MAX};
use super::codec::{Reader, Writer};
use super::generations::Times;
use super::head::{read_step, write_step};
use super::id::UuidText;
use super::keys::GENERATIONS_MAX;
use super::moments::Step;
use super::record::{Call, Record};
use crate::error::Reason;
use crate::keyspace::Keyspace;

/// When a fact is booked, and for whom.
#[derive(Clone, Copy, Debug)]
pub(super) struct Occasion<'a> {
    pub(super) log_ms: i64,
    pub(super) wall_ms: i64,
    /// How long a UUIDv7 is remembered.
    pub(super) id_ms: i64,
    pub(super) user: &'a [u8],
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
        is_frozen: bool,
    },
    /// A transfer or a hold. A deadline is in the log's time, and as its entry shows it.
    Book(Booking<'a>, Option<(i64, i64)>),
    Capture(&'a [u8], Amount),
    /// A hold is voided, or has expired.
    Release(&'a [u8], Reason),
    /// An id gets the record of a refusal, or of a VOID.
    Refuse(&'a [u8], Record<'a>),
    /// Ids are forgotten, and with them the generation of this number.
    Forget(Times, Option<u8>),
    /// The clock has jumped before this log time.
    Step(Step, i64),
    /// A ledger of release 0.7.0 gets the current format.
    Convert,
}

/// The arguments of LEDGER.TRANSFER or LEDGER.HOLD.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Booking<'a> {
    pub(crate) id: &'a [u8],
    /// A hold has one.
    pub(crate) orders: &'a [Order<'a>],
    pub(crate) memo: &'a [u8],
    pub(crate) kind: Kind,
}

/// The legs of a call.
pub(crate) type Orders<'a> = SmallVec<[Order<'a>; 2]>;

/// A leg as a call gives it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Order<'a> {
    pub(crate) from: &'a [u8],
    pub(crate) to: &'a [u8],
    pub(crate) amount: Amount,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Transfer,
    Hold { lifetime_ms: Option<i64> },
}

impl<'a> Occasion<'a> {
    pub(super) fn of(keyspace: &'a Keyspace) -> Self {
        let now = keyspace.now();
        Self {
            log_ms: now.log_ms,
            wall_ms: now.wall_ms(),
            id_ms: keyspace.options.ledger.id_ms,
            user: &keyspace.ledger_sender.user,
            is_replay: false,
        }
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        writer.signed(self.log_ms);
        writer.signed(i128::from(self.wall_ms) - i128::from(self.log_ms));
        writer.signed(self.id_ms);
        writer.text(self.user);
    }

    pub(super) fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let log_ms: i64 = reader.signed()?;
        Some(Self {
            log_ms,
            wall_ms: log_ms.checked_add(reader.signed()?)?,
            id_ms: reader.signed()?,
            user: reader.text()?,
            is_replay: true,
        })
    }
}

impl<'a> Fact<'a> {
    /// Whether the ledger does it by itself, and not for a user.
    pub(super) const fn is_upkeep(&self) -> bool {
        matches!(
            self,
            Self::Release(_, Reason::Expired) | Self::Forget(..) | Self::Step(..) | Self::Convert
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
                is_frozen,
            } => {
                begin(b's', account);
                writer.optional(overdraft);
                writer.number(is_frozen);
            }
            Self::Book(booking, deadline) => {
                begin(b'b', booking.id);
                writer.optional(deadline.map(|it| it.0));
                deadline.inspect(|it| writer.signed(it.1));
                booking.write_terms(writer);
            }
            Self::Capture(id, amount) => {
                begin(b'c', id);
                writer.signed(amount.0);
            }
            Self::Release(id, reason) => {
                begin(b'l', id);
                writer.number(reason as u8);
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
        }
    }

    /// The fact borrows room for a UUID and for legs.
    pub(super) fn read<'b: 'a>(
        reader: &mut Reader<'b>,
        (id, orders): (&'b mut UuidText, &'a mut Orders<'b>),
    ) -> Option<Self> {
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
                is_frozen: reader.flag()?,
            },
            b'b' => {
                let id = reader.id(id)?;
                let deadline = match reader.optional()? {
                    Some(log_ms) => Some((log_ms, reader.signed()?)),
                    None => None,
                };
                Self::Book(Booking::read(id, reader, orders)?, deadline)
            }
            b'c' => Self::Capture(reader.id(id)?, Amount::stored(reader.signed()?)?),
            b'l' => Self::Release(reader.id(id)?, Reason::of_number(reader.number()?)?),
            b'r' => Self::Refuse(reader.id(id)?, Record::read(reader)?),
            b'f' => {
                let (times, generation) = ((reader.time()?, reader.time()?), reader.optional()?);
                (generation < Some(GENERATIONS_MAX)).then_some(Self::Forget(times, generation))?
            }
            b't' => Self::Step(read_step(reader)?, reader.time()?),
            b'u' => Self::Convert,
            _ => return None,
        })
    }
}

impl<'a> Booking<'a> {
    pub(super) fn call(&self) -> Call {
        let mut terms = Writer::with_capacity(128);
        self.write_terms(&mut terms);
        Call(XxHash3_64::oneshot(&terms.0))
    }

    fn write_terms(&self, writer: &mut Writer) {
        writer.optional(match self.kind {
            Kind::Transfer => None,
            Kind::Hold { lifetime_ms } => Some(lifetime_ms.unwrap_or(0)),
        });
        writer.text(self.memo);
        for order in self.orders {
            writer.text(order.from);
            writer.text(order.to);
            writer.signed(order.amount.0);
        }
    }

    fn read<'b: 'a>(
        id: &'a [u8],
        reader: &mut Reader<'b>,
        orders: &'a mut Orders<'b>,
    ) -> Option<Self> {
        let kind = reader.optional()?.map_or(Kind::Transfer, |ms: i64| {
            let lifetime_ms = (ms > 0).then_some(ms);
            Kind::Hold { lifetime_ms }
        });
        let memo = reader.text()?;
        while orders.is_empty() || !reader.0.is_empty() {
            let order = Order {
                from: reader.text()?,
                to: reader.text()?,
                amount: Amount::stored(reader.signed()?)?,
            };
            orders.push(Some(order).filter(|it| it.from != it.to)?);
        }
        Some(Self {
            id,
            orders,
            memo,
            kind,
        })
    }
}

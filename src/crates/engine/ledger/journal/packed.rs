//! An entry as the journal stores it: one value, in the order of its text.

use holdfast_formats::rdb::StreamId;
use smallvec::SmallVec;
use twox_hash::XxHash3_64;

use super::{Change, Leg, Links, Payment, Reservation, Side, Terms};
use crate::ledger::amount::{DECIMALS_MAX, Money};
use crate::ledger::codec::{Reader, Writer};
use crate::ledger::id::UuidText;

/// The name of the one field of a packed entry.
pub const PACKED_FIELD: &[u8] = b"\xffLEDGER2";

/// Writes an entry, and returns its check. That has 63 bits, so that it is a positive integer as text.
pub(in crate::ledger) fn pack(
    entry: StreamId,
    change: &Change<'_>,
    user: &[u8],
    previous_check: u64,
    writer: &mut Writer,
) -> u64 {
    let mut packer = Packer { writer, entry };
    let start = packer.writer.0.len();
    packer.change(change);
    writer.text(user);
    // The check covers the id, which the stream stores.
    let end = writer.0.len();
    writer.word(entry.ms);
    writer.word(entry.sequence);
    let check = XxHash3_64::oneshot_with_seed(previous_check, &writer.0[start..]) >> 1;
    writer.0.truncate(end);
    writer.word(check);
    check
}

/// Returns what it records, its user and its check.
pub(super) fn unpack<'a>(
    entry: StreamId,
    bytes: &'a [u8],
    room: &'a mut UuidText,
) -> Option<(Change<'a>, &'a [u8], u64)> {
    Reader::whole(bytes, |reader| {
        let change = Unpacker { reader, entry }.change(room)?;
        Some((change, reader.text()?, reader.word()?))
    })
}

struct Packer<'w> {
    writer: &'w mut Writer,
    entry: StreamId,
}

impl Packer<'_> {
    fn change(&mut self, change: &Change<'_>) {
        match change {
            Change::Open(terms, decimals) => self.terms(b'o', terms, *decimals),
            Change::Set(terms, is_frozen) => self.terms(b's', terms, u8::from(*is_frozen)),
            Change::Transfer(payment) => self.payment(b't', payment),
            Change::Capture(payment, held) => {
                self.payment(b'c', payment);
                self.money(*held);
            }
            Change::Hold(reservation, memo, deadline_ms) => {
                self.reservation(b'h', reservation);
                self.writer.text(memo);
                self.writer.optional(*deadline_ms);
            }
            Change::Void(reservation) => self.reservation(b'v', reservation),
            Change::Expire(reservation) => self.reservation(b'e', reservation),
        }
    }

    fn terms(&mut self, kind: u8, terms: &Terms<'_>, last: u8) {
        self.writer.number(kind);
        self.writer.text(terms.account);
        self.writer.text(terms.asset);
        self.writer.number(terms.overdraft.is_some());
        terms.overdraft.inspect(|it| self.money(*it));
        self.writer.number(last);
    }

    fn payment(&mut self, kind: u8, payment: &Payment<'_>) {
        self.writer.number(kind);
        self.writer.id(payment.id);
        self.writer.text(payment.memo);
        self.writer.number(payment.legs.len() as u64);
        for leg in &payment.legs {
            self.writer.text(leg.asset);
            self.money(leg.amount);
            self.side(&leg.from);
            self.side(&leg.to);
        }
    }

    /// A link has its distance in time, and that plus one tells it from none.
    fn side(&mut self, side: &Side<'_>) {
        self.writer.text(side.account);
        self.writer.signed(side.balance.units);
        for link in [side.links.previous, side.links.skip] {
            let distance = link.map(|it| u128::from(self.entry.ms.wrapping_sub(it.ms)) + 1);
            self.writer.number(distance.unwrap_or(0));
            link.inspect(|it| self.writer.number(it.sequence));
        }
    }

    fn reservation(&mut self, kind: u8, reservation: &Reservation<'_>) {
        self.writer.number(kind);
        self.writer.id(reservation.id);
        for name in [reservation.asset, reservation.from, reservation.to] {
            self.writer.text(name);
        }
        self.money(reservation.amount);
        self.money(reservation.held);
    }

    fn money(&mut self, money: Money) {
        self.writer.signed(money.units);
        self.writer.number(money.decimals);
    }
}

struct Unpacker<'r, 'a> {
    reader: &'r mut Reader<'a>,
    entry: StreamId,
}

impl<'a> Unpacker<'_, 'a> {
    fn change(&mut self, room: &'a mut UuidText) -> Option<Change<'a>> {
        Some(match self.reader.number()? {
            b'o' => Change::Open(self.terms()?, self.reader.number()?),
            b's' => Change::Set(self.terms()?, self.reader.flag()?),
            b't' => Change::Transfer(self.payment(room)?),
            b'c' => Change::Capture(self.payment(room)?, self.money()?),
            b'h' => Change::Hold(
                self.reservation(room)?,
                self.reader.text()?,
                self.reader.optional()?,
            ),
            b'v' => Change::Void(self.reservation(room)?),
            b'e' => Change::Expire(self.reservation(room)?),
            _ => return None,
        })
    }

    fn terms(&mut self) -> Option<Terms<'a>> {
        Some(Terms {
            account: self.reader.text()?,
            asset: self.reader.text()?,
            overdraft: match self.reader.flag()? {
                true => Some(self.money()?),
                false => None,
            },
        })
    }

    fn payment(&mut self, room: &'a mut UuidText) -> Option<Payment<'a>> {
        let (id, memo) = (self.reader.id(room)?, self.reader.text()?);
        let mut legs = SmallVec::new();
        for _ in 0..self.reader.number::<u16>().filter(|&count| count > 0)? {
            let (asset, amount) = (self.reader.text()?, self.money()?);
            legs.push(Leg {
                asset,
                amount,
                from: self.side(amount.decimals)?,
                to: self.side(amount.decimals)?,
            });
        }
        Some(Payment { id, memo, legs })
    }

    fn side(&mut self, decimals: u8) -> Option<Side<'a>> {
        let (account, units) = (self.reader.text()?, self.reader.signed()?);
        Some(Side {
            account,
            balance: Money { units, decimals },
            links: Links {
                previous: self.link()?,
                skip: self.link()?,
            },
        })
    }

    fn link(&mut self) -> Option<Option<StreamId>> {
        let Some(distance_ms) = self.reader.number::<u64>()?.checked_sub(1) else {
            return Some(None);
        };
        let link = StreamId {
            ms: self.entry.ms.checked_sub(distance_ms)?,
            sequence: self.reader.number()?,
        };
        (link < self.entry).then_some(Some(link))
    }

    fn reservation(&mut self, room: &'a mut UuidText) -> Option<Reservation<'a>> {
        Some(Reservation {
            id: self.reader.id(room)?,
            asset: self.reader.text()?,
            from: self.reader.text()?,
            to: self.reader.text()?,
            amount: self.money()?,
            held: self.money()?,
        })
    }

    fn money(&mut self) -> Option<Money> {
        Some(Money {
            units: self.reader.signed()?,
            decimals: self.reader.number().filter(|&it| it <= DECIMALS_MAX)?,
        })
    }
}

//! An entry as journals and volumes store it: one value.

use std::borrow::Cow;

use holdfast_formats::rdb::StreamId;
use smallvec::SmallVec;
use twox_hash::XxHash3_64;

use super::{Basis, Change, Leg, Lifetime, Links, Payment, Reservation, Side, Standing, Terms};
use crate::format::codec::{Reader, Writer};
use crate::format::date::Date;
use crate::format::id::{self, Id};
use crate::format::notes::Notes;
use crate::format::route::Route;
use crate::format::spelling::UuidText;

/// The name of the one field of a packed entry.
pub const PACKED_FIELD: &[u8] = b"\xffLEDGER2";

/// Stands for the user in an entry of release 0.7.0. No user's name has a space.
const NO_USER: &[u8] = b" ";

/// A packed entry that has been read.
#[derive(Debug)]
pub struct Unpacked<'a> {
    /// What it records.
    pub change: Change<'a>,
    /// Entries of release 0.7.0 have none.
    pub user: Option<&'a [u8]>,
    /// Its checksum.
    pub check: u64,
}

/// Writes an entry, and returns its check. The change may come with its parsed id.
pub(crate) fn pack(
    entry: StreamId,
    (change, id): (&Change<'_>, Option<&Id<'_>>),
    user: Option<&[u8]>,
    previous_check: u64,
    writer: &mut Writer,
) -> u64 {
    let start = writer.0.len();
    Packer { writer, entry, id }.change(change);
    writer.text(user.unwrap_or(NO_USER));
    let check = check_of(entry, writer, start, previous_check);
    writer.word(check);
    check
}

/// The check of what `writer` has from `start` on. It has 63 bits, so that it is a positive integer as text.
pub(super) fn check_of(entry: StreamId, writer: &mut Writer, start: usize, previous: u64) -> u64 {
    // It covers the id, which is stored beside the value.
    let end = writer.0.len();
    writer.word(entry.ms);
    writer.word(entry.sequence);
    let check = XxHash3_64::oneshot_with_seed(previous, &writer.0[start..]) >> 1;
    writer.0.truncate(end);
    check
}

/// Reads an entry. An id that is a UUID is spelled out in `room`. `None` if no ledger has packed it.
pub(super) fn unpack<'a>(
    entry: StreamId,
    bytes: &'a [u8],
    room: &'a mut UuidText,
) -> Option<Unpacked<'a>> {
    Reader::whole(bytes, |reader| {
        Some(Unpacked {
            change: Unpacker { reader, entry }.change(room)?,
            user: Some(reader.text()?).filter(|&it| it != NO_USER),
            check: reader.word()?,
        })
    })
}

/// What an entry is found by. Ids are in the form of [`id::key_of`], and a missing name is empty.
#[derive(Debug, Default)]
pub(crate) struct Names<'a> {
    pub(crate) id: Cow<'a, [u8]>,
    /// It is a transfer or a hold, and so the first entry of its id.
    pub(crate) is_first: bool,
    /// Only a first entry is found by it.
    pub(crate) reference: &'a [u8],
    pub(crate) against: Cow<'a, [u8]>,
    pub(crate) original: Cow<'a, [u8]>,
}

impl<'a> Names<'a> {
    /// Reads only the start of an entry. `None` if that has no id.
    pub(crate) fn of(bytes: &'a [u8]) -> Option<Self> {
        let reader = &mut Reader(bytes);
        let kind = reader.number().filter(|it| b"tchver".contains(it))?;
        let mut names = Self {
            id: reader.id_key()?,
            is_first: matches!(kind, b't' | b'h'),
            ..Self::default()
        };
        if names.is_first {
            names.reference = Notes::read(reader)?.reference;
        }
        if kind == b't' {
            match reader.number()? {
                b'h' => names.against = id::key_of(reader.text()?),
                b'o' => names.original = id::key_of(reader.text()?),
                _ => {}
            }
        }
        Some(names)
    }
}

struct Packer<'w> {
    writer: &'w mut Writer,
    entry: StreamId,
    id: Option<&'w Id<'w>>,
}

impl Packer<'_> {
    fn change(&mut self, change: &Change<'_>) {
        match change {
            Change::Open(terms, decimals) => self.terms(b'o', terms, *decimals),
            Change::Set(terms, standing) => self.terms(b's', terms, standing.number()),
            Change::Transfer(payment) => self.payment(b't', payment),
            Change::Capture(payment, held) => {
                self.payment(b'c', payment);
                self.writer.money(*held);
            }
            Change::Hold(reservation, notes, lifetime) => {
                self.reservation(b'h', reservation, Some(notes));
                self.writer.optional(lifetime.map(|it| it.deadline_ms));
                lifetime.inspect(|it| self.writer.optional(it.lifetime_ms));
            }
            Change::Void(reservation) => self.reservation(b'v', reservation, None),
            Change::Expire(reservation) => self.reservation(b'e', reservation, None),
            Change::Release(reservation) => self.reservation(b'r', reservation, None),
            Change::Allow(route) => self.route(b'a', route),
            Change::Revoke(route) => self.route(b'x', route),
            Change::Seal(day) => {
                self.writer.number(b'd');
                self.writer.number(day.number());
            }
        }
    }

    fn route(&mut self, kind: u8, route: &Route<'_>) {
        self.writer.number(kind);
        route.write(self.writer);
    }

    fn terms(&mut self, kind: u8, terms: &Terms<'_>, last: u8) {
        self.writer.number(kind);
        self.writer.text(terms.account);
        self.writer.text(terms.asset);
        self.writer.number(terms.overdraft.is_some());
        terms.overdraft.inspect(|it| self.writer.money(*it));
        self.writer.number(last);
    }

    fn payment(&mut self, kind: u8, payment: &Payment<'_>) {
        self.writer.number(kind);
        self.writer.id(payment.id, self.id);
        payment.notes.write(self.writer);
        self.basis(&payment.basis);
        self.writer.number(payment.legs.len() as u64);
        for leg in &payment.legs {
            self.writer.text(leg.asset);
            self.writer.money(leg.amount);
            self.side(&leg.from);
            self.side(&leg.to);
        }
    }

    fn basis(&mut self, basis: &Basis<'_>) {
        let writer = &mut *self.writer;
        match basis {
            Basis::None => writer.number(0_u8),
            Basis::Hold { id, left, held } => {
                writer.number(b'h');
                writer.text(id);
                writer.money(*left);
                writer.money(*held);
            }
            Basis::Original {
                id,
                amounts,
                reversed,
            } => {
                writer.number(b'o');
                writer.text(id);
                writer.list(amounts, |writer, it| writer.money(*it));
                writer.list(reversed, |writer, it| writer.money(*it));
            }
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

    fn reservation(&mut self, kind: u8, reservation: &Reservation<'_>, notes: Option<&Notes<'_>>) {
        self.writer.number(kind);
        self.writer.id(reservation.id, self.id);
        notes.inspect(|it| it.write(self.writer));
        self.writer.money(reservation.amount);
        self.writer.money(reservation.held);
        for name in [reservation.asset, reservation.from, reservation.to] {
            self.writer.text(name);
        }
    }
}

struct Unpacker<'r, 'a> {
    reader: &'r mut Reader<'a>,
    entry: StreamId,
}

impl<'a> Unpacker<'_, 'a> {
    fn change(&mut self, room: &'a mut UuidText) -> Option<Change<'a>> {
        let kind = self.reader.number()?;
        match kind {
            b'o' => return Some(Change::Open(self.terms()?, self.reader.number()?)),
            b's' => {
                return Some(Change::Set(
                    self.terms()?,
                    Standing::of_number(self.reader.number()?),
                ));
            }
            b'a' => return Route::read(self.reader).map(Change::Allow),
            b'x' => return Route::read(self.reader).map(Change::Revoke),
            b'd' => return Date::of_number(self.reader.number()?).map(Change::Seal),
            _ => {}
        }
        let id = self.reader.id(room)?;
        Some(match kind {
            b't' => Change::Transfer(self.payment(id)?),
            b'c' => Change::Capture(self.payment(id)?, self.reader.money()?),
            b'h' => {
                let notes = Notes::read(self.reader)?;
                Change::Hold(self.reservation(id)?, notes, self.lifetime()?)
            }
            b'v' => Change::Void(self.reservation(id)?),
            b'e' => Change::Expire(self.reservation(id)?),
            b'r' => Change::Release(self.reservation(id)?),
            _ => return None,
        })
    }

    fn terms(&mut self) -> Option<Terms<'a>> {
        Some(Terms {
            account: self.reader.text()?,
            asset: self.reader.text()?,
            overdraft: match self.reader.flag()? {
                true => Some(self.reader.money()?),
                false => None,
            },
        })
    }

    fn payment(&mut self, id: &'a [u8]) -> Option<Payment<'a>> {
        let mut payment = Payment {
            id,
            notes: Notes::read(self.reader)?,
            basis: self.basis()?,
            legs: SmallVec::new(),
        };
        for _ in 0..self.reader.number::<u16>().filter(|&count| count > 0)? {
            let (asset, amount) = (self.reader.text()?, self.reader.money()?);
            payment.legs.push(Leg {
                asset,
                amount,
                from: self.side(amount.decimals)?,
                to: self.side(amount.decimals)?,
            });
        }
        Some(payment)
    }

    fn basis(&mut self) -> Option<Basis<'a>> {
        Some(match self.reader.number()? {
            0 => Basis::None,
            b'h' => Basis::Hold {
                id: self.reader.text()?,
                left: self.reader.money()?,
                held: self.reader.money()?,
            },
            b'o' => Basis::Original {
                id: self.reader.text()?,
                amounts: self.reader.list(Reader::money)?,
                reversed: self.reader.list(Reader::money)?,
            },
            _ => return None,
        })
    }

    fn side(&mut self, decimals: u8) -> Option<Side<'a>> {
        let (account, units) = (self.reader.text()?, self.reader.signed()?);
        Some(Side {
            account,
            balance: crate::Money { units, decimals },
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

    fn reservation(&mut self, id: &'a [u8]) -> Option<Reservation<'a>> {
        Some(Reservation {
            id,
            amount: self.reader.money()?,
            held: self.reader.money()?,
            asset: self.reader.text()?,
            from: self.reader.text()?,
            to: self.reader.text()?,
        })
    }

    fn lifetime(&mut self) -> Option<Option<Lifetime>> {
        Some(match self.reader.optional()? {
            Some(deadline_ms) => Some(Lifetime {
                deadline_ms,
                lifetime_ms: self.reader.optional()?,
            }),
            None => None,
        })
    }
}

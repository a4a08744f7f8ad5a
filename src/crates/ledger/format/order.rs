//! `Booking`: the terms of a call that pays or holds money, and their digest.

use smallvec::SmallVec;
use twox_hash::XxHash3_64;

use crate::format::amount::Amount;
use crate::format::codec::{Reader, Writer};
use crate::format::id;
use crate::format::journal::{Basis, Change};
use crate::format::notes::Notes;
use crate::format::occasion::Level;
use crate::format::record::Call;
use crate::format::spelling;

// The terms begin with one of these, or with the lifetime of a plain hold. The plain forms are those of
// release 0.7.0, whose records have their digests.
const PLAIN_TRANSFER: i64 = -1;
const TRANSFER: i64 = -2;
const AGAINST: i64 = -3;
const HOLD: i64 = -4;
const REVERSE: i64 = -5;

/// The arguments of LEDGER.TRANSFER, LEDGER.HOLD or LEDGER.REVERSE.
#[derive(Clone, Debug)]
pub struct Booking<'a> {
    /// The caller's id.
    pub id: &'a [u8],
    /// A hold has one. A reversal gets them, and its reference, from its original.
    pub orders: Orders<'a>,
    /// What it says beside its legs.
    pub notes: Notes<'a>,
    /// Which command it is.
    pub kind: Kind<'a>,
}

/// The legs of a call.
pub type Orders<'a> = SmallVec<Order<'a>, 2>;

/// A leg as a call gives it.
#[derive(Clone, Copy, Debug)]
pub struct Order<'a> {
    /// The payer.
    pub from: &'a [u8],
    /// The payee.
    pub to: &'a [u8],
    /// It is positive.
    pub amount: Amount,
}

/// What a booking does, with the arguments that only it has.
#[derive(Clone, Debug)]
pub enum Kind<'a> {
    /// A transfer that refers to nothing.
    Transfer,
    /// A transfer whose first leg is paid out of the hold with this id.
    Against(&'a [u8]),
    /// With its lifetime in milliseconds.
    Hold(Option<i64>),
    /// The id of the original, and an amount for each of its legs. Without any, all that is left goes back.
    Reverse(&'a [u8], Vec<Amount>),
}

impl<'a> Booking<'a> {
    /// The call that has written an entry. `None` unless that is a transfer or a hold.
    pub(crate) fn of_entry(change: &Change<'a>, time_ms: i64) -> Option<Self> {
        let order = |from, to, money| Amount::of(money).map(|amount| Order { from, to, amount });
        match change {
            Change::Transfer(payment) => Some(Self {
                id: payment.id,
                orders: (payment.legs.iter())
                    .map(|leg| order(leg.from.account, leg.to.account, leg.amount))
                    .collect::<Option<_>>()?,
                notes: payment.notes,
                kind: match &payment.basis {
                    Basis::None => Kind::Transfer,
                    Basis::Hold { id, .. } => Kind::Against(id),
                    Basis::Original { id, amounts, .. } => {
                        let amounts = amounts.iter().copied().map(Amount::of);
                        Kind::Reverse(id, amounts.collect::<Option<_>>()?)
                    }
                },
            }),
            Change::Hold(hold, notes, lifetime) => Some(Self {
                id: hold.id,
                orders: Orders::from(&[order(hold.from, hold.to, hold.amount)?]),
                notes: *notes,
                kind: Kind::Hold(lifetime.map(|it| {
                    it.lifetime_ms
                        .unwrap_or(it.deadline_ms.saturating_sub(time_ms))
                })),
            }),
            _ => None,
        }
    }

    /// Whether release 0.7.0 knows all its terms.
    const fn is_plain(&self) -> bool {
        self.notes.is_only_memo() && matches!(self.kind, Kind::Transfer | Kind::Hold(_))
    }

    /// The id of the hold or the original that it refers to.
    #[must_use]
    pub const fn basis(&self) -> Option<&'a [u8]> {
        match self.kind {
            Kind::Against(id) | Kind::Reverse(id, _) => Some(id),
            Kind::Transfer | Kind::Hold(_) => None,
        }
    }

    /// The digest that a record gets at a format level. The `scratch` keeps what it had.
    pub(crate) fn call(&self, level: Level, scratch: &mut Writer) -> Call {
        let (reference, basis) = (self.notes.reference, self.basis().unwrap_or_default());
        if reference.is_empty() && basis.is_empty() {
            return self.digest(reference, basis, scratch);
        }
        match level >= Level::Ten {
            true => self.digest(
                &spelling::bytes_of(reference),
                &spelling::bytes_of(basis),
                scratch,
            ),
            false => self.digest(reference, &id::key_of(basis), scratch),
        }
    }

    /// Whether it repeats a call. Below [`Level::Ten`], a digest depends on how that call has spelled its values.
    pub(crate) fn repeats(&self, call: Call) -> bool {
        let scratch = &mut Writer::default();
        call == self.call(Level::Ten, scratch) || {
            let bases = spelling::common(self.basis().unwrap_or_default());
            let mut keys = Vec::from_iter(bases.iter().map(|it| id::key_of(it)));
            keys.dedup();
            let fits = |reference: &Vec<u8>| {
                keys.iter()
                    .any(|it| self.digest(reference, it, scratch) == call)
            };
            spelling::common(self.notes.reference).iter().any(fits)
        }
    }

    /// It covers only what the caller has given, with the reference and the basis in these forms.
    fn digest(&self, reference: &[u8], basis: &[u8], scratch: &mut Writer) -> Call {
        let (orders, reference) = match self.kind {
            Kind::Reverse(..) => (&[][..], &b""[..]),
            _ => (&self.orders[..], reference),
        };
        let notes = Notes {
            reference,
            ..self.notes
        };
        let terms = scratch.span(|it| self.write_terms_with(basis, &notes, orders, it));
        let call = Call(XxHash3_64::oneshot(&scratch.0[terms.clone()]));
        scratch.0.truncate(terms.start);
        call
    }

    /// All but its id. The legs take up the rest of the bytes.
    pub(crate) fn write_terms(&self, writer: &mut Writer) {
        let basis = self.basis().unwrap_or_default();
        self.write_terms_with(basis, &self.notes, &self.orders, writer);
    }

    fn write_terms_with(
        &self,
        basis: &[u8],
        notes: &Notes<'_>,
        orders: &[Order<'_>],
        writer: &mut Writer,
    ) {
        match &self.kind {
            Kind::Transfer if self.is_plain() => writer.signed(PLAIN_TRANSFER),
            Kind::Hold(lifetime_ms) if self.is_plain() => writer.signed(lifetime_ms.unwrap_or(0)),
            Kind::Transfer => writer.signed(TRANSFER),
            Kind::Against(_) => {
                writer.signed(AGAINST);
                writer.text(basis);
            }
            Kind::Hold(lifetime_ms) => {
                writer.signed(HOLD);
                writer.optional(*lifetime_ms);
            }
            Kind::Reverse(_, amounts) => {
                writer.signed(REVERSE);
                writer.text(basis);
                writer.list(amounts, |writer, it| writer.signed(it.0));
            }
        }
        match self.is_plain() {
            true => writer.text(notes.memo),
            false => notes.write(writer),
        }
        for order in orders {
            writer.text(order.from);
            writer.text(order.to);
            writer.signed(order.amount.0);
        }
    }

    pub(crate) fn read(id: &'a [u8], reader: &mut Reader<'a>) -> Option<Self> {
        let first: i64 = reader.signed()?;
        let kind = match first {
            0.. => Kind::Hold((first > 0).then_some(first)),
            PLAIN_TRANSFER | TRANSFER => Kind::Transfer,
            AGAINST => Kind::Against(reader.text()?),
            HOLD => Kind::Hold(reader.optional()?),
            REVERSE => Kind::Reverse(reader.text()?, reader.list(|it| it.signed().map(Amount))?),
            _ => return None,
        };
        let notes = match first {
            PLAIN_TRANSFER.. => Notes {
                memo: reader.text()?,
                ..Notes::default()
            },
            _ => Notes::read(reader)?,
        };
        let mut orders = Orders::new();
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
            notes,
            kind,
        })
    }
}

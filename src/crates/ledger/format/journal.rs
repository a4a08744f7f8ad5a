//! The entries of a ledger's journal, which alone suffice to rebuild its books. The server writes
//! them; statements and the doctor read them.
//!
//! The journal stores an entry `packed` into one value, and a reader gets it as `text`. Release 0.7.0
//! stored the text. Every entry ends with a checksum of itself and of the previous entry's.

mod packed;
mod stored;
mod text;

use holdfast_formats::rdb::StreamId;
use smallvec::SmallVec;

pub(crate) use packed::{Names, pack};
pub use packed::{PACKED_FIELD, Unpacked};
pub(crate) use stored::BlockWriter;
pub use stored::{Stored, entries_in};
pub use text::Words;

use crate::format::amount::Money;
use crate::format::codec::Writer;
use crate::format::date::Date;
use crate::format::notes::Notes;
pub use crate::format::route::Route;
use holdfast_formats::parse_i64;

/// What an entry records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// An account was opened, with an asset of so many decimals.
    Open(Terms<'a>, u8),
    /// An account's terms were set.
    Set(Terms<'a>, Standing),
    /// Money has moved.
    Transfer(Payment<'a>),
    /// A hold was captured. Its payer's other holds add up to this amount.
    Capture(Payment<'a>, Money),
    /// Money was held.
    Hold(Reservation<'a>, Notes<'a>, Option<Lifetime>),
    /// A hold was voided.
    Void(Reservation<'a>),
    /// A hold has expired.
    Expire(Reservation<'a>),
    /// What was left of a hold was released by a capture of 0.
    Release(Reservation<'a>),
    /// A route was granted, or has gained or lost FORCE.
    Allow(Route<'a>),
    /// A route was taken away.
    Revoke(Route<'a>),
    /// This day and all earlier ones were closed.
    Seal(Date),
}

/// The terms of an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms<'a> {
    /// Its name.
    pub account: &'a [u8],
    /// Its asset.
    pub asset: &'a [u8],
    /// `None` is unlimited.
    pub overdraft: Option<Money>,
}

/// What an account refuses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// All but its open holds, and FORCE.
    pub is_frozen: bool,
    /// Everything.
    pub is_closed: bool,
}

/// When a hold expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetime {
    /// In Unix milliseconds.
    pub deadline_ms: i64,
    /// As its call gave it. Entries of release 0.7.0 do not have it.
    pub lifetime_ms: Option<i64>,
}

/// The earlier call that a transfer refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Basis<'a> {
    /// It stands alone.
    None,
    /// Its first leg is paid out of a hold.
    Hold {
        /// That of the hold.
        id: &'a [u8],
        /// What the hold has left. With 0 it has ended.
        left: Money,
        /// What the payer's open holds add up to afterwards.
        held: Money,
    },
    /// It is a reversal.
    Original {
        /// That of the payment.
        id: &'a [u8],
        /// AMOUNTS, if the call gave them.
        amounts: Vec<Money>,
        /// What has gone back of each leg of that payment, this reversal included.
        reversed: Vec<Money>,
    },
}

/// A transfer, a reversal or a capture.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payment<'a> {
    /// The caller's id.
    pub id: &'a [u8],
    /// A capture has those of its hold and its own date, and a reversal the reference of its original.
    pub notes: Notes<'a>,
    /// A capture has none.
    pub basis: Basis<'a>,
    /// In the order in which they ran.
    pub legs: SmallVec<Leg<'a>, 1>,
}

/// An amount that has moved from one account to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leg<'a> {
    /// The asset of both.
    pub asset: &'a [u8],
    /// The payer.
    pub from: Side<'a>,
    /// The payee.
    pub to: Side<'a>,
    /// It is positive.
    pub amount: Money,
}

/// An account in a leg.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Side<'a> {
    /// Its name.
    pub account: &'a [u8],
    /// Its balance after the leg.
    pub balance: Money,
    /// Its earlier payments.
    pub links: Links,
}

/// Earlier entries that have moved an account's balance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Links {
    /// The last one.
    pub previous: Option<StreamId>,
    /// One further back.
    pub skip: Option<StreamId>,
}

/// A hold, as it begins or is released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reservation<'a> {
    /// The caller's id.
    pub id: &'a [u8],
    /// The asset of both accounts.
    pub asset: &'a [u8],
    /// The payer.
    pub from: &'a [u8],
    /// The payee.
    pub to: &'a [u8],
    /// The hold's amount, or what was left of it.
    pub amount: Money,
    /// What the payer's open holds add up to afterwards.
    pub held: Money,
}

/// How an unlimited overdraft is shown.
pub const UNLIMITED: &[u8] = b"unlimited";

impl<'a> Change<'a> {
    /// The money that it has moved.
    #[must_use]
    pub const fn payment(&self) -> Option<&Payment<'a>> {
        match self {
            Self::Transfer(payment) | Self::Capture(payment, _) => Some(payment),
            _ => None,
        }
    }

    /// The caller's id.
    #[must_use]
    pub const fn id(&self) -> Option<&'a [u8]> {
        match self {
            Self::Open(..) | Self::Set(..) | Self::Allow(_) | Self::Revoke(_) | Self::Seal(_) => {
                None
            }
            Self::Transfer(payment) | Self::Capture(payment, _) => Some(payment.id),
            Self::Hold(it, ..) | Self::Void(it) | Self::Expire(it) | Self::Release(it) => {
                Some(it.id)
            }
        }
    }
}

impl Standing {
    /// Release 0.7.0 knows only 0 and 1.
    pub(crate) const fn number(self) -> u8 {
        self.is_frozen as u8 + 2 * self.is_closed as u8
    }

    pub(crate) const fn of_number(number: u8) -> Self {
        Self {
            is_frozen: number & 1 != 0,
            is_closed: number & 2 != 0,
        }
    }
}

impl Links {
    /// The link to follow in a search for the last entry that is not later than some moment.
    pub(crate) fn towards(self, is_later: impl Fn(StreamId) -> bool) -> Option<StreamId> {
        self.skip.filter(|&skip| is_later(skip)).or(self.previous)
    }
}

/// The text of an entry that is stored as this one field and value. `None` if no ledger has packed it.
#[must_use]
pub fn shown(entry: StreamId, field: &[u8], value: &[u8]) -> Option<Words> {
    let room = &mut [0; _];
    let unpacked = (field == PACKED_FIELD).then(|| packed::unpack(entry, value, room))?;
    let Unpacked {
        change,
        user,
        check,
    } = unpacked?;
    let mut words = Words::of(entry, &change);
    words.end(user, check);
    Some(words)
}

/// The inverse of [`shown`]: the value of [`PACKED_FIELD`] that has exactly these names and values.
#[must_use]
pub fn packed_from(entry: StreamId, words: &[impl AsRef<[u8]>]) -> Option<Vec<u8>> {
    let (change, mut writer) = (Change::parse(entry, words)?, Writer::default());
    pack(
        entry,
        (&change, None),
        Some(user_of(words)?),
        0,
        &mut writer,
    );
    let mut value = writer.0.to_vec();
    *value.last_chunk_mut()? = parse_i64(words.last()?.as_ref())?.to_le_bytes();
    let own = shown(entry, PACKED_FIELD, &value)?;
    let is_exact = own.iter().skip(1).eq(words.iter().map(AsRef::as_ref));
    is_exact.then_some(value)
}

/// The user in the text of an entry. Those of release 0.7.0 have none.
#[must_use]
pub fn user_of(words: &[impl AsRef<[u8]>]) -> Option<&[u8]> {
    let [name, user, _, _] = words.last_chunk()?;
    (name.as_ref() == b"user").then(|| user.as_ref())
}

/// Returns an entry's check if it follows from the previous entry's, which is 0 before the first.
#[must_use]
pub fn verify(previous_check: u64, entry: StreamId, words: &[impl AsRef<[u8]>]) -> Option<u64> {
    let [fields @ .., name, stated] = words else {
        return None;
    };
    let check = match user_of(words) {
        None => Words::from_fields(entry, fields).check(previous_check),
        Some(user) => {
            let change = Change::parse(entry, words)?;
            let check = pack(
                entry,
                (&change, None),
                Some(user),
                previous_check,
                &mut Writer::default(),
            );
            // Parsing accepts other spellings too.
            let mut own = Words::of(entry, &change);
            own.end(Some(user), check);
            let is_exact = own.iter().skip(1).eq(words.iter().map(AsRef::as_ref));
            is_exact.then_some(check)?
        }
    };
    let is_valid =
        name.as_ref() == b"check" && parse_i64(stated.as_ref()) == Some(check.cast_signed());
    is_valid.then_some(check)
}

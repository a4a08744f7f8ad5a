//! The entries of a ledger's journal, which alone suffice to rebuild its books. The server writes
//! them; statements and the doctor read them.
//!
//! The journal stores an entry `packed` into one value, and a reader gets it as `text`. Release 0.7.0
//! stored the text. Every entry ends with a checksum of itself and of the previous entry's.

mod packed;
mod text;

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;
use smallvec::SmallVec;

pub use packed::PACKED_FIELD;
pub(super) use packed::pack;
pub use text::Words;

use super::amount::Money;
use super::codec::Writer;
use crate::number::parse_i64;
use crate::values::stream::Entry;

/// What an entry records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// An account was opened, with an asset of so many decimals.
    Open(Terms<'a>, u8),
    /// An account's terms were set. The flag says whether it is frozen now.
    Set(Terms<'a>, bool),
    /// Money has moved.
    Transfer(Payment<'a>),
    /// A hold was captured. Its payer's other holds add up to this amount.
    Capture(Payment<'a>, Money),
    /// Money was held, with a memo, and until a time in milliseconds since 1970.
    Hold(Reservation<'a>, &'a [u8], Option<i64>),
    /// A hold was voided.
    Void(Reservation<'a>),
    /// A hold has expired.
    Expire(Reservation<'a>),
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

/// A transfer or a capture.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payment<'a> {
    /// The caller's id.
    pub id: &'a [u8],
    /// Empty if there is none.
    pub memo: &'a [u8],
    /// In the order in which they ran.
    pub legs: SmallVec<[Leg<'a>; 1]>,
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
    /// The hold's amount.
    pub amount: Money,
    /// What the payer's open holds add up to afterwards.
    pub held: Money,
}

/// How an unlimited overdraft is shown.
pub(crate) const UNLIMITED: &[u8] = b"unlimited";

impl<'a> Change<'a> {
    /// The money that it has moved.
    #[must_use]
    pub const fn payment(&self) -> Option<&Payment<'a>> {
        match self {
            Self::Transfer(payment) | Self::Capture(payment, _) => Some(payment),
            _ => None,
        }
    }
}

impl Links {
    /// The link to follow in a search for the last entry that is not later than some moment.
    pub(super) fn towards(self, is_later: impl Fn(StreamId) -> bool) -> Option<StreamId> {
        self.skip.filter(|&skip| is_later(skip)).or(self.previous)
    }
}

/// The text of an entry that is stored as this one field and value. `None` if no ledger has packed it.
#[must_use]
pub fn shown(entry: StreamId, field: &[u8], value: &[u8]) -> Option<Words> {
    let room = &mut [0; _];
    let unpacked = (field == PACKED_FIELD).then(|| packed::unpack(entry, value, room))?;
    let (change, user, check) = unpacked?;
    let mut words = Words::of(entry, &change);
    words.end(Some(user), check);
    Some(words)
}

/// The inverse of [`shown`]: the value of [`PACKED_FIELD`] that has exactly these names and values.
#[must_use]
pub fn packed_from(entry: StreamId, words: &[impl AsRef<[u8]>]) -> Option<Vec<u8>> {
    let (change, mut writer) = (Change::parse(entry, words)?, Writer::default());
    pack(entry, &change, user_of(words)?, 0, &mut writer);
    let mut value = writer.0.to_vec();
    *value.last_chunk_mut()? = parse_i64(words.last()?.as_ref())?.to_le_bytes();
    let own = shown(entry, PACKED_FIELD, &value)?;
    let is_exact = own.iter().skip(1).eq(words.iter().map(AsRef::as_ref));
    is_exact.then_some(value)
}

/// Calls `read` with what a stored entry records, in either form.
pub(super) fn read<T>(entry: &Entry<'_>, read: impl FnOnce(&Change<'_>) -> T) -> Option<T> {
    if let Some((Element::Text(PACKED_FIELD), Element::Text(value))) = entry.pairs().next() {
        return Some(read(&packed::unpack(entry.id, value, &mut [0; _])?.0));
    }
    let elements = entry.pairs().flat_map(<[_; 2]>::from);
    let words: Vec<_> = elements.map(Element::to_vec).collect();
    Some(read(&Change::parse(entry.id, &words)?))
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
            let check = pack(entry, &change, user, previous_check, &mut Writer::default());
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

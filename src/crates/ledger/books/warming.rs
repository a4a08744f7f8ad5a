//! Prefetches the accounts and the ids of payments that are about to run, so that their cache misses overlap.

use smallvec::SmallVec;
use uuid::Uuid;

use crate::books::Books;
use crate::format::codec::Reader;
use crate::format::fact::Derived;
use crate::format::id::Uuid7;
use crate::format::occasion::Occasion;
use crate::format::order::Booking;
use crate::format::part::Part;
use crate::format::spelling;

/// A table with fewer fields stays in the CPU caches.
const WARMED_LEN_MIN: u64 = 4096;
/// Any client can send what looks like a fact, and its legs take more memory than their bytes.
const FACT_BYTES_MAX: usize = 4096;
/// It prefetches for so many payments at a time.
const COUNT_MAX: usize = 16;

type Fields<'a> = SmallVec<&'a [u8], { 2 * COUNT_MAX }>;

/// What a transfer or a hold will look up. A wrong guess costs only time.
#[derive(Clone, Copy, Debug)]
pub struct Upcoming<'a> {
    /// Empty for the UUID of a fact.
    id: &'a [u8],
    uuid: Option<Uuid>,
    accounts: [&'a [u8]; 2],
}

impl<'a> Upcoming<'a> {
    /// That of a call.
    #[inline]
    #[must_use]
    pub fn of_call(id: &'a [u8], from: &'a [u8], to: &'a [u8]) -> Self {
        Self {
            id,
            uuid: spelling::parse_uuid(id),
            accounts: [from, to],
        }
    }

    /// That of a logged fact, if it is a booking of an ordinary size.
    #[must_use]
    pub fn of_fact(logged: &'a [u8]) -> Option<Self> {
        let reader = &mut Reader(Some(logged).filter(|it| it.len() <= FACT_BYTES_MAX)?);
        Occasion::read(reader).filter(|_| reader.accept(b'b'))?;
        let id = reader.text()?;
        let uuid = id
            .is_empty()
            .then(|| Uuid::from_slice(reader.0.split_off(..16)?).ok());
        Derived::read(reader)?;
        let order = Booking::read(id, reader)?.orders[0];
        Some(Self {
            id,
            uuid: uuid.flatten(),
            accounts: [order.from, order.to],
        })
    }
}

impl Books<'_> {
    /// It has no visible effect.
    pub fn warm<'u>(&self, upcoming: impl Iterator<Item = Upcoming<'u>>) {
        let (mut timed, mut spelled) = (SmallVec::<_, COUNT_MAX>::new(), Vec::new());
        let (mut accounts, mut others) = (Fields::new(), Fields::new());
        for it in upcoming.take(COUNT_MAX) {
            it.accounts.into_iter().for_each(|name| accounts.push(name));
            match it.uuid {
                Some(uuid) if let Some(uuid) = Uuid7::of(uuid) => timed.push(uuid.field()),
                Some(uuid) if it.id.is_empty() => spelled.push(spelling::spell_uuid(uuid)),
                _ => others.push(it.id),
            }
        }
        self.warm_fields(Part::Accounts, &accounts);
        if let Some(newest) = self.head.generations.kept.last() {
            let mut fields = Fields::new();
            timed.iter().for_each(|it| fields.push(it));
            self.warm_fields(Part::Generation(newest.number), &fields);
        }
        spelled.iter().for_each(|it| others.push(it));
        self.warm_fields(Part::Ids, &others);
    }

    fn warm_fields(&self, part: Part, fields: &[&[u8]]) {
        if self.head.len(part) >= WARMED_LEN_MIN
            && let Ok(Some(table)) = self.table(part)
        {
            table.warm(fields);
        }
    }
}

//! What became of an id, at any age, and which ids have a reference.

use holdfast_formats::rdb::StreamId;

use crate::books::entries::{AllEntries, Search};
use crate::books::{Books, EDITED, broken};
use crate::error::LedgerError;
use crate::format::amount::{Amount, Money};
use crate::format::codec::Writer;
use crate::format::id::{self, Id};
use crate::format::journal::{Basis, Change, Stored, Unpacked};
use crate::format::moments::signed_time_of;
use crate::format::occasion::Level;
use crate::format::order::Booking;
use crate::format::part::Part;
use crate::format::record::{Accepted, Ending, Record};
use crate::format::spelling;

/// An id as the ledger has filed it, and its record. Only that id may go into a fact.
pub type Found<'t, 'a> = (Id<'t>, Option<Record<'a>>);

/// The entries that a record names.
pub struct Entries<'a> {
    /// That of the call which has used the id.
    pub first: Stored<'a>,
    /// That of its latest change, which may be the same.
    pub last: Stored<'a>,
    /// What has gone back of each leg. Empty if nothing has.
    pub reversed: Vec<Money>,
}

impl<'a> Books<'a> {
    /// Looks up an id that a call wants to use. Without a record, it is new.
    #[inline]
    pub fn record<'t>(&self, text: &'t [u8]) -> Result<Found<'t, 'a>, LedgerError> {
        let (id, record) = self.known_record(text)?;
        match id.timed() {
            Some(_) if record.is_some() => {}
            Some(_) if self.may_have_forgotten(&id) => return Err(LedgerError::TooOld),
            Some(it) if self.now().level < Level::Ten && it.is_far_ahead_of(self.now().wall_ms) => {
                return Err(LedgerError::IdAhead);
            }
            _ => {}
        }
        Ok((id, record))
    }

    /// Looks up an id of any age. Without a record, it has no entry.
    ///
    /// A value that was used both as a UUID and as a ULID below [`Level::Ten`] keeps both answers.
    #[inline]
    pub fn known_record<'t>(&self, text: &'t [u8]) -> Result<Found<'t, 'a>, LedgerError> {
        let id = self.id(text)?;
        let mut record = self.stored_record(&id)?;
        if record.is_none() && self.may_have_forgotten(&id) {
            record = self.recalled_record(&id)?;
        }
        if record.is_none() && spelling::is_padded_value(text) {
            return Err(LedgerError::Padded("id"));
        }
        if record.is_none()
            && self.now().level >= Level::Ten
            && self.may_have_twin(&id)
            && let Some(twin) = id.twin()
        {
            record = self.stored_record(&twin)?;
            if record.is_none() && self.is_among_forgotten(&twin) {
                record = self.recalled_record(&twin)?;
            }
            if record.is_some() {
                return Ok((twin, record));
            }
        }
        Ok((id, record))
    }

    /// A ULID is never in a generation.
    const fn may_have_twin(&self, id: &Id<'_>) -> bool {
        id.bits.is_none() || self.head.len(Part::Holds) > 0 || self.head.len(Part::Ids) > 0
    }

    /// Makes the record of a forgotten id from its entries, if it has any.
    #[cold]
    fn recalled_record(&self, id: &Id<'_>) -> Result<Option<Record<'a>>, LedgerError> {
        let key = id::key_of(id.field());
        match AllEntries::of(self)?.search(&Search::Id(key.to_vec()))? {
            (_, Some(obstacle)) => Err(obstacle),
            (entries, _) if entries.is_empty() => Ok(None),
            (entries, _) => record_of(&key, &entries).map(Some).ok_or_else(edited),
        }
    }

    /// Without hyphens, an id is new unless it has entries.
    fn may_have_forgotten(&self, id: &Id<'_>) -> bool {
        match id.timed() {
            Some(it) => self.head.generations.is_too_old(it.time_ms(), self.now()),
            None => self.is_among_forgotten(id),
        }
    }

    fn is_among_forgotten(&self, id: &Id<'_>) -> bool {
        id.uuid7
            .is_some_and(|it| self.head.generations.has_forgotten(it.time_ms()))
    }

    /// `None` for an id that has none.
    pub fn entries(&self, record: &Record<'_>) -> Result<Option<Entries<'a>>, LedgerError> {
        let (Some(first), Some(last)) = (record.accepted(), record.state().1) else {
            return Ok(None);
        };
        // All three are asked for before the first miss ends the call.
        let history = AllEntries::of(self)?;
        let (first, last) = (history.entry(first.entry), history.entry(last));
        let reversal = record.reversal().map(|it| history.entry(it));
        let reversed = match reversal.transpose()? {
            Some(entry) => read(&entry, |it| match &it.change.payment()?.basis {
                Basis::Original { reversed, .. } => Some(reversed.clone()),
                _ => None,
            })?,
            None => Vec::new(),
        };
        Ok(Some(Entries {
            first: first?,
            last: last?,
            reversed,
        }))
    }

    /// The ids with a reference from an entry back, and the entry at which the next page begins.
    pub fn ids_with(
        &self,
        reference: &[u8],
        last: StreamId,
        count: usize,
    ) -> Result<(Option<StreamId>, Vec<Vec<u8>>), LedgerError> {
        let search = Search::Reference(reference.to_vec(), last, count + 1);
        let (entries, obstacle) = AllEntries::of(self)?.search(&search)?;
        let next = match entries.get(count) {
            None if obstacle.is_some() => entries.last().and_then(|it| it.id.previous()),
            next => next.map(|it| it.id),
        };
        if let (None, Some(obstacle)) = (next, obstacle) {
            return Err(obstacle);
        }
        if entries.is_empty() && last == StreamId::MAX && spelling::is_padded_value(reference) {
            return Err(LedgerError::Padded("reference"));
        }
        let id_of = |entry| read(entry, |it| it.change.id().map(<[u8]>::to_vec));
        let ids = entries.iter().take(count).map(id_of);
        Ok((next, ids.collect::<Result<_, _>>()?))
    }
}

/// Reads an entry that the books lead to. It is damage if `read` gives nothing.
pub fn read<T>(
    entry: &Stored<'_>,
    read: impl FnOnce(&Unpacked<'_>) -> Option<T>,
) -> Result<T, LedgerError> {
    entry.read(read).flatten().ok_or_else(edited)
}

pub(crate) fn edited() -> LedgerError {
    broken(Part::Journal, EDITED)
}

/// Makes the record that an id had from the entries of [`Search::Id`].
fn record_of(key: &[u8], entries: &[Stored<'_>]) -> Option<Record<'static>> {
    let (first, later) = entries.split_last()?;
    let (booking_call, mut left) = first.read(|it| {
        let booking = Booking::of_entry(&it.change, signed_time_of(first.id))?;
        Some((
            booking.call(Level::Ten, &mut Writer::default()),
            matches!(it.change, Change::Hold(..)).then_some(booking.orders[0].amount),
        ))
    })??;
    let (hold, mut has_paid) = (
        Accepted {
            call: booking_call,
            entry: first.id,
        },
        false,
    );
    let mut record = left.is_none().then_some(Record::Booked(hold, None));
    for stored in later.iter().rev() {
        let entry = stored.id;
        let released = |ending, has_paid| {
            Some(Record::Released {
                hold,
                entry,
                ending,
                has_paid,
            })
        };
        stored.read(|it| {
            match &it.change {
                Change::Transfer(payment) => match &payment.basis {
                    Basis::Hold { id, left: rest, .. } if *id::key_of(id) == *key => {
                        (left, has_paid) = (Amount::of(*rest), true);
                        record = released(Ending::UsedUp, true).filter(|_| rest.units == 0);
                    }
                    _ => record = Some(record.take()?.with_reversal(entry)),
                },
                Change::Capture(payment, _) => {
                    let amount = Amount::of(payment.legs[0].amount)?;
                    record = Some(Record::Captured {
                        hold,
                        entry,
                        amount,
                        is_whole: Some(amount) == left,
                        date: payment.notes.date,
                        reversal: None,
                    });
                }
                Change::Void(_) => record = released(Ending::Voided, has_paid),
                Change::Expire(_) => record = released(Ending::Expired, has_paid),
                Change::Release(_) => record = released(Ending::Released, has_paid),
                _ => return None,
            }
            Some(())
        })??;
    }
    record
}

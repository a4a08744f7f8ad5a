//! Value dates, and the entries of a period of them.
//!
//! An entry's *value date* is its DATE, or else the day of its time in the report's zone, or the first open day
//! if that one was sealed. So no entry that follows a seal belongs to a day which it covers.

use std::ops::ControlFlow;

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::journal::{Change, Unpacked};
use holdfast_ledger::time_of;
use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;

use super::Ledger;
use crate::base::error::DoctorError;
use crate::base::stdio::note;
use crate::ops::journal::error::JournalError;

/// Takes an entry and its value date.
type Visitor<'v> = &'v mut dyn FnMut(StreamId, &Unpacked<'_>, Date) -> Result<(), DoctorError>;

/// A period of value dates. `None` is an open end.
pub(crate) struct Days {
    pub(crate) zone: TimeZone,
    pub(crate) after: Option<Date>,
    pub(crate) through: Option<Date>,
}

impl Days {
    pub(super) fn contains(&self, day: Date) -> bool {
        self.after < Some(day) && self.through.is_none_or(|it| day <= it)
    }

    fn value_date(&self, entry: StreamId, change: &Change<'_>, sealed: Option<Date>) -> Date {
        if let Some(date) = change.payment().and_then(|it| it.notes.date) {
            return civil(date);
        }
        let day = day_of(time_of(entry), &self.zone);
        let first_open = sealed.and_then(|it| it.tomorrow().ok());
        first_open.map_or(day, |it| it.max(day))
    }
}

impl Ledger<'_> {
    /// Visits all entries up to the first seal that covers the period's end, and returns whether there is one.
    /// Any entry may be dated ahead, so it begins with the ledger's first.
    pub(super) fn read_to_seal(
        &mut self,
        days: &Days,
        visit: Visitor<'_>,
    ) -> Result<bool, JournalError> {
        let (period, mut sealed) = (self.begin([StreamId::MIN, StreamId::MAX])?, None);
        let covers = |sealed| days.through.is_some() && days.through <= sealed;
        self.read_while(period, &mut |entry, unpacked| {
            visit(
                entry,
                unpacked,
                days.value_date(entry, &unpacked.change, sealed),
            )?;
            sealed = sealed.max(sealed_by(&unpacked.change));
            Ok(match covers(sealed) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            })
        })?;
        Ok(covers(sealed))
    }

    /// Visits the entries of the period. Unless its last day is sealed, the source must have passed it.
    pub(super) fn read_days(
        &mut self,
        days: &Days,
        visit: Visitor<'_>,
    ) -> Result<(), JournalError> {
        let last_day = days.through.or(days.after);
        let passed = last_day.map_or(Ok(()), |it| {
            self.source.check_passed(last_ms_of(it, &days.zone))
        });
        let is_sealed =
            self.read_to_seal(days, &mut |entry, unpacked, day| match days.contains(day) {
                true => visit(entry, unpacked, day),
                false => Ok(()),
            })?;
        if !is_sealed {
            passed?;
            note(
                "warning: the period is not sealed, so a later payment with a DATE can change this report",
            );
        }
        Ok(())
    }
}

/// The last day that an entry seals.
pub(super) fn sealed_by(change: &Change<'_>) -> Option<Date> {
    match change {
        Change::Seal(day) => Some(civil(*day)),
        _ => None,
    }
}

pub(super) fn civil(date: holdfast_ledger::Date) -> Date {
    let (year, month, day) = date.parts();
    let convert = || {
        Date::new(
            year.try_into().ok()?,
            month.try_into().ok()?,
            day.try_into().ok()?,
        )
        .ok()
    };
    convert().expect("a ledger takes only valid dates")
}

/// Takes `yyyy-mm-dd`, and no other form.
pub(crate) fn parse_day(text: &str) -> Result<Date, String> {
    let day = holdfast_ledger::Date::parse(text.as_bytes()).map(civil);
    day.ok_or_else(|| "write a day such as 2026-12-31".to_owned())
}

pub(crate) fn parse_zone(name: &str) -> Result<TimeZone, String> {
    let zone = TimeZone::get(name)
        .ok()
        .filter(|it| it.iana_name().is_some());
    zone.ok_or_else(|| "write a time zone such as Europe/Berlin or UTC".to_owned())
}

pub(crate) fn day_of(time_ms: u64, zone: &TimeZone) -> Date {
    let time = time_ms
        .try_into()
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok());
    zone.to_datetime(time.unwrap_or(Timestamp::MAX)).date()
}

fn last_ms_of(day: Date, zone: &TimeZone) -> i64 {
    let next = day.tomorrow().and_then(|it| zone.to_timestamp(it.into()));
    (next.unwrap_or(Timestamp::MAX).as_millisecond() - 1).max(0)
}

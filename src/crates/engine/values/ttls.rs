//! The TTLs of a hash's fields or a set's members. Their expiry times are called deadlines.
//!
//! A small collection has an array of them, in the order of its elements. A large one has
//! [`Deadlines`]. A collection that never had a TTL uses no memory for any.

mod by_time;
mod deadlines;

use std::sync::OnceLock;

pub(super) use deadlines::Deadlines;

use crate::hashing::HashSeed;

/// An optional deadline. It has no alignment, so that it can be stored behind a block of elements.
pub(super) type Time = [u8; 8];

pub(super) const NEVER: Time = i64::MIN.to_le_bytes();

pub(super) fn encode(at_ms: Option<i64>) -> Time {
    at_ms.map_or(NEVER, |at_ms| at_ms.max(i64::MIN + 1).to_le_bytes())
}

pub(super) fn decode(time: Time) -> Option<i64> {
    (time != NEVER).then(|| i64::from_le_bytes(time))
}

/// A hash or a set, as far as the TTLs of its elements are concerned.
pub trait Expiring {
    /// The deadline of an element. `None` if there is no such element.
    fn deadline_of(&self, name: &[u8]) -> Option<Option<i64>>;
    /// Sets or removes the deadline of an element. Returns whether the element is there.
    fn set_deadline(&mut self, name: &[u8], at_ms: Option<i64>, seed: HashSeed) -> bool;
    /// Removes an element. Returns whether it existed.
    fn remove_element(&mut self, name: &[u8]) -> bool;
    /// Removes up to `count_max` elements whose deadlines are at or before `now_ms`, the earliest
    /// first, and returns their names.
    fn take_due(&mut self, now_ms: i64, count_max: usize) -> Vec<Box<[u8]>>;
    /// Records the deadline under which the expiry index lists the collection.
    fn set_noted_ms(&mut self, noted_ms: Option<i64>);
    /// Removes the TTLs of all elements.
    fn forget_deadlines(&mut self);
}

/// The deadlines of a value's elements, without their names. The default is that of a value with none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ttls<'a>(View<'a>);

#[derive(Clone, Copy, Debug, Default)]
enum View<'a> {
    #[default]
    None,
    /// With a cache for the earliest deadline, if the collection has one.
    Array(&'a [Time], Option<&'a OnceLock<Option<i64>>>),
    /// With the number of all elements.
    Indexed(&'a Deadlines, usize),
}

impl<'a> Ttls<'a> {
    /// `times` has the time for [`Self::noted_ms`], and then that of each element.
    #[inline]
    pub(super) const fn of_array(
        times: &'a [Time],
        first_ms: Option<&'a OnceLock<Option<i64>>>,
    ) -> Self {
        Self(match times {
            [] => View::None,
            _ => View::Array(times, first_ms),
        })
    }

    #[inline]
    pub(super) const fn of_table(deadlines: &'a Deadlines, len: usize) -> Self {
        Self(View::Indexed(deadlines, len))
    }

    /// Whether any element has a deadline.
    pub fn any(self) -> bool {
        match self.0 {
            View::Indexed(deadlines, _) => deadlines.len() > 0,
            _ => self.array().any(|at_ms| at_ms.is_some()),
        }
    }

    /// Whether the expiry index lists the value although no element has a deadline any longer.
    pub(crate) fn are_lost(self) -> bool {
        self.noted_ms().is_some() && !self.any()
    }

    /// The deadline under which the expiry index lists the value. No element expires earlier.
    #[inline]
    pub fn noted_ms(self) -> Option<i64> {
        match self.0 {
            View::None => None,
            View::Array(times, _) => decode(times[0]),
            View::Indexed(deadlines, _) => deadlines.noted_ms,
        }
    }

    /// The earliest deadline.
    #[inline]
    pub fn first(self) -> Option<i64> {
        let first = || self.array().flatten().min();
        match self.0 {
            View::None => None,
            View::Array(_, cache) => cache.map_or_else(first, |it| *it.get_or_init(first)),
            View::Indexed(deadlines, _) => deadlines.first(),
        }
    }

    /// When the last element expires, if all of them do.
    pub fn end(self) -> Option<i64> {
        if let View::Indexed(deadlines, len) = self.0 {
            return deadlines.last().filter(|_| deadlines.len() == len);
        }
        let mut deadlines = self.array();
        let first = deadlines.next()??;
        deadlines.try_fold(first, |last, at_ms| Some(last.max(at_ms?)))
    }

    /// Whether an element has expired at `now_ms`.
    #[inline]
    pub(crate) fn is_any_due(self, now_ms: i64) -> bool {
        self.first().is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// Whether every element has expired at `now_ms`.
    pub fn are_all_due(self, now_ms: i64) -> bool {
        self.is_any_due(now_ms) && self.end().is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// How many elements have expired at `now_ms`, but at most `count_max`.
    pub fn due_count(self, now_ms: i64, count_max: usize) -> usize {
        match self.0 {
            View::Indexed(deadlines, _) => deadlines.due_count(now_ms, count_max),
            _ => self.due_in_array(now_ms).take(count_max).count(),
        }
    }

    /// The numbers of a small collection's expired elements, the earliest first.
    pub(super) fn due_numbers(self, now_ms: i64) -> impl Iterator<Item = usize> {
        let mut due: Vec<_> = self.due_in_array(now_ms).collect();
        due.sort_unstable();
        due.into_iter().map(|(_, nth)| nth)
    }

    fn due_in_array(self, now_ms: i64) -> impl Iterator<Item = (i64, usize)> {
        (self.array().enumerate())
            .filter_map(move |(nth, at_ms)| Some((at_ms.filter(|&at_ms| at_ms <= now_ms)?, nth)))
    }

    /// The deadline of each element of a small collection.
    fn array(self) -> impl Iterator<Item = Option<i64>> {
        let times = match self.0 {
            View::Array(times, _) => &times[1..],
            View::None | View::Indexed(..) => &[],
        };
        times.iter().copied().map(decode)
    }
}

//! An account, and what it may pay and receive.
//!
//! Invariant: its open holds can all be captured without an overflow.

use holdfast_formats::rdb::StreamId;

use crate::format::amount::{DECIMALS_MAX, Money, UNITS_MAX};
use crate::format::codec::{Reader, Writer};
use crate::format::journal::{Links, Standing};

/// All amounts are in the asset's smallest unit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Account<'a> {
    /// What it holds.
    pub asset: &'a [u8],
    pub(crate) decimals: u8,
    /// What it has, held or not.
    pub balance: i128,
    /// The sum of its open holds as a payer.
    pub held: i128,
    /// The same as a payee.
    pub(crate) incoming: i128,
    /// `None` is unlimited.
    pub overdraft: Option<i128>,
    /// The overdraft that a repeated OPEN names.
    pub(crate) first_overdraft: Option<i128>,
    /// What it refuses.
    pub standing: Standing,
    pub(crate) trail: Trail<'a>,
}

impl<'a> Account<'a> {
    /// An amount of its asset.
    #[must_use]
    pub const fn money(&self, units: i128) -> Money {
        Money {
            units,
            decimals: self.decimals,
        }
    }

    /// What is not held.
    #[must_use]
    pub const fn available(&self) -> i128 {
        self.balance - self.held
    }

    pub(crate) fn is_within_overdraft(&self) -> bool {
        self.overdraft.is_none_or(|it| self.available() >= -it)
    }

    /// Whether the invariant holds. One more amount cannot overflow an `i128` then.
    pub(crate) fn is_in_range(&self) -> bool {
        let is_sum = |units| (0..=UNITS_MAX).contains(&units);
        is_sum(self.held)
            && is_sum(self.incoming)
            && self.balance >= self.held - UNITS_MAX
            && self.balance <= UNITS_MAX - self.incoming
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        assert!(self.is_in_range(), "an account is out of range: {self:?}");
        writer.text(self.asset);
        writer.number(self.decimals);
        for units in [self.balance, self.held, self.incoming] {
            writer.signed(units);
        }
        writer.optional(self.overdraft);
        writer.optional(self.first_overdraft);
        writer.number(self.standing.number());
        self.trail.write(writer);
    }

    #[inline]
    pub(crate) fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let account = Self {
            asset: reader.text()?,
            decimals: reader.number().filter(|&it| it <= DECIMALS_MAX)?,
            balance: reader.signed()?,
            held: reader.signed()?,
            incoming: reader.signed()?,
            overdraft: reader.optional()?,
            first_overdraft: reader.optional()?,
            standing: Standing::of_number(reader.number()?),
            trail: Trail {
                stored: reader.rest(),
                added: None,
            },
        };
        account.is_in_range().then_some(account)
    }
}

/// The entries that an account's next entries will link to, oldest first. The account keeps them
/// because they may be on disk.
///
/// The links are the jump pointers of Myers, "An applicative random-access stack" (1983): the
/// entries form complete binary trees, and this is the list of their roots with their heights.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Trail<'a> {
    /// Encoded roots. Each has its time as the distance from the one before.
    stored: &'a [u8],
    /// The root that follows them, in the same form.
    added: Option<(StreamId, u8)>,
}

/// Where a root's encoding starts, and the time of the one before it.
type Place = (usize, u64);

impl Trail<'_> {
    /// The last stored entry that has moved the balance.
    pub(crate) fn last(self) -> Option<StreamId> {
        self.root(self.last_places()[2]).map(|it| it.0)
    }

    /// Adds one entry to a trail that was read, and returns its links.
    #[inline]
    pub(crate) fn push(&mut self, entry: StreamId) -> Links {
        assert!(self.added.is_none(), "a call has one entry");
        let [third, second, last] = self.last_places();
        let last = self.root(last);
        let (before, skip, height) = match (self.root(second), last) {
            (Some((_, left)), Some((_, right))) if left == right => {
                let third = self.root(third);
                self.stored = &self.stored[..second.0];
                (third, third, left.saturating_add(1))
            }
            _ => (last, None, 0),
        };
        let ms = entry.ms.wrapping_sub(before.map_or(0, |it| it.0.ms));
        self.added = Some((StreamId { ms, ..entry }, height));
        Links {
            previous: last.map(|it| it.0),
            skip: skip.map(|it| it.0),
        }
    }

    /// Where there are fewer than three, the first are at its end.
    #[inline]
    fn last_places(self) -> [Place; 3] {
        let (mut reader, mut ms) = (Reader(self.stored), 0_u64);
        let mut places = [(self.stored.len(), 0); 3];
        loop {
            let place = (self.stored.len() - reader.0.len(), ms);
            let (Some(distance_ms), Some(_), Some(_)) = (
                reader.small_number(),
                reader.small_number(),
                reader.small_number(),
            ) else {
                return places;
            };
            ms = ms.wrapping_add(distance_ms);
            places = [places[1], places[2], place];
        }
    }

    /// The entry and the height.
    #[inline]
    fn root(self, (at, before_ms): Place) -> Option<(StreamId, u8)> {
        let reader = &mut Reader(&self.stored[at..]);
        let entry = StreamId {
            ms: before_ms.wrapping_add(reader.small_number()?),
            sequence: reader.small_number()?,
        };
        Some((entry, reader.small_number()? as u8))
    }

    fn write(self, writer: &mut Writer) {
        writer.bytes(self.stored);
        if let Some((relative, height)) = self.added {
            writer.entry(relative);
            writer.number(height);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_reach_any_of_a_million_entries_in_few_steps() {
        let mut stored = Vec::new();
        let push = |ms| {
            let (mut trail, mut writer) = (Trail::default(), Writer::default());
            trail.stored = &stored;
            let links = trail.push(StreamId { ms, sequence: 0 });
            trail.write(&mut writer);
            stored = writer.0;
            links
        };
        let links: Vec<Links> = (0..1_000_000).map(push).collect();
        assert!(stored.len() <= 20 * 5);
        for wanted_ms in (0..1_000_000).step_by(997) {
            let (mut at_ms, mut steps) = (999_999, 0);
            while at_ms > wanted_ms {
                let next = links[at_ms as usize].towards(|it| it.ms > wanted_ms);
                (at_ms, steps) = (next.unwrap().ms, steps + 1);
            }
            assert_eq!(at_ms, wanted_ms);
            assert!(steps <= 60, "{steps} steps to {wanted_ms}");
        }
    }
}

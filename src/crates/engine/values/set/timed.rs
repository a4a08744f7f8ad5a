//! A large set with TTLs. A member is in one of two tables, so that its bytes are stored once, and so
//! that the first TTL moves no other member.

use super::Members;
use super::block::BlockRef;
use crate::packed::Packed;
use crate::values::ttls::Deadlines;

/// A table that has, or had, a member with a deadline.
#[derive(Clone, Debug)]
pub(super) struct TimedTable {
    /// The members without a TTL. Its peaks cover all members.
    pub(super) lasting: Members,
    pub(super) deadlines: Deadlines,
}

impl TimedTable {
    pub(super) fn new(lasting: Members) -> Self {
        Self {
            deadlines: Deadlines::new(lasting.seed),
            lasting,
        }
    }

    pub(super) fn of_block(block: BlockRef<'_>) -> Self {
        let mut table = Self::new(Members::of_block(block));
        for (member, at_ms) in block.deadlines() {
            table.set_deadline(member, Some(at_ms));
        }
        table.deadlines.noted_ms = block.ttls().noted_ms();
        table
    }

    pub(super) fn len(&self) -> usize {
        self.lasting.table.len() + self.deadlines.len()
    }

    pub(super) fn add(&mut self, member: &[u8]) -> bool {
        let is_new = self.deadlines.get(member).is_none() && self.lasting.add(member);
        self.lasting.peaks.raise(self.len(), member);
        is_new
    }

    pub(super) fn deadline_of(&self, member: &[u8]) -> Option<Option<i64>> {
        match self.deadlines.get(member) {
            None => self.lasting.contains(member).then_some(None),
            at_ms => Some(at_ms),
        }
    }

    pub(super) fn set_deadline(&mut self, member: &[u8], at_ms: Option<i64>) -> bool {
        match (self.deadline_of(member), at_ms) {
            (None, _) => return false,
            (Some(_), Some(at_ms)) => {
                self.lasting.remove(member);
                self.deadlines.insert(member, at_ms);
            }
            (Some(_), None) => {
                self.deadlines.remove(member);
                self.lasting.add(member);
            }
        }
        true
    }

    /// The members with their hashes, in the order of a scan. Some may come before the position `from`.
    pub(super) fn in_order(&self, from: u64) -> impl Iterator<Item = (u64, &[u8])> {
        let (seed, tables) = (
            self.lasting.seed,
            (&self.lasting.table, self.deadlines.table()),
        );
        let hash_of = move |bytes| Some(seed.hash(bytes));
        let lasting = (tables.0).in_order_from(from, Packed::warm, move |it| hash_of(it.bytes()));
        let timed = (tables.1).in_order_from(from, Packed::warm, move |it| hash_of(it.bytes()));
        let mut lasting = lasting.map(|(hash, it)| (hash, it.bytes())).peekable();
        let mut timed = timed.map(|(hash, it)| (hash, it.bytes())).peekable();
        std::iter::from_fn(move || {
            let earlier = timed.next_if(|next| lasting.peek().is_none_or(|other| next < other));
            earlier.or_else(|| lasting.next())
        })
    }
}

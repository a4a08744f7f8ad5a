//! The TTLs of a set's members. The first one ends the intset encoding.

use super::timed::TimedTable;
use super::{Inner, Members, SetRef, SetValue, View};
use crate::hashing::HashSeed;
use crate::values::ttls::{Expiring, Ttls};

impl Expiring for SetValue {
    fn deadline_of(&self, name: &[u8]) -> Option<Option<i64>> {
        self.as_ref().get_timed(name)
    }

    fn set_deadline(&mut self, name: &[u8], at_ms: Option<i64>, seed: HashSeed) -> bool {
        match &mut self.0 {
            Inner::Block(block) => {
                let found = block.view().find(name);
                return found
                    .map(|(nth, _)| block.set_time(1 + nth, at_ms))
                    .is_some();
            }
            Inner::Timed(table) => return table.set_deadline(name, at_ms),
            Inner::Integers(_) | Inner::Table(_) => {}
        }
        let is_member = self.as_ref().contains(name);
        match &mut self.0 {
            _ if !is_member || at_ms.is_none() => return is_member,
            Inner::Table(members) => {
                let members = std::mem::replace(&mut **members, Members::new(seed));
                self.0 = Inner::Timed(Box::new(TimedTable::new(members)));
            }
            _ => self.convert(seed),
        }
        self.set_deadline(name, at_ms, seed)
    }

    fn remove_element(&mut self, name: &[u8]) -> bool {
        self.remove(name)
    }

    fn take_due(&mut self, now_ms: i64, count_max: usize) -> Vec<Box<[u8]>> {
        if let Inner::Timed(table) = &mut self.0 {
            return table.deadlines.take_due(now_ms, count_max);
        }
        let mut due = Vec::<Box<[u8]>>::new();
        self.as_ref()
            .for_each_due(now_ms, count_max, &mut |it| due.push(it.into()));
        for member in &due {
            self.remove(member);
        }
        due
    }

    fn set_noted_ms(&mut self, noted_ms: Option<i64>) {
        match &mut self.0 {
            Inner::Block(block) => block.set_time(0, noted_ms),
            Inner::Timed(table) => table.deadlines.noted_ms = noted_ms,
            Inner::Integers(_) | Inner::Table(_) => {}
        }
    }

    fn forget_deadlines(&mut self) {
        match &mut self.0 {
            Inner::Block(block) => block.forget_times(),
            Inner::Timed(table) => {
                let mut all = table.lasting.clone();
                for (member, _) in table.deadlines.iter() {
                    all.add(member);
                }
                self.0 = Inner::Table(Box::new(all));
            }
            Inner::Integers(_) | Inner::Table(_) => {}
        }
    }
}

impl<'a> SetRef<'a> {
    /// The deadlines of its members.
    #[inline]
    pub fn ttls(self) -> Ttls<'a> {
        match self.0 {
            View::Block(block) => block.ttls(),
            View::Timed(table) => Ttls::of_table(&table.deadlines, table.len()),
            View::Integers(_) | View::Table(_) => Ttls::default(),
        }
    }

    /// Whether a member has, or had, a deadline.
    pub(crate) fn is_timed(self) -> bool {
        match self.0 {
            View::Block(block) => !block.times().is_empty(),
            view => matches!(view, View::Timed(_)),
        }
    }

    /// When a member expires, in milliseconds since 1970.
    pub fn deadline(self, member: &[u8]) -> Option<i64> {
        self.get_timed(member)?
    }

    /// The deadline of a member. `None` if there is no such member.
    pub(crate) fn get_timed(self, member: &[u8]) -> Option<Option<i64>> {
        match self.0 {
            View::Block(block) => Some(block.deadline_of(block.find(member)?.0)),
            View::Timed(table) => table.deadline_of(member),
            View::Integers(_) | View::Table(_) => self.contains(member).then_some(None),
        }
    }

    /// Visits at least the members that [`Expiring::take_due`] would return.
    pub(crate) fn for_each_due(self, now_ms: i64, count_max: usize, visit: &mut dyn FnMut(&[u8])) {
        match self.0 {
            View::Block(block) => block.due(now_ms).take(count_max).for_each(visit),
            View::Timed(table) => table.deadlines.for_each_due(now_ms, count_max, visit),
            View::Integers(_) | View::Table(_) => {}
        }
    }

    /// A read-only copy. It shares a table's deadlines and omits their index by time.
    pub fn to_captured(self) -> SetValue {
        let View::Timed(table) = self.0 else {
            return self.to_value();
        };
        SetValue(Inner::Timed(Box::new(TimedTable {
            lasting: table.lasting.clone(),
            deadlines: table.deadlines.to_captured(),
        })))
    }
}

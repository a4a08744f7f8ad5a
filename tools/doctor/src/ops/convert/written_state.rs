//! Merges the state other than keys, because no server loads two definitions of one name.

use std::io::{self, Write};

use holdfast_engine::state::{Added, Entries, Entry};

use crate::encode::format::FormWriter;
use crate::model::{AuxField, Item};

/// An item other than a key, divided by what was written before it.
pub(super) struct Merged {
    new: Option<Item>,
    conflicts: Vec<Entry>,
}

impl Merged {
    pub(super) fn new(item: Item, written: &mut Entries) -> Self {
        let (mut new, mut conflicts) = (Vec::new(), Vec::new());
        let entries = item.entries();
        for entry in entries.iter().flatten() {
            match written.add(entry) {
                Added::New => new.push(entry.clone()),
                Added::Same => {}
                _ => conflicts.push(entry.clone()),
            }
        }
        let new = match entries.is_none_or(|all| all == new) {
            true => Some(item),
            false => AuxField::of(&new).map(Item::Beside),
        };
        Self { new, conflicts }
    }

    /// Writes what is new, and names what conflicts.
    pub(super) fn write<W: Write>(&self, writer: &mut FormWriter<W>) -> io::Result<()> {
        self.conflicts
            .iter()
            .for_each(|it| writer.leave_out_entry(it));
        self.new.iter().try_for_each(|item| writer.item(item))
    }
}

//! Merges the state other than keys, because no server loads two definitions of one name.

use std::collections::HashSet;
use std::io::{self, Write};

use holdfast_engine::options::Compatibility;
use holdfast_engine::state::{Added, Entries, Entry, Kind};
use holdfast_lua::{FunctionRegistry, Vm};

use crate::encode::format::FormWriter;
use crate::inputs::aof::replay::scripts::LIMITS;
use crate::model::{AuxField, Item};

/// What the output has so far.
pub(super) struct WrittenState {
    entries: Entries,
    /// The lower-case names of the functions in its libraries.
    functions: HashSet<Vec<u8>>,
    /// Runs the libraries of several inputs, to learn these names.
    vm: Option<Vm>,
}

/// An item other than a key, divided by what was written before it.
pub(super) struct Merged {
    new: Option<Item>,
    conflicts: Vec<Entry>,
}

impl WrittenState {
    pub(super) fn new(inputs_count: usize) -> Self {
        let new_vm = || {
            Vm::new(
                holdfast_lua::Kind::Function,
                LIMITS,
                Compatibility::Seven.redis_version(),
            )
            .ok()
        };
        Self {
            entries: Entries::default(),
            functions: HashSet::new(),
            vm: (inputs_count > 1).then(new_vm).flatten(),
        }
    }

    pub(super) fn merge(&mut self, item: Item) -> Merged {
        let (mut new, mut conflicts) = (Vec::new(), Vec::new());
        let entries = item.entries();
        for entry in entries.iter().flatten() {
            match self.entries.add(entry) {
                Added::New if self.claim_functions(entry) => new.push(entry.clone()),
                Added::Same => {}
                _ => conflicts.push(entry.clone()),
            }
        }
        let new = match entries.is_none_or(|all| all == new) {
            true => Some(item),
            false => AuxField::of(&new).map(Item::Beside),
        };
        Merged { new, conflicts }
    }

    /// Returns false for a library with a function that an earlier library has.
    fn claim_functions(&mut self, entry: &Entry) -> bool {
        let (Some(vm), Kind::Libraries) = (&mut self.vm, entry.kind) else {
            return true;
        };
        let mut loaded = FunctionRegistry::default();
        // One that does not load here is kept, since its own server may load it.
        drop(loaded.load(&entry.name, &entry.value[..].into(), vm));
        let functions = loaded.iter().flat_map(|library| &library.functions);
        let names = HashSet::from_iter(functions.map(|it| it.name.to_ascii_lowercase()));
        loaded.remove(&entry.name, vm);
        let are_free = self.functions.is_disjoint(&names);
        if are_free {
            self.functions.extend(names);
        }
        are_free
    }
}

impl Drop for WrittenState {
    fn drop(&mut self) {
        if let Some(vm) = self.vm.take() {
            vm.quit();
        }
    }
}

impl Merged {
    /// Writes what is new, and names what conflicts.
    pub(super) fn write<W: Write>(&self, writer: &mut FormWriter<W>) -> io::Result<()> {
        self.conflicts
            .iter()
            .for_each(|it| writer.leave_out_entry(it));
        self.new.iter().try_for_each(|item| writer.item(item))
    }
}

//! Keeps any number of Lua functions alive, in a Lua table.
//!
//! An mlua handle occupies a slot on an auxiliary stack, and mlua panics when that stack cannot grow.
//! So handles are never stored: the interpreter stores a [`Slot`] and fetches the function for each
//! call. [`reserve_handles`] sizes the auxiliary stack for the handles that are in use at one time.

use mlua::{Function, Lua, Table, Value};

/// The handles of the interpreter and of its callbacks, none of which runs script code, and mlua's own.
const HANDLES_MAX: usize = 200;

/// Grows mlua's auxiliary stack now, while no memory limit applies. It never shrinks.
pub(crate) fn reserve_handles(lua: &Lua) -> mlua::Result<()> {
    let handles = (0..HANDLES_MAX).map(|_| lua.create_string(""));
    handles.collect::<mlua::Result<Vec<_>>>().map(drop)
}

/// The index of a stored function.
#[derive(Debug)]
pub(crate) struct Slot(usize);

/// Compiled scripts or registered functions.
pub(crate) struct Slots {
    table: Table,
    free: Vec<Slot>,
    count: usize,
}

impl Slots {
    pub(crate) fn new(lua: &Lua) -> mlua::Result<Self> {
        Ok(Self {
            table: lua.create_table()?,
            free: Vec::new(),
            count: 0,
        })
    }

    pub(crate) fn insert(&mut self, function: Function) -> mlua::Result<Slot> {
        let index = self.free.last().map_or(self.count + 1, |slot| slot.0);
        self.table.raw_set(index, function)?;
        self.free.pop();
        self.count = self.count.max(index);
        Ok(Slot(index))
    }

    pub(crate) fn get(&self, slot: &Slot) -> mlua::Result<Function> {
        self.table.raw_get(slot.0)
    }

    pub(crate) fn remove(&mut self, slot: Slot) {
        // Clearing an existing key allocates nothing, so it cannot fail.
        drop(self.table.raw_set(slot.0, Value::Nil));
        self.free.push(slot);
    }
}

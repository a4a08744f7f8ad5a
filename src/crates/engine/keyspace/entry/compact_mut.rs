//! Mutable access to a stored hash, set or sorted set. A small one shares its key's allocation, so
//! it is copied out, changed and written back.

use std::ops::{Deref, DerefMut};

use super::{Compact, CompactValue, Entry};
use crate::value::Value;

/// A guard for mutable access to a collection. An inline collection is written back on drop.
#[derive(Debug)]
pub struct CompactMut<'a, C: Compact>(Place<'a, C>);

#[derive(Debug)]
enum Place<'a, C> {
    /// It has an allocation of its own.
    Own(&'a mut C),
    /// A copy of this entry's inline collection.
    Taken(&'a mut Entry, C),
}

impl<'a, C: Compact> CompactMut<'a, C> {
    /// The entry's collection, if it holds one of this type.
    pub(crate) fn of(entry: &'a mut Entry) -> Option<Self> {
        if !entry.is_compact() {
            return C::of_mut(entry.own_value_mut()?).map(|own| Self(Place::Own(own)));
        }
        let taken = C::copy_of(C::of(entry.value())?);
        Some(Self(Place::Taken(entry, taken)))
    }
}

impl<C: Compact> Deref for CompactMut<'_, C> {
    type Target = C;

    fn deref(&self) -> &C {
        match &self.0 {
            Place::Own(own) => own,
            Place::Taken(_, taken) => taken,
        }
    }
}

impl<C: Compact> DerefMut for CompactMut<'_, C> {
    fn deref_mut(&mut self) -> &mut C {
        match &mut self.0 {
            Place::Own(own) => own,
            Place::Taken(_, taken) => taken,
        }
    }
}

impl<C: Compact> Drop for CompactMut<'_, C> {
    fn drop(&mut self) {
        let Place::Taken(entry, taken) = &mut self.0 else {
            return;
        };
        match CompactValue::of(taken) {
            Some(value) => {
                entry.set_compact(value);
            }
            None => {
                let taken = std::mem::replace(taken, C::empty());
                let value: Value = taken.into_value();
                entry.replace(value.into());
            }
        }
    }
}

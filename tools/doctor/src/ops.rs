//! Operations on the keys of any kind of input.

pub mod convert;
pub mod diff;
pub mod memory;
pub mod restore;
pub mod selection;
pub mod source;

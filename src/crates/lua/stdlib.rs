//! The libraries that scripts can call, as Redis provides them.
//!
//! `prelude.lua` builds the global environment from these modules and from the safe parts of Lua's
//! own libraries. `library.lua` adds `redis.register_function` for FUNCTION LOAD.

pub(crate) mod bit;
pub(crate) mod cjson;
pub(crate) mod cmsgpack;
mod pattern;
pub(crate) mod random;
pub(crate) mod redis;
pub(crate) mod string;
pub(crate) mod structs;

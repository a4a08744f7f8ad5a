//! What commands do in a running server. The engine has the tests that need none.

mod blocking;
mod compatibility_modes;
mod conditional_writes;
mod exec_conditions;
mod group_commit;
mod json;
mod pubsub;
pub(crate) mod streams;

//! The state of client-side caching: what each session asked for, and who has read which keys.

pub(crate) mod options;
pub(crate) mod table;

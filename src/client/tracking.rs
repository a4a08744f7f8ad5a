//! DOC

pub(crate) mod options;
pub(crate) mod table;

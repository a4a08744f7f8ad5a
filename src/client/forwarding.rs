//! DOC

pub(crate) mod forwarded;
pub(crate) mod frame;
pub(crate) mod mirror;
pub(crate) mod report;
pub(crate) mod upstream;

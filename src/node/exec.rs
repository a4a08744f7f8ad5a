//! DOC

pub mod blocking;
pub mod dispatch;
pub mod reload;
pub mod scripts;

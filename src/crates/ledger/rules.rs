//! Decides on calls and on upkeep. Each rule reads the books, and books at most one fact into its update.

pub mod closing;
pub mod controls;
pub mod payments;
pub mod refusals;
pub mod restoring;
pub mod reversals;
pub mod terms;
pub mod upkeep;

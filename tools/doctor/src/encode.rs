//! Writes keys in each output format.

mod commands;
mod csv;
pub mod format;
pub(crate) mod json;
pub mod rdb_value;
mod text;
pub(crate) mod time_series;

pub use commands::score_text;
pub use text::write_key;

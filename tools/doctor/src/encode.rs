//! Writes keys in each output format.
//!
//! | file | job |
//! |---|---|
//! | `format` | the list of formats, and the writer that counts what each one loses |
//! | `loss_text` | how text reports describe each loss |
//! | `rdb_value` | a value in the type codes of an RDB version |
//! | `clamp` | moves numbers into the range that a format's servers take |
//! | `commands`, `json`, `csv` | a key as commands, JSON or CSV |
//! | `text` | a key in human-readable form |
//! | `time_series` | time series in the encoding of Redis's module |

mod clamp;
mod commands;
pub(crate) mod csv;
pub mod format;
pub(crate) mod json;
pub(crate) mod loss_text;
pub mod rdb_value;
mod text;
pub(crate) mod time_series;

pub use commands::score_text;
pub use text::write_key;

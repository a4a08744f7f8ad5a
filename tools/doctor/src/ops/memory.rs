//! `memory`: reports how much memory keys would take in a server, by key, type and prefix.
//!
//! | file | job |
//! |---|---|
//! | `estimator` | which server wrote the input, and what each key takes there |
//! | `tally` | totals and the largest keys, in constant memory |
//! | `text` | the report as text or CSV |
//! | `html`, `treemap` | the report as a self-contained page |

mod estimator;
mod html;
mod tally;
mod text;
mod treemap;

pub(crate) use estimator::{Writer, for_each_estimate};
pub use html::to_html;
pub(crate) use tally::tally;
pub use tally::{MemoryReport, Settings, Sum};
pub(crate) use text::{KEY_COLUMNS, key_line};
pub use text::{to_csv, to_text};

//! `memory`: how much memory keys take in a server, by key, type and prefix.
//!
//! | file | what |
//! |---|---|
//! | `estimate` | the memory of one key in Redis 7 |
//! | `tally` | sums and the largest keys, in constant memory |
//! | `text` | the report as text, CSV and JSON |
//! | `treemap`, `html` | the report as one page that needs nothing else |

mod html;
mod tally;
mod text;
mod treemap;

pub use html::to_html;
pub use tally::{MemoryReport, Settings, Sum, tally};
pub use text::{to_csv, to_text};

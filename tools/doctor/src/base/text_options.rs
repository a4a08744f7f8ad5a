//! The flags that control how bytes are encoded in JSON lines and CSV.

use clap::Args;

/// How JSON lines are read and written.
#[derive(Args, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JsonOptions {
    /// JSON lines hold UTF-8 text, not one character per byte
    #[arg(long)]
    pub utf8: bool,
}

/// How text formats are read and written.
#[derive(Args, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TextOptions {
    #[command(flatten)]
    #[allow(missing_docs)]
    pub json: JsonOptions,
    /// In CSV, put ' before cells that a spreadsheet would run as formulas
    #[arg(long)]
    pub escape_formulas: bool,
}

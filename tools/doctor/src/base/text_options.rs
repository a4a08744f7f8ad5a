//! The flag that controls how bytes are encoded in JSON lines and CSV.

use clap::Args;

/// How text formats are read and written.
#[derive(Args, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TextOptions {
    /// Bytes in place of UTF-8 text: JSON lines have one character per byte, and CSV escapes nothing
    #[arg(long)]
    pub raw: bool,
    /// Read JSON lines without `charset` as UTF-8 text, whatever they look like
    #[arg(long, hide = true, conflicts_with = "raw")]
    pub utf8: bool,
    /// The default, which older command lines name
    #[arg(long, hide = true, conflicts_with = "raw")]
    pub escape_formulas: bool,
}

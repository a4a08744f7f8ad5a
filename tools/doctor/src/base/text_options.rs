//! The flag that controls how bytes are encoded in JSON lines and CSV.

use clap::Args;

/// How text formats are read and written.
#[derive(Args, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TextOptions {
    /// Bytes in place of UTF-8 text: JSON lines have one character per byte, and CSV escapes nothing
    #[arg(long)]
    pub raw: bool,
}

//! Append-only files (commands, optionally after an RDB preamble) and the manifest that lists them.
//!
//! Used by import and the doctor. This module works on streams; the caller opens the files.
//!
//! | file | what |
//! |---|---|
//! | `reader` | commands and timestamps of one file, and how it ends |
//! | `cut` | tells a truncated last argument from a damaged length |
//! | `checksum` | Valkey's annotations with checksums |
//! | `writer` | writes commands and timestamps |
//! | `manifest` | the file list of a multi-part AOF (Redis 7.0 and later) |

mod checksum;
mod cut;
mod manifest;
mod reader;
mod writer;

pub use checksum::{BlockHeader, ChecksumLine};
pub use cut::commands_after_cut;
pub use manifest::{Manifest, ManifestError, ManifestFile};
pub use reader::{AofReader, AofStart, AofStep, AofTail, open};
pub use writer::AofWriter;

#[cfg(test)]
mod tests;

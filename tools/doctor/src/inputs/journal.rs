//! Journal archives: the old entries of streams, in a directory or in S3. `ops::journal` writes them.
//!
//! | module | job |
//! |---|---|
//! | `root` | the object that names the format and the encryption, and the manifest |
//! | `owner` | the deployment that may write |
//! | `chain` | the numbered files of one stream |
//! | `seen` | the record that a run has selected a stream |
//! | `file` | one file, with the hash of the one before it |
//! | `line` | one entry as JSON |
//! | `check` | verifies every file |

pub(crate) mod chain;
pub(crate) mod check;
pub(crate) mod file;
pub(crate) mod line;
pub(crate) mod owner;
pub(crate) mod root;
pub(crate) mod seen;

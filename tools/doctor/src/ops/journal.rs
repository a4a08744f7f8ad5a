//! Moves the old entries of streams into a journal archive, and reads both as one range.
//!
//! The doctor is an ordinary client here. A stream's *mark*, a consumer group, names its last
//! archived file, and so follows failovers, slot moves and restores.
//!
//! | file | job |
//! |---|---|
//! | `archive` | one run over all matching streams, and its report |
//! | `listing` | the streams that the archive knows |
//! | `admission` | refuses the server of another deployment |
//! | `original` | tells a copy of the server from a move |
//! | `gone`, `lagging` | streams that were deleted; groups that prevent a trim |
//! | `rewound` | finds files that a restored stream does not continue |
//! | `archiver` | the steps that archive one stream |
//! | `destination` | starts an archive, keeps its manifest, and sets files aside |
//! | `set_aside` | names and describes what `--rewind` has moved |
//! | `read` | prints the files, and then the stream |
//! | `feed` | gives their entries to a caller that follows the stream, or stops early |
//! | `import` | turns the archive of a ledger into volumes |
//! | `mark` | the mark, and the script that moves it and trims |
//! | `cursor`, `state` | a stream's entries in pages; its counters and groups |
//! | `client`, `reply` | requests that outlast a failover; their nested replies |
//! | `error` | why a stream was not finished |

mod admission;
pub(crate) mod archive;
mod archiver;
pub(crate) mod client;
mod cursor;
mod destination;
pub(crate) mod error;
pub(crate) mod feed;
mod gone;
pub(crate) mod import;
mod lagging;
mod listing;
mod mark;
mod original;
pub(crate) mod read;
pub(crate) mod reply;
mod rewound;
mod set_aside;
mod state;

//! The types that all client modules share.

use serde::{Deserialize, Serialize};

/// Identifies a session. A process never reuses an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SessionId(pub(crate) u64);

/// A command line that owns its arguments.
pub(crate) type OwnedCommand = Vec<Box<[u8]>>;

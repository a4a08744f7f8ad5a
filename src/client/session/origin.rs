//! [`Origin`]: who sends a session's commands.

use crate::platform::allocator::Exemption;

/// Who sends a session's commands.
#[derive(Debug)]
pub(crate) enum Origin {
    /// A client, directly or through a follower.
    Client,
    /// This server.
    Server,
    /// A node of another shard.
    Shard(Box<ShardLink>),
}

/// A connection from another shard.
#[derive(Debug)]
pub(crate) struct ShardLink {
    /// The deployment and the shard that it wants to reach, or `None` if it wants to add this group.
    pub(crate) to: Option<(u128, u32)>,
    /// Its input buffer, which holds whole values during a slot move.
    pub(crate) input_memory: Exemption,
}

impl Origin {
    /// Whether a server sends the commands, so that `rename-command` does not apply.
    pub(crate) const fn is_internal(&self) -> bool {
        !matches!(self, Self::Client)
    }

    pub(crate) const fn is_shard(&self) -> bool {
        matches!(self, Self::Shard(_))
    }

    pub(crate) fn shard_link(&self) -> Option<&ShardLink> {
        match self {
            Self::Shard(link) => Some(link),
            Self::Client | Self::Server => None,
        }
    }
}

//! [`Link`]: the byte stream between one client's two sessions.

use holdfast_net::Stream;

use crate::client::forwarding::dedicated::Dedicated;
use crate::client::forwarding::trunk::TrunkChannel;

/// How a client's commands reach the leader.
#[derive(Debug, Default)]
pub(crate) enum Link {
    #[default]
    None,
    Channel(TrunkChannel),
    Dedicated(Dedicated),
}

impl Link {
    /// The stream, once it can be used.
    pub(super) const fn stream(&self) -> Option<&Stream> {
        match self {
            Self::None => None,
            Self::Channel(channel) => Some(channel.stream()),
            Self::Dedicated(dedicated) => dedicated.stream(),
        }
    }
}

//! [`Link`]: the byte stream between one client's two sessions.

use holdfast_net::Stream;

use crate::client::forwarding::busy_script::BusyScript;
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
    /// The client's script that the leader has reported as busy.
    pub(super) fn busy_script(&self) -> Option<BusyScript> {
        match self {
            Self::Channel(channel) => channel.busy_script(),
            Self::None | Self::Dedicated(_) => None,
        }
    }

    /// The stream, once it can be used.
    pub(super) const fn stream(&self) -> Option<&Stream> {
        match self {
            Self::None => None,
            Self::Channel(channel) => Some(channel.stream()),
            Self::Dedicated(dedicated) => dedicated.stream(),
        }
    }
}

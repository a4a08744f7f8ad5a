//! The errors whose text differs in Redis 8.8.

use super::CommandError;
use crate::options::Compatibility;

impl CommandError {
    /// The text on the wire. `Display` gives that of Redis 7.0.
    #[must_use]
    pub fn text(&self, compatibility: Compatibility) -> String {
        let newer = compatibility.is_eight().then(|| self.text_of_eight());
        newer
            .flatten()
            .map_or_else(|| self.to_string(), str::to_owned)
    }

    const fn text_of_eight(&self) -> Option<&'static str> {
        Some(match self {
            Self::HelloNotAuthenticated => {
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH \
                 <user> <pass> option can be used to authenticate the client and select the RESP protocol version at \
                 the same time"
            }
            Self::LocalNodesRange => "ERR value is out of range, value must between 0 and 1",
            _ => return None,
        })
    }
}

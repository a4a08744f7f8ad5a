//! Why the guards refuse a peer, in words. None of these is a reason to replace a node or to force a
//! cluster. Each ends with the runbook, which is how the other end knows that.

use std::fmt;

/// The page that explains each refusal.
pub(crate) const RUNBOOK: &str = "docs/runbooks/clone.md";

/// Each names processes by their peer addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The peer's list names no known address.
    Stranger { peer: String, own: String },
    /// Only this one of the two is marked as a copy.
    Marked(String),
    /// These run on one directory.
    Double([String; 2]),
    /// The process has stayed at an address that a committed membership has replaced.
    Leftover { old: String, new: String },
    /// The call-back has failed, or else has reached another process.
    Unconfirmed {
        address: String,
        failure: Option<String>,
    },
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self {
            Self::Stranger { peer, own } => format!(
                "the `cluster` list of the node at {peer} names no address that the node at {own} knows, \
                 so one of them may run on a copy of a data directory"
            ),
            Self::Marked(address) => {
                format!("the node at {address} has found that its directory is a copy")
            }
            Self::Double([one, other]) => format!(
                "one data directory runs both at {one} and at {other}, so one of them is a copy"
            ),
            Self::Leftover { old, new } => format!(
                "the node at {old} has moved to {new}, so the process at the old address runs on a \
                 leftover copy of its directory"
            ),
            Self::Unconfirmed { address, failure } => format!(
                "the process that lists itself at {address} cannot be called back there: {}",
                failure.as_deref().unwrap_or("another process answers")
            ),
        };
        write!(formatter, "{reason}; see {RUNBOOK}")
    }
}

/// Whether the reason of a REFUSED frame is one of these.
pub(crate) fn is_of_guard(reason: &str) -> bool {
    reason.ends_with(RUNBOOK)
}

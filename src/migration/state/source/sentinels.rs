//! Keeps the Sentinels of a former primary from undoing the cut-over.

use holdfast_engine::CommandError;
use tracing::warn;

use super::{holds_data, is_promoted};
use crate::client::session::Session;
use crate::node::core::Core;

/// Checks a REPLICAOF that is about to be queued. A Sentinel sends it in one transaction with CONFIG
/// REWRITE and CLIENT KILL, and only a refusal at this point stops those too.
///
/// # Errors
/// It comes from a Sentinel, and the data is this group's own.
#[cold]
pub(crate) fn check_order(
    core: &Core,
    session: &Session,
    line: &[&[u8]],
) -> Result<(), CommandError> {
    let is_sentinel = session.name.starts_with(b"sentinel-") && session.name.ends_with(b"-cmd");
    let demotes = line
        .last()
        .is_some_and(|it| !it.eq_ignore_ascii_case(b"one"));
    let is_own = is_promoted(core) || !core.has_primary() && holds_data(core.group.keyspace());
    if !(is_sentinel && demotes && is_own) {
        return Ok(());
    }
    warn!(
        address = session.address(),
        name = %session.name.escape_ascii(),
        "refused a Sentinel's order to become a replica; stop that Sentinel, or send it SENTINEL REMOVE"
    );
    let reason = "this node has data of its own, and takes no orders from a Sentinel";
    Err(CommandError::Raft(reason.into()))
}

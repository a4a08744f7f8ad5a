//! Prepares a cluster for the newest format level.
//!
//! Every member is asked now, because one that announced the level earlier may have been
//! downgraded since. A second round of handshakes then raises each member's directory, after which
//! none can be downgraded. Only then may the server log the new level.

use std::collections::BTreeMap;

use crate::node::change::refused;
use crate::transport::{LocalNode, Purpose};
use crate::{ChangeError, FORMAT_LEVEL_MAX, Node};

/// Raises the directories of all `members`, and records that in
/// [`FormatLevels::agreed`](crate::FormatLevels::agreed). The caller holds the change lock.
///
/// # Errors
/// A member is older or does not answer, or a directory cannot be written.
pub(crate) async fn run(
    local: &LocalNode,
    members: &BTreeMap<u64, Node>,
) -> Result<(), ChangeError> {
    let levels = local.format_levels();
    ask_all(local, members).await.map_err(|obstacles| {
        refused(format!(
            "format level {FORMAT_LEVEL_MAX} needs every member: {obstacles}; \
             upgrade, start or remove these nodes first"
        ))
    })?;
    levels
        .raise(FORMAT_LEVEL_MAX)
        .map_err(|error| refused(format!("cannot store the format level: {error}")))?;
    ask_all(local, members).await.map_err(|obstacles| {
        refused(format!(
            "the upgrade has begun but is incomplete: {obstacles}; run RAFT UPGRADE again"
        ))
    })?;
    levels.agree(FORMAT_LEVEL_MAX);
    Ok(())
}

/// Shakes hands with all other members. The error describes each one that is not ready.
async fn ask_all(local: &LocalNode, members: &BTreeMap<u64, Node>) -> Result<(), String> {
    let others = members.iter().filter(|(id, _)| **id != local.id);
    let asked = others.map(|(id, node)| obstacle(local, *id, node));
    let obstacles = futures_util::future::join_all(asked).await;
    let obstacles: Vec<String> = obstacles.into_iter().flatten().collect();
    obstacles.is_empty().ok_or_else(|| obstacles.join(", "))
}

async fn obstacle(local: &LocalNode, id: u64, node: &Node) -> Option<String> {
    match local.connect_member(id, node, Purpose::Probe).await {
        Err(error) => Some(format!("node {id} does not answer ({error})")),
        Ok((link, _)) if link.announced().level < FORMAT_LEVEL_MAX => Some(format!(
            "node {id} supports only level {}",
            link.announced().level
        )),
        // A handshake raises only a directory that belongs to the caller's cluster.
        Ok((_, info)) if info.cluster.is_none() => Some(format!("node {id} has not joined yet")),
        Ok(_) => None,
    }
}

//! What a member has found at its `holdfast-backup-location` while its cluster waits for an import.
//! It travels in the answers to probes, because the importing node may not know that location.

use crate::node::cluster::description::Finding;
use crate::node::core::Core;

/// What this node tells the other members.
pub(crate) fn announced(core: &Core) -> Option<Finding> {
    let is_wanted = core.config.backup_location.is_some() && super::awaits_import(&core.group);
    is_wanted.then(|| core.features.migration.source().finding.clone())
}

/// The findings of the other running members. `None` until all of them have reported.
pub(crate) fn of_peers(core: &Core) -> Option<Vec<(u64, Finding)>> {
    let (raft, probes) = (core.group.raft(), &core.cluster.probes);
    let mut findings = Vec::new();
    for id in raft.membership().nodes.into_keys() {
        match probes.description(id).map(|it| &it.backup) {
            None | Some(Some(Finding::Pending)) if id == raft.id() || probes.has_failed(id) => {}
            None | Some(Some(Finding::Pending)) => return None,
            Some(finding) => findings.extend(finding.clone().map(|it| (id, it))),
        }
    }
    Some(findings)
}

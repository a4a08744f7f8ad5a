//! What a start tells the operator about its decisions. Each refusal names a way to go on.

use std::path::Path;

use holdfast_config::Config;
use holdfast_engine::level::FormatLevel;
use holdfast_raft::{RaftError, UPGRADE_ADVICE};
use tracing::warn;

use super::decision::{Notice, Objection, Obstacle, Plan, Refusal};
use super::facts::{Facts, Staging, Stored};
use crate::repair::applicant::DIVERGED;
use crate::server::ServerError;
use crate::storage::identity::{DEFAULT_NODE_ID, Identity, IdentityError};
use crate::storage::marker::Marker;

/// Why a member exports nothing.
pub(in crate::server) const EXPORT_OF_MEMBER: &str = "--export is for a single node: in a cluster, only a quorum \
    knows which entries are committed; run HOLDFAST EXPORT on the leader";

/// The error of a refused start.
pub(super) fn error(config: &Config, refusal: Refusal) -> ServerError {
    let dir = config.dir.clone();
    let text = match refusal {
        Refusal::UnfinishedRejoin => return ServerError::UnfinishedRejoin(dir),
        Refusal::NothingToExport => return ServerError::NothingToExport(dir),
        Refusal::UnfinishedImport if config.cluster.is_empty() => {
            return ServerError::Unfinished(dir);
        }
        Refusal::ForeignData(found) => return IdentityError::Foreign { dir, found }.into(),
        Refusal::UnusableIdentity => {
            let cause = Identity::load_existing(&dir).err();
            return cause.unwrap_or(IdentityError::Missing(dir)).into();
        }
        Refusal::NothingToForce => {
            let reason = "cannot force a new cluster: the log is empty";
            return RaftError::Options(reason.to_owned()).into();
        }
        Refusal::Diverged => return RaftError::Gap(DIVERGED.to_owned()).into(),
        Refusal::Outdated => {
            let reason = format!(
                "{} lacks entries that this node has acknowledged: it is an older copy, or the disk lost \
                 synced writes; without `holdfast-self-repair`, start the node with --rejoin, then run RAFT REPLACE",
                dir.display()
            );
            return RaftError::Gap(reason).into();
        }
        Refusal::RepairWithoutCluster => {
            "a self-repair has removed this directory from its cluster; start with `cluster`, which sets its files aside"
        }
        Refusal::RejoinWithForce => {
            "--force-new-cluster needs the data that --rejoin would set aside; start with only one of them"
        }
        Refusal::ExportOfMember => EXPORT_OF_MEMBER,
        Refusal::UnfinishedImport => {
            "this single node has an unfinished import; finish it without `cluster`, or empty the data directory"
        }
        Refusal::StillReplica => {
            "this single node is a replica; run REPLICAOF NO ONE before you add `cluster` or --import, or empty the data directory"
        }
        Refusal::OlderGroup(id) => &format!(
            "node {id} runs an older release, and has not shown that it is at format level {}; \
             no data was changed; {UPGRADE_ADVICE}",
            FormatLevel::OLDEST_WRITTEN
        ),
        Refusal::LossOfMember if config.once.names_force => {
            "--accept-data-loss is for a single node; --force-new-cluster was ignored because the previous start also \
             had it: start once without it, then with it"
        }
        Refusal::LossOfMember => {
            "--accept-data-loss is for a single node; a member needs --force-new-cluster too, and only if the quorum is lost"
        }
        Refusal::MissingSource(why) => &format!("--import: {why}"),
        Refusal::WouldBeEmpty(obstacle) => &of_obstacle(config, &obstacle).unwrap_or_default(),
        Refusal::Force(objection) => &format!(
            "--force-new-cluster is refused because {}",
            of_objection(objection)
        ),
    };
    ServerError::Cluster(text.to_owned())
}

fn of_objection(objection: Objection) -> String {
    match objection {
        Objection::PeerIsStarting(id) => format!(
            "node {id} is starting, and may have more; wait for it, or stop it if it cannot start"
        ),
        Objection::ForcedBefore(id) => format!(
            "this database has been forced before, and node {id} leads it under another cluster id; \
             this node would serve as a second database; to join node {id}, start this node with \
             --rejoin in place of this flag"
        ),
        Objection::QuorumRuns(ids) => format!(
            "this node's cluster has a quorum without it: nodes {} are running, and this node would \
             serve as a second database",
            Vec::from_iter(ids.iter().map(u64::to_string)).join(",")
        ),
        Objection::PeerHasNewerLog { id, last, own } => format!(
            "node {id} is running and has a newer log (term {}, index {}) than this node \
             (term {}, index {}); if no quorum forms, force that node",
            last.0, last.1, own.0, own.1
        ),
        Objection::PeerNeedsNoLoss(id) => format!(
            "this node's data is damaged, and node {id} is running and may have more; force that node"
        ),
    }
}

/// `None` if the operator has nothing to do about it.
fn of_obstacle(config: &Config, obstacle: &Obstacle) -> Option<String> {
    let location = config.backup_location.clone().unwrap_or_default();
    let location = location.display();
    let rest = match obstacle {
        Obstacle::OwnImport => return None,
        Obstacle::ClusterHadData => format!(
            "but its cluster has had data; restore a backup, or delete {} to create an empty database",
            Marker::REPLACEMENT.path(&config.dir).display()
        ),
        Obstacle::EarlierData(folder) => format!(
            "but --rejoin has left this node's earlier data in {}; to go back to it, stop the node and replace the data \
             directory with that folder; otherwise restore a backup with --import, or delete that folder to create an empty database",
            folder.display()
        ),
        Obstacle::BackupExists => format!(
            "but {location} has a backup; recover it with HOLDFAST RESTORE in a cluster, or with --import \
             (docs/runbooks/lost-disk.md#lost-cluster), or give a new database another `holdfast-backup-location`"
        ),
        Obstacle::UncheckedBackup(why) => format!(
            "and {location} cannot be checked for a backup: {why}; to create an empty database regardless, start once \
             without `holdfast-backup-location` (BACKUP_TO in the packages)"
        ),
    };
    Some(format!("the data directory is new, {rest}"))
}

/// Adds to the refusal of a start with a flag whether the next start ignores that.
pub(super) fn explain_record(
    config: &Config,
    refusal: &ServerError,
    marker: Marker,
    recorded: Result<(), ServerError>,
) -> ServerError {
    let action = match marker {
        Marker::FORCED => "force this node",
        _ => "set this node's data aside",
    };
    ServerError::Cluster(match recorded {
        Ok(()) => format!(
            "{refusal}; the next start ignores the flag; to {action} regardless, stop the others, delete {}, and \
             start with the flag again",
            marker.path(&config.dir).display()
        ),
        Err(error) => {
            format!(
                "{refusal}; remove the flag now, because this refusal cannot be recorded ({error})"
            )
        }
    })
}

/// Adds to damage that the flag against it was ignored.
pub(super) fn explain_failure(error: ServerError, facts: &Facts, plan: &Plan) -> ServerError {
    let is_alone = !facts.role.is_member() || plan.flags.force;
    let has_repair_flag = facts.flags.accept_loss && is_alone || facts.flags.rejoin;
    match error.is_damage() && has_repair_flag && !plan.flags.accept_loss {
        true => ServerError::Cluster(format!(
            "{error}; the flag was ignored because the previous start also had it: start once without it, then with it"
        )),
        false => error,
    }
}

/// Logs the warnings of a start that goes ahead.
pub(super) fn announce(config: &Config, plan: &Plan) {
    let leftover = |flag: &str, purpose: &str| {
        warn!(
            "{flag} is ignored because the previous start also had it; to {purpose}, start once without it"
        );
    };
    for notice in &plan.notices {
        match notice {
            Notice::LeftoverRejoin => leftover("--rejoin", "set the data aside again"),
            Notice::LeftoverAcceptance => leftover("--accept-data-loss", "accept another loss"),
            Notice::LeftoverForce => leftover("--force-new-cluster", "force another cluster"),
            Notice::LeftoverImport => warn!(
                "--import is ignored because this node has already imported from that path; to import \
                 what is there now, use an empty data directory"
            ),
            Notice::ImportInRepair => {
                warn!("--import is ignored because this node gets its data from its cluster");
            }
            Notice::ForceWithoutData => warn!(
                "--force-new-cluster is ignored because this node has no data; it waits for its cluster"
            ),
            Notice::OtherCluster(id) => warn!(
                "node {id} runs in another cluster, which is a second database; find out which of the two has \
                 the writes that you need before you give either up"
            ),
            Notice::StillReplica => warn!(
                "this node was a replica when it stopped, and still is; REPLICAOF NO ONE makes it a primary"
            ),
            // A mistyped `dir` would otherwise look like a database that has lost its data.
            Notice::NewDatabase => warn!(
                dir = %config.dir.display(),
                "starting a new, empty database; if you expected data, stop the node, and check `dir` and the working directory"
            ),
        }
    }
    announce_obstacle(config, plan);
}

/// A cluster has an id of its own, so the single node's backup refuses it. An uploader may run without
/// `holdfast-backup-location`.
pub(super) fn announce_growth(config: &Config, facts: &Facts) {
    if facts.directory.identity == Stored::Unjoined && facts.role.listed_count == 1 {
        let location = config.backup_location.as_deref();
        warn!(
            "this single node becomes a cluster, which stops any backup of it; once it serves, run \
             `holdfast-doctor backup {} --to {} --take-over`, and start the uploaders again",
            config.dir.display(),
            location.unwrap_or(Path::new("LOCATION")).display()
        );
    }
}

pub(super) fn announce_obstacle(config: &Config, plan: &Plan) {
    let obstacle = plan.obstacle.as_ref();
    if let Some(reason) = obstacle.and_then(|it| of_obstacle(config, it)) {
        warn!("unless this node joins a running cluster, it will serve nothing: {reason}");
    }
}

pub(super) fn announce_set_aside(config: &Config, reason: Staging, folder: &Path) {
    let (aside, id) = (folder.display(), config.node_id.unwrap_or(DEFAULT_NODE_ID));
    match reason {
        Staging::Repair => warn!(
            %aside,
            "this node's files were set aside; once it is repaired, it deletes them if the cluster has all their data"
        ),
        Staging::Rejoin | Staging::Nobody => warn!(
            %aside,
            "this node's files were set aside; run RAFT REPLACE {id} with this node's address on the leader, or RAFT ADD if the node was removed"
        ),
    }
}

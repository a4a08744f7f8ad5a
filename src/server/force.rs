//! `--force-new-cluster`: refuses it while the nodes that still run have a quorum or a newer log, or
//! have been forced already, and otherwise takes the directory out of its cluster.
//!
//! The directory leaves only once its data is known to be usable, and before its log changes. A
//! refusal counts as a start with the flag, so that a service manager's next attempt ignores it.

use std::cell::Cell;

use holdfast_config::Config;
use holdfast_raft::{Applicant, FormatLevels, InitialImport, Survivor};
use tracing::warn;

use super::ServerError;
use crate::platform::rare::Rare;
use crate::raft_group::peer_options::{self, Transport, open_peer_port};
use crate::storage::identity::Identity;
use crate::storage::marker::Marker;

/// What the listed nodes that run have answered, by their ids.
pub(super) type Survey = Vec<(u64, Survivor)>;

/// A start that forces a new cluster.
#[derive(Debug)]
pub(super) struct Force {
    /// Without the cluster that it leaves.
    identity: Identity,
    /// The other running nodes of that cluster: the term and index of the last entry, and the id.
    survivors: Vec<((u64, u64), u64)>,
    has_left: Cell<bool>,
}

impl Force {
    /// Judges the survey, and takes `identity` out of its cluster, in memory only.
    ///
    /// A majority counts even without a leader: it is about to elect one if this node has just led.
    pub(super) fn plan(
        config: &Config,
        survey: Survey,
        identity: &mut Identity,
    ) -> Result<Self, ServerError> {
        let (mut survivors, mut members) = (Vec::new(), Vec::new());
        for (id, survivor) in survey {
            match survivor {
                Survivor::Running {
                    knows_caller,
                    last_entry,
                } => {
                    survivors.push((last_entry, id));
                    members.extend(knows_caller.then(|| id.to_string()));
                }
                Survivor::Starting => {
                    let reason = format!(
                        "node {id} is starting, and may have more; wait for it, or stop it if it cannot start"
                    );
                    return Err(refuse(config, &reason));
                }
                // An export serves nothing, and is how the writes that only this node has are saved.
                Survivor::RelatedLeader if config.once.export.is_none() => {
                    let reason = format!(
                        "this database has been forced before, and node {id} leads it under another cluster id; \
                         this node would serve as a second database; to join node {id}, start this node with \
                         --rejoin in place of this flag"
                    );
                    return Err(refuse(config, &reason));
                }
                _ => warn!(
                    "node {id} runs in another cluster, which is a second database; find out which of the two has \
                     the writes that you need before you give either up"
                ),
            }
        }
        if members.len() > config.cluster.len() / 2 {
            let reason = format!(
                "this node's cluster has a quorum without it: nodes {} are running, and this node would \
                 serve as a second database",
                members.join(",")
            );
            return Err(refuse(config, &reason));
        }
        identity.leave_cluster();
        Ok(Self {
            identity: identity.clone(),
            survivors,
            has_left: Cell::new(false),
        })
    }

    /// Leaves the cluster, unless a running node has more than this log, which ends with `own`.
    pub(super) fn begin(&self, config: &Config, own: (u64, u64)) -> Result<(), ServerError> {
        match self.survivors.iter().max().filter(|it| it.0 > own) {
            Some(((term, index), id)) => {
                let reason = format!(
                    "node {id} is running and has a newer log (term {term}, index {index}) than this node \
                     (term {}, index {}); if no quorum forms, force that node",
                    own.0, own.1
                );
                Err(refuse(config, &reason))
            }
            None => self.leave(config),
        }
    }

    /// Refuses to give up a part of this log while a node runs that needs no such loss.
    pub(super) fn check_loss(&self, config: &Config) -> Result<(), ServerError> {
        let Some((_, id)) = self.survivors.iter().max() else {
            return Ok(());
        };
        let reason = format!(
            "this node's data is damaged, and node {id} is running and may have more; force that node"
        );
        Err(refuse(config, &reason))
    }

    /// Leaves the cluster before a part of the log is given up. Until [`Force::finish`], no start
    /// without the flag opens what remains.
    pub(super) fn begin_loss(&self, config: &Config) -> Result<(), ServerError> {
        if self.identity.former_cluster_id.is_some() {
            let marked = Marker::OUTDATED.set(&config.dir);
            marked.map_err(ServerError::Directory)?;
        }
        self.leave(config)
    }

    /// Also records what the node must log when it first leads, which may be after another start.
    fn leave(&self, config: &Config) -> Result<(), ServerError> {
        if self.has_left.replace(true) {
            return Ok(());
        }
        let invitation = config.repairs_itself.then_some(Marker::INVITATION_DUE);
        for marker in invitation.into_iter().chain([Marker::REWOUND]) {
            marker.set(&config.dir).map_err(ServerError::Directory)?;
        }
        Ok(self.identity.store(&config.dir)?)
    }

    /// Records that the log is forced. A start that fails after this is not forced a second time.
    pub(super) fn finish(config: &Config) -> std::io::Result<()> {
        Rare::ClusterForced.note();
        let dir = &config.dir;
        for marker in [Marker::OUTDATED, Marker::DIVERGED] {
            if marker.is_set(dir) {
                marker.remove(dir)?;
            }
        }
        match config.once.export {
            Some(_) => Ok(()),
            None => Marker::FORCED.set(dir),
        }
    }
}

/// Asks the listed nodes.
pub(super) fn survey(config: &Config, identity: &Identity) -> Result<Survey, ServerError> {
    let Some(applicant) = surveyor(config, identity, open_peer_port)? else {
        return Ok(Vec::new());
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().map_err(ServerError::Runtime)?;
    let found = runtime.block_on(applicant.survey());
    // The lookup of a lost node's name may still hang.
    runtime.shutdown_background();
    Ok(found)
}

/// The node as it asks the others, if it has a cluster to ask.
pub(super) fn surveyor(
    config: &Config,
    identity: &Identity,
    open_port: impl FnOnce(&Config, u16) -> Result<Transport, String>,
) -> Result<Option<Applicant>, ServerError> {
    if identity.cluster_id.is_none() {
        return Ok(None);
    }
    let (levels, import) = (FormatLevels::default(), InitialImport::default());
    let peers = peer_options::peers(config, identity, &levels, &import, open_port);
    Ok(peers.map_err(ServerError::Cluster)?.map(|mut peers| {
        // Nothing would answer there, and the other nodes would wait.
        peers.accept = None;
        Applicant::new(
            identity.node_id,
            identity.log_id,
            peers,
            config.election_timeout,
        )
    }))
}

/// Disarms the flag. Otherwise it would act at whichever retry finds the other nodes restarting.
fn refuse(config: &Config, reason: &str) -> ServerError {
    let refusal = format!("--force-new-cluster is refused because {reason}");
    if config.once.export.is_some() {
        return ServerError::Cluster(refusal);
    }
    let marker = Marker::FORCED;
    let advice = match marker.set(&config.dir) {
        Ok(()) => format!(
            "the next start ignores the flag; to force this node regardless, stop the others, delete {}, and \
             start with the flag again",
            marker.path(&config.dir).display()
        ),
        Err(error) => {
            format!("remove the flag now, because this refusal cannot be recorded ({error})")
        }
    };
    ServerError::Cluster(format!("{refusal}; {advice}"))
}

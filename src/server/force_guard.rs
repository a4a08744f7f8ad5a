//! Refuses `--force-new-cluster` beside a cluster that has a quorum without this node. The node
//! would serve as a second database.

use std::time::Duration;

use holdfast_config::Config;
use holdfast_raft::{Applicant, Condition, FormatLevels, InitialImport, PeerOptions, Verdict};
use tokio::task::JoinSet;

use super::ServerError;
use crate::raft_group::peer_options::{self, open_peer_port};
use crate::storage::identity::Identity;
use crate::storage::marker::Marker;

/// Asks the listed nodes if this start would force a cluster. Changes nothing on any node.
///
/// A majority counts even without a leader: it is about to elect one if this node has just led.
pub(super) fn check(config: &Config) -> Result<(), ServerError> {
    // A leftover flag is ignored.
    if !config.once.force_new_cluster || Marker::FORCED.is_set(&config.dir) {
        return Ok(());
    }
    let identity = Identity::load(&config.dir, config.node_id)?;
    let Some(identity) = identity.filter(|it| it.cluster_id.is_some()) else {
        return Ok(());
    };
    let (levels, import) = (FormatLevels::default(), InitialImport::default());
    let peers = peer_options::peers(config, &identity, &levels, &import, open_peer_port);
    let Some(mut peers) = peers.map_err(ServerError::Cluster)? else {
        return Ok(());
    };
    // Nothing would answer there, and the other nodes would wait.
    peers.accept = None;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().map_err(ServerError::Runtime)?;
    let running = runtime.block_on(running_members(&identity, &peers, config.election_timeout));
    // The lookup of a lost node's name may still hang.
    runtime.shutdown_background();
    if running.len() <= peers.list.len() / 2 {
        return Ok(());
    }
    let running: Vec<String> = running.iter().map(u64::to_string).collect();
    Err(ServerError::Cluster(format!(
        "--force-new-cluster is refused because this node's cluster has a quorum without it: nodes {} are \
         running, and this node would serve as a second database; start it without the flag, or stop \
         those nodes if you mean to give up their data",
        running.join(",")
    )))
}

/// The other listed nodes whose membership names this data directory, in order.
async fn running_members(identity: &Identity, peers: &PeerOptions, timeout: Duration) -> Vec<u64> {
    let own_id = identity.node_id;
    let mut asking = JoinSet::new();
    let ids = peers.list.iter().map(|it| it.id);
    for id in ids.filter(|id| *id != own_id) {
        // An applicant returns one answer for its whole list.
        let mut pair = peers.clone();
        pair.list.retain(|it| it.id == id || it.id == own_id);
        let applicant = Applicant::new(own_id, identity.log_id, pair, timeout);
        asking.spawn(async move { (id, applicant.ask(Condition::Running).await) });
    }
    let answers = asking.join_all().await.into_iter();
    let members = answers.filter(|(_, verdict)| *verdict == Verdict::Member);
    let mut running: Vec<u64> = members.map(|(id, _)| id).collect();
    running.sort_unstable();
    running
}

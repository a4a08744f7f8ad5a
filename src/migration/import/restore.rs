//! HOLDFAST RESTORE: the initial import of a running node, from its `holdfast-backup-location`.
//!
//! A failure leaves the cluster waiting, as before the command.

use std::time::Duration;

use tracing::{error, info};

use super::initial::{self, Plan, Takeover};
use super::{backup, log_success};
use crate::migration::state::source::restore;
use crate::migration::state::source::restore::Request;
use crate::node::cluster::probes;
use crate::node::core::{Core, Shared};
use crate::node::files;

/// How often the node checks that it can still become the leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Why a node that serves refuses the command.
pub(crate) const NOT_AWAITED: &str = "nothing was restored, because this database has its data already; \
    to take its backup location over, use `holdfast-doctor backup --take-over`";

/// Runs restores until the process exits.
pub(crate) async fn run(shared: Shared) {
    let mut requests = shared
        .borrow_mut()
        .features
        .migration
        .source_mut()
        .restores
        .take_requests();
    while let Some(request) = requests.recv().await {
        let result = restore(&shared, request).await.map_err(|why| {
            error!(why, "HOLDFAST RESTORE failed");
            format!("ERR {}", why.replace(char::is_control, " "))
        });
        restore::finish(&mut shared.borrow_mut(), &result);
    }
}

async fn restore(shared: &Shared, request: Request) -> Result<(), String> {
    let location = shared.borrow().config.backup_location.clone();
    let path = location.ok_or(
        "this node has no `holdfast-backup-location`; send the command to a node that has one, or start a node with --import",
    )?;
    let given = path.clone();
    if !files::run(shared, move || backup::is_backup(&given)).await {
        return Err(format!("this node finds no backup at {}", path.display()));
    }
    info!(location = %path.display(), time = request.time, request.takes_over, "HOLDFAST RESTORE has begun");
    let plan = Plan::new(path, request);
    import(shared, &plan)
        .await
        .map_err(|why| match plan.takeover.get() {
            Takeover::None => why,
            Takeover::Running => {
                format!("{why}; the takeover of the location has begun, and may complete")
            }
            Takeover::Done => format!("{why}; this cluster has taken the location over"),
        })
}

async fn import(shared: &Shared, plan: &Plan) -> Result<(), String> {
    let imported = tokio::select! {
        biased;
        imported = initial::import_when_leading(shared, plan) => imported,
        why = await_obstacle(shared) => return Err(why.to_owned()),
    };
    let counts =
        imported.map_err(|error| format!("the cluster still waits for a restore: {error}"))?;
    log_success(&counts.ok_or(match plan.has_logged_end.get() {
        true => "this database has its data already, from this restore or another; leadership moved at its end",
        false => NOT_AWAITED,
    })?);
    Ok(())
}

async fn await_obstacle(shared: &Shared) -> &'static str {
    loop {
        if let Some(why) = obstacle(&shared.borrow()) {
            return why;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Why this node cannot become the leader.
fn obstacle(core: &Core) -> Option<&'static str> {
    let (raft, keyspace) = (core.group.raft(), core.group.keyspace());
    let is_following = core.group.is_following() && keyspace.source.is_some();
    if probes::lacks_quorum(core) {
        Some(
            "this node has no quorum; start all nodes, see what its server log says, and repeat the command",
        )
    } else if is_following && !raft.status().voters.contains(&raft.id()) {
        Some("a learner cannot restore; send the command to a voter")
    } else {
        None
    }
}

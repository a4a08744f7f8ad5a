//! A running node's side of a self-repair. It asks while it is no member or hears no leader, and
//! touches its files only on the leader's word.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use holdfast_engine::repairs::{Role, Stage};
use holdfast_raft::{Applicant, Condition, ImportExpectation, RaftError, Verdict};
use holdfast_wal::mutants::{Mutant, has};
use tracing::{error, warn};

use super::{RESTART_CODE, old_files};
use crate::node::core::{Core, Shared};
use crate::node::files;
use crate::platform::clock;
use crate::raft_group::peer_options::is_applicant;
use crate::raft_group::replication::ReplicationError;
use crate::storage::marker::Marker;
use crate::storage::set_aside;

/// The pause between two requests.
pub(crate) const ASK_INTERVAL: Duration = Duration::from_millis(500);
/// A member that hears no leader for this long asks whether it still is one.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How many different answers are remembered as logged.
const LOGGED_COUNT_MAX: usize = 16;

/// Why a directory with [`Marker::DIVERGED`] does not start.
pub(crate) const DIVERGED: &str = "ALARM: this node has committed entries that its cluster's leader lacks, because a majority \
    runs on old copies of its directories; this directory may have the only copy of acknowledged writes; to keep them, stop the \
    other nodes and start this one with --force-new-cluster; to give them up, start it with --rejoin (\"Old copies\" in \
    docs/runbooks/lost-disk.md#dead-node)";

/// Logs each answer once, although a node asks again and again.
#[derive(Debug, Default)]
pub(crate) struct Answers(Vec<String>);

impl Answers {
    pub(crate) fn log(&mut self, verdict: &Verdict) {
        let text = match verdict {
            Verdict::Undecided(_) => {
                "this node has asked to be replaced; that needs a leader, and a majority of the voters without it"
                    .to_owned()
            }
            Verdict::Refused(reason) => format!("this node is not repaired: {reason}"),
            Verdict::Taken => {
                "this node is not repaired: a member with its `node-id` still answers; stop this process, or \
                 start it again once that member is gone"
                    .to_owned()
            }
            Verdict::SetAside => {
                "the cluster has removed this node; it sets its files aside and starts again"
                    .to_owned()
            }
            Verdict::Added => "the cluster has added this node, and sends it the data".to_owned(),
            _ => return,
        };
        self.log_once(text);
    }

    /// For a node that cannot run. It accepts no peer, so it never learns that the others have moved.
    pub(crate) fn log_unanswered(&mut self) {
        self.log_once(
            "no other member answers at the addresses in `cluster`; if they have moved, correct that list and \
             restart this node"
                .to_owned(),
        );
    }

    fn log_once(&mut self, text: String) {
        if !self.0.contains(&text) {
            warn!("{text}");
            self.0.truncate(LOGGED_COUNT_MAX - 1);
            self.0.insert(0, text);
        }
    }
}

/// Runs until the process exits, or another one turns out to be this member.
pub(crate) async fn run(shared: Shared, mut applicant: Applicant) {
    let dir = shared.borrow().config.dir.clone();
    let (mut answers, mut has_marker, mut may_have_old_files) = (Answers::default(), false, true);
    let cluster_id = || shared.borrow().group.replication().owner().cluster_id;
    let mut answered_at = clock::now();
    loop {
        tokio::time::sleep(ASK_INTERVAL).await;
        if may_have_old_files && is_repaired(&shared.borrow()) {
            may_have_old_files = false;
            old_files::settle(&shared).await;
        }
        if !must_ask(&shared.borrow()) {
            continue;
        }
        applicant.set_committed(shared.borrow().group.raft().last_committed());
        let began = clock::now();
        let verdict = applicant.ask(Condition::Running).await;
        answers.log(&verdict);
        if verdict == Verdict::SetAside {
            return restart_after(&shared, set_aside::order).await;
        }
        let is_empty = cluster_id().is_none();
        if verdict > Verdict::Member && is_empty && !std::mem::replace(&mut has_marker, true) {
            note_cluster(&shared, dir.clone()).await;
        }
        if verdict == Verdict::Taken {
            return;
        }
        if !is_empty && verdict <= Verdict::Member {
            // Slow nodes need their time for the handshakes of an election.
            tokio::time::sleep(clock::elapsed(began).min(SILENCE_MAX)).await;
        }
        if verdict != Verdict::Unanswered {
            answered_at = clock::now();
        } else if has_marker && is_empty && must_forget(&shared.borrow(), answered_at) {
            warn!(
                "no node with this cluster's data answers any more; this node starts again, and waits for \
                 such a node or for a restore"
            );
            return restart_after(&shared, |dir| Marker::REPLACEMENT.set(dir)).await;
        }
    }
}

/// Handles the failure of a node that lacks entries which it has acknowledged. Its next start asks
/// for a repair in place of opening the log. A node that has more than its leader waits for an operator.
pub(crate) async fn on_failure(shared: &Shared, error: &ReplicationError) {
    if matches!(error, ReplicationError::Raft(error) if error.is_divergence()) {
        error!("{DIVERGED}");
        let dir = shared.borrow().config.dir.clone();
        if let Err(error) = files::run(shared, move || Marker::DIVERGED.set(&dir)).await {
            error!(%error, "ALARM: cannot record that; do not start this node again without a flag");
        }
    }
    let is_outdated = matches!(error, ReplicationError::Raft(RaftError::Forgotten { .. }));
    if is_outdated && is_applicant(&shared.borrow().config) {
        restart_after(shared, |dir| Marker::OUTDATED.set(dir)).await;
    }
}

async fn restart_after(shared: &Shared, prepare: fn(&Path) -> io::Result<()>) {
    let dir = shared.borrow().config.dir.clone();
    let code = match files::run(shared, move || prepare(&dir)).await {
        Ok(()) => RESTART_CODE,
        Err(error) => {
            error!(%error, "ALARM: cannot prepare the data directory for its repair");
            1
        }
    };
    let process = &mut shared.borrow_mut().process;
    process.request_shutdown(code, "self-repair");
}

/// Whether an empty node should start again because the cluster that it had found is gone. A process
/// that a cluster has known with another directory never bootstraps a new cluster, not even for a
/// restore. The restart must not run a leftover `--import`.
fn must_forget(core: &Core, answered_at: Instant) -> bool {
    core.config.backup_location.is_some()
        && core.config.once.import.is_none()
        && clock::elapsed(answered_at) > core.group.raft().scale_timeout(SILENCE_MAX)
}

fn must_ask(core: &Core) -> bool {
    let raft = core.group.raft();
    let is_lost =
        !core.group.is_leading() && raft.leader_silence() > raft.scale_timeout(SILENCE_MAX);
    is_lost || !raft.is_member()
}

/// Whether this node has applied its directory's promotion, or the end of its repair as a learner.
fn is_repaired(core: &Core) -> bool {
    let (raft, replication) = (core.group.raft(), core.group.replication());
    let applied = replication.applied_index();
    let Some(members) = applied.and_then(|index| raft.membership_at(index)) else {
        return false;
    };
    let own = members.nodes.get(&raft.id());
    let repair = core.group.keyspace().repairs.get(&raft.id());
    let stays_learner =
        repair.is_some_and(|it| (it.stage, it.role) == (Stage::Ended, Role::Learner));
    // A reload empties the keyspace, which says what volumes the node needs.
    !core.group.is_loading()
        && !core.group.is_reloading()
        && own.is_some_and(|it| it.dir_id == replication.owner().log_id)
        && (stays_learner || members.voters.iter().all(|it| it.contains(&raft.id())))
}

/// The cluster has data, so this node must never help to form an empty one in its place.
async fn note_cluster(shared: &Shared, dir: PathBuf) {
    if has(Mutant::ReplacementFoundsCluster) {
        return;
    }
    let import = shared.borrow().group.initial_import().clone();
    import.set_expectation(ImportExpectation::Expected);
    if let Err(error) = files::run(shared, move || Marker::REPLACEMENT.set(&dir)).await {
        warn!(%error, "cannot record that this node has found its cluster");
    }
}

//! Staged crashes that leave the disks in rare states. A run fails unless it reaches its state.

use holdfast_raft::simulation::Promise;
use holdfast_wal::storage::Crash;

use super::*;

/// The limit for each step. It allows for several elections.
const STEP_MS_MAX: u64 = 6000;
/// Long enough for the entries that follow a membership change to reach all nodes.
const SETTLE_MS: u64 = 300;

impl World {
    /// A deposed leader saves a snapshot that ends with its successor's entry. It loses power
    /// while its log on disk still has its own entry at that index.
    pub(super) fn snapshot_overtakes_log(&mut self, leader: u64, late_ms: u64) {
        self.pass(late_ms);
        let before = self.synced(leader);
        self.isolate(leader);
        self.write(0, leader, "replaced");
        // The successor then logs nothing after its blank entry.
        let others = other_founders(leader);
        for node in &others {
            self.lag(*node, 100);
        }
        self.wait_for("entry of a successor", STEP_MS_MAX, |world| {
            others.iter().all(|it| world.synced(*it).end > before.end)
        });
        self.heal();
        self.wait_for("vote for the successor", STEP_MS_MAX, |world| {
            let vote = world.synced(leader);
            vote.term > before.term && vote.leads
        });
        self.stall_disk(leader);
        self.wait_for("applied entry of the successor", STEP_MS_MAX, |world| {
            world.machines[&leader].applied_index() == Some(before.end)
        });
        self.request_save(leader);
        self.wait_for("snapshot of that entry", STEP_MS_MAX, |world| {
            world.machines[&leader].core().and_then(Node::saved_index) == Some(before.end)
        });
        let has_own_entry = self.synced(leader).end > before.end;
        self.require(has_own_entry, "the deposed leader has its own entry");
        self.lose_unsynced(leader);
        self.restart(leader);
        for node in others {
            self.lag(node, 0);
        }
    }

    /// Only the leader logs a learner's promotion. The next leader's entry reaches only the learner,
    /// and that leader loses its disk. Now only the first leader can win, and it needs the vote of
    /// the learner, whose log is newer.
    pub(super) fn promotion_in_one_log(&mut self, leader: u64, late_ms: u64) {
        let (learner, voters) = (FOUNDERS_COUNT + 1, other_founders(leader));
        let (id, peer_address) = (learner, address_of(learner));
        self.change(leader, Change::Add { id, peer_address });
        self.wait_for("learner", STEP_MS_MAX, |world| {
            world.observer.dir_id_of(learner).is_some() && world.are_together()
        });
        self.pass(SETTLE_MS + late_ms);
        let shared_end = self.synced(leader).end;

        let others = [voters[0], voters[1], learner];
        for node in others {
            self.stall_disk(node);
        }
        self.change(leader, Change::Promote { id });
        self.wait_for("logged promotion", STEP_MS_MAX, |world| {
            world.knows_as_voter(leader, learner) && world.synced(leader).end > shared_end
        });
        self.stop(leader, Parting::Process);
        for node in others {
            self.lose_unsynced(node);
            self.restart(node);
        }

        self.wait_for("successor", STEP_MS_MAX, |world| {
            voters.iter().any(|it| world.is_elected(*it))
        });
        let (successor, third) = match self.is_elected(voters[0]) {
            true => (voters[0], voters[1]),
            false => (voters[1], voters[0]),
        };
        self.stall_disk(third);
        self.wait_for("newer entry at the learner", STEP_MS_MAX, |world| {
            world.synced(learner).end > shared_end
        });
        self.lose_unsynced(third);
        self.stop(successor, Parting::Machine);
        self.machine(successor).wipe();
        for node in [leader, successor, third] {
            self.restart(node);
        }
        self.tick();

        let knowing = [leader, third, learner].map(|it| self.knows_as_voter(it, learner));
        self.require(knowing == [true, false, false], "one log has the promotion");
        let is_behind = self.synced(third).end == shared_end;
        self.require(is_behind, "only the learner has the newer entry");
        self.wait_for("leader after the loss of a disk", STEP_MS_MAX, |world| {
            world.may_serve(leader)
        });
    }

    fn require(&mut self, holds: bool, what: &str) {
        if !holds {
            self.observer.oracle.violated(format!("not staged: {what}"));
        }
    }

    fn synced(&self, node: u64) -> Promise {
        self.machines[&node].synced()
    }

    /// Whether a node has won an election. It need not have committed anything.
    fn is_elected(&self, node: u64) -> bool {
        let raft = self.machines[&node].raft();
        raft.is_some_and(|raft| raft.status().state == holdfast_raft::NodeState::Leader)
    }

    fn knows_as_voter(&self, node: u64, voter: u64) -> bool {
        let members = self.machines[&node]
            .raft()
            .map(holdfast_raft::Raft::membership);
        members.is_some_and(|it| it.voters.iter().any(|voters| voters.contains(&voter)))
    }

    /// No further sync of the node's log ends before the node does.
    fn stall_disk(&mut self, node: u64) {
        self.machine(node).sync_ms = (FAULTS_MS, FAULTS_MS);
    }

    fn lose_unsynced(&mut self, node: u64) {
        self.machine(node).next_power_loss = Some(Crash::LosesAll);
        self.stop(node, Parting::Machine);
    }
}

fn other_founders(node: u64) -> Vec<u64> {
    (1..=FOUNDERS_COUNT).filter(|id| *id != node).collect()
}

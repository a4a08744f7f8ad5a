//! Every decision of a start, as one pure function of its facts.
//!
//! A flag that was left in a service file must be harmless. Each has a marker, which says that the
//! previous start had it too, and keeps it from acting. A start without the flag removes the marker.

use std::mem::{replace, take};
use std::path::PathBuf;

use holdfast_raft::{ImportExpectation, Loss, Survivor};

use super::facts::{Directory, Facts, Flags, Staging, Stored};
use super::steps::Step::{self, Remove, Set};
use crate::storage::marker::Marker;

/// The term and the index of a log's last entry.
pub(super) type LogEnd = (u64, u64);

/// How far a start has come, and what it has learned on the way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum Stage {
    /// It has the directory, and has changed nothing.
    Locked,
    /// No snapshot fits an intact log, and `--accept-data-loss` acts.
    Damaged,
    /// It is about to open the log, and to give up this much of it.
    Opening(Loss),
    /// The log is usable. Raft has neither forced it nor run on it yet.
    Read(LogEnd),
    /// Raft runs.
    Opened,
    /// The listeners are open, and the node is about to serve.
    Listening,
    Failed(Failure),
}

/// Why a start has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum Failure {
    /// A file is damaged, or has a bad sector.
    Damage,
    /// Raft cannot run on the log for another reason.
    UnusableLog,
    Other,
}

/// How the start goes on.
#[derive(Debug, Default)]
pub(in crate::server) struct Plan {
    /// What to do now, in this order.
    pub(super) steps: Vec<Step>,
    /// Without those that are ignored. An ignored `--rejoin` stays, and keeps the node from founding a cluster.
    pub(super) flags: Flags,
    pub(super) notices: Vec<Notice>,
    /// Why this member helps to found no empty cluster.
    pub(super) obstacle: Option<Obstacle>,
    /// The data was a copy of a primary's, and nothing is evicted until it has been seen to fit.
    pub(in crate::server) protects_copy: bool,
    pub(super) asks_for_repair: bool,
    /// The directory after `steps`.
    directory: Directory,
}

/// Why there is no plan.
#[derive(Debug)]
pub(super) enum Stop {
    /// Decide again with the answer.
    Ask(Question),
    Refuse(Refusal),
}

/// A fact that may take long to get, and is asked for only if it matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    Source,
    Backup,
    Peers,
}

/// Why the node does not start.
#[derive(Debug)]
pub(super) enum Refusal {
    RepairWithoutCluster,
    RejoinWithForce,
    UnfinishedRejoin,
    UnusableIdentity,
    NothingToExport,
    ExportOfMember,
    NothingToForce,
    UnfinishedImport,
    StillReplica,
    /// This peer runs an older release below the oldest format level that this version writes.
    OlderGroup(u64),
    ForeignData(String),
    MissingSource(String),
    WouldBeEmpty(Obstacle),
    Diverged,
    Outdated,
    LossOfMember,
    Force(Objection),
}

/// Why a new directory must not become an empty database.
#[derive(Debug)]
pub(super) enum Obstacle {
    ClusterHadData,
    EarlierData(PathBuf),
    BackupExists,
    UncheckedBackup(String),
    /// This start may end before the bootstrap, and the next one lack the source.
    OwnImport,
}

/// What the peers have against `--force-new-cluster`, with their ids.
#[derive(Debug)]
pub(super) enum Objection {
    PeerIsStarting(u64),
    ForcedBefore(u64),
    QuorumRuns(Vec<u64>),
    PeerHasNewerLog { id: u64, last: LogEnd, own: LogEnd },
    PeerNeedsNoLoss(u64),
}

/// What the operator is warned of.
#[derive(Clone, Copy, Debug)]
pub(super) enum Notice {
    LeftoverRejoin,
    LeftoverImport,
    LeftoverAcceptance,
    LeftoverForce,
    ImportInRepair,
    ForceWithoutData,
    OtherCluster(u64),
    NewDatabase,
    StillReplica,
}

/// Decides what a start does at this stage. The facts stay the same from stage to stage, and so does
/// all that follows from them.
pub(super) fn decide(facts: &Facts, stage: Stage) -> Result<Plan, Stop> {
    let mut plan = Plan {
        flags: facts.flags,
        directory: facts.directory.clone(),
        ..Plan::default()
    };
    check_older_group(facts)?;
    plan.set_files_aside(facts)?;
    plan.ignore_leftover_flags(facts);
    plan.resume_replication(facts)?;
    plan.check_directory(facts)?;
    plan.check_source(facts)?;
    plan.prepare_new_directory(facts)?;
    plan.hear_peers(facts)?;
    if stage != Stage::Locked {
        // They have been taken.
        plan.steps.clear();
    }
    match stage {
        Stage::Locked => {}
        Stage::Damaged => plan.allow_loss(facts)?,
        Stage::Opening(loss) => plan.open_log(facts, loss)?,
        Stage::Read(own) => plan.take_log(facts, own)?,
        Stage::Opened => plan.finish_force(),
        Stage::Listening => plan.record_start(facts),
        Stage::Failed(failure) => plan.record_failure(facts, failure),
    }
    Ok(plan)
}

/// An old directory is raised for good, so its cluster must not be running without this node.
fn check_older_group(facts: &Facts) -> Result<(), Stop> {
    let found = &facts.directory;
    if found.old_level.is_none() || found.identity != Stored::Member || !facts.role.is_member() {
        return Ok(());
    }
    let peers = facts.peers.as_ref().ok_or(Stop::Ask(Question::Peers))?;
    match peers.iter().find(|(_, it)| *it == Survivor::Outdated) {
        Some(&(id, _)) => Err(Refusal::OlderGroup(id).into()),
        None => Ok(()),
    }
}

impl Plan {
    /// For a self-repair, whose order any start carries out, and for `--rejoin`.
    fn set_files_aside(&mut self, facts: &Facts) -> Result<(), Stop> {
        let (found, flags) = (&facts.directory, facts.flags);
        let has_identity = !matches!(found.identity, Stored::Nothing | Stored::Unusable);
        match found.staging {
            Staging::Nobody if !flags.rejoin => return Ok(()),
            // The node may be a member again. In the service files of a quorum, the flag would lose all data.
            Staging::Nobody if has_identity && found.has(Marker::REJOINED) => {
                self.notices.push(Notice::LeftoverRejoin);
                return Ok(());
            }
            Staging::Nobody => {}
            Staging::Rejoin => refuse_if(!flags.rejoin, Refusal::UnfinishedRejoin)?,
            Staging::Repair => {
                refuse_if(!facts.role.is_member(), Refusal::RepairWithoutCluster)?;
                self.push(Set(Marker::REPLACEMENT));
                if take(&mut self.flags.import) {
                    self.notices.push(Notice::ImportInRepair);
                }
            }
        }
        refuse_if(flags.rejoin && flags.force, Refusal::RejoinWithForce)?;
        let has_files = found.has_files || found.staging != Staging::Nobody;
        self.push_if(has_files, Step::MoveFiles);
        self.push(Set(Marker::REJOINED));
        self.push_if(has_files, Step::NameFolder);
        Ok(())
    }

    fn ignore_leftover_flags(&mut self, facts: &Facts) {
        let (dir, is_single) = (&self.directory, !facts.role.is_member());
        let is_imported = dir.has_same_import && dir.identity != Stored::Nothing;
        if is_single && is_imported && !dir.has(Marker::UNFINISHED) && take(&mut self.flags.import)
        {
            self.notices.push(Notice::LeftoverImport);
        }
        if dir.has(Marker::LOSS_ACCEPTED) && take(&mut self.flags.accept_loss) {
            self.notices.push(Notice::LeftoverAcceptance);
        }
        // The forced cluster may have gained members, and would be split. One without an id has none.
        let is_forced = dir.has(Marker::FORCED) && (is_single || self.is_in_cluster());
        if is_forced && take(&mut self.flags.force) {
            self.notices.push(Notice::LeftoverForce);
        }
        // The flag shows that the cluster has had data, so this directory founds no empty one.
        if facts.role.is_applicant && dir.is_new() && take(&mut self.flags.force) {
            self.notices.push(Notice::ForceWithoutData);
            self.push(Set(Marker::REPLACEMENT));
            self.push(Set(Marker::FORCED));
        }
    }

    /// Only REPLICAOF NO ONE makes a replica a primary.
    fn resume_replication(&mut self, facts: &Facts) -> Result<(), Stop> {
        if self.directory.has(Marker::REPLICA) && !self.flags.export {
            refuse_if(
                facts.role.is_member() || self.flags.import,
                Refusal::StillReplica,
            )?;
            if !replace(&mut self.flags.replicaof, true) {
                self.notices.push(Notice::StillReplica);
            }
        }
        Ok(())
    }

    /// Refuses a directory that contradicts the options.
    fn check_directory(&self, facts: &Facts) -> Result<(), Stop> {
        let (dir, flags) = (&self.directory, self.flags);
        match dir.identity {
            Stored::Unusable => return Err(Refusal::UnusableIdentity.into()),
            Stored::Nothing => {
                refuse_if(flags.export, Refusal::NothingToExport)?;
                refuse_if(flags.force, Refusal::NothingToForce)?;
            }
            Stored::Member => refuse_if(flags.export && !flags.force, Refusal::ExportOfMember)?,
            Stored::Unjoined | Stored::Former => {}
        }
        // Only this directory knows that its data is incomplete, so a cluster cannot finish it.
        let can_finish = !facts.role.is_member() && (flags.import || flags.replicaof);
        let is_partial = dir.has(Marker::UNFINISHED);
        refuse_if(is_partial && !can_finish, Refusal::UnfinishedImport)?;
        if facts.role.is_member() && flags.replicaof && !flags.rejoin {
            refuse_if(dir.has(Marker::COPY), Refusal::StillReplica)?;
        }
        // The operator expects that data to be served, unless it was there when the node's own was.
        match &dir.foreign_data {
            Some(name) if !flags.import && !facts.directory.has(Marker::REJOINED) => {
                Err(Refusal::ForeignData(name.clone()).into())
            }
            _ => Ok(()),
        }
    }

    /// Reports a mistyped path before anything is made for it. A member may no longer have the source
    /// that its cluster began with.
    fn check_source(&self, facts: &Facts) -> Result<(), Stop> {
        let dir = &self.directory;
        let is_founder = dir.identity == Stored::Nothing && !dir.has(Marker::REPLACEMENT);
        if self.flags.import && (is_founder || !facts.role.is_member()) {
            let source = facts.source.clone().ok_or(Stop::Ask(Question::Source))?;
            source.map_err(Refusal::MissingSource)?;
        }
        Ok(())
    }

    /// A single node does not start in place of a database that can be restored. A member does, because
    /// it may be about to join a running cluster, which must not depend on the backup's store.
    fn prepare_new_directory(&mut self, facts: &Facts) -> Result<(), Stop> {
        if !self.directory.is_new() {
            return Ok(());
        }
        let is_single = !facts.role.is_member();
        self.obstacle = match self.find_obstacle(facts)? {
            Some(obstacle) if is_single => return Err(Refusal::WouldBeEmpty(obstacle).into()),
            obstacle => obstacle,
        };
        let is_first_start = self.directory.identity == Stored::Nothing;
        if is_first_start && is_single && !self.flags.import && !self.flags.replicaof {
            self.notices.push(Notice::NewDatabase);
        }
        self.push(Set(Marker::UNUSED));
        self.push_if(is_first_start, Step::CreateIdentity);
        Ok(())
    }

    fn find_obstacle(&self, facts: &Facts) -> Result<Option<Obstacle>, Stop> {
        let (dir, flags, role) = (&self.directory, self.flags, facts.role);
        if flags.import || flags.replicaof || flags.rejoin {
            let is_guarded = flags.import && role.is_member() && role.has_backup_location;
            return Ok(is_guarded.then_some(Obstacle::OwnImport));
        }
        let earlier = dir.earlier_data.clone().map(Obstacle::EarlierData);
        let replaced = dir
            .has(Marker::REPLACEMENT)
            .then_some(Obstacle::ClusterHadData);
        match replaced.or(earlier) {
            None if role.has_backup_location => {}
            found => return Ok(found),
        }
        match facts.backup.clone().ok_or(Stop::Ask(Question::Backup))? {
            Ok(has_backup) => Ok(has_backup.then_some(Obstacle::BackupExists)),
            Err(why) => Ok(Some(Obstacle::UncheckedBackup(why))),
        }
    }

    /// Refuses a force that would make a second database. A majority counts even without a leader: it
    /// is about to elect one if this node has just led.
    fn hear_peers(&mut self, facts: &Facts) -> Result<(), Stop> {
        if !(self.flags.force && facts.role.is_member() && self.is_in_cluster()) {
            return Ok(());
        }
        let mut members = Vec::new();
        for &(id, survivor) in facts.peers.as_ref().ok_or(Stop::Ask(Question::Peers))? {
            match survivor {
                Survivor::Running { knows_caller, .. } => {
                    members.extend(knows_caller.then_some(id));
                }
                Survivor::Outdated => return Err(Refusal::OlderGroup(id).into()),
                Survivor::Starting => return Err(Objection::PeerIsStarting(id).into()),
                Survivor::RelatedLeader => return Err(Objection::ForcedBefore(id).into()),
                _ => self.notices.push(Notice::OtherCluster(id)),
            }
        }
        match members.len() > facts.role.listed_count / 2 {
            true => Err(Objection::QuorumRuns(members).into()),
            false => Ok(()),
        }
    }

    /// Only a single or forced node gives up data, and not while a peer runs that needs no such loss.
    fn allow_loss(&self, facts: &Facts) -> Result<(), Stop> {
        if let Some((_, id)) = newest_survivor(facts).filter(|_| self.flags.force) {
            return Err(Objection::PeerNeedsNoLoss(id).into());
        }
        let is_member = facts.role.is_member() || self.is_in_cluster();
        refuse_if(is_member && !self.flags.force, Refusal::LossOfMember)
    }

    fn open_log(&mut self, facts: &Facts, loss: Loss) -> Result<(), Stop> {
        if !self.flags.force {
            refuse_if(self.directory.has(Marker::DIVERGED), Refusal::Diverged)?;
            refuse_if(self.directory.has(Marker::OUTDATED), Refusal::Outdated)?;
        }
        if loss != Loss::Nothing {
            if self.flags.force {
                // Until the force is finished, no start without the flag opens what remains.
                let has_joined = self.directory.identity != Stored::Unjoined;
                self.push_if(has_joined, Set(Marker::OUTDATED));
                self.leave_cluster(facts);
            }
            self.push(Set(Marker::REWOUND));
        }
        Ok(())
    }

    /// No start is refused after this, so an old directory is raised only now.
    fn take_log(&mut self, facts: &Facts, own: LogEnd) -> Result<(), Stop> {
        if self.flags.force {
            if let Some((last, id)) = newest_survivor(facts).filter(|it| it.0 > own) {
                return Err(Objection::PeerHasNewerLog { id, last, own }.into());
            }
            self.leave_cluster(facts);
        }
        if self.directory.old_level.is_some() {
            self.push(Step::RaiseLevel);
        }
        Ok(())
    }

    /// The markers say what the node must log when it first leads, which may be after another start.
    fn leave_cluster(&mut self, facts: &Facts) {
        self.push_if(facts.role.has_self_repair, Set(Marker::INVITATION_DUE));
        self.push(Set(Marker::REWOUND));
        self.push(Step::LeaveCluster);
    }

    /// A start that fails after this is not forced a second time.
    fn finish_force(&mut self) {
        if self.flags.force {
            self.push(Remove(Marker::OUTDATED));
            self.push(Remove(Marker::DIVERGED));
            self.push_if(!self.flags.export, Set(Marker::FORCED));
        }
    }

    /// An export is no start, and changes none of these records.
    fn record_start(&mut self, facts: &Facts) {
        let (given, is_single) = (facts.flags, !facts.role.is_member());
        if given.export {
            return;
        }
        let has_source = self.flags.import || self.flags.replicaof;
        let has_own_data = is_single && !has_source || !self.directory.is_new();
        let record = |is_given, marker| {
            if is_given {
                Set(marker)
            } else {
                Remove(marker)
            }
        };
        self.push_if(!given.import, Remove(Marker::IMPORTED));
        self.push_if(!given.rejoin, Remove(Marker::REJOINED));
        self.push(record(given.force, Marker::FORCED));
        self.push(record(given.accept_loss, Marker::LOSS_ACCEPTED));
        self.push_if(has_own_data, Remove(Marker::UNUSED));
        // Clients may write from now on, so no full synchronization may replace the data.
        if !(is_single && self.flags.replicaof) {
            self.protects_copy =
                self.directory.has(Marker::COPY) || self.directory.has(Marker::PROMOTED);
            self.push_if(self.protects_copy, Set(Marker::PROMOTED));
            self.push(Remove(Marker::COPY));
        }
    }

    /// A node with unusable files cannot start without the flags that repair it, so that attempt is
    /// enough to arm them.
    fn record_failure(&mut self, facts: &Facts, failure: Failure) {
        let (given, dir) = (facts.flags, &self.directory);
        let needs_repair = failure == Failure::Damage || dir.has(Marker::OUTDATED);
        let is_expendable = self.is_in_cluster() && !self.flags.force && !dir.has(Marker::DIVERGED);
        self.asks_for_repair = facts.role.is_applicant && needs_repair && is_expendable;
        if !given.export {
            let arms = |is_given: bool| failure != Failure::Other && !is_given;
            self.push_if(arms(given.force), Remove(Marker::FORCED));
            self.push_if(arms(given.rejoin), Remove(Marker::REJOINED));
            let arms_loss = arms(given.accept_loss) || self.flags.accept_loss;
            self.push_if(arms_loss, Remove(Marker::LOSS_ACCEPTED));
        }
    }

    /// What holds for a cluster that this node helps to found.
    pub(super) const fn expectation(&self) -> ImportExpectation {
        match self.obstacle {
            None => ImportExpectation::None,
            Some(Obstacle::UncheckedBackup(_)) => ImportExpectation::Unknown,
            Some(_) => ImportExpectation::Expected,
        }
    }

    fn is_in_cluster(&self) -> bool {
        self.directory.identity == Stored::Member
    }

    fn push_if(&mut self, is_due: bool, step: Step) {
        if is_due {
            self.push(step);
        }
    }

    fn push(&mut self, step: Step) {
        step.apply(&mut self.directory);
        self.steps.push(step);
    }
}

impl Refusal {
    /// The only marker that a refused start sets. Otherwise its flag would act at whichever retry finds the
    /// other nodes stopped.
    pub(super) const fn record(&self, given: Flags) -> Option<Marker> {
        match self {
            Self::Force(_) | Self::OlderGroup(_) if given.force && !given.export => {
                Some(Marker::FORCED)
            }
            Self::OlderGroup(_) if given.rejoin => Some(Marker::REJOINED),
            _ => None,
        }
    }
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Self::Refuse(refusal)
    }
}

impl From<Objection> for Stop {
    fn from(objection: Objection) -> Self {
        Self::Refuse(Refusal::Force(objection))
    }
}

/// The running node of this cluster that has the newest log.
fn newest_survivor(facts: &Facts) -> Option<(LogEnd, u64)> {
    let running = |&(id, survivor): &(u64, Survivor)| match survivor {
        Survivor::Running { last_entry, .. } => Some((last_entry, id)),
        _ => None,
    };
    facts.peers.iter().flatten().filter_map(running).max()
}

fn refuse_if(is_refused: bool, refusal: Refusal) -> Result<(), Stop> {
    match is_refused {
        true => Err(refusal.into()),
        false => Ok(()),
    }
}

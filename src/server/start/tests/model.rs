//! A node without a disk or a network: the stages of `server::run` around [`decide`], and what a running
//! node does to its directory.

use holdfast_raft::{Loss, Survivor};

use crate::server::start::decision::{
    Failure, LogEnd, Notice, Plan, Question, Refusal, Stage, Stop, decide,
};
use crate::server::start::facts::{Directory, Facts, Flags, Role, Staging, Stored};
use crate::server::start::questions::Survey;
use crate::server::start::steps::Step::{self, Remove, Set};
use crate::storage::marker::Marker;

const OWN_END: LogEnd = (2, 20);

/// What the peers may answer, with the words for it in the table.
pub(super) fn surveys() -> [(&'static str, Survey); 8] {
    let running = |last_entry| Survivor::Running {
        knows_caller: true,
        last_entry,
    };
    [
        ("no peer answers", vec![]),
        ("a peer has less", vec![(2, running((1, 30)))]),
        ("a peer has more", vec![(2, running((2, 21)))]),
        (
            "a quorum runs",
            vec![(2, running(OWN_END)), (3, running(OWN_END))],
        ),
        ("an older peer runs", vec![(2, Survivor::Outdated)]),
        ("a peer is starting", vec![(2, Survivor::Starting)]),
        ("a forced peer leads", vec![(2, Survivor::RelatedLeader)]),
        ("a peer is in another cluster", vec![(2, Survivor::Foreign)]),
    ]
}

/// All options and flags that `validation` lets through.
pub(super) fn starts() -> Vec<Facts> {
    let start = |bits: u32| {
        let bit = |at: u32| bits >> at & 1 == 1;
        let role = Role {
            listed_count: if bit(0) { 3 } else { 0 },
            has_self_repair: bit(1),
            is_applicant: bit(1),
            has_backup_location: bit(2),
        };
        let flags = Flags {
            rejoin: bit(3),
            force: bit(4),
            accept_loss: bit(5),
            import: bit(6),
            export: bit(7),
            replicaof: bit(8),
        };
        let is_invalid = match role.is_member() {
            true => flags.export || flags.rejoin && flags.import,
            false => flags.rejoin || role.is_applicant,
        };
        let has_two_sources = flags.replicaof && (flags.import || flags.export);
        let facts = Facts {
            role,
            flags,
            ..Facts::default()
        };
        (!is_invalid && !has_two_sources).then(|| unanswered(&facts))
    };
    (0..1 << 9).filter_map(start).collect()
}

/// The same start, where nothing outside the directory can be reached.
pub(super) fn unanswered(start: &Facts) -> Facts {
    Facts {
        source: Some(Err(String::new())),
        backup: Some(Err(String::new())),
        peers: Some(Vec::new()),
        ..start.clone()
    }
}

/// A directory, and the truth about it, which no start can see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct World {
    pub(super) directory: Directory,
    pub(super) data: Data,
    pub(super) is_damaged: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Data {
    #[default]
    Nothing,
    /// A start was entitled to begin an empty database, which has no write yet.
    Blank,
    /// Of an import or a full synchronization.
    Part,
    Own,
    /// Its own data is in the staging folder.
    Staged,
}

impl World {
    /// The directories that no start of this version has made.
    pub(super) fn origins() -> Vec<Self> {
        let foreign = Self::default().with(|it| it.directory.foreign_data = Some(String::new()));
        let old_member = Self::default()
            .joined()
            .with(|it| it.directory.old_level = Some(1));
        vec![Self::default(), foreign, old_member]
    }

    /// Without the markers that only tell the running node what to do.
    pub(super) fn without_duties(self) -> Self {
        let duties = [Marker::REWOUND, Marker::INVITATION_DUE, Marker::PROMOTED];
        self.after(&duties.map(Remove))
    }

    pub(super) fn joined(&self) -> Self {
        self.with(|it| {
            (it.directory.identity, it.directory.has_files) = (Stored::Member, true);
            it.data = Data::Own;
        })
    }

    pub(super) fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut changed = self.clone();
        change(&mut changed);
        changed
    }

    pub(super) fn after(mut self, steps: &[Step]) -> Self {
        for step in steps {
            step.apply(&mut self.directory);
            match (step, self.data) {
                (Step::MoveFiles, Data::Own | Data::Staged) => {
                    (self.data, self.is_damaged) = (Data::Staged, false);
                }
                (Step::MoveFiles, _) => (self.data, self.is_damaged) = (Data::Nothing, false),
                (Step::NameFolder, Data::Staged) => {
                    (self.data, self.directory.earlier_data) =
                        (Data::Nothing, Some("aside".into()));
                }
                _ => {}
            }
        }
        self
    }

    pub(super) fn ordered_to_repair(&self) -> Self {
        self.with(|it| it.directory.staging = Staging::Repair)
    }
}

/// One start, up to the moment at which the node serves.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) before: World,
    /// With the answers that it would get.
    pub(super) start: Facts,
    pub(super) asked: Option<Question>,
    pub(super) notices: Vec<Notice>,
    /// Those that have changed something.
    pub(super) steps: Vec<Step>,
    /// What a crash leaves behind, at each moment.
    pub(super) crashes: Vec<World>,
    pub(super) after: World,
    pub(super) end: End,
    pub(super) asks_for_repair: bool,
}

#[derive(Debug)]
pub(super) enum End {
    Serves(Box<Plan>),
    Refused(Refusal),
    Fails(Failure),
}

impl Run {
    /// With each answer to the question that the start asks.
    pub(super) fn all(world: &World, start: &Facts) -> Vec<Self> {
        let first = Self::of(world, start);
        let with = |change: &dyn Fn(&mut Facts)| {
            let mut start = start.clone();
            change(&mut start);
            Self::of(world, &start)
        };
        let mut runs = match first.asked {
            None => Vec::new(),
            Some(Question::Source) => vec![with(&|it| it.source = Some(Ok(())))],
            Some(Question::Backup) => [true, false]
                .map(|has| with(&|it| it.backup = Some(Ok(has))))
                .into(),
            Some(Question::Peers) => surveys()
                .map(|(_, survey)| with(&|it| it.peers = Some(survey.clone())))
                .into(),
        };
        runs.push(first);
        runs
    }

    pub(super) fn of(world: &World, start: &Facts) -> Self {
        let mut run = Self {
            before: world.clone(),
            start: start.clone(),
            asked: None,
            notices: Vec::new(),
            steps: Vec::new(),
            crashes: Vec::new(),
            after: world.clone(),
            end: End::Fails(Failure::Other),
            asks_for_repair: false,
        };
        let mut facts = Facts {
            role: start.role,
            flags: start.flags,
            directory: world.directory.clone(),
            ..Facts::default()
        };
        run.end = match run.reach(&mut facts, Stage::Locked) {
            Ok(plan) => {
                run.notices = plan.notices;
                let opened = run.open(&mut facts, plan.flags);
                opened
                    .map(Box::new)
                    .map_or_else(|end| run.fail(&mut facts, end), End::Serves)
            }
            Err(end) => end,
        };
        run
    }

    fn open(&mut self, facts: &mut Facts, acting: Flags) -> Result<Plan, End> {
        self.reach(facts, Stage::Opening(Loss::Nothing))?;
        if self.after.is_damaged {
            if !acting.accept_loss {
                return Err(End::Fails(Failure::Damage));
            }
            self.reach(facts, Stage::Damaged)?;
            self.reach(facts, Stage::Opening(Loss::Tail))?;
            self.change(self.after.with(|it| it.is_damaged = false));
        }
        if acting.force && self.after.data == Data::Nothing {
            return Err(End::Fails(Failure::UnusableLog));
        }
        self.reach(facts, Stage::Read(OWN_END))?;
        self.reach(facts, Stage::Opened)?;
        let is_alone =
            !(facts.role.is_member() || acting.import || acting.replicaof || acting.export);
        if is_alone && self.after.data == Data::Nothing {
            self.change(self.after.with(|it| it.data = Data::Blank));
        }
        self.reach(facts, Stage::Listening)
    }

    fn fail(&mut self, facts: &mut Facts, end: End) -> End {
        let failure = match end {
            End::Fails(failure) => failure,
            End::Refused(Refusal::Diverged | Refusal::Outdated) => Failure::UnusableLog,
            _ => Failure::Other,
        };
        let plan = self.reach(facts, Stage::Failed(failure));
        self.asks_for_repair = plan.expect("a failure is never refused").asks_for_repair;
        end
    }

    fn reach(&mut self, facts: &mut Facts, stage: Stage) -> Result<Plan, End> {
        match decide(facts, stage) {
            Ok(plan) => {
                plan.steps.iter().for_each(|step| self.take(*step));
                Ok(plan)
            }
            Err(Stop::Refuse(refusal)) => {
                refusal
                    .record(facts.flags)
                    .into_iter()
                    .for_each(|marker| self.take(Set(marker)));
                Err(End::Refused(refusal))
            }
            Err(Stop::Ask(question)) => {
                assert_eq!((stage, self.asked.replace(question)), (Stage::Locked, None));
                match question {
                    Question::Source => facts.source.clone_from(&self.start.source),
                    Question::Backup => facts.backup.clone_from(&self.start.backup),
                    Question::Peers => facts.peers.clone_from(&self.start.peers),
                }
                self.reach(facts, stage)
            }
        }
    }

    fn take(&mut self, step: Step) {
        let next = self.after.clone().after(&[step]);
        if next == self.after {
            return;
        }
        assert_eq!(next.clone().after(&[step]), next, "{step:?} twice");
        if step == Step::MoveFiles {
            // It moves one file at a time, and the identity may be an early or a late one.
            let begun = self
                .after
                .with(|it| it.directory.staging = next.directory.staging);
            self.crashes
                .push(begun.with(|it| it.directory.identity = Stored::Nothing));
            self.crashes.push(begun);
        }
        self.steps.push(step);
        self.change(next);
    }

    fn change(&mut self, next: World) {
        self.crashes.push(next.clone());
        self.after = next;
    }

    pub(super) const fn serves(&self) -> bool {
        matches!(self.end, End::Serves(_))
    }

    /// The directory once the node has its data, if it gets any.
    pub(super) fn settled(&self) -> Option<World> {
        let End::Serves(plan) = &self.end else {
            return None;
        };
        let flags = plan.flags;
        let own = self.after.with(|it| it.data = Data::Own);
        let is_filled = self.after.data == Data::Own;
        if flags.export {
            None
        } else if self.start.role.is_member() {
            Some(own.joined())
        } else if flags.import {
            let own = own.with(|it| it.directory.has_same_import = true);
            let steps = [
                Set(Marker::IMPORTED),
                Remove(Marker::UNUSED),
                Remove(Marker::UNFINISHED),
            ];
            (!is_filled).then(|| own.after(&steps))
        } else if flags.replicaof && !is_filled {
            Some(own.after(&[Set(Marker::COPY), Remove(Marker::UNFINISHED)]))
        } else {
            Some(own)
        }
    }

    /// What the process, its cluster or its disk may do to the directory afterwards.
    pub(super) fn futures(&self) -> Vec<World> {
        let mut futures = Vec::new();
        if self.asks_for_repair {
            futures.push(self.after.ordered_to_repair());
        }
        let (End::Serves(plan), Some(settled)) = (&self.end, self.settled()) else {
            return futures;
        };
        let is_empty = self.after.data != Data::Own;
        if !self.start.role.is_member() {
            futures.push(settled.clone().after(&[Set(Marker::REPLICA)]));
        }
        if self.start.role.is_member() {
            let marked = |marker| settled.clone().after(&[Set(marker)]);
            futures.extend([
                marked(Marker::OUTDATED),
                marked(Marker::DIVERGED),
                settled.ordered_to_repair(),
            ]);
            futures.extend(is_empty.then(|| self.after.clone().after(&[Set(Marker::REPLACEMENT)])));
        } else if is_empty && (plan.flags.import || plan.flags.replicaof) {
            futures.push(
                settled
                    .with(|it| it.data = Data::Part)
                    .after(&[Set(Marker::UNFINISHED)]),
            );
            futures.push(
                self.after
                    .with(|it| it.data = Data::Part)
                    .after(&[Set(Marker::UNFINISHED)]),
            );
        }
        futures.push(settled.with(|it| it.is_damaged = true));
        futures.push(settled.with(|it| it.directory.identity = Stored::Unusable));
        futures.push(settled);
        futures
    }
}

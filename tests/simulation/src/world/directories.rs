//! What the plan has done to each data directory, and what its node may therefore do: start without a
//! loss, refuse to start, or lose exactly what `docs/guarantees.md` admits. All of it is decided before the
//! node runs, from the steps and the files. Nothing that a node does or says changes it.

use std::collections::BTreeSet;

use holdfast_raft::simulation::Promise;
use holdfast_wal::storage::Crash;

use super::World;
use crate::disk::{Damage, Hit, Image};
use crate::hosts::{group_of, is_copy};
use crate::machine::{DirId, Durable, Machine};
use crate::network::Parting;
use crate::oracle::{Database, Origin};
use crate::rules::Rule;

/// The flags that act once, and then not until a start has lacked them.
const FLAGS: [&str; 3] = [REJOIN, FORCE, ACCEPT_LOSS];
const REJOIN: &str = "rejoin";
const FORCE: &str = "force-new-cluster";
const ACCEPT_LOSS: &str = "accept-data-loss";
/// Damage to this many last frames looks like a torn tail, where frames overlap.
const OVERLAPPING_COUNT: usize = 4;

/// What is known of a data directory. It goes with each copy.
#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    /// Its id at its last start.
    id: Option<DirId>,
    /// The database whose entries its node has last committed.
    pub(super) database: Option<Database>,
    /// Whether the plan has ever damaged a frame or a snapshot, or filled its disk. Either may cost it the fallback.
    is_worn: bool,
    damaged_snapshots: BTreeSet<u64>,
    /// Damage to what a start needs, until a start has got past it.
    damage: Option<Hit>,
    /// What it had synced before it was rolled back, until it has caught up.
    forgotten: Option<Promise>,
    /// If its node may begin a new database: the committed entries before this index must stay.
    kept_end: Option<u64>,
}

/// A copy of a directory, and what its log had synced.
#[derive(Clone, Debug)]
pub(super) struct Kept(Image, Directory, Durable);

/// What a machine's start flags allow.
#[derive(Debug, Default)]
pub(super) struct Flags {
    /// Those of its last start.
    last: Vec<&'static str>,
    /// Those that were new at some start since the last that succeeded.
    new: Vec<&'static str>,
}

impl Directory {
    /// Whether its node may stop although it is a member.
    pub(super) const fn is_harmed(&self) -> bool {
        self.damage.is_some() || self.forgotten.is_some()
    }

    /// The index after the newest snapshot that the plan has left intact, or 0.
    fn snapshot_end(&self, image: &Image) -> u64 {
        let snapshots = image.snapshots();
        let intact = snapshots.difference(&self.damaged_snapshots);
        intact.copied().max().unwrap_or(0)
    }
}

impl World<'_> {
    pub(super) fn replace_directory(&mut self, host: u64, image: &Image, directory: Directory) {
        self.end_process(host, Parting::Machine, Crash::KeepsAll);
        self.machine(host).load(image);
        self.host(host).directory = directory;
        // It may lack the records of the flags and of the clock.
        self.host(host).flags.last.clear();
        self.note_unsaved_clock(host);
    }

    pub(super) fn keep(&mut self, host: u64, name: &str) {
        let (machine, directory) = (&self.machines[&host], self.hosts[&host].directory.clone());
        let kept = Kept(
            machine.disk.image(Crash::KeepsAll),
            directory,
            machine.owed(),
        );
        self.host(host).kept.insert(name.to_owned(), kept);
    }

    pub(super) fn restore(&mut self, host: u64, Kept(image, directory, owed): Kept) {
        self.replace_directory(host, &image, directory);
        self.roll_back(host, &image, owed);
        let group = group_of(host);
        let has_newest =
            |it: &Machine| self.hosts[&it.id].directory.database == self.oracle.newest(group);
        if self.is_given_up(&self.machines[&host]) && !self.machines_of(group).any(has_newest) {
            self.note_undone_fork();
        }
    }

    pub(super) fn damage(&mut self, host: u64, damage: Damage) {
        self.kill(host);
        let machine = &self.machines[&host];
        let (mut image, mut directory) = (
            machine.disk.image(Crash::KeepsAll),
            self.hosts[&host].directory.clone(),
        );
        let hit = image.damage(damage, &mut self.chance).unwrap_or_else(|| {
            let step = &self.plan.steps[self.cursor.begun_count - 1].text;
            let text = format!("{step} (n{host} has no such file, and is only killed)");
            self.cursor.skipped.push(text);
            Hit::Nothing
        });
        let is_needed = match hit {
            Hit::Nothing => false,
            Hit::Volume(name) => {
                self.note_damaged_volume(name);
                false
            }
            Hit::Snapshot(end) => {
                directory.damaged_snapshots.insert(end);
                !has_fallback(&self.machines[&host], &directory, &image)
            }
            Hit::Log | Hit::Frame(_) | Hit::Identity => true,
        };
        if is_needed && directory.damage != Some(Hit::Identity) {
            directory.damage = Some(hit);
        }
        directory.is_worn |= !matches!(hit, Hit::Nothing | Hit::Volume(_));
        self.note(format_args!("the damage hits {hit:?}"));
        let end = self.kept_end(&directory, &image);
        self.replace_directory(host, &image, directory);
        let tail_count = if self.plan.hardware.overlaps_writes {
            OVERLAPPING_COUNT
        } else {
            1
        };
        if matches!(hit, Hit::Frame(Some(later_count)) if later_count < tail_count) {
            let in_log = image.terms(end).contains_key(&end.saturating_sub(1));
            self.roll_back(
                host,
                &image,
                Durable::of_entries(if in_log { end } else { 0 }),
            );
        }
    }

    pub(super) fn note_full_disk(&mut self, host: u64) {
        self.host(host).directory.is_worn = true;
    }

    /// Whether a node's log must keep the entries before its snapshot with this end, for the fallback.
    pub(super) fn owes_fallback(&self, host: u64, snapshot_end: u64) -> bool {
        let state = &self.hosts[&host];
        // A log may begin at a snapshot from the leader.
        let is_own = state.learned_from.is_some_and(|it| it < snapshot_end)
            && self.machines[&host].applied_index() >= snapshot_end.checked_sub(1);
        is_own
            && !keeps_one_snapshot(&self.machines[&host])
            && !state.directory.is_worn
            && self.now_ms >= state.lacks_space_until_ms
    }

    /// Notes that a directory has only `owed` left of what it had synced, and that its node cannot tell.
    fn roll_back(&mut self, host: u64, image: &Image, owed: Durable) {
        let (forgotten, id) = (self.machines[&host].synced(), self.machines[&host].dir_id());
        self.machine(host).owe(owed);
        let end = self.kept_end(&self.hosts[&host].directory, image);
        let directory = &mut self.host(host).directory;
        (directory.forgotten, directory.kept_end) =
            (directory.forgotten.max(Some(forgotten)), Some(end));
        let forgets_vote =
            (owed.promise.term, owed.promise.leads) < (forgotten.term, forgotten.leads);
        // A copy from just after a forced start belongs to a database that had no entry yet.
        for database in [self.database_in(host), self.oracle.newest(group_of(host))] {
            if let Some((database, id)) = database.zip(id) {
                let is_unbounded = forgets_vote || end <= self.oracle.log(database).members_index;
                self.quorums.roll_back(database, id, end, is_unbounded);
            }
        }
        self.forget_name_of(host);
    }

    /// The database that a directory belongs to, even if its node has not reported an entry yet.
    fn database_in(&self, host: u64) -> Option<Database> {
        self.hosts[&host]
            .directory
            .database
            .or(self.oracle.newest(group_of(host)))
    }

    /// The index after the committed entries that the intact snapshot and the log behind it have.
    fn kept_end(&self, directory: &Directory, image: &Image) -> u64 {
        let start = directory.snapshot_end(image);
        let (terms, log) = (
            image.terms(start),
            directory.database.map(|it| self.oracle.log(it)),
        );
        let is_kept = |index: &u64| {
            let term = log.and_then(|it| it.term_of(*index));
            term.is_some() && term == terms.get(index).copied()
        };
        start + (start..).take_while(is_kept).count() as u64
    }

    /// Notes what the flags of a start that is about to begin allow.
    pub(super) fn note_flags(&mut self, host: u64) {
        let given = Vec::from_iter(
            FLAGS
                .into_iter()
                .filter(|it| self.machines[&host].will_be_given(it)),
        );
        let state = self.host(host);
        let flags = &mut state.flags;
        flags
            .new
            .extend(given.iter().filter(|it| !flags.last.contains(it)));
        flags.last = given;
        if flags.new.contains(&FORCE) || self.accepts_loss(host) {
            let image = self.machines[&host].disk.image(Crash::KeepsAll);
            let end = self.kept_end(&self.hosts[&host].directory, &image);
            self.host(host).directory.kept_end = Some(end);
        }
    }

    fn accepts_loss(&self, host: u64) -> bool {
        let state = &self.hosts[&host];
        state.flags.new.contains(&ACCEPT_LOSS) && state.directory.damage.is_some()
    }

    /// Judges the directory and the log of a node that has started.
    pub(super) fn judge_start(&mut self, host: u64, forgotten: Option<Promise>) {
        let accepts_loss = self.accepts_loss(host);
        let new_flags = std::mem::take(&mut self.host(host).flags.new);
        let (id, before) = (
            self.machines[&host].dir_id(),
            self.hosts[&host].directory.id,
        );
        if is_copy(host) {
            return;
        }
        if id != before {
            if !new_flags.contains(&REJOIN) {
                self.check_set_aside(host, before);
            }
            self.host(host).directory = Directory {
                id,
                ..Directory::default()
            };
            self.note_unsaved_clock(host);
        }
        self.host(host).directory.damage = None;
        if let Some(lsn) = self.machines[&host].disk.unsynced_frame() {
            let what = format!("n{host} starts without syncing the frame at {lsn}");
            self.oracle.violated(Rule::Durability, what);
        }
        if accepts_loss {
            self.forget_name_of(host);
        } else if let Some(promise) = forgotten {
            self.oracle.violated(
                Rule::Durability,
                format!("the log of n{host} lacks {promise:?}"),
            );
        }
    }

    /// A directory that was rolled back is like any other once it has all that it had forgotten.
    pub(super) fn note_progress(&mut self, host: u64) {
        let machine = &self.machines[&host];
        let (synced, is_current) = (machine.synced(), self.is_current(machine));
        let has_it =
            |it: &mut Promise| is_current && synced.term >= it.term && synced.end >= it.end;
        self.host(host).directory.forgotten.take_if(has_it);
    }

    /// Judges that a node cannot start or go on.
    pub(super) fn judge_failure(&mut self, host: u64, why: &str) {
        if !is_copy(host) && !self.may_fail(host) {
            // A copy that leads can tell the node that it has lost what its own copy acknowledged.
            let has_leading_copy = self
                .machines
                .values()
                .any(|it| is_copy(it.id) && it.leads());
            let rule = if has_leading_copy {
                Rule::Copies
            } else {
                Rule::Exit
            };
            self.oracle
                .violated(rule, format!("{why}; n{host} cannot go on"));
        }
    }

    fn may_fail(&self, host: u64) -> bool {
        let (machine, state) = (&self.machines[&host], &self.hosts[&host]);
        let (directory, group) = (&state.directory, group_of(host));
        let is_single = machine.list.is_empty();
        let can_salvage = is_single
            && self.accepts_loss(host)
            && directory.damage != Some(Hit::Identity)
            && directory.snapshot_end(&machine.disk.image(Crash::KeepsAll)) > 0;
        let lacks_data = directory.database.is_none()
            && self.oracle.newest(group).is_some()
            && !(self.is_member(machine) && self.has_voters_id(machine));
        let is_forced = |it: &Machine| self.hosts[&it.id].flags.last.contains(&FORCE);
        let is_given_up = self.database_in(host) != self.oracle.newest(group)
            || self
                .machines_of(group)
                .any(|it| is_forced(it) && self.hosts[&it.id].directory.kept_end.is_some());
        let cannot_rejoin = machine.list.len() < 2 || machine.was_given("import");
        // A rejoin that has not finished needs its flag again, and excludes a forced start.
        let mistakes_rejoin = state.flags.new.contains(&REJOIN)
            && (!machine.was_given(REJOIN) || machine.was_given(FORCE));
        // A node that has lost its disk and imported anew stops when it meets its former cluster.
        let has_other_database = |it: &Machine| {
            self.database_in(it.id)
                .is_some_and(|it| Some(it) != directory.database)
        };
        let has_imported_anew =
            machine.was_given("import") && self.machines_of(group).any(has_other_database);
        directory.damage.is_some() && !can_salvage
            || has_imported_anew
            || directory.forgotten.is_some() && !is_single
            || !is_single
                && self
                    .database_in(host)
                    .is_some_and(|it| self.may_lose_entries(it))
            || lacks_data
            || is_given_up
            || state.flags.new.contains(&FORCE)
            || machine.was_given(REJOIN) && cannot_rejoin
            || mistakes_rejoin
            || self.now_ms < state.lacks_space_until_ms
            || is_single && self.has_unsaved_clock(host)
    }

    /// Notes the database in which a node has committed an entry.
    pub(super) fn note_database(&mut self, host: u64, database: Database) {
        let directory = &mut self.host(host).directory;
        (directory.database, directory.kept_end) = (Some(database), None);
    }

    /// Judges that a node begins a new database in place of its group's. Returns what that must keep.
    pub(super) fn judge_fork(&mut self, host: u64, newest: Database) -> Origin {
        let directory = &self.hosts[&host].directory;
        let is_voter = |it: &Machine| self.is_member(it) && self.has_voters_id(it);
        // Founders that have all lost their disks start anew.
        let is_new =
            directory.database.is_none() && !self.machines_of(group_of(host)).any(is_voter);
        let origin = Origin {
            database: directory.database.unwrap_or(newest),
            kept_end: directory.kept_end.unwrap_or(0),
        };
        if directory.kept_end.is_none() && !is_new {
            self.oracle.violated(
                Rule::OneDatabase,
                format!("n{host} begins a second database"),
            );
        }
        if origin.kept_end == 0 && !self.machines[&host].list.is_empty() {
            self.note_empty_cluster();
        }
        self.host(host).directory.forgotten = None;
        origin
    }
}

/// Whether a node must start although a snapshot is damaged. A member's log may begin at one from its leader.
fn has_fallback(machine: &Machine, directory: &Directory, image: &Image) -> bool {
    let start = directory.snapshot_end(image);
    let is_promised = machine.list.is_empty() && !keeps_one_snapshot(machine);
    let is_older = image.snapshots().last() == Some(&start);
    is_older || !directory.is_worn && (is_promised || image.terms(start).contains_key(&start))
}

fn keeps_one_snapshot(machine: &Machine) -> bool {
    let count = machine.options.get("holdfast-snapshot-generations");
    count.is_some_and(|it| it == "1")
}

//! Tries every start on every directory that starts, crashes and a running node can leave behind, and
//! checks the three rules of `docs/internals/start.md`.

mod model;
mod table;

use std::collections::{BTreeSet, HashSet};

use holdfast_raft::Survivor;

use super::decision::{Question, Refusal};
use super::facts::{Facts, Flags, Staging, Stored};
use super::steps::Step;
use crate::storage::marker::Marker;
use model::{Data, End, Run, World};

#[test]
fn every_start_of_every_reachable_directory_keeps_the_rules() {
    let (starts, mut waiting) = (model::starts(), World::origins());
    let mut seen = HashSet::<World>::from_iter(waiting.clone());
    let mut outcomes = BTreeSet::new();
    while let Some(world) = waiting.pop() {
        for run in starts.iter().flat_map(|start| Run::all(&world, start)) {
            a_refusal_changes_nothing(&run);
            a_crash_does_no_harm(&run);
            a_leftover_flag_does_no_harm(&run);
            a_flag_that_peers_have_refused_is_spent(&run);
            own_data_needs_nobody(&run);
            no_data_is_guessed(&run);
            a_replica_stays_one(&run);
            an_old_directory_is_raised_alone(&run);
            outcomes.extend(run.outcomes());
            let next = run.crashes.iter().cloned().chain(run.futures());
            let next = next.map(World::without_duties);
            waiting.extend(next.filter(|it| seen.insert(it.clone())));
        }
    }
    println!("{} directories, {} starts", seen.len(), starts.len());
    assert_eq!(outcomes, table::outcomes(), "each outcome needs a row");
}

/// Only the records of the flags may change.
fn a_refusal_changes_nothing(run: &Run) {
    let without_records = |world: &World| {
        let mut world = world.clone();
        for marker in [Marker::FORCED, Marker::REJOINED, Marker::LOSS_ACCEPTED] {
            world.directory.markers.remove(marker);
        }
        world
    };
    if matches!(run.end, End::Refused(_)) {
        let (after, before) = (without_records(&run.after), without_records(&run.before));
        assert_eq!(after, before, "{run:#?}");
    }
}

/// After a crash, the same command ends as if it had not been interrupted, or had been given twice.
fn a_crash_does_no_harm(run: &Run) {
    for crash in &run.crashes {
        let retry = Run::of(crash, &run.start);
        let is_like = |other: &Run| retry.after == other.after && retry.serves() == other.serves();
        let is_harmless = is_like(run) || is_like(&Run::of(&run.after, &run.start));
        assert!(is_harmless, "{retry:#?} after a crash of {run:#?}");
    }
}

/// A node that has got its data starts again with the same flags, although nobody answers.
fn a_leftover_flag_does_no_harm(run: &Run) {
    let Some(settled) = run.settled() else {
        return;
    };
    let again = Run::of(&settled, &model::unanswered(&run.start));
    let End::Serves(plan) = &again.end else {
        panic!("{again:#?} after {run:#?}");
    };
    let imports = plan.flags.import && !run.start.role.is_member();
    let acts = plan.flags.force || plan.flags.accept_loss || imports;
    assert!(
        !acts && !again.steps.contains(&Step::MoveFiles),
        "{again:#?} after {run:#?}"
    );
}

/// The operator stops the other nodes next, and may start this one as before.
fn a_flag_that_peers_have_refused_is_spent(run: &Run) {
    let is_refused = matches!(
        run.end,
        End::Refused(Refusal::Force(_) | Refusal::OlderGroup(_))
    );
    if is_refused && run.before.directory.staging == Staging::Nobody {
        let again = Run::of(&run.after, &model::unanswered(&run.start));
        let acts = |step: &Step| matches!(step, Step::LeaveCluster | Step::MoveFiles);
        assert!(!again.steps.iter().any(acts), "{again:#?} after {run:#?}");
    }
}

fn own_data_needs_nobody(run: &Run) {
    let World {
        directory,
        data,
        is_damaged,
    } = &run.before;
    let is_intact = *data == Data::Own
        && !is_damaged
        && directory.identity != Stored::Unusable
        && directory.staging == Staging::Nobody
        && !directory.has(Marker::OUTDATED)
        && !directory.has(Marker::DIVERGED);
    let Flags {
        rejoin,
        force,
        import,
        export,
        replicaof,
        ..
    } = run.start.flags;
    if is_intact {
        assert_ne!(run.asked, Some(Question::Backup), "{run:#?}");
        assert!(rejoin || run.after.data == Data::Own, "{run:#?}");
        let is_growing_replica = directory.has(Marker::REPLICA) && run.start.role.is_member();
        let is_plain = !(rejoin || force || import || export || replicaof || is_growing_replica);
        // An old directory asks for older peers, and starts if none answers.
        let is_asking_due = directory.old_level.is_some() && run.asked == Some(Question::Peers);
        let serves = run.serves() || matches!(run.end, End::Refused(Refusal::OlderGroup(_)));
        let is_unhindered = serves && (run.asked.is_none() || is_asking_due);
        assert!(!is_plain || is_unhindered, "{run:#?}");
    }
}

/// No start lets it take writes beside its primary.
fn a_replica_stays_one(run: &Run) {
    if let End::Serves(plan) = &run.end
        && run.after.directory.has(Marker::REPLICA)
        && !plan.flags.export
    {
        assert!(
            plan.flags.replicaof && !run.start.role.is_member(),
            "{run:#?}"
        );
        let is_copy = |world: &World| world.directory.has(Marker::COPY);
        assert_eq!(is_copy(&run.after), is_copy(&run.before), "{run:#?}");
    }
}

/// Nothing runs on an old directory, and none is raised while its cluster runs an older release.
fn an_old_directory_is_raised_alone(run: &Run) {
    let has_older_peer = run
        .start
        .peers
        .iter()
        .flatten()
        .any(|it| it.1 == Survivor::Outdated);
    assert_eq!(
        matches!(run.end, End::Refused(Refusal::OlderGroup(_))),
        has_older_peer,
        "{run:#?}"
    );
    let is_old = run.after.directory.old_level.is_some();
    assert!(!(run.serves() && is_old), "{run:#?}");
}

/// A node without a source serves nothing doubtful, and starts empty only if nothing can be restored.
fn no_data_is_guessed(run: &Run) {
    let End::Serves(plan) = &run.end else {
        return;
    };
    let (Facts { role, backup, .. }, flags) = (&run.start, plan.flags);
    let found = &run.before.directory;
    let is_doubtful = found.has(Marker::OUTDATED) || found.has(Marker::DIVERGED);
    let data = match run.steps.contains(&Step::NameFolder) {
        true => Data::Nothing,
        false => run.before.data,
    };
    assert!(
        !is_doubtful || flags.force || data == Data::Nothing,
        "{run:#?}"
    );
    if flags.import || flags.replicaof {
        return;
    }
    assert!(!matches!(data, Data::Part | Data::Staged), "{run:#?}");
    let may_be_empty = !flags.rejoin && plan.obstacle.is_none();
    if data == Data::Nothing && may_be_empty {
        let left = &run.after.directory;
        assert!(
            left.earlier_data.is_none() && !left.has(Marker::REPLACEMENT),
            "{run:#?}"
        );
        assert!(
            !role.has_backup_location || *backup == Some(Ok(false)),
            "{run:#?}"
        );
    }
}

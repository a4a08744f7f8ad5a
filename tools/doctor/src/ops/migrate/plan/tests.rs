//! Runs the plan against a model of both sides, through every order of steps, faults and kills.

mod model;

use std::collections::HashSet;

use self::model::{Kind, Mishap, World};
use super::super::facts::{Fence, Holdfast, Sentinels, Source};
use super::{Finding, Goal, Next, Run, Step, next};

const GOALS: [Goal; 5] = [
    Goal::Check,
    Goal::Copy,
    Goal::CutOver,
    Goal::Abort,
    Goal::GoBack,
];
const MISHAPS: [Mishap; 6] = [
    Mishap::Stopped,
    Mishap::OpenNode,
    Mishap::NoFile,
    Mishap::Unfit,
    Mishap::BadUser,
    Mishap::FullBuffer,
];
/// More than any run needs.
const STEPS_MAX: usize = 40;

/// Every world that runs can lead to. A step may fail, lose its reply, or take effect after the servers
/// have moved on. At any point a run may give up, or be killed and followed by one with any goal.
fn reachable(kind: Kind) -> HashSet<World> {
    let mut open = vec![(World::new(kind), Goal::Copy, Run::default())];
    let mut seen = HashSet::new();
    while let Some(state @ (world, goal, run)) = open.pop() {
        if !seen.insert(state) {
            continue;
        }
        let mut given_up = run;
        given_up.has_given_up = true;
        open.push((world, goal, given_up));
        open.extend(GOALS.map(|goal| (world, goal, Run::default())));
        open.extend(world.events().map(|world| (world, goal, run)));
        open.extend(world.with_restarted_source().map(|it| (it, goal, run)));
        let Next::Do(step) = next(&world.facts(), goal, run) else {
            continue;
        };
        assert!(goal != Goal::Check || step == Step::Check, "{state:?}");
        let after = |result: Result<(), ()>| {
            let mut run = run;
            run.note(step, &result);
            run
        };
        open.push((world, goal, after(Err(()))));
        for before in world.events().chain([world]) {
            if let Some(changed) = before.after(step) {
                open.extend([Ok(()), Err(())].map(|result| (changed, goal, after(result))));
            }
            if let Some(changed) = before.after_half_of(step) {
                open.push((changed, goal, after(Err(()))));
            }
        }
    }
    seen.into_iter().map(|(world, ..)| world).collect()
}

/// A run without further faults. It waits as the real loop does.
fn finish(mut world: World, goal: Goal, mut run: Run) -> (World, Next) {
    for _ in 0..STEPS_MAX {
        match next(&world.facts(), goal, run) {
            Next::Do(step) => {
                let changed = world.after(step);
                run.note(step, &changed.map(drop).ok_or(()));
                world = changed.unwrap_or(world);
            }
            Next::Wait(finding) => match world.progress() {
                Some(later) => world = later,
                None if run.has_given_up => return (world, Next::Stop(finding)),
                None => run.has_given_up = true,
            },
            end => return (world, end),
        }
    }
    panic!("{goal:?} does not end: {world:?}");
}

fn check_every_course(kind: Kind) {
    let worlds = reachable(kind);
    let reaches = |state| worlds.iter().any(|it| it.holdfast == state);
    assert!(reaches(Holdfast::Promoted), "{kind:?}");
    assert_eq!(reaches(Holdfast::InDoubt), kind != Kind::Cluster);
    for world in worlds {
        let (source_writes, holdfast_writes) = world.writers();
        assert!(!(source_writes && holdfast_writes), "{world:?}");
        assert!(world.keeps_every_write(), "{world:?}");
        check_interrupt(world);
        for goal in [Goal::Copy, Goal::CutOver, Goal::Abort, Goal::GoBack] {
            check_rerun(world, goal);
            for mishap in MISHAPS {
                check_mishap(world, goal, mishap);
            }
        }
        if let Some(restarted) = world.with_restart_after_promotion() {
            let (end, last) = finish(restarted, Goal::CutOver, Run::default());
            assert!(
                last != Next::Done || end.writers() == (false, true),
                "{end:?}"
            );
        }
    }
}

/// After Ctrl-C or a timeout, one side takes writes if both can be read.
fn check_interrupt(world: World) {
    let run = Run {
        has_given_up: true,
        ..Run::default()
    };
    let (end, _) = finish(world, Goal::CutOver, run);
    let is_decided = end.writers() != (false, false);
    assert!(is_decided || !world.is_whole(), "{world:?} to {end:?}");
}

/// A mishap that lasts never ends as a success, and stops a cut-over that has not begun.
fn check_mishap(mut world: World, goal: Goal, mishap: Mishap) {
    world.mishap = Some(mishap);
    let run = Run {
        copies_users: matches!(goal, Goal::Copy | Goal::CutOver),
        ..Run::default()
    };
    let (end, last) = finish(world, goal, run);
    let course = || format!("{goal:?} from {world:?} to {end:?}: {last:?}");
    assert!(end.keeps_every_write(), "{}", course());
    assert_ne!(end.writers(), (true, true), "{}", course());
    let is_promoted = end.holdfast == Holdfast::Promoted;
    let may_succeed = match mishap {
        _ if !run.copies_users => true,
        Mishap::Stopped | Mishap::OpenNode | Mishap::BadUser => false,
        Mishap::NoFile => !is_promoted,
        Mishap::Unfit => is_promoted,
        Mishap::FullBuffer => is_promoted || end.holdfast == Holdfast::InSync,
    };
    assert!(last != Next::Done || may_succeed, "{}", course());
    if world.holdfast == Holdfast::Empty {
        assert!(!is_promoted || mishap == Mishap::NoFile, "{}", course());
    }
    if mishap == Mishap::Stopped && last != Next::Done {
        let (end, last) = finish(world, goal, Run::default());
        assert!(last != Next::Done || end.is_secured, "{}", course());
    }
}

fn check_rerun(world: World, goal: Goal) {
    let (end, last) = finish(world, goal, Run::default());
    let course = format!("{goal:?} from {world:?} to {end:?}: {last:?}");
    match (goal, last) {
        (Goal::CutOver, Next::Done) => {
            assert_eq!(end.writers(), (false, true), "{course}");
            assert_eq!(end.sentinels, Sentinels::None, "{course}");
        }
        (Goal::Abort | Goal::GoBack, Next::Done) => {
            assert_eq!(end.writers(), (true, false), "{course}");
            assert!(!end.has_settings, "{course}");
            assert!(goal == Goal::GoBack || end.holdfast == Holdfast::Empty);
        }
        (_, Next::Done) => assert_ne!(end.writers(), (false, false), "{course}"),
        (_, Next::Stop(Finding::NoWayBackToCluster)) => assert_eq!(end, world),
        (_, Next::Stop(Finding::NoHoldfast | Finding::NoSource | Finding::Undecided)) => {
            assert!(!world.is_whole(), "{course}");
        }
        (_, Next::Stop(Finding::LastCopy)) => assert!(!world.is_whole(), "{course}"),
        (_, Next::Stop(finding)) => {
            assert_ne!(end.writers(), (false, false), "{course}");
            assert_ne!(finding, Finding::BothTakeWrites, "{course}");
        }
        _ => panic!("{course}"),
    }
    assert!(last != Next::Done || !end.is_armed, "{course}");
    assert!(end.keeps_every_write(), "{course}");
    if last == Next::Done && end.holdfast == Holdfast::Promoted {
        assert!(end.is_secured, "{course}");
    }
}

#[test]
fn no_course_of_events_harms_a_primary() {
    check_every_course(Kind::Primary);
}

#[test]
fn no_course_of_events_harms_a_watched_primary() {
    check_every_course(Kind::Watched);
}

#[test]
fn no_course_of_events_harms_a_redis_cluster() {
    check_every_course(Kind::Cluster);
}

#[test]
fn without_faults_each_goal_is_reached() {
    for kind in [Kind::Primary, Kind::Watched, Kind::Cluster] {
        let reach = |world, goal| {
            let (end, last) = finish(world, goal, Run::default());
            assert_eq!(last, Next::Done, "{goal:?} {end:?}");
            end
        };
        let start = World::new(kind);
        assert_eq!(reach(start, Goal::Check), start);
        assert_eq!(reach(reach(start, Goal::Copy), Goal::Abort), start);
        let moved = reach(start, Goal::CutOver);
        if kind != Kind::Cluster {
            assert_eq!((moved.source, moved.fence), (Source::Follower, Fence::Off));
            assert_eq!(reach(moved, Goal::GoBack), reach(start, Goal::Copy));
        }
    }
}

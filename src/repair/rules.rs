//! Decides from the replicated records whether a node's repair may begin or go on.

use std::collections::BTreeMap;

use holdfast_engine::repairs::{Repair, Role, Stage};
use holdfast_wal::mutants::{Mutant, has};

/// The period of `holdfast-self-repairs-per-day`.
const DAY_MS: i64 = 24 * 60 * 60 * 1000;
/// How many start times a node's record keeps, which also caps the count of its repairs. The default
/// limit needs nine years to get there.
const TIMES_COUNT_MAX: usize = 10_000;

/// A node that asks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) id: u64,
    /// The directory and the role of the member with that id, which does not answer.
    pub(super) member: Option<(u128, Role)>,
    pub(super) now_ms: i64,
    pub(super) per_day_max: usize,
}

/// Why a repair does not begin.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Objection {
    /// The node was removed on purpose, or never added.
    NoMember,
    /// This other node is being repaired.
    Other(u64),
    /// The rate limit is reached. With the record that says so.
    TooOften(Repair),
}

/// The record that must be committed before the next step.
pub(super) fn admit(repairs: &BTreeMap<u64, Repair>, case: Case) -> Result<Repair, Objection> {
    let known = repairs.get(&case.id).cloned();
    let mut repair = known.unwrap_or_else(|| Repair::of(case.id));
    let mut is_wanted = matches!(repair.stage, Stage::Awaited | Stage::Running);
    if has(Mutant::RemovedNodeReturns) {
        is_wanted = true;
    }
    if case.member.is_none() && !is_wanted {
        return Err(Objection::NoMember);
    }
    let is_other = |it: &&Repair| it.node != case.id && it.stage == Stage::Running;
    if let Some(other) = repairs.values().find(is_other) {
        return Err(Objection::Other(other.node));
    }
    if let Some((dir_id, role)) = case.member
        && (repair.stage, repair.lost_dir_id) != (Stage::Running, dir_id)
    {
        // A voter that is lost again before its promotion is a learner by now.
        if repair.stage == Stage::Ended || role == Role::Voter {
            repair.role = role;
        }
        repair.lost_dir_id = dir_id;
        let is_recent = |began_ms: &&i64| case.now_ms.saturating_sub(**began_ms) < DAY_MS;
        if repair.began_ms.iter().filter(is_recent).count() >= case.per_day_max {
            repair.stage = Stage::Halted;
            return Err(Objection::TooOften(repair));
        }
        if repair.began_ms.len() >= TIMES_COUNT_MAX {
            repair.began_ms.remove(0);
        }
        repair.began_ms.push(case.now_ms);
    }
    repair.stage = Stage::Running;
    Ok(repair)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn ask(
        repairs: &mut BTreeMap<u64, Repair>,
        (id, now_ms): (u64, i64),
        member: Option<(u128, Role)>,
    ) -> Result<(Role, usize), Objection> {
        let case = Case {
            id,
            member,
            now_ms,
            per_day_max: 2,
        };
        let admitted = admit(repairs, case);
        if let Ok(repair) | Err(Objection::TooOften(repair)) = &admitted {
            repairs.insert(id, repair.clone());
        }
        admitted.map(|it| (it.role, it.began_ms.len()))
    }

    #[test]
    fn each_lost_directory_counts_once_and_limits_repairs_for_a_day() {
        let repairs = &mut BTreeMap::new();
        let (voter, learner) = (Some((1, Role::Voter)), |id| Some((id, Role::Learner)));
        assert_eq!(ask(repairs, (3, 0), None), Err(Objection::NoMember));
        assert_eq!(ask(repairs, (3, 0), voter), Ok((Role::Voter, 1)));
        assert_eq!(ask(repairs, (3, 1), voter), Ok((Role::Voter, 1)));
        assert_eq!(ask(repairs, (3, 2), None), Ok((Role::Voter, 1)));
        assert_eq!(ask(repairs, (4, 3), voter), Err(Objection::Other(3)));
        assert_eq!(ask(repairs, (3, 4), learner(2)), Ok((Role::Voter, 2)));
        let halted = ask(repairs, (3, DAY_MS - 1), learner(3));
        assert_matches!(halted, Err(Objection::TooOften(_)));
        assert_eq!(ask(repairs, (3, DAY_MS), learner(3)), Ok((Role::Voter, 3)));
    }

    #[test]
    fn a_record_stops_growing() {
        let mut full = Repair::of(3);
        full.began_ms = vec![0; TIMES_COUNT_MAX];
        let repairs = &mut BTreeMap::from([(3, full)]);
        let asked = ask(repairs, (3, DAY_MS), Some((1, Role::Voter)));
        assert_eq!(asked, Ok((Role::Voter, TIMES_COUNT_MAX)));
        assert_eq!(repairs[&3].began_ms.last(), Some(&DAY_MS));
    }

    #[test]
    fn a_learner_returns_as_a_learner() {
        let asked = ask(&mut BTreeMap::new(), (4, 0), Some((1, Role::Learner)));
        assert_eq!(asked, Ok((Role::Learner, 1)));
    }
}

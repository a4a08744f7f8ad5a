//! The warnings of SHARD STATUS. Each says what is wrong, and what repairs it.

use holdfast_engine::slots::recovery::Recovery;

use crate::platform::digest;
use crate::shards::plans::report::{Report, Reports};
use crate::shards::{ownerless, strangers};

const USERS_REMEDY: &str = "compare them with SHARD EACH ACL LIST, and set each with SHARD EACH ACL SETUSER name reset ...";
const FUNCTIONS_REMEDY: &str = "compare them with SHARD EACH FUNCTION LIST, and load each library with SHARD EACH FUNCTION LOAD REPLACE";
const CHANGES_REMEDY: &str =
    "compare them with SHARD EACH CHANGES LIST, and create each with SHARD EACH CHANGES CREATE";

/// All warnings, the most urgent first.
pub(super) fn all(reports: &Reports) -> Vec<String> {
    let errors = reports.values().filter_map(|it| it.as_ref().err());
    let mut warnings: Vec<_> = errors.cloned().collect();
    warnings.extend(unserved(reports));
    warnings.extend(left_out(reports));
    warnings.extend(different_moments(reports));
    warnings.extend(unprotected(reports));
    let mut answered = answered(reports);
    if let Some(first) = answered.next() {
        warnings.extend(answered.flat_map(|other| differences(first, other)));
    }
    warnings
}

/// The slots that are not served although their shards answer.
pub(super) fn unserved(reports: &Reports) -> Vec<String> {
    let fences = reports.values().flatten().filter_map(|it| it.fence.clone());
    let lost: Vec<_> = reports.values().flatten().flat_map(Report::lost).collect();
    let runs = ownerless::runs(&lost).into_iter();
    fences.chain(runs.map(ownerless::describe)).collect()
}

/// The shards that lack the state of the newest recovery of all shards, although another has it.
pub(super) fn left_out(reports: &Reports) -> Vec<String> {
    let recoveries = answered(reports).filter_map(|(shard, it)| Some((shard, it.recovery()?)));
    let of_all = recoveries.filter(|(_, it)| is_of_all_shards(*it));
    let Some((first, recovery)) = of_all.max_by_key(|(_, it)| it.imported_ms) else {
        return Vec::new();
    };
    let belongs = |report: &Report| match report.recovery() {
        Some(own) if own.cut == recovery.cut => true,
        Some(own) if own.conflicts_with(recovery) => false,
        _ => report.is_recovered_since(recovery.moment_ms),
    };
    let strays = answered(reports).filter(|(_, it)| it.state != "retired" && !belongs(it));
    let describe = |(shard, _)| {
        format!(
            "shard {shard} was left out of the recovery of all shards to {} (Unix ms), which shard {first} has imported, so work that \
             spans them may be there in part; if that recovery has a file for this shard, set its data directories aside and import \
             that file; see {}",
            recovery.moment_ms,
            strangers::RUNBOOK
        )
    };
    strays.map(describe).collect()
}

/// `holdfast-doctor recover` names the cut of all shards by its moment. SHARD BACKUP gives it a random
/// id, and one of its files may well be restored alone.
fn is_of_all_shards(recovery: Recovery) -> bool {
    recovery.cut == digest::digest([recovery.moment_ms.to_string().as_bytes()])
}

/// The shards that were lost together, and recovered to different moments.
fn different_moments(reports: &Reports) -> Option<String> {
    let all = || answered(reports).filter_map(|(shard, it)| Some((shard, it.recovery()?)));
    let moments: Vec<_> = all()
        .filter(|(_, one)| all().any(|(_, other)| one.conflicts_with(other)))
        .map(|(shard, it)| format!("shard {shard} to {}", it.moment_ms))
        .collect();
    (!moments.is_empty()).then(|| {
        format!(
            "shards were recovered to different moments ({}, in Unix ms), so work that spans them may be there in part; `holdfast-doctor recover` finds one moment for all",
            moments.join(", ")
        )
    })
}

/// The nodes that ask for no password, if any other does.
fn unprotected(reports: &Reports) -> Vec<String> {
    let (protected, open): (Vec<_>, Vec<_>) = answered(reports)
        .flat_map(|(shard, report)| report.needs_login.iter().map(move |node| (shard, node)))
        .partition(|(_, (_, needs_login))| **needs_login);
    let open = open.into_iter().filter(|_| !protected.is_empty());
    open.map(|(shard, (node, _))| {
        format!("node {node} of shard {shard} asks for no password, but other nodes do; set `requirepass` there")
    })
    .collect()
}

fn differences((first_id, first): (u32, &Report), (id, other): (u32, &Report)) -> Vec<String> {
    let mut warnings = Vec::new();
    for (what, differ, remedy) in [
        (
            "change streams",
            other.change_rules != first.change_rules,
            CHANGES_REMEDY,
        ),
        ("users", other.users != first.users, USERS_REMEDY),
        (
            "functions",
            other.libraries != first.libraries,
            FUNCTIONS_REMEDY,
        ),
    ] {
        if differ {
            warnings.push(format!(
                "shards {first_id} and {id} have different {what}, so no slot can move between them; {remedy}"
            ));
        }
    }
    // Another version may lack an option.
    let settings = first.settings.iter();
    let differing =
        settings.filter(|(name, value)| other.settings.get(*name).is_some_and(|it| it != *value));
    let names: Vec<_> = differing.map(|(name, _)| name.as_str()).collect();
    if !names.is_empty() {
        warnings.push(format!(
            "shards {first_id} and {id} have different settings; compare them with SHARD EACH CONFIG GET {}, and set each with SHARD EACH CONFIG SET",
            names.join(" ")
        ));
    }
    warnings
}

fn answered(reports: &Reports) -> impl Iterator<Item = (u32, &Report)> {
    let all = reports.iter();
    all.filter_map(|(id, report)| Some((*id, report.as_ref().ok()?)))
}

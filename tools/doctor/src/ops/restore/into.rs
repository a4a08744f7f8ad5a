//! Puts keys of a past state back into a running server.
//!
//! One RESTORE stores each key, so it appears whole or not at all, and the server decides atomically
//! whether it exists. Only `--exact` deletes keys, and a run that was cut short can be repeated.
//!
//! | file | job |
//! |---|---|
//! | `restorer` | decides about each key, and writes it |
//! | `ledgers` | finds the later ids of the selected ledgers, which are restored whole |
//! | `memory` | keeps a restore from evicting keys |
//! | `surplus`, `undone` | find the keys that only the server has; the ONCE records of undone requests |
//! | `join`, `change_streams` | keep `--exact` from deleting keys that the state knows nothing about |
//! | `source` | refuses a source that is probably the wrong one |
//! | `others` | brings search indexes back, and names what else is still gone |
//! | `tally`, `named` | count what became of each key; list those that need attention |

mod change_streams;
mod join;
mod ledgers;
mod memory;
mod named;
mod others;
mod restorer;
mod source;
mod surplus;
mod tally;
mod undone;

use self::source::Relation;
use super::target::Rebuilt;
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::progress::Progress;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::ops::selection::Selection;

pub(crate) use named::{Named, Reason};
pub(crate) use others::Others;
pub(crate) use restorer::{OnExisting, OnSurplus, Plan, Restorer};
pub(crate) use tally::{NO_MATCH, Tally};

/// Gives all keys to a restorer. It may be called twice.
pub(crate) type Keys<'k> =
    &'k mut dyn FnMut(&mut Rebuilt<'_>, &mut Restorer<'_>) -> Result<(), DoctorError>;

/// Restores the keys, and checks the result. An error ends up in the tally, which must say how far
/// the restore came.
pub(crate) fn restore(
    plan: Plan<'_>,
    named: Named,
    (state, selection): (&mut Rebuilt<'_>, &Selection),
    keys: Keys<'_>,
) -> Tally {
    let dry_run = Plan {
        is_dry_run: true,
        ..plan
    };
    let mut trial = Restorer::new(dry_run, Named::discarding());
    let relation = Relation::of(state, &mut trial.nodes);
    if let Some(why) = refusal(trial, relation, (state, selection), keys) {
        let mut nothing = Restorer::new(plan, named).finish(Ok(()));
        (nothing.stopped, nothing.is_refused) = (Some(why), true);
        return nothing;
    }
    let (mut restorer, untouched_ms) = (Restorer::new(plan, named), now_ms() - 1);
    let result = keys(state, &mut restorer)
        .and_then(|()| check_result(state, selection, &mut restorer))
        .and_then(|()| verify(state, selection, &mut restorer))
        .map(|()| relation.comment(state, &mut restorer, untouched_ms));
    restorer.finish(result)
}

/// Why the restore must not begin. Evicted and overwritten keys do not come back, and foreign ones
/// cannot be told apart later, so a dry run goes first wherever either may happen.
fn refusal(
    mut trial: Restorer<'_>,
    relation: Relation,
    (state, selection): (&mut Rebuilt<'_>, &Selection),
    keys: Keys<'_>,
) -> Option<String> {
    let plan = trial.plan;
    if relation.is_pointless(state, &plan) {
        return Some(source::undoes_nothing(state, &plan, &trial.tally));
    }
    if let Err(error) = surplus::check_can_delete(state, selection, &mut trial) {
        return trial.finish(Err(error)).stopped;
    }
    let must_destroy_nothing = relation.must_destroy_nothing(&plan);
    let keys_count = relation.keys_of_used_server(&mut trial);
    if !must_destroy_nothing && keys_count.is_none() && !trial.may_evict() {
        return None;
    }
    let mut result = keys(state, &mut trial);
    if must_destroy_nothing && plan.on_surplus == Some(OnSurplus::Delete) {
        result = result.and_then(|()| surplus::settle(state, selection, &mut trial));
    }
    let tally = trial.finish(result);
    if must_destroy_nothing && tally.destroyed_count() > 0 {
        return Some(source::would_destroy(state, &tally));
    }
    match keys_count {
        Some(count) if tally.stopped.is_none() && !tally.has_found_only_restored(count) => {
            Some(source::would_mix(state, &tally))
        }
        _ => tally.stopped,
    }
}

/// Finds what the server has beyond the restored keys.
fn check_result(
    state: &mut Rebuilt<'_>,
    selection: &Selection,
    restorer: &mut Restorer<'_>,
) -> Result<(), DoctorError> {
    restorer.flush();
    let (None, Some(on_surplus)) = (&restorer.tally.stopped, restorer.plan.on_surplus) else {
        return undone::settle_records_of_ledgers(state, selection, restorer);
    };
    let records = undone::settle_records(state, selection, restorer);
    let keys = match surplus::settle(state, selection, restorer) {
        Err(error) if on_surplus == OnSurplus::Delete => return Err(error),
        result => result,
    };
    let tally = &mut restorer.tally;
    // `--replace` only names the newer keys, but a record that remains makes a retry fail.
    for (what, result, list) in [
        ("keys that were created since", keys, &mut tally.warnings),
        (
            "ONCE records of undone requests",
            records,
            &mut tally.not_done,
        ),
    ] {
        if let Err(error) = result {
            state.interrupt.check()?;
            list.push(format!("cannot list the {what}: {}", error.with_causes()));
        }
    }
    Ok(())
}

/// Reads the keys of `--exact` back. They return one by one, so a transaction that has run meanwhile
/// may have lost one half. Its other half then shows as a change.
fn verify(
    state: &mut Rebuilt<'_>,
    selection: &Selection,
    restorer: &mut Restorer<'_>,
) -> Result<(), DoctorError> {
    let Restorer { plan, tally, .. } = restorer;
    let is_exact = plan.on_surplus == Some(OnSurplus::Delete) && !plan.is_dry_run;
    if !is_exact || tally.stopped.is_some() || tally.refused > 0 {
        return Ok(());
    }
    // The keys that this pass skips have been counted already.
    let counted = (tally.expired, tally.other_databases);
    let result = put_selected(state, selection, &OnExisting::Verify, restorer);
    restorer.flush();
    let tally = &mut restorer.tally;
    (tally.expired, tally.other_databases) = counted;
    if tally.unverified > 0 {
        let count = tally.unverified;
        tally.not_done.push(format!(
            "{count} keys cannot be read back, so a write to them during the restore would not show"
        ));
    }
    result
}

/// Gives the selected keys of a state to a restorer.
pub(crate) fn put_selected(
    state: &mut Rebuilt<'_>,
    selection: &Selection,
    on_existing: &OnExisting,
    restorer: &mut Restorer<'_>,
) -> Result<(), DoctorError> {
    let interrupt = state.interrupt;
    let clock = WallClock::of(state.timeline, interrupt)?;
    let mut ledgers = std::collections::BTreeSet::new();
    state.for_each_part(&mut |part, _| {
        let (progress, mut seen) = (Progress::of_keys("Restoring", part.len(), interrupt), 0);
        part.for_each_stored(&mut |key| {
            let is_wanted =
                selection.wants_stored(&key) && !key.name().starts_with(restorer::STAGING);
            if let Some(name) = part.ledger_of(&key) {
                ledgers.extend(is_wanted.then(|| (key.database(), name.to_vec())));
            } else if is_wanted {
                let on_existing = match part.is_change_stream(key.database(), key.name()) {
                    true if matches!(on_existing, OnExisting::Verify) => return progress.at(seen),
                    true => OnExisting::Skip,
                    false => on_existing.clone(),
                };
                key.with_deadlines(
                    |at| clock.deadline(at),
                    |key| restorer.put(key, on_existing),
                );
            }
            seen += 1;
            progress.at(seen)
        })
    })?;
    ledgers::put_all(state, ledgers, on_existing, restorer)
}

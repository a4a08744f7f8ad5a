//! Checks whether the state before a flush still suffers from an earlier one. After FLUSHALL,
//! INCRBY and FLUSHALL it has only the increment, and restoring that would prevent the real repair.

use super::Repair;
use super::merge::Merge;
use crate::base::error::DoctorError;
use crate::base::report::printable;
use crate::inputs::timeline::batch_cursor::Batch;
use crate::ops::restore::flush::{Flush, failed};
use crate::ops::restore::target::Target;
use crate::ops::selection::Selection;

/// Returns what will still be missing of `removed` once `chosen` is undone.
///
/// # Errors
/// A key that would be restored was built on what an earlier flush had emptied.
pub(crate) fn check_earlier_flushes(
    target: &Target<'_>,
    chosen: &Flush,
    removed: &Selection,
) -> Result<Vec<String>, DoctorError> {
    let mut missing = Vec::new();
    for (earlier, removed) in chosen.earlier_of(removed) {
        let merge = match repair_between(target, earlier, chosen, &removed) {
            Ok(repair) => repair.merge,
            Err(error) => {
                target.interrupt.check()?;
                missing.push(format!(
                    "cannot tell what {earlier} removed: {}",
                    error.with_causes()
                ));
                continue;
            }
        };
        merge.repaired.for_each_stored(&mut |key| match merge.actual.has(key.database(), key.name()) {
            false => Ok(()),
            true => Err(failed(target, format!(
                "{} was removed by {earlier}, and written again before {chosen}; `--skip-flush --to-index {}` undoes both, \
                 and `--to-index {}` only the later one",
                printable(key.name()), earlier.before.index, chosen.before.index
            ))),
        })?;
        if let count @ 1.. = merge.repaired.len() {
            missing.push(format!(
                "{count} keys that {earlier} removed are not in this state"
            ));
        }
    }
    Ok(missing)
}

fn repair_between<'t>(
    target: &Target<'t>,
    earlier: &Flush,
    later: &Flush,
    removed: &Selection,
) -> Result<Repair<'t>, DoctorError> {
    let mut repair = Repair::start(
        &mut target.rebuild_within(&earlier.before)?,
        Merge::new(removed, None),
        target.options.bound,
    )?;
    let (index, time_ms) = (later.before.index, later.before.time_ms);
    repair.replay_to(index.saturating_sub(1))?;
    for body in later.before.bodies.iter().cloned() {
        repair.add(&Batch {
            index,
            time_ms,
            body,
        })?;
    }
    Ok(repair)
}

//! Checks the job queue: a job is delivered at most once, and is lost only with a consumer that
//! could not learn the outcome of its BLPOP.

use std::collections::BTreeSet;

use super::{Act, Answer, Operation};
use crate::oracle::Oracle;

pub(super) fn check(operations: &[Operation], oracle: &Oracle, wrong: &mut Vec<String>) {
    let mut delivered = BTreeSet::new();
    // The BLPOPs that may have taken a job without delivering it.
    let mut uncertain = Vec::new();
    let is_pop = |operation: &&Operation| matches!(operation.act, Act::Pop { .. });
    for operation in operations.iter().filter(is_pop) {
        match &operation.answer {
            Answer::Values(values) if let [Some(job)] = values.as_slice() => {
                let is_first = delivered.insert(job.as_slice());
                if !is_first {
                    wrong.push(format!("{operation:?} got a job that was delivered before"));
                }
            }
            // ONCE does not record a timeout, so an earlier attempt may still take a job.
            Answer::Values(_) if operation.is_repeated => uncertain.push(operation.began_ms),
            Answer::Unknown => uncertain.push(operation.began_ms),
            _ => {}
        }
    }
    uncertain.sort_unstable();
    let mut uncertain = uncertain.into_iter().peekable();
    // Each lost job needs a BLPOP of its own, which began before the job left the queue.
    for taken in oracle.taken_jobs() {
        if !delivered.contains(taken.job.as_slice())
            && uncertain.next_if(|began| *began <= taken.at_ms).is_none()
        {
            wrong.push(format!(
                "job {} left the queue at {:?} and is lost, although every consumer knows its outcome",
                String::from_utf8_lossy(&taken.job),
                taken.position
            ));
        }
    }
}

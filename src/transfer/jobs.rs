//! Exports and imports that clients ask for while the node serves (`commands::holdfast`): one at a time,
//! each a task of the core thread. INFO persistence tells of them.
//!
//! Always holds: an errand that was accepted ends in `last_export` or `last_import`.

use std::rc::Rc;

use crate::node::core::Shared;
use crate::node::transfers::jobs::Job;
use crate::transfer::export;
use crate::transfer::import::online;

/// Runs errands until the process ends.
pub(crate) async fn run(shared: Shared) {
    let mut receiver = shared.borrow_mut().transfers.jobs_mut().take_requests();
    while let Some(job) = receiver.recv().await {
        match job {
            Job::Export(wish) => export::run(Rc::clone(&shared), wish).await,
            Job::Import(wish) => online::run(Rc::clone(&shared), wish).await,
        }
        shared.borrow_mut().transfers.jobs_mut().underway = None;
    }
}

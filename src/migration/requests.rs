//! Runs HOLDFAST EXPORT and HOLDFAST IMPORT, one job at a time, while the node serves.
//!
//! Every accepted job ends with a result in `last_export` or `last_import`, which INFO shows.

use std::rc::Rc;

use crate::migration::export;
use crate::migration::import::online;
use crate::migration::state::queue::Job;
use crate::node::core::Shared;

/// Runs jobs until the process exits.
pub(crate) async fn run(shared: Shared) {
    let mut receiver = shared
        .borrow_mut()
        .features
        .migration
        .queue_mut()
        .take_requests();
    while let Some(job) = receiver.recv().await {
        match job {
            Job::Export(options) => export::run(Rc::clone(&shared), options).await,
            Job::Import(options) => online::run(Rc::clone(&shared), options).await,
        }
        shared.borrow_mut().features.migration.queue_mut().underway = None;
    }
}

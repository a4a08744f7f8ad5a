//! Spawns the node's background tasks. They all run on the command thread.

use std::rc::Rc;

use holdfast_config::Config;
use holdfast_raft::{ClientLink, Events};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{JoinHandle, LocalSet};

use super::start::Claim;
use super::{check_config, cron, self_repair};
use crate::commands::file_inputs;
use crate::ledger::{indexes, volumes};
use crate::migration::import::{self, primary};
use crate::migration::{export, migrate, requests};
use crate::node::core::Shared;
use crate::node::exec::memory::eviction;
use crate::node::exec::scripts::suspended;
use crate::node::files;
use crate::node::maintenance::defrag;
use crate::node::maintenance::expiry;
use crate::node::maintenance::indexing;
use crate::node::routing::survey;
use crate::node::tasks::load::StartupLoad;
use crate::node::tasks::{admin, candidacy, commit, disk_check, events, history, snapshot, wait};
use crate::node::timed;
use crate::node::trunks::{accept, follower};
use crate::repair;
use crate::shards;
use crate::storage::marker::{Marker, Markers};

/// Spawns the tasks that serve other nodes, or wait for them.
pub(super) fn spawn_cluster_tasks(
    local: &LocalSet,
    shared: &Shared,
    forwarded: UnboundedReceiver<ClientLink>,
) {
    files::connect(shared, file_inputs::declare, check_config::rewrite);
    local.spawn_local(admin::run_transfers(Rc::clone(shared)));
    local.spawn_local(admin::run_answers(Rc::clone(shared)));
    local.spawn_local(accept::run(Rc::clone(shared), forwarded));
    if !shared.borrow().config.cluster.is_empty() {
        local.spawn_local(follower::run(Rc::clone(shared)));
    }
    local.spawn_local(survey::run_completions(Rc::clone(shared)));
    local.spawn_local(candidacy::run(Rc::clone(shared)));
    local.spawn_local(wait::run(Rc::clone(shared)));
    shards::spawn_tasks(local, shared);
}

/// Spawns both sides of self-repair. A leader answers requests even with the option off.
pub(super) fn spawn_repair_tasks(local: &LocalSet, shared: &Shared, claim: &Claim) {
    local.spawn_local(repair::leader::run(Rc::clone(shared)));
    if let Some(applicant) = self_repair::applicant(&shared.borrow().config, claim) {
        local.spawn_local(repair::applicant::run(Rc::clone(shared), applicant));
    }
}

/// Spawns the tasks that load, commit, expire, import and save data. Returns the task that finishes
/// `load` and then applies Raft's events.
pub(super) fn spawn_node_tasks(
    shared: &Shared,
    config: &Config,
    markers: Markers,
    events: Events,
    load: Option<StartupLoad>,
) -> JoinHandle<()> {
    let event_task = timed::spawn(shared, "log-apply", |shared| {
        events::run(shared, events, load)
    });
    timed::spawn(shared, "group-commit", commit::run);
    timed::spawn(shared, "cron", cron::run);
    timed::spawn(shared, "cron", files::retry_users_files);

    timed::spawn(shared, "expire-cycle", expiry::run);
    timed::spawn(shared, "eviction-cycle", eviction::run);
    timed::spawn(shared, "index-build", indexing::run);
    timed::spawn(shared, "active-defrag-cycle", defrag::run);
    let is_single_node = config.cluster.is_empty();
    if is_single_node && (config.once.import.is_some() || markers.has(Marker::UNFINISHED)) {
        shared
            .borrow_mut()
            .features
            .migration
            .set_loading_import(true);
    }
    if let Some(path) = config.once.import.clone() {
        match is_single_node {
            true => {
                tokio::task::spawn_local(import::run_at_startup(Rc::clone(shared), path, markers))
            }
            false => tokio::task::spawn_local(import::initial::run(Rc::clone(shared), path)),
        };
    }
    tokio::task::spawn_local(import::restore::run(Rc::clone(shared)));
    if !is_single_node && config.backup_location.is_some() {
        tokio::task::spawn_local(import::outdated::look_for_peers(Rc::clone(shared)));
    }
    if let Some(options) = config.once.export.clone() {
        tokio::task::spawn_local(export::run_and_exit(Rc::clone(shared), options));
    }
    timed::spawn(shared, "replicaof", primary::run);
    timed::spawn(shared, "import-export", requests::run);
    timed::spawn(shared, "migrate", migrate::run);
    timed::spawn(shared, "monitoring", crate::migration::takeover::run);
    timed::spawn(shared, "snapshot", snapshot::run_capture);
    timed::spawn(shared, "snapshot", snapshot::run_results);
    timed::spawn(shared, "snapshot", volumes::run);
    timed::spawn(shared, "log-check", volumes::repair::run);
    timed::spawn(shared, "snapshot", indexes::run);
    timed::spawn(shared, "busy-script", suspended::run);
    timed::spawn(shared, "history", history::run_purges);
    timed::spawn(shared, "log-check", disk_check::run);
    event_task
}

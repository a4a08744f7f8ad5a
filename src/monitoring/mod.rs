//! What the command thread publishes to the HTTP thread (`holdfast_http`).
//!
//! - here: the task that publishes reports, and the settings
//! - `report`: counters and state
//! - `cluster`: the members and shards
//! - `catalog`: the change streams and search indexes
//! - `settings`: options that differ, and changes that are pending or were dropped
//! - `production`: the checks for production
//! - `readiness`: whether this node can serve
//! - `lag`: whether it has caught up
//! - `backup`: the alarm for a group that is behind its backup
//! - `backup_location`: whether the uploader writes to the configured location

mod backup;
mod backup_location;
pub(crate) mod catalog;
mod cluster;
mod lag;
pub(crate) mod production;
mod readiness;
mod report;
mod settings;

use std::path::Path;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_http::report::{Disk, Resources};
use holdfast_http::{Access, Accounts, HttpServer, Settings};
use holdfast_net::bind::BindError;

use crate::client::acl::accounts::AccountList;
use crate::ledger::sizes;
use crate::node::core::{Core, Shared};
use crate::platform::process_info;
use crate::raft_group::clock;
use crate::repair;

/// The time between two reports. It is half of the smallest `http-stall-ms`.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The HTTP thread, and the alarms that last between two reports.
#[derive(Debug, Default)]
pub(crate) struct Monitoring {
    /// Set if there is an HTTP port.
    pub(crate) http: Option<HttpServer>,
}

/// Starts the HTTP thread, if there is an HTTP port. It answers only the probes until
/// [`configure`] has given it the users.
///
/// # Errors
/// The port cannot be bound.
pub(crate) fn start(config: &Config) -> Result<Option<HttpServer>, BindError> {
    if config.http.port == 0 {
        return Ok(None);
    }
    let dir = config.dir.clone();
    HttpServer::start(settings(config, None), config.commit, move || measure(&dir)).map(Some)
}

/// Publishes reports and watches the backup until the process exits.
pub(crate) async fn run(shared: Shared) {
    let location = backup_location::watch(shared.clone());
    tokio::join!(backup::watch(shared.clone()), location, publish(shared));
}

async fn publish(shared: Shared) {
    let Some(http) = shared.borrow().features.monitoring.http.clone() else {
        return;
    };
    let (mut lag, mut survey) = (lag::Lag::default(), sizes::Survey::default());
    http.watch_backup(shared.borrow().config.dir.clone());
    loop {
        http.set_change_streams(report::change_streams(&shared.borrow().group));
        survey.step(&shared.borrow().group);
        http.set_catalog(catalog::build(
            shared.borrow().group.keyspace(),
            &survey.shown,
        ));
        http.set_option_states(settings::build(&shared.borrow()));
        http.set_production_checks(production::build(&shared.borrow()));
        let mut repairs = repair::report(&shared.borrow());
        // A counter must not fall, so it has no sample while the node replays older records.
        repairs.begun_count.take_if(|_| lag.is_starting());
        http.set_repairs(repairs);
        http.set_refusals(shared.borrow().clients.failures().counts());
        http.set_disk_faults(report::disk_faults(&shared.borrow()));
        http.set_fragmentation(report::fragmentation(&shared.borrow()));
        http.set_history_forecast(report::history_forecast(&shared.borrow().group));
        http.set_clock_distance_ms(clock::distance_ms(&shared.borrow().group));
        http.set_takeover_due(shared.borrow().features.migration.source().is_takeover_due);
        http.publish_backup(|log_ms| {
            let core = shared.borrow();
            core.group.keyspace().clock_records.wall_ms_at(log_ms)
        });
        http.publish(report::build(&mut shared.borrow_mut(), &mut lag));
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

/// What `/ready` would explain now, on a node that has been running for a while.
#[cfg(feature = "simulation")]
pub(crate) fn why_not_ready(core: &Core) -> Option<String> {
    let status = core.group.raft().status();
    let raft = cluster::raft(core, &status);
    let checked = readiness::check(core, &status, &raft, &mut lag::Lag::default());
    checked.err().map(|it| it.message)
}

/// Passes the options and the users on. Called whenever either changes, so that a password stops
/// working for HTTP when it does for AUTH.
pub(crate) fn configure(core: &Core) {
    let Some(http) = &core.features.monitoring.http else {
        return;
    };
    let users = core.clients.users();
    let list = || AccountList::new(users, core.execution.registry(), core.clients.failures());
    let accounts = (!users.is_loading).then(|| Box::new(list()) as Box<dyn Accounts>);
    http.configure(settings(&core.config, accounts));
}

fn settings(config: &Config, accounts: Option<Box<dyn Accounts>>) -> Settings {
    let options = &config.http;
    Settings {
        bind: config.bind.clone(),
        port: options.port,
        backlog: config.tcp_backlog,
        connections_max: options.connections_max,
        header_bytes_max: options.header_bytes_max,
        timeout: options.timeout,
        stall_max: options.stall_max,
        credentials: config.tls.credentials.clone(),
        uses_tls: options.allows_tls && config.tls.port != 0,
        access: Access {
            is_protected: config.protected_mode,
            accounts,
        },
    }
}

fn measure(dir: &Path) -> Resources {
    let [process, _, _] = process_info::cpu_times();
    let disk = rustix::fs::statvfs(dir).ok().map(|stat| Disk {
        free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        size_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
    });
    Resources {
        resident_bytes: holdfast_memory::Resident::read().bytes as u64,
        cpu_seconds: process.user + process.system,
        disk,
    }
}

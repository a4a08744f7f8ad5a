//! The checks for production before a node runs: for `--check-config`, and for one line at a start.
//!
//! The facts come from the configuration and the data directory. They lack what only the Raft log
//! has: the members, the replicated settings and the users of ACL commands.

use holdfast_config::Config;
use holdfast_engine::level::FormatLevel;
use holdfast_files::BackupStatus;
use tracing::info;

use crate::client::acl::configured::ConfiguredUsers;
use crate::client::registry::Registry;
use crate::monitoring::production::checks::{CHECKS, Check, Facts};
use crate::node::settings::compatibility;
use crate::node::settings::memory_limit::MemoryLimit;
use crate::storage::identity::{self, Identity};

/// The lines that follow the verdict of `--check-config`.
#[must_use]
pub fn report(config: &Config) -> String {
    let registry = Registry::new();
    let users = ConfiguredUsers::read(config, &registry).unwrap_or_default();
    let failed = failed_checks(config, &users, &registry);
    let mut text = match failed.len() {
        0 => "it passes the checks for production\n".to_owned(),
        count => format!("it fails {count} of the checks for production:\n"),
    };
    for check in failed {
        text += &format!("  {}: {} See {}\n", check.name, check.advice, check.page);
    }
    text
}

/// Logs one line if any check fails. It is no warning, because most nodes are not in production.
pub(super) fn log_summary(config: &Config, users: &ConfiguredUsers) {
    let count = failed_checks(config, users, &Registry::new()).len();
    if count > 0 && config.once.export.is_none() {
        info!(
            count,
            "some checks for production fail; --check-config lists them"
        );
    }
}

fn failed_checks(
    config: &Config,
    users: &ConfiguredUsers,
    registry: &Registry,
) -> Vec<&'static Check> {
    let is_new = !Identity::exists(&config.dir);
    let facts = Facts {
        memory_bytes: MemoryLimit::read(config).bytes(),
        is_open: users.is_passwordless(config, registry),
        lacks_uploader: !is_new && !matches!(BackupStatus::read(&config.dir), Ok(Some(_))),
        is_backup_elsewhere: false,
        voters_count: config.cluster.len().max(1),
        format_level: match is_new {
            true => FormatLevel::NEWEST,
            false => identity::format_level(&config.dir).unwrap_or_default(),
        },
    };
    let mut config = config.clone();
    config.engine.compatibility = compatibility::expected(&config);
    CHECKS
        .iter()
        .filter(|it| (it.fails)(&config, &facts))
        .collect()
}

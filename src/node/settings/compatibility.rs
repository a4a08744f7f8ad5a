//! Keeps the compatibility mode with the data, because the modes store a script's numbers as
//! different text.
//!
//! The leader logs its mode among its announced values, so members, snapshots and backups have it.
//! A log without one has never left mode 7, or is that of a single node of an earlier release. A
//! marker file covers that case, and the time until the log is read.

use std::io;
use std::path::Path;

use holdfast_config::Config;
use holdfast_engine::options::Compatibility;
use holdfast_engine::settings::{Change, Values};
use tracing::warn;

use crate::node::core::Core;
use crate::node::files;
use crate::storage::marker::Marker;

const OPTION: &[u8] = Compatibility::OPTION.as_bytes();

/// Where the mode of this node comes from.
#[derive(Debug)]
pub(super) struct Mode {
    /// The file, the environment or the command line has the option.
    is_configured: bool,
    /// What the directory said at the start.
    marked_at_start: Option<Compatibility>,
    /// What stands in for the configured value.
    inherited: Option<Compatibility>,
    /// What this process has last written to the directory.
    marked: Option<Compatibility>,
}

impl Mode {
    pub(super) fn read(config: &Config) -> Self {
        let is_marked = |mode: &Compatibility| marker(*mode).is_set(&config.dir);
        Self {
            is_configured: config.settings.given_text(Compatibility::OPTION).is_some(),
            marked_at_start: [Compatibility::Seven, Compatibility::Eight]
                .into_iter()
                .find(is_marked),
            inherited: None,
            marked: None,
        }
    }
}

/// The mode that a node will probably have, for checks before its log is read.
pub(crate) fn expected(config: &Config) -> Compatibility {
    let mode = Mode::read(config);
    match mode.is_configured {
        true => config.engine.compatibility,
        false => mode.marked_at_start.unwrap_or(Compatibility::Eight),
    }
}

/// Gives a node without the option the mode of its data, and marks the mode in force.
pub(crate) fn track(core: &mut Core) {
    let is_new = !core.group.replication().has_batches();
    let logged = core.group.keyspace().settings.compatibility();
    let own = &mut core.settings;
    let of_data = match logged.or(own.mode.marked_at_start) {
        Some(mode) => mode,
        None if is_new => Compatibility::Eight,
        None => Compatibility::Seven,
    };
    if !own.mode.is_configured && own.mode.inherited.replace(of_data) != Some(of_data) {
        own.layers.configure(OPTION, of_data.text());
        // This calls `track` again.
        return super::refresh(core, core.config.maxmemory);
    }
    let mode = core.compatibility();
    if core.settings.mode.marked == Some(mode) {
        return;
    }
    let is_known =
        core.group.is_leading() || !is_new && core.group.replication().has_replayed_log();
    if is_known && core.config.once.export.is_none() {
        core.settings.mode.marked = Some(mode);
        let dir = core.config.dir.clone();
        files::thread(core).spawn(move || {
            if let Err(error) = mark(&dir, mode) {
                warn!(%error, "cannot record the compatibility mode in the data directory");
            }
        });
    }
}

/// Adds this node's mode to the values that it announces, unless their silence says the same.
pub(super) fn add_to(core: &Core, values: &mut Values) {
    let mode = core.compatibility();
    if mode.is_eight() || is_stated(core) {
        values.insert(OPTION.into(), mode.text().into());
    }
}

fn is_stated(core: &Core) -> bool {
    core.group.keyspace().settings.compatibility().is_some()
        || core.settings.mode.marked_at_start == Some(Compatibility::Eight)
}

/// On the leader, logs its mode if the log has another. Returns whether it did.
pub(crate) fn log_if_due(core: &mut Core) -> bool {
    log(core, core.compatibility())
}

/// On the leader, takes the mode of a source whose data replaces this database's.
pub(crate) fn adopt(core: &mut Core, mode: Compatibility) {
    if !core.settings.mode.is_configured {
        log(core, mode);
    }
}

fn log(core: &mut Core, mode: Compatibility) -> bool {
    let store = &core.group.keyspace().settings;
    let is_due = store.compatibility() != Some(mode) && (mode.is_eight() || is_stated(core));
    if is_due {
        let mut values = store.leader_values().clone();
        values.insert(OPTION.into(), mode.text().into());
        super::log(core, Change::Leader(values));
    }
    is_due
}

/// A crash between the two steps leaves both markers. The log has the mode then.
fn mark(dir: &Path, mode: Compatibility) -> io::Result<()> {
    let other = match mode {
        Compatibility::Seven => Compatibility::Eight,
        Compatibility::Eight => Compatibility::Seven,
    };
    let (new, old) = (marker(mode), marker(other));
    if !new.is_set(dir) {
        new.set(dir)?;
    }
    if old.is_set(dir) {
        old.remove(dir)?;
    }
    Ok(())
}

const fn marker(mode: Compatibility) -> Marker {
    match mode {
        Compatibility::Seven => Marker::COMPATIBILITY_7,
        Compatibility::Eight => Marker::COMPATIBILITY_8,
    }
}

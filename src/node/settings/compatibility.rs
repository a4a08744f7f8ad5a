//! Warns when a node with data starts in another compatibility mode than it last ran in.
//!
//! A marker file names the mode. It follows CONFIG SET, so a restart that undoes one is noticed too.
//! A member of a cluster knows its mode only after replay, since the log may set it.

use std::io;
use std::path::Path;

use holdfast_config::layers::Replay;
use holdfast_engine::options::Compatibility;
use tracing::{info, warn};

use crate::node::core::Core;
use crate::node::files;
use crate::storage::marker::Marker;

const RISK: &str = "the modes pass a script's numbers to commands as different text, so a script \
    that stored the member 19.99 in one mode does not find it in the other";

/// Records the mode in force. The first time, it also compares it with that of the last run.
pub(super) fn track(core: &mut Core) {
    let (mode, own) = (core.compatibility(), core.process.settings());
    if own.recorded_mode == Some(mode) {
        return;
    }
    let is_known = own.replay == Replay::Done || core.group.is_leading();
    // A run for `--export` executes no script.
    if !is_known || core.config.once.export.is_some() {
        return;
    }
    let had_data = core.group.replication().started_with_log() && !core.group.keyspace().is_empty();
    let is_compared = own.recorded_mode.is_none() && had_data;
    let former = own.is_from_first_release.then_some(Compatibility::Seven);
    let dir = core.config.dir.clone();
    core.process.settings_mut().recorded_mode = Some(mode);
    files::thread(core).spawn(move || {
        if is_compared {
            compare_with_last_run(&dir, mode, former);
        }
        if let Err(error) = record(&dir, mode) {
            warn!(%error, "cannot record the compatibility mode; the next start may not notice a change");
        }
    });
}

/// `former` is the mode of a release that recorded none.
fn compare_with_last_run(dir: &Path, mode: Compatibility, former: Option<Compatibility>) {
    let is_recorded = |mode| marker(mode).is_set(dir);
    let (now, before) = (number(mode), number(other(mode)));
    if is_recorded(other(mode)) {
        warn!(
            "this node last ran with holdfast-compatibility {before}, and now has {now}; {RISK}; \
             set the option to {before} unless the change is intended"
        );
    } else if is_recorded(mode) {
        // Nothing has changed.
    } else if former == Some(other(mode)) {
        warn!(
            "this data is from release 0.1.0, which behaved like holdfast-compatibility 7, and \
             this node has 8; {RISK}; set the option to 7 unless the node has run with 8 since, \
             or the change is intended"
        );
    } else {
        info!(
            "the data directory does not say in which mode it last ran; check that it was \
             holdfast-compatibility {now}, as it is now; {RISK}"
        );
    }
}

/// A crash between the two steps leaves both markers, and the next start warns.
fn record(dir: &Path, mode: Compatibility) -> io::Result<()> {
    let (new, old) = (marker(mode), marker(other(mode)));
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

const fn number(mode: Compatibility) -> u8 {
    match mode {
        Compatibility::Seven => 7,
        Compatibility::Eight => 8,
    }
}

const fn other(mode: Compatibility) -> Compatibility {
    match mode {
        Compatibility::Seven => Compatibility::Eight,
        Compatibility::Eight => Compatibility::Seven,
    }
}

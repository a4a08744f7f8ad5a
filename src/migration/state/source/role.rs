//! Keeps a single node a replica across restarts, as the log does for a cluster. Otherwise it would
//! come back as a second primary.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_net::Address;
use tracing::warn;

use super::is_logged;
use crate::node::core::Core;
use crate::node::files;
use crate::node::files::inputs::Input;
use crate::storage::marker::Marker;

/// The marker for a primary, which REPLICAOF needs on the disk before it replies.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Following {
    dir: PathBuf,
    primary: Address,
}

impl Following {
    /// `None` for a member.
    pub(crate) fn of(core: &Core, primary: &Address) -> Option<Self> {
        core.config.cluster.is_empty().then(|| Self {
            dir: core.config.dir.clone(),
            primary: primary.clone(),
        })
    }
}

impl Input for Following {
    type Value = Result<(), Arc<io::Error>>;

    fn fetch(&self) -> Self::Value {
        store(&self.dir, Some(&self.primary)).map_err(Arc::new)
    }

    fn revert(&self, _: &Self::Value, core: &Core) {
        record(core);
    }
}

/// Has the file thread make the marker match the node's present role.
pub(crate) fn record(core: &Core) {
    let Some(job) = recording(core) else {
        return;
    };
    files::thread(core).spawn(move || {
        if let Err(error) = job() {
            warn!(%error, "cannot record whether this node is a replica, so a restart may change that");
        }
    });
}

/// The job of [`record`]. `None` for a member, and during an export.
pub(crate) fn recording(core: &Core) -> Option<impl FnOnce() -> io::Result<()> + use<>> {
    if !core.config.cluster.is_empty() || core.config.once.export.is_some() {
        return None;
    }
    let primary = core.config.redis_replication.primary.clone();
    let (dir, primary) = (
        core.config.dir.clone(),
        primary.filter(|_| !is_logged(core)),
    );
    Some(move || store(&dir, primary.as_ref()))
}

fn store(dir: &Path, primary: Option<&Address>) -> io::Result<()> {
    let note = primary.map(|Address { host, port }| format!("{host} {port}\n"));
    match note {
        _ if note == Marker::REPLICA.note(dir)? => Ok(()),
        Some(note) => Marker::REPLICA.set_with_note(dir, &note),
        None => Marker::REPLICA.remove(dir),
    }
}

/// The primary in the marker's note. If a crash or a full disk has truncated the note, this is an
/// address where nothing listens, so that the node still takes no writes.
pub(crate) fn primary_in(note: &str) -> Address {
    let words = note.strip_suffix('\n').and_then(|it| it.rsplit_once(' '));
    let found = words.and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = found.unwrap_or(("127.0.0.1", 0));
    Address {
        host: host.to_owned(),
        port,
    }
}

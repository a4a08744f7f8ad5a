//! Cluster identity. A data directory starts without a cluster, and then belongs to one
//! permanently.

use std::io;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use crate::types::process::Process;
use crate::{FormatLevels, InitialImport};

/// Identifies a cluster, and carries the seed that all its members share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterId {
    /// Chosen at random by the node that bootstrapped the cluster.
    pub id: [u8; 16],
    /// The server's hash seed, which is the same on all members.
    pub seed: u64,
}

impl std::fmt::Display for ClusterId {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&hex::encode(self.id))
    }
}

/// Stores the cluster identity durably. It takes effect only after this returns.
pub(crate) type Persist = Box<dyn Fn(&ClusterId) -> io::Result<()> + Send + Sync>;

/// The cluster identity of a data directory.
pub struct Belonging {
    cluster: Mutex<Option<ClusterId>>,
    persist: Persist,
    pub(crate) format_levels: FormatLevels,
    pub(crate) initial_import: InitialImport,
    pub(crate) previous_secret: Option<Vec<u8>>,
    pub(crate) awaits_repair: bool,
    pub(crate) process: Process,
}

impl std::fmt::Debug for Belonging {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_tuple("Belonging")
            .field(&self.cluster())
            .finish()
    }
}

impl Belonging {
    /// `cluster` is the identity found at startup. `persist` stores one that is adopted later.
    #[must_use]
    pub fn new(cluster: Option<ClusterId>, persist: Persist) -> Self {
        Self {
            cluster: Mutex::new(cluster),
            persist,
            format_levels: FormatLevels::default(),
            initial_import: InitialImport::default(),
            previous_secret: None,
            awaits_repair: false,
            process: Process::default(),
        }
    }

    /// Uses the directory's own format level instead of the default.
    #[must_use]
    pub fn with_format_levels(self, format_levels: FormatLevels) -> Self {
        Self {
            format_levels,
            ..self
        }
    }

    /// Uses what the directory and the options say about an initial import.
    #[must_use]
    pub fn with_initial_import(self, initial_import: InitialImport) -> Self {
        Self {
            initial_import,
            ..self
        }
    }

    /// Also accepts peers that have only the cluster's previous secret.
    #[must_use]
    pub fn with_previous_secret(self, previous_secret: Option<Vec<u8>>) -> Self {
        Self {
            previous_secret,
            ..self
        }
    }

    /// Makes an empty node wait, and not stop, if a cluster knows it by another directory.
    #[must_use]
    pub fn awaiting_repair(self) -> Self {
        Self {
            awaits_repair: true,
            ..self
        }
    }

    /// Names the node and its data directory, so that it can say who it is while it reads its log.
    #[must_use]
    pub const fn with_member(mut self, id: u64, dir_id: [u8; 16]) -> Self {
        self.process.member = Some((id, dir_id));
        self
    }

    /// Lets the members of the cluster that a forced start has left find that out.
    #[must_use]
    pub const fn after_forced_start(mut self) -> Self {
        self.process.was_forced = true;
        self
    }

    /// Passes on the text of the marker [`COPY_FILE`](crate::COPY_FILE), if the start has found it.
    #[must_use]
    pub fn with_copy_note(self, note: Option<&str>) -> Self {
        if let Some(note) = note {
            let originals = Vec::from_iter(note.lines().map(str::to_owned));
            self.process.set_copy_of(&originals);
        }
        self
    }

    /// Passes on the text of the marker [`FORCED_OUT_FILE`](crate::FORCED_OUT_FILE), if the start has found it.
    #[must_use]
    pub fn with_forced_out_note(mut self, note: Option<&str>) -> Self {
        self.process.forced_out_note = note.map(str::to_owned);
        self
    }

    /// Skips the check for an original, because this process only exports its data.
    #[must_use]
    pub const fn exporting(mut self) -> Self {
        self.process.is_exporting = true;
        self
    }

    /// The cluster, if this node has ever been in one.
    pub fn cluster(&self) -> Option<ClusterId> {
        *self.cluster.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Binds the directory to `cluster`. Returns true if it had no cluster before.
    ///
    /// # Errors
    /// The directory belongs to another cluster, or the identity could not be stored.
    pub(crate) fn adopt(&self, cluster: ClusterId) -> io::Result<bool> {
        let mut current = self.cluster.lock().unwrap_or_else(PoisonError::into_inner);
        match *current {
            Some(known) if known == cluster => Ok(false),
            Some(known) => {
                let reason = format!("this directory belongs to cluster {known}, not to {cluster}");
                Err(io::Error::new(io::ErrorKind::PermissionDenied, reason))
            }
            None => {
                (self.persist)(&cluster)?;
                *current = Some(cluster);
                Ok(true)
            }
        }
    }
}

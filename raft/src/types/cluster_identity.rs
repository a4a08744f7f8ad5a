//! The cluster that a data directory belongs to: nothing at first, then one cluster for good.

use std::io;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};

/// What names a cluster, and what its members share from its beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterId {
    /// Random, made by the node that formed the cluster.
    pub id: [u8; 16],
    /// A number that all members compute with; the server seeds its hash with it.
    pub seed: u64,
}

impl std::fmt::Display for ClusterId {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.id
            .iter()
            .try_for_each(|byte| write!(formatter, "{byte:02x}"))
    }
}

/// Makes a belonging durable before it counts.
pub(crate) type Persist = Box<dyn Fn(&ClusterId) -> io::Result<()> + Send + Sync>;

/// See the module.
pub struct Belonging {
    cluster: Mutex<Option<ClusterId>>,
    persist: Persist,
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
    /// What the data directory says at start; `persist` writes it there later.
    #[must_use]
    pub fn new(cluster: Option<ClusterId>, persist: Persist) -> Self {
        Self {
            cluster: Mutex::new(cluster),
            persist,
        }
    }

    /// The cluster, if this node has ever been in one.
    pub fn cluster(&self) -> Option<ClusterId> {
        *self.cluster.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// From now on the directory belongs to `cluster`. Returns whether that is new.
    ///
    /// # Errors
    /// It belongs to another one, or the fact could not be made durable.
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

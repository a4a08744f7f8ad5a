//! Empty files in the data directory that record facts for the next start. Setting or removing a
//! marker is durable when the call returns.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use holdfast_wal::durable;

/// A marker file: its name, and its bit in [`Markers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker(&'static str, u32);

/// The markers that a directory had at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Markers(u32);

impl Marker {
    /// An import is incomplete, so the data must not be served.
    pub(crate) const UNFINISHED: Self = Self("import-unfinished", 0);
    /// All data came from a Redis primary and no client has written since, so a full
    /// resynchronization may replace it.
    pub(crate) const COPY: Self = Self("copy-of-primary", 1);
    /// A promoted copy has not been seen to fit into `maxmemory`, so none of it may be evicted.
    pub(crate) const PROMOTED: Self = Self("promoted-copy", 2);
    /// The cluster was bootstrapped for an import, so its empty log is not an empty data set.
    pub(crate) const INITIAL_IMPORT: Self = Self("initial-import", 3);
    /// The directory has neither joined a cluster nor served alone, so a backup may have its data.
    pub(crate) const UNUSED: Self = Self("had-backup", 4);
    /// ACL users exist. Their permissions are unknown until the log has been replayed, so no client
    /// is authenticated before then.
    pub(crate) const USERS: Self = Self("users-defined", 5);
    /// The last start had `--force-new-cluster`.
    pub(crate) const FORCED: Self = Self("cluster-forced", 6);
    /// A start may have dropped acknowledged writes, and the change streams do not record that yet.
    pub(crate) const REWOUND: Self = Self("rewound", 7);
    /// The last start had `--rejoin`.
    pub(crate) const REJOINED: Self = Self("rejoined", 8);
    /// The last start had `--accept-data-loss`.
    pub(crate) const LOSS_ACCEPTED: Self = Self("loss-accepted", 9);
    /// A single node has imported, and every start since had `--import`. Its note names the source.
    pub(crate) const IMPORTED: Self = Self("imported", 10);
    /// The log was created. If it is missing from now on, it was lost.
    pub(crate) const LOG_BEGUN: Self = Self("log-begun", 11);
    /// The node last ran with `holdfast-compatibility 7`.
    pub(crate) const COMPATIBILITY_7: Self = Self("compatibility-7", 12);
    /// The node last ran with `holdfast-compatibility 8`.
    pub(crate) const COMPATIBILITY_8: Self = Self("compatibility-8", 13);
    /// Releases up to 0.7.0 may have left it. It has no effect.
    const CONFIG_PENDING: Self = Self("config-pending", 14);
    /// The log lacks entries which this node had acknowledged.
    pub(crate) const OUTDATED: Self = Self("outdated", 15);
    /// A leader lacks committed entries of this log, which may be their only copy.
    pub(crate) const DIVERGED: Self = Self("diverged", 16);
    /// The directory was new when its cluster already existed, so it must not found an empty one.
    pub(crate) const REPLACEMENT: Self = Self("replacement", 17);
    /// `--force-new-cluster` has dropped members, and the log does not record yet that they may return.
    pub(crate) const INVITATION_DUE: Self = Self("invitation-due", 18);
    /// In a folder of files that are set aside: a self-repair has removed them from the cluster.
    pub(crate) const REPLACED: Self = Self("replaced", 19);
    /// Beside [`Self::REPLACED`], or in its place: the files may have writes that the cluster lacks.
    pub(crate) const INTACT: Self = Self("intact", 20);
    /// The directory is a copy. Its note has the addresses of the original cluster. Raft sets it.
    pub(crate) const CLUSTER_COPY: Self = Self(holdfast_raft::COPY_FILE, 21);
    /// A member was forced out of the cluster. Its note has the ids of both. Raft sets it.
    pub(crate) const FORCED_OUT: Self = Self(holdfast_raft::FORCED_OUT_FILE, 22);
    /// A single node is a replica until REPLICAOF NO ONE. Its note has the primary's address.
    pub(crate) const REPLICA: Self = Self("replica-of", 23);
    /// The node last ran with TLS between nodes.
    pub(crate) const PEER_TLS: Self = Self("peer-tls", 24);

    /// Every marker of the data directory. `--rejoin` leaves behind a file that is not listed here.
    pub(crate) const ALL: [Self; 23] = [
        Self::REPLICA,
        Self::PEER_TLS,
        Self::CLUSTER_COPY,
        Self::FORCED_OUT,
        Self::DIVERGED,
        Self::INVITATION_DUE,
        Self::OUTDATED,
        Self::REPLACEMENT,
        Self::CONFIG_PENDING,
        Self::UNUSED,
        Self::UNFINISHED,
        Self::COPY,
        Self::PROMOTED,
        Self::INITIAL_IMPORT,
        Self::USERS,
        Self::FORCED,
        Self::REWOUND,
        Self::REJOINED,
        Self::LOSS_ACCEPTED,
        Self::IMPORTED,
        Self::LOG_BEGUN,
        Self::COMPATIBILITY_7,
        Self::COMPATIBILITY_8,
    ];

    /// Whether a file in the data directory is a marker, judged by its name.
    pub(crate) fn is_own_name(name: &str) -> bool {
        Self::ALL.iter().any(|marker| marker.0 == name)
    }

    pub(crate) fn path(self, dir: &Path) -> PathBuf {
        dir.join(self.0)
    }

    pub(crate) fn is_set(self, dir: &Path) -> bool {
        self.path(dir).exists()
    }

    pub(crate) fn set(self, dir: &Path) -> io::Result<()> {
        durable::create(&self.path(dir), b"")
    }

    /// Sets the marker, with a note in it unless the disk is full.
    pub(crate) fn set_with_note(self, dir: &Path, note: &str) -> io::Result<()> {
        durable::create(&self.path(dir), note.as_bytes()).or_else(|_| self.set(dir))
    }

    /// Its note, if it is set.
    pub(crate) fn note(self, dir: &Path) -> io::Result<Option<String>> {
        match fs::read(self.path(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => Ok(Some(String::from_utf8_lossy(&read?).into_owned())),
        }
    }

    pub(crate) fn remove(self, dir: &Path) -> io::Result<()> {
        match fs::remove_file(self.path(dir)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            // Sync even if the file was missing: an earlier process may have crashed before its
            // sync.
            _ => durable::sync_directory(dir),
        }
    }
}

impl Markers {
    /// Reads those of a data directory, or of a folder of files that are set aside.
    pub(crate) fn read(dir: &Path) -> io::Result<Self> {
        let mut markers = Self::default();
        for marker in Marker::ALL
            .into_iter()
            .chain([Marker::REPLACED, Marker::INTACT])
        {
            if marker.path(dir).try_exists()? {
                markers.insert(marker);
            }
        }
        Ok(markers)
    }

    pub(crate) const fn has(self, marker: Marker) -> bool {
        self.0 & 1 << marker.1 != 0
    }

    pub(crate) const fn insert(&mut self, marker: Marker) {
        self.0 |= 1 << marker.1;
    }

    pub(crate) const fn remove(&mut self, marker: Marker) {
        self.0 &= !(1 << marker.1);
    }
}

impl FromIterator<Marker> for Markers {
    fn from_iter<All: IntoIterator<Item = Marker>>(all: All) -> Self {
        Self(all.into_iter().fold(0, |bits, marker| bits | 1 << marker.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_marker_has_a_bit_of_its_own() {
        let all = [&Marker::ALL[..], &[Marker::REPLACED, Marker::INTACT]].concat();
        let bits = Markers::from_iter(all.iter().copied()).0;
        assert_eq!(bits.count_ones() as usize, all.len());
    }
}

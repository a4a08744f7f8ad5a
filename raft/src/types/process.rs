//! A process as its peers know it. Two processes with one data directory are an original and its
//! copy. See "Copies and moves" in `docs/internals/invariants.md`.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use serde::{Deserialize, Serialize};

use crate::ClusterId;

/// For how many peers a verdict is remembered. A forgotten one is only reached again.
const VERDICTS_COUNT_MAX: usize = 256;

/// What a process says about itself. Releases up to 0.5.0 do not say it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Presence {
    /// Its data directory.
    pub dir_id: [u8; 16],
    /// Its cluster, if it is in one.
    pub cluster: Option<ClusterId>,
    /// Whether it has found the original of its directory running.
    pub is_copy: bool,
    /// Whether a forced start has taken its directory out of a cluster.
    pub(crate) was_forced: bool,
    /// Random for each start.
    pub(crate) process: String,
    /// The peer addresses in its node list, its own first.
    pub(crate) list: Vec<String>,
}

impl Presence {
    /// Whether its node list names one of these peer addresses.
    #[must_use]
    pub fn lists_any(&self, addresses: &[String]) -> bool {
        self.list.iter().any(|it| addresses.contains(it))
    }

    /// Its own peer address.
    pub(crate) fn address(&self) -> &str {
        self.list.first().map_or("", String::as_str)
    }
}

/// What this process knows about itself, and about the processes that it has checked.
#[derive(Debug, Default)]
pub(crate) struct Process {
    /// Its node id and its directory, for the answers that it gives before its log is open.
    pub(crate) member: Option<(u64, [u8; 16])>,
    pub(crate) was_forced: bool,
    /// Whether it refuses the moves that look like a copy.
    pub(crate) is_strict: bool,
    /// Whether it only reads its data, and so may run beside its original.
    pub(crate) is_exporting: bool,
    id: OnceLock<String>,
    /// If it is a copy: the peer addresses of the original cluster, as far as it knows them.
    originals: Mutex<Option<Vec<String>>>,
    verdicts: Mutex<VecDeque<(String, Result<(), String>)>>,
}

impl Process {
    pub(crate) fn id(&self) -> &str {
        self.id.get_or_init(|| {
            let mut bytes = [0; 8];
            super::runtime::fill_random(&mut bytes).expect("the system has random numbers");
            format!("{:016x}", u64::from_le_bytes(bytes))
        })
    }

    pub(crate) fn is_copy(&self) -> bool {
        self.originals().is_some()
    }

    pub(crate) fn set_copy_of(&self, originals: &[String]) {
        (self.originals().get_or_insert_default()).extend_from_slice(originals);
    }

    /// Whether this process is a copy, and the peer belongs to the original cluster.
    pub(crate) fn is_copy_of(&self, peer: &Presence) -> bool {
        (self.originals().as_ref()).is_some_and(|it| peer.lists_any(it))
    }

    fn originals(&self) -> MutexGuard<'_, Option<Vec<String>>> {
        self.originals
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// What an earlier check of that process has found.
    pub(crate) fn verdict_on(&self, peer: &Presence) -> Option<Result<(), String>> {
        let verdicts = self.verdicts.lock().unwrap_or_else(PoisonError::into_inner);
        let found = verdicts.iter().find(|(it, _)| *it == peer.process);
        found.map(|(_, verdict)| verdict.clone())
    }

    pub(crate) fn remember(&self, peer: &Presence, verdict: Result<(), String>) {
        let mut verdicts = self.verdicts.lock().unwrap_or_else(PoisonError::into_inner);
        verdicts.truncate(VERDICTS_COUNT_MAX - 1);
        verdicts.push_front((peer.process.clone(), verdict));
    }
}

//! What this process knows about itself, and what it has found out about others. All its threads
//! share it. See "Copies and moves" in `docs/internals/invariants.md`.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::sync::Notify;

use crate::types::inquiry::Inquiry;

/// The facts that the guards against copies need of a process.
#[derive(Debug, Default)]
pub(crate) struct Process {
    /// Its node id and its directory, for the answers that it gives before its log is open.
    pub(crate) member: Option<(u64, [u8; 16])>,
    pub(crate) was_forced: bool,
    /// Whether it only reads its data, and so may run beside its original.
    pub(crate) is_exporting: bool,
    /// The text of the marker that records a forced member, as the start has found it.
    pub(crate) forced_out_note: Option<String>,
    /// Notified at the end of each attempt to ask a peer.
    pub(crate) attempt_ended: Notify,
    id: OnceLock<String>,
    /// If it is a copy: the peer addresses of the original cluster, as far as it knows them.
    originals: Mutex<Option<Vec<String>>>,
    inquiry: Mutex<Inquiry>,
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
        lock(&self.originals).is_some()
    }

    pub(crate) fn originals(&self) -> Option<Vec<String>> {
        lock(&self.originals).clone()
    }

    pub(crate) fn set_copy_of(&self, originals: &[String]) {
        *lock(&self.originals) = Some(originals.to_vec());
    }

    pub(crate) fn inquiry(&self) -> MutexGuard<'_, Inquiry> {
        lock(&self.inquiry)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

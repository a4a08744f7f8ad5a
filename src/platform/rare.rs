//! Counts the rare states in which faults hide, so that the deterministic simulation can tell which
//! of them its runs reach. Without the feature `simulation`, nothing is counted.
//!
//! A simulation runs all its nodes on one thread, so a count is their sum.

/// Declares each state together with its name.
macro_rules! rare_states {
    ($($variant:ident => $name:literal,)*) => {
        /// A state that a node seldom reaches.
        #[derive(Clone, Copy, Debug)]
        pub(crate) enum Rare {
            $($variant,)*
        }

        /// In the order of the variants.
        #[cfg(feature = "simulation")]
        const NAMES: &[&str] = &[$($name,)*];
    };
}

rare_states! {
    RetryAfterReceipt => "retry-after-receipt",
    ReplyFromReceipt => "reply-from-receipt",
    ReceiptGap => "receipt-gap",
    BusyScriptAbandoned => "busy-script-abandoned",
    EndMarkLogged => "end-mark-logged",
    EndMarkOverdue => "end-mark-overdue",
    SilentTrunkReplaced => "silent-trunk-replaced",
    BlockedCommandMoved => "blocked-command-moved",
    SubscriberRefused => "subscriber-refused",
    MessageFromBacklog => "message-from-backlog",
    KeysFromBacklog => "keys-from-backlog",
    RelayAfterPredecessor => "relay-after-predecessor",
    WatchResumed => "watch-resumed",
    AbandonedCommandDropped => "abandoned-command-dropped",
    SentinelHold => "sentinel-hold",
    ReadUnderLease => "read-under-lease",
    ReadLeaseRecalled => "read-lease-recalled",
    ReadLeaseSuspended => "read-lease-suspended",
    SnapshotInstall => "snapshot-install",
    InstallDuringReload => "install-during-reload",
    InstallDuringRepair => "install-during-repair",
    ReloadAfterSupersededBatches => "reload-after-superseded-batches",
    ElectedDuringReload => "elected-during-reload",
    LoadingNodeLeads => "loading-node-leads",
    BatchesProposedAgain => "batches-proposed-again",
    StaleBatch => "stale-batch",
    FencedLeaderResumed => "fenced-leader-resumed",
    TransferForBadDisk => "transfer-for-bad-disk",
    ClockOutvoted => "clock-outvoted",
    WriteRefusedForFullDisk => "write-refused-for-full-disk",
    AtomicRollback => "atomic-rollback",
    BusyScriptDiscarded => "busy-script-discarded",
    RepairBegun => "repair-begun",
    RepairFinished => "repair-finished",
    RepairHalted => "repair-halted",
    SlotMoveTaken => "slot-move-taken",
    SlotMoveDropped => "slot-move-dropped",
    SlotMoveResumed => "slot-move-resumed",
    SlotMoveAborted => "slot-move-aborted",
    Eviction => "eviction",
    OlderSnapshotUsed => "older-snapshot-used",
    VolumeWriteFailed => "volume-write-failed",
    VolumeReplaced => "volume-replaced",
    LossAccepted => "loss-accepted",
    ClusterForced => "cluster-forced",
}

#[cfg(feature = "simulation")]
thread_local! {
    static COUNTS: std::cell::RefCell<[u64; NAMES.len()]> =
        const { std::cell::RefCell::new([0; NAMES.len()]) };
}

impl Rare {
    /// Records that this thread has reached the state.
    #[inline]
    pub(crate) fn note(self) {
        #[cfg(feature = "simulation")]
        COUNTS.with_borrow_mut(|counts| counts[self as usize] += 1);
    }
}

/// The name of every state, and how often this thread has reached it so far.
#[cfg(feature = "simulation")]
#[must_use]
pub fn counts() -> Vec<(&'static str, u64)> {
    COUNTS.with_borrow(|counts| NAMES.iter().copied().zip(*counts).collect())
}

//! `Facts`: where both sides stand. They are all that the plan knows of the servers.

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Facts {
    pub(super) is_cluster: bool,
    pub(super) source: Source,
    pub(super) fence: Fence,
    pub(super) sentinels: Sentinels,
    /// Whether Holdfast holds the settings of Sentinels that have yet to get them back.
    pub(super) has_saved_sentinels: bool,
    pub(super) holdfast: Holdfast,
    /// Whether `holdfast-accept-failover` is on.
    pub(super) is_armed: bool,
    /// Whether the source seems to have lost writes that Holdfast still has.
    pub(super) is_last_copy: bool,
    /// Whether the source has dropped a client for a full output buffer during this run.
    pub(super) has_full_buffer: bool,
    /// Whether Holdfast lacks the login of the source's URL. A single node forgets it in a restart.
    pub(super) lacks_login: bool,
}

/// The source's primary, or a whole Redis Cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Source {
    Unknown,
    /// The server that Holdfast has copied refuses connections.
    Stopped,
    Primary,
    /// It runs FAILOVER, which ends with either role.
    FailingOver,
    /// It replicates Holdfast.
    Follower,
    /// Its primary is a Holdfast node, but it has no link.
    Detached,
    /// Its primary is some other server.
    Replica,
}

/// How many of the source's running nodes refuse writes because of `min-replicas-to-write`. Unlike
/// a pause, that never runs out, outlasts a change of role, and can be read back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Fence {
    Off,
    Partial,
    On,
}

/// Who watches the source's primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Sentinels {
    None,
    /// The Sentinel of the URL does, and knows all others.
    Known,
    Unknown,
}

/// The committed state at Holdfast's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Holdfast {
    /// It has never answered.
    Unreachable,
    Leaderless,
    Empty,
    /// It has keys, and is no copy.
    Occupied,
    /// It copies another server.
    Foreign,
    Syncing,
    /// Its link reports an error, and it tries again.
    Unlinked,
    InSync,
    Failed,
    Promoted,
    /// It runs FAILOVER towards the source.
    HandingBack,
    /// It has stopped taking writes, and does not know whether the source has taken over.
    InDoubt,
}

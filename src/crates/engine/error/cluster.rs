//! The errors of cluster mode: those of CLUSTER and SHARD, and the refusals of strict mode.

use thiserror::Error;

/// Why a command failed in cluster mode.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum ClusterError {
    // Strict mode.
    #[error("MOVED {slot} {address}")]
    Moved { slot: u16, address: Box<str> },
    #[error("CROSSSLOT Keys in request don't hash to the same slot")]
    CrossSlot,
    #[error(
        "ERR {0} option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots."
    )]
    SortPattern(&'static str),
    #[error("ERR {0} is not allowed in cluster mode")]
    NotAllowed(&'static str),
    #[error("ERR only database 0 can be used in strict mode; send SELECT 0")]
    OtherDatabase,
    #[error("ERR Can not run script on cluster, 'no-cluster' flag is set.")]
    ScriptNoCluster,
    #[error("ERR Script attempted to access keys that do not hash to the same slot")]
    ScriptCrossSlot,
    #[error(
        "ERR Command '{0}' in script attempted to access keys that don't hash to the same slot"
    )]
    ScriptCommandCrossSlot(&'static str),
    #[error("ERR Script attempted to access a non local key in a cluster node")]
    ScriptForeignKey,
    #[error("CLUSTERDOWN Hash slot not served")]
    NotServed,
    #[error(
        "CLUSTERDOWN this shard was recovered, and serves no keys until all other shards have answered"
    )]
    Fenced,

    // Links between shards, and the commands that add and forget shards.
    #[error("NOTLEADER this node does not lead its shard")]
    NotLeader,
    #[error("ERR this node belongs to another shard or deployment")]
    OtherShard,
    #[error("ERR only other shards can send SHARD PEER")]
    PeerOnly,
    #[error(
        "ERR this node has no peer port; restart it with `cluster`, which may list only this node"
    )]
    NoPeerPort,
    #[error("ERR '{0}' is not host:port[:peer-port]")]
    Address(Box<str>),
    #[error("ERR this group holds keys; switch to cluster clients, and run {0} first")]
    AddNeeds(&'static str),
    #[error("ERR the group must be empty, but holds {0} keys")]
    GroupNotEmpty(u64),
    #[error("ERR the group is a shard of another deployment")]
    OtherDeployment,
    #[error("ERR shard {0} has not finished joining; repeat its SHARD ADD, or use SHARD FORGET")]
    StillJoining(u32),
    #[error("TRYAGAIN the set of shards has just changed")]
    ShardsChanged,
    #[error("ERR this shard is being removed, or has been; send the command to another shard")]
    Retired,
    #[error("ERR open mode needs a single shard; remove the others with SHARD REMOVE")]
    ManyShards,
    #[error("ERR there is no shard {0}")]
    NoSuchShard(i64),
    #[error("ERR shard {0} is not down; SHARD REMOVE removes it without a loss")]
    NotGone(u32),
    #[error("ERR the keys of these slots would be lost; add DATALOSS to accept that")]
    NeedsConsent,
    #[error(
        "ERR SHARD EACH runs only the ACL, FUNCTION, SCRIPT, CONFIG and CHANGES subcommands that list or change definitions"
    )]
    NotForEach,
    /// The whole text of another error, such as the refusal of a command that SHARD EACH wraps.
    #[error("{0}")]
    Refused(Box<str>),

    // Slot moves.
    #[error("{0}")]
    Move(super::MoveError),
    #[error("CLUSTERDOWN slot {0} is moving to a shard that does not answer")]
    MoveStalled(u16),
    #[error("NOMASTERLINK Can't SYNC while slots are moving")]
    SyncDuringMove,

    // CLUSTER.
    #[error("ERR Invalid slot")]
    Slot,
    #[error("ERR Invalid slot or number of keys")]
    SlotOrCount,
    #[error("ERR Invalid or out of range slot")]
    SlotOutOfRange,
    #[error("ERR Start slot number {0} is greater than end slot number {1}")]
    SlotOrder(u16, u16),
    #[error("ERR Unrecognized sort metric for ORDERBY.")]
    Metric,
    #[error("ERR Limit has to lie in between 1 and 16384 (maximum number of slots).")]
    Limit,
    #[error("ERR Multiple filters of the same type are disallowed.")]
    RepeatedFilter,
    #[error("ERR Unknown node {0}")]
    UnknownNode(Box<str>),
    #[error("ERR The specified node is not a master")]
    NotMaster,
    #[error("ERR You should send CLUSTER FAILOVER to a replica")]
    FailoverOnLeader,
    #[error("ERR this node is a learner; use RAFT PROMOTE to make it a voter")]
    FailoverLearner,
    #[error("ERR CLUSTER {name} is not supported: {advice}")]
    Unsupported {
        name: Box<str>,
        advice: &'static str,
    },

    // SHARD.
    #[error("ERR cluster mode is off; turn it on with SHARD INIT")]
    NoShard,
    #[error("ERR {0}")]
    Plan(Box<str>),
    #[error("{0}")]
    NotWritable(&'static str),
    #[error("ERR an import is running; try again when it has finished")]
    ImportRunning,
    #[error(
        "ERR strict mode has only database 0, but database {0} holds keys; move or delete them first"
    )]
    DatabaseInUse(u32),
    #[error(
        "ERR the compaction rule from '{0}' to '{1}' crosses slots; give both keys the same hash tag, or use TS.DELETERULE"
    )]
    RuleCrossesSlots(Box<str>, Box<str>),
}

impl super::CommandError {
    /// Carries an error as its text, for the families whose errors no caller tells apart.
    pub(super) fn from_text(error: impl std::fmt::Display) -> Self {
        ClusterError::Refused(error.to_string().into()).into()
    }
}

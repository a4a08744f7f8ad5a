//! Deliberate bugs for mutation testing. They prove that `tests/faults` and the simulation detect them.
//!
//! Only a build with the `mutants` feature can enable one. In other builds [`has`] is constant and the code is optimized
//! away. The module is in this crate because the others all depend on it.
//!
//! Each bug is a plain `if` of its own that starts with [`has`], so the code around it reads as without the bug.
//!
//! Nothing here reads the environment. Cargo unifies features, so any binary that is built beside the tests may have
//! this one.

/// Whether this build has the deliberate bugs. Any crate of a build can turn the feature on.
pub const ARE_BUILT_IN: bool = cfg!(feature = "mutants");

/// One deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// `no-fsync`: the log is written and never synced.
    NoFsync,
    /// `no-directory-fsync`: the log's directory is never synced.
    NoDirectoryFsync,
    /// `fsync-errors-ignored`: a failed sync counts as a success.
    FsyncErrorsIgnored,
    /// `checksums-ignored`: any well-formed record is accepted.
    ChecksumsIgnored,
    /// `acknowledged-early`: replies are sent before a quorum has the write.
    AcknowledgedEarly,
    /// `reads-without-lease`: a former leader keeps answering reads.
    ReadsWithoutLease,
    /// `vote-not-persisted`: a vote is kept in memory only.
    VoteNotPersisted,
    /// `votes-at-once`: a restarted node votes and campaigns before the leases that it may have granted expire.
    VotesAtOnce,
    /// `lease-given-away`: after a leadership transfer, the old leader answers reads until its lease would have
    /// expired.
    LeaseGivenAway,
    /// `gaps-accepted`: a batch is applied although its predecessor was not.
    GapsAccepted,
    /// `no-end-mark`: a follower retries the commands of a broken trunk without waiting for its end mark.
    NoEndMark,
    /// `receipt-in-next-batch`: a receipt is logged one batch after the effects that it confirms.
    ReceiptInNextBatch,
    /// `trunk-outlives-term`: a leader executes commands from a trunk that it accepted in an earlier term.
    TrunkOutlivesTerm,
    /// `move-without-freeze`: the source of a move accepts writes after it has sent the last ones.
    MoveWithoutFreeze,
    /// `offer-epoch-unchecked`: the target of a move accepts slots of which it knows a newer owner.
    OfferEpochUnchecked,
    /// `check-before-commit`: the target of a move confirms data that it has not committed.
    CheckBeforeCommit,
    /// `give-before-commit`: the source of a move announces its GIVE before that has committed.
    GiveBeforeCommit,
    /// `aborted-during-give`: the source of a move calls it aborted while its GIVE is in flight.
    AbortedDuringGive,
    /// `drop-on-timeout`: the target of a move drops the data when the source does not answer.
    DropOnTimeout,
    /// `rollback-leaves-batch-empty`: after a rollback, replies wait for a batch that has nothing to seal.
    RollbackLeavesBatchEmpty,
    /// `rollback-keeps-tap`: a slot move keeps the effects that a rollback has dropped.
    RollbackKeepsTap,
    /// `rollback-revives-expired`: a rollback restores the keys that its commands found expired.
    RollbackRevivesExpired,
    /// `change-in-next-batch`: the entry of a change stream is logged one batch after its change.
    ChangeInNextBatch,
    /// `expiry-in-frozen-range`: despite a change stream, keys expire on both sides of a slot move.
    ExpiryInFrozenRange,
    /// `read-index-only-applied`: a read index omits the entries that a follower has applied before its leader.
    ReadIndexOnlyApplied,
    /// `follower-reads-at-log-time`: a linearizable read on a follower ignores the leader's time.
    FollowerReadsAtLogTime,
    /// `follower-hides-overdue`: a linearizable read on a follower reports an expiry that is not logged.
    FollowerHidesOverdue,
    /// `overtaken-log-kept`: a start keeps a log that its snapshot has overtaken.
    OvertakenLogKept,
    /// `learner-defends-log`: a learner with a newer log refuses its vote to the candidate that has promoted it.
    LearnerDefendsLog,
    /// `campaigns-by-node-id`: a replacement campaigns by a membership that names its predecessor.
    CampaignsByNodeId,
    /// `copy-ignores-original`: a copy that finds its original running goes on as if it had moved.
    CopyIgnoresOriginal,
    /// `history-unchecked`: a node follows a leader whose committed terms contradict its own.
    HistoryUnchecked,
    /// `zeros-erase-frame`: a frame starts while the zeros behind its predecessor are in flight.
    ZerosEraseFrame,
    /// `frames-complete-together`: when one write returns, all frames in flight count as durable.
    FramesCompleteTogether,
    /// `logins-unchecked`: a node decides logins by its own users, however far it is behind.
    LoginsUnchecked,
    /// `silent-trunk-kept`: a follower keeps a trunk that carries nothing while Raft hears the leader.
    SilentTrunkKept,
    /// `ready-without-route`: a follower that cannot connect to its leader is ready.
    ReadyWithoutRoute,
    /// `busy-script-retried`: a follower sends a script that was busy to the next leader.
    BusyScriptRetried,
    /// `watch-ends-with-term`: a leader fails every WATCH that began at another one.
    WatchEndsWithTerm,
    /// `watch-skips-gap`: a leader continues a WATCH without asking whether its key has changed.
    WatchSkipsGap,
    /// `subscriber-skips-gap`: a subscriber moves to a new link without the messages in between.
    SubscriberSkipsGap,
    /// `cache-skips-gap`: tracking moves to the next leader without an invalidation.
    CacheSkipsGap,
    /// `member-lacks-database`: a leader writes to any of its databases, and a member stops at one that it lacks.
    MemberLacksDatabase,
    /// `forwarded-select-fails`: a leader that lacks the database of a follower's client runs its commands in another.
    ForwardedSelectFails,
    /// `term-starts-at-wall-clock`: a new leader starts at its wall clock instead of continuing the log's time.
    TermStartsAtWallClock,
    /// `deadlines-in-log-time`: absolute expiry times are taken to be in the log's time.
    DeadlinesInLogTime,
    /// `leader-keeps-own-clock`: a leader uses its system clock although the others outvote it.
    LeaderKeepsOwnClock,
    /// `abandoned-command-runs`: a command that has waited across a leader change starts although its client has gone.
    AbandonedCommandRuns,
    /// `write-without-lease`: a leader executes plain writes after its lease has expired.
    WriteWithoutLease,
    /// `repair-displaces-member`: a leader replaces a member that still answers.
    RepairDisplacesMember,
    /// `set-aside-before-removal`: a damaged node gives up its files without the leader's word.
    SetAsideBeforeRemoval,
    /// `removed-node-returns`: a leader adds any node that asks for a repair.
    RemovedNodeReturns,
    /// `replacement-founds-cluster`: an empty node that has seen its cluster may still bootstrap an empty one.
    ReplacementFoundsCluster,
    /// `commit-ignores-holders`: a batch commits before the holders of read leases know of it.
    CommitIgnoresHolders,
    /// `notice-names-only-keys`: the holders of read leases are not told of a flush, or of a change of users or slots.
    NoticeNamesOnlyKeys,
    /// `read-lease-checks-first-key`: a holder checks only the first key of a read.
    ReadLeaseChecksFirstKey,
    /// `floor-kept-after-gap`: a holder keeps its first floor, although it has missed notices between two leases.
    FloorKeptAfterGap,
    /// `floor-omits-batches-in-flight`: a new holder waits only for the batches that have committed.
    FloorOmitsBatchesInFlight,
    /// `read-lease-counts-from-grant`: a holder counts its lease from the answer, not from the request.
    ReadLeaseCountsFromGrant,
    /// `read-lease-without-margin`: a holder uses the whole length of its lease.
    ReadLeaseWithoutMargin,
    /// `read-lease-outlasts-leaders`: a read lease lasts its full length, however little is left of the leader's.
    ReadLeaseOutlastsLeaders,
    /// `sole-voter-grants-leases`: a sole voter grants read leases to its learners.
    SoleVoterGrantsLeases,
    /// `votes-during-read-leases`: a deposed leader votes and campaigns while its read leases run.
    VotesDuringReadLeases,
    /// `transfer-during-read-leases`: a leader transfers leadership while its read leases run.
    TransferDuringReadLeases,
    /// `voters-change-during-read-leases`: a leader changes the voters while its read leases run.
    VotersChangeDuringReadLeases,
    /// `closed-trunk-ends-lease`: a leader forgets the read lease of a trunk that has closed.
    ClosedTrunkEndsLease,
    /// `option-ends-read-leases`: a leader forgets a read lease when the option is turned off.
    OptionEndsReadLeases,
    /// `returned-lease-revived`: a holder that has returned its lease accepts a grant in flight.
    ReturnedLeaseRevived,
    /// `pause-keeps-read-leases`: CLIENT PAUSE is answered while read leases run.
    PauseKeepsReadLeases,
    /// `slow-holder-renewed`: a holder that delays writes keeps getting leases.
    SlowHolderRenewed,
    /// `read-lease-ignores-expiry`: a holder serves a key that may expire during its lease.
    ReadLeaseIgnoresExpiry,
    /// `once-replayed-early`: a repeated ONCE is answered before the record of its first attempt has committed.
    OnceReplayedEarly,
    /// `message-precedes-commit`: the message of a script or transaction without writes does not wait for earlier writes.
    MessagePrecedesCommit,
    /// `blank-frame-ends-log`: recovery truncates the log at a frame of zeros, although later frames certify it.
    BlankFrameEndsLog,
    /// `fallback-purged`: the log is purged up to the newest snapshot, so an older one is no fallback.
    FallbackPurged,
}

/// Whether this bug is enabled.
#[cfg(not(any(test, feature = "mutants")))]
#[must_use]
pub const fn has(_: Mutant) -> bool {
    false
}

#[cfg(any(test, feature = "mutants"))]
thread_local! {
    /// One bit for each mutant.
    static OF_THREAD: std::cell::Cell<u128> = const { std::cell::Cell::new(0) };
}

/// Enables these bugs, and no others, for this thread only. Each simulation runs on its own thread.
#[cfg(any(test, feature = "mutants"))]
pub fn choose_for_this_thread(mutants: impl IntoIterator<Item = Mutant>) {
    OF_THREAD.set(mutants.into_iter().fold(0, |bits, it| bits | bit(it)));
}

#[cfg(any(test, feature = "mutants"))]
static OF_PROCESS: std::sync::OnceLock<Mutant> = std::sync::OnceLock::new();

/// Enables a bug for all threads. Only the first call counts.
#[cfg(feature = "mutants")]
pub fn choose_for_this_process(mutant: Mutant) {
    OF_PROCESS.get_or_init(|| mutant);
}

/// Whether this bug is enabled for the process or for this thread.
#[cfg(any(test, feature = "mutants"))]
#[must_use]
pub fn has(mutant: Mutant) -> bool {
    OF_THREAD.get() & bit(mutant) != 0 || OF_PROCESS.get() == Some(&mutant)
}

#[cfg(any(test, feature = "mutants"))]
const fn bit(mutant: Mutant) -> u128 {
    1 << mutant as u32
}

#[cfg(feature = "mutants")]
const _: () = assert!(MUTANTS.len() <= u128::BITS as usize);

/// The mutant with this name.
#[cfg(feature = "mutants")]
#[must_use]
pub fn named(name: &str) -> Option<Mutant> {
    MUTANTS.iter().find(|it| it.0 == name).map(|it| it.1)
}

/// The names of all mutants.
#[cfg(feature = "mutants")]
pub fn names() -> impl Iterator<Item = &'static str> {
    MUTANTS.iter().map(|it| it.0)
}

#[cfg(feature = "mutants")]
#[rustfmt::skip]
const MUTANTS: &[(&str, Mutant)] = &[
    ("no-fsync", Mutant::NoFsync),
    ("no-directory-fsync", Mutant::NoDirectoryFsync),
    ("fsync-errors-ignored", Mutant::FsyncErrorsIgnored),
    ("checksums-ignored", Mutant::ChecksumsIgnored),
    ("acknowledged-early", Mutant::AcknowledgedEarly),
    ("reads-without-lease", Mutant::ReadsWithoutLease),
    ("vote-not-persisted", Mutant::VoteNotPersisted),
    ("votes-at-once", Mutant::VotesAtOnce),
    ("lease-given-away", Mutant::LeaseGivenAway),
    ("gaps-accepted", Mutant::GapsAccepted),
    ("no-end-mark", Mutant::NoEndMark),
    ("receipt-in-next-batch", Mutant::ReceiptInNextBatch),
    ("trunk-outlives-term", Mutant::TrunkOutlivesTerm),
    ("move-without-freeze", Mutant::MoveWithoutFreeze),
    ("offer-epoch-unchecked", Mutant::OfferEpochUnchecked),
    ("check-before-commit", Mutant::CheckBeforeCommit),
    ("give-before-commit", Mutant::GiveBeforeCommit),
    ("aborted-during-give", Mutant::AbortedDuringGive),
    ("drop-on-timeout", Mutant::DropOnTimeout),
    ("rollback-leaves-batch-empty", Mutant::RollbackLeavesBatchEmpty),
    ("rollback-keeps-tap", Mutant::RollbackKeepsTap),
    ("rollback-revives-expired", Mutant::RollbackRevivesExpired),
    ("change-in-next-batch", Mutant::ChangeInNextBatch),
    ("expiry-in-frozen-range", Mutant::ExpiryInFrozenRange),
    ("read-index-only-applied", Mutant::ReadIndexOnlyApplied),
    ("follower-reads-at-log-time", Mutant::FollowerReadsAtLogTime),
    ("follower-hides-overdue", Mutant::FollowerHidesOverdue),
    ("overtaken-log-kept", Mutant::OvertakenLogKept),
    ("learner-defends-log", Mutant::LearnerDefendsLog),
    ("campaigns-by-node-id", Mutant::CampaignsByNodeId),
    ("copy-ignores-original", Mutant::CopyIgnoresOriginal),
    ("history-unchecked", Mutant::HistoryUnchecked),
    ("zeros-erase-frame", Mutant::ZerosEraseFrame),
    ("frames-complete-together", Mutant::FramesCompleteTogether),
    ("logins-unchecked", Mutant::LoginsUnchecked),
    ("silent-trunk-kept", Mutant::SilentTrunkKept),
    ("ready-without-route", Mutant::ReadyWithoutRoute),
    ("busy-script-retried", Mutant::BusyScriptRetried),
    ("watch-ends-with-term", Mutant::WatchEndsWithTerm),
    ("watch-skips-gap", Mutant::WatchSkipsGap),
    ("subscriber-skips-gap", Mutant::SubscriberSkipsGap),
    ("cache-skips-gap", Mutant::CacheSkipsGap),
    ("member-lacks-database", Mutant::MemberLacksDatabase),
    ("forwarded-select-fails", Mutant::ForwardedSelectFails),
    ("term-starts-at-wall-clock", Mutant::TermStartsAtWallClock),
    ("deadlines-in-log-time", Mutant::DeadlinesInLogTime),
    ("leader-keeps-own-clock", Mutant::LeaderKeepsOwnClock),
    ("abandoned-command-runs", Mutant::AbandonedCommandRuns),
    ("write-without-lease", Mutant::WriteWithoutLease),
    ("repair-displaces-member", Mutant::RepairDisplacesMember),
    ("set-aside-before-removal", Mutant::SetAsideBeforeRemoval),
    ("removed-node-returns", Mutant::RemovedNodeReturns),
    ("replacement-founds-cluster", Mutant::ReplacementFoundsCluster),
    ("commit-ignores-holders", Mutant::CommitIgnoresHolders),
    ("notice-names-only-keys", Mutant::NoticeNamesOnlyKeys),
    ("read-lease-checks-first-key", Mutant::ReadLeaseChecksFirstKey),
    ("floor-kept-after-gap", Mutant::FloorKeptAfterGap),
    ("floor-omits-batches-in-flight", Mutant::FloorOmitsBatchesInFlight),
    ("read-lease-counts-from-grant", Mutant::ReadLeaseCountsFromGrant),
    ("read-lease-without-margin", Mutant::ReadLeaseWithoutMargin),
    ("read-lease-outlasts-leaders", Mutant::ReadLeaseOutlastsLeaders),
    ("sole-voter-grants-leases", Mutant::SoleVoterGrantsLeases),
    ("votes-during-read-leases", Mutant::VotesDuringReadLeases),
    ("transfer-during-read-leases", Mutant::TransferDuringReadLeases),
    ("voters-change-during-read-leases", Mutant::VotersChangeDuringReadLeases),
    ("closed-trunk-ends-lease", Mutant::ClosedTrunkEndsLease),
    ("option-ends-read-leases", Mutant::OptionEndsReadLeases),
    ("returned-lease-revived", Mutant::ReturnedLeaseRevived),
    ("pause-keeps-read-leases", Mutant::PauseKeepsReadLeases),
    ("slow-holder-renewed", Mutant::SlowHolderRenewed),
    ("read-lease-ignores-expiry", Mutant::ReadLeaseIgnoresExpiry),
    ("once-replayed-early", Mutant::OnceReplayedEarly),
    ("message-precedes-commit", Mutant::MessagePrecedesCommit),
    ("blank-frame-ends-log", Mutant::BlankFrameEndsLog),
    ("fallback-purged", Mutant::FallbackPurged),
];

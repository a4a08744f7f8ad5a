//! Every error that a command can return. `Display` produces the exact text on the wire, including
//! the error code. `eight` has the few texts that differ with `holdfast-compatibility 8`.

mod admin;
mod amount;
mod atomic;
mod changes;
mod cluster;
mod data;
mod eight;
mod json;
mod ledger;
mod limits;
mod moves;
mod streams;
mod time_series;
mod upload;

use thiserror::Error;

pub use admin::AdminError;
pub(crate) use amount::AmountError;
pub use atomic::AtomicError;
pub(crate) use changes::ChangesError;
pub use cluster::ClusterError;
pub use data::DataError;
pub use json::JsonError;
pub use moves::MoveError;
pub use streams::StreamError;
pub use time_series::TimeSeriesError;
pub(crate) use upload::UploadError;

use crate::scripts::HeaderError;
use crate::subkey::Subkey;

/// The error reply of a failed command. Its handler has changed nothing, but a ledger records a refusal.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum CommandError {
    // General errors.
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    #[error("ERR syntax error")]
    Syntax,
    #[error("ERR value is not an integer or out of range")]
    NotAnInteger,
    #[error("ERR value is out of range, must be positive")]
    NotPositive,
    #[error("ERR value is out of range")]
    OutOfRange,
    #[error(
        "ERR value is out of range, value must between -{max} and {max}",
        max = i64::MAX
    )]
    BeyondRange,
    #[error(
        "ERR value is out of range, value must between {} and {}",
        i32::MIN,
        i32::MAX
    )]
    BeyondSmallRange,
    #[error("ERR value is not a valid float")]
    NotAFloat,
    #[error("ERR no such key")]
    NoSuchKey,
    #[error("ERR index out of range")]
    IndexOutOfRange,
    #[error("ERR offset is out of range")]
    OffsetOutOfRange,
    #[error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")]
    StringTooLong,
    #[error("ERR invalid expire time in '{0}' command")]
    InvalidExpireTime(&'static str),
    #[error("ERR wrong number of arguments for '{0}' command")]
    WrongArity(Box<str>),
    #[error("ERR unknown subcommand '{subcommand}'. Try {container} HELP.")]
    UnknownSubcommand {
        container: Box<str>,
        subcommand: Box<str>,
    },
    #[error("ERR invalid cursor")]
    InvalidCursor,
    #[error("ERR DB index is out of range")]
    DatabaseOutOfRange,
    #[error("ERR timeout is not a float or out of range")]
    InvalidTimeout,
    #[error("ERR timeout is negative")]
    NegativeTimeout,
    #[error("ERR timeout is out of range")]
    TimeoutOutOfRange,
    #[error("OOM command not allowed when used memory > 'maxmemory'.")]
    OutOfMemory,

    // Numbers and strings.
    #[error("ERR increment or decrement would overflow")]
    IncrementOverflow,
    #[error("ERR decrement would overflow")]
    DecrementOverflow,
    #[error("ERR value is NaN or Infinity")]
    NotFinite,
    #[error("ERR increment would produce NaN or Infinity")]
    IncrementNotFinite,
    #[error("ERR The specified keys must contain string values")]
    LcsNotStrings,
    #[error("ERR If you want both the length and indexes, please just use IDX.")]
    LcsLengthAndIndexes,
    #[error("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")]
    LcsTooLarge,

    #[error(transparent)]
    Data(#[from] DataError),

    // Keys.
    #[error("ERR source and destination objects are the same")]
    SameObject,
    #[error(
        "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching \
         between policies at runtime LRU and LFU data will take some time to adjust."
    )]
    UsesNotCounted,
    #[error(
        "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between \
         policies at runtime LRU and LFU data will take some time to adjust."
    )]
    IdleTimeNotKept,
    #[error("ERR Unsupported option {0}")]
    UnsupportedOption(Box<str>),
    #[error("ERR NX and XX, GT or LT options at the same time are not compatible")]
    NxNotAlone,
    #[error("ERR GT and LT options at the same time are not compatible")]
    GtAndLt,
    #[error("BUSYKEY Target key name already exists.")]
    BusyKey,
    #[error("ERR Invalid TTL value, must be >= 0")]
    InvalidTtl,
    #[error("ERR Invalid IDLETIME value, must be >= 0")]
    InvalidIdleTime,
    #[error("ERR Invalid FREQ value, must be >= 0 and <= 255")]
    InvalidFrequency,
    #[error("ERR DUMP payload version or checksum are wrong")]
    DumpTrailer,
    #[error("ERR Bad data format")]
    DumpData,
    #[error("ERR Bad data format: this version does not support {0}")]
    DumpUnsupported(&'static str),
    #[error("ERR One or more scores can't be converted into double")]
    SortScores,
    #[error("ERR the result of this command is larger than holdfast-command-output-max allows")]
    OutputTooLarge,
    #[error("ERR the effects of this command are larger than holdfast-script-memory-max allows")]
    ScriptEffectsTooLarge,
    #[error("{0}")]
    SearchTooLong(Box<str>),
    #[error("ERR invalid first DB index")]
    InvalidFirstDatabase,
    #[error("ERR invalid second DB index")]
    InvalidSecondDatabase,

    // MIGRATE.
    #[error("ERR When using MIGRATE KEYS option, the key argument must be set to the empty string")]
    MigrateKeyNotEmpty,
    #[error(
        "ERR MIGRATE is not allowed in a transaction or script, because it sends only committed data"
    )]
    MigrateInside,
    #[error("ERR too many MIGRATE commands are under way (holdfast-migrations-max)")]
    MigratesTooMany,
    #[error("IOERR error or timeout connecting to the client")]
    MigrateNoConnection,
    #[error("IOERR error or timeout writing to target instance")]
    MigrateNotWritten,
    #[error("IOERR error or timeout reading to target instance")]
    MigrateNotRead,
    #[error("ERR Target instance replied with error: {0}")]
    MigrateRefused(Box<str>),
    #[error(
        "ERR a key changed while it was sent: the key was kept here, and the target has its old value"
    )]
    MigrateChanged,
    #[error(
        "CLUSTERDOWN this node is no longer the leader; the keys were kept here, and the target may have them too"
    )]
    MigrateLeaderLost,

    // Several keys and limits.
    #[error("ERR numkeys should be greater than 0")]
    NumkeysNotPositive,
    #[error("ERR Number of keys can't be greater than number of args")]
    NumkeysTooLarge,
    #[error("ERR LIMIT can't be negative")]
    LimitNegative,

    // Bitmaps.
    #[error("ERR bit offset is not an integer or out of range")]
    BitOffset,
    #[error("ERR bit is not an integer or out of range")]
    BitValue,
    #[error("ERR The bit argument must be 1 or 0.")]
    BitNeitherOneNorZero,
    #[error("ERR BITOP NOT must be called with a single source key.")]
    NotOfSeveral,
    #[error(
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
    )]
    BitfieldType,
    #[error("ERR Invalid OVERFLOW type specified")]
    BitfieldOverflow,
    #[error("ERR BITFIELD_RO only supports the GET subcommand")]
    BitfieldReadOnly,

    // HyperLogLog.
    #[error("WRONGTYPE Key is not a valid HyperLogLog string value.")]
    NotHyperLogLog,
    #[error("INVALIDOBJ Corrupted HLL object detected")]
    CorruptHyperLogLog,
    #[error("ERR The specified key does not exist")]
    KeyDoesNotExist,
    #[error("ERR HLL encoding is not sparse")]
    HyperLogLogNotSparse,
    #[error("ERR Unknown PFDEBUG subcommand '{0}'")]
    UnknownPfdebug(Box<str>),
    #[error("ERR TESTFAILED {0}")]
    HyperLogLogTest(Box<str>),

    // Geospatial commands.
    #[error("ERR invalid longitude,latitude pair {0},{1}")]
    NotOnMap(Box<str>, Box<str>),
    #[error("ERR unsupported unit provided. please use M, KM, FT, MI")]
    UnknownUnit,
    #[error("ERR need numeric radius")]
    RadiusNotANumber,
    #[error("ERR radius cannot be negative")]
    RadiusNegative,
    #[error("ERR need numeric width")]
    WidthNotANumber,
    #[error("ERR need numeric height")]
    HeightNotANumber,
    #[error("ERR height or width cannot be negative")]
    BoxNegative,
    #[error("ERR could not decode requested zset member")]
    NoSuchPlace,
    #[error("ERR COUNT must be > 0")]
    GeoCountNotPositive,
    #[error("ERR the ANY argument requires COUNT argument")]
    AnyWithoutCount,
    #[error("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for {0}")]
    NoCentre(Box<str>),
    #[error("ERR exactly one of BYRADIUS and BYBOX can be specified for {0}")]
    NoShape(Box<str>),
    #[error("ERR {0} is not compatible with WITHDIST, WITHHASH and WITHCOORD options")]
    StoredWithDetails(&'static str),

    // Hashes.
    #[error("ERR hash value is not an integer")]
    HashValueNotAnInteger,
    #[error("ERR hash value is not a float")]
    HashValueNotAFloat,
    #[error("ERR Mandatory argument {} is missing or not at the right position", .0.words().keyword)]
    FieldsMissing(Subkey),
    #[error("ERR Parameter `num{0:?}s` should be greater than 0")]
    FieldsParameter(Subkey),
    #[error("ERR Number of {0}s must be a positive integer")]
    FieldsCount(Subkey),
    #[error("ERR invalid number of {0}s")]
    FieldsCountInvalid(Subkey),
    #[error("ERR The `num{0}s` parameter must match the number of arguments")]
    FieldsMismatch(Subkey),
    #[error("ERR invalid expire time, must be >= 0")]
    ExpireTimeNegative,
    #[error("ERR missing expire time")]
    ExpireTimeMissing,
    #[error("ERR unknown argument: {0}")]
    UnknownArgument(Box<str>),
    #[error("ERR Only one of {} arguments can be specified", .0.words().conditions)]
    FieldConditions(Subkey),
    #[error("ERR Only one of EX, PX, EXAT, PXAT or {0} arguments can be specified")]
    FieldExpiries(&'static str),

    // Bloom filters.
    #[error("ERR not found")]
    BloomNotFound,
    #[error("ERR item exists")]
    BloomExists,
    #[error("ERR bad error rate")]
    BloomRate,
    #[error("ERR error rate must be in the range (0.000000, 1.000000)")]
    BloomRateRange,
    #[error("ERR bad capacity")]
    BloomCapacity,
    #[error("ERR capacity must be in the range [1, 1073741824]")]
    BloomCapacityRange,
    #[error("ERR no expansion")]
    BloomExpansionMissing,
    #[error("ERR bad expansion")]
    BloomExpansion,
    #[error("ERR expansion must be in the range [0, 32768]")]
    BloomExpansionRange,
    #[error("Nonscaling filters cannot expand")]
    BloomFixedExpands,
    #[error("ERR could not create filter: it would take more than 512 MiB")]
    BloomTooLarge,
    #[error("ERR non scaling filter is full")]
    BloomFull,
    #[error(
        "ERR problem inserting into filter: it is full, and a new layer would take more than 512 MiB"
    )]
    BloomInsert,
    #[error("Bad error rate")]
    BloomInsertRate,
    #[error("Bad capacity")]
    BloomInsertCapacity,
    #[error("Bad expansion")]
    BloomInsertExpansion,
    #[error("Unknown argument received")]
    BloomArgument,
    #[error("Invalid information value")]
    BloomFact,
    #[error("Second argument must be numeric")]
    BloomIterator,
    #[error("ERR Second argument must be numeric")]
    BloomChunkIterator,
    #[error("ERR received bad data")]
    BloomChunk,

    // Time series and JSON.
    #[error(transparent)]
    TimeSeries(#[from] TimeSeriesError),
    #[error(transparent)]
    Json(#[from] JsonError),

    // Lists.
    #[error(
        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
         or use negative to start from the end of the list"
    )]
    RankZero,
    #[error("ERR COUNT can't be negative")]
    CountNegative,
    #[error("ERR MAXLEN can't be negative")]
    MaxlenNegative,
    #[error("ERR count should be greater than 0")]
    CountNotPositive,

    // Sorted sets.
    #[error("ERR XX and NX options at the same time are not compatible")]
    XxAndNx,
    #[error("ERR GT, LT, and/or NX options at the same time are not compatible")]
    GtLtOrNx,
    #[error("ERR INCR option supports a single increment-element pair")]
    IncrSeveral,
    #[error("ERR resulting score is not a number (NaN)")]
    ScoreNotANumber,
    #[error("ERR min or max is not a float")]
    ScoreBound,
    #[error("ERR min or max not valid string range item")]
    LexBound,
    #[error(
        "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
    )]
    LimitByIndex,
    #[error("ERR syntax error, WITHSCORES not supported in combination with BYLEX")]
    ScoresByLex,
    #[error("ERR at least 1 input key is needed for '{0}' command")]
    NoInputKeys(&'static str),
    #[error("ERR weight value is not a float")]
    WeightNotAFloat,

    // Streams.
    #[error(transparent)]
    Stream(Box<StreamError>),
    #[error("ERR Invalid stream ID specified as stream command argument")]
    InvalidStreamId,
    #[error("ERR invalid start ID for the interval")]
    IntervalStart,
    #[error("ERR invalid end ID for the interval")]
    IntervalEnd,
    #[error("ERR The ID specified in XADD must be greater than 0-0")]
    AddedIdZero,
    #[error("ERR The ID specified in XADD is equal or smaller than the target stream top item")]
    AddedIdTooSmall,
    #[error("ERR The stream has exhausted the last possible ID, unable to add more items")]
    StreamExhausted,
    #[error("ERR Elements are too large to be stored")]
    StreamElementsTooLarge,
    #[error("ERR The MAXLEN argument must be >= 0.")]
    TrimLengthNegative,
    #[error("ERR The LIMIT argument must be >= 0.")]
    TrimLimitNegative,
    #[error("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")]
    TrimTwice,
    #[error("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")]
    TrimLimitAlone,
    #[error("ERR syntax error, LIMIT cannot be used without the special ~ option")]
    TrimLimitExact,
    #[error("ERR syntax error, XTRIM must be called with a trimming strategy")]
    TrimMissing,
    #[error("ERR The ID specified in XSETID is smaller than the target stream top item")]
    SetIdBelowTop,
    #[error("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")]
    SetIdBelowDeleted,
    #[error("ERR entries_added must be positive")]
    EntriesAddedNegative,
    #[error("ERR The entries_added specified in XSETID is smaller than the target stream length")]
    EntriesAddedBelowLength,
    #[error("ERR value for ENTRIESREAD must be positive or -1")]
    EntriesReadNegative,
    #[error(
        "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified."
    )]
    StreamsUnbalanced,
    #[error(
        "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
    )]
    NewIdWithoutGroup,
    #[error(
        "ERR The {0} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
         specifying a proper ID, or use the > ID to get new messages. The {0} ID would just return an empty result set."
    )]
    LastIdWithGroup(&'static str),
    #[error("ERR The {0} option is only supported by XREADGROUP. You called XREAD instead.")]
    OnlyWithGroup(&'static str),
    #[error("ERR {0} command is not allowed with BLOCK option from scripts")]
    WaitInScript(Box<str>),
    #[error("ERR Missing GROUP option for XREADGROUP")]
    GroupMissing,
    #[error("NOGROUP No such key '{key}' or consumer group '{group}'{place}")]
    NoKeyOrGroup {
        key: Box<str>,
        group: Box<str>,
        place: &'static str,
    },
    #[error("NOGROUP No such consumer group '{group}' for key name '{key}'")]
    NoGroup { key: Box<str>, group: Box<str> },
    #[error("NOGROUP the consumer group this client was blocked on no longer exists")]
    AwaitedGroupGone,
    #[error("UNBLOCKED the stream key no longer exists")]
    AwaitedStreamGone,
    #[error("BUSYGROUP Consumer Group name already exists")]
    GroupExists,
    #[error(
        "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM \
         option to create an empty stream automatically."
    )]
    GroupNeedsKey,
    #[error("ERR Invalid min-idle-time argument for {0}")]
    MinIdleTime(&'static str),
    #[error("ERR Invalid {0} option argument for XCLAIM")]
    ClaimOption(&'static str),
    #[error("ERR Unrecognized XCLAIM option '{0}'")]
    ClaimUnknownOption(Box<str>),
    #[error("ERR COUNT must be > 0")]
    ClaimCount,

    // Connections and transactions.
    #[error("ERR MULTI calls can not be nested")]
    NestedMulti,
    #[error("ERR DISCARD without MULTI")]
    DiscardWithoutMulti,
    #[error("ERR EXEC without MULTI")]
    ExecWithoutMulti,
    #[error("ERR WATCH inside MULTI is not allowed")]
    WatchInsideMulti,
    #[error("EXECABORT Transaction discarded because of previous errors.")]
    ExecAborted,
    #[error("ONCEUSED the key was already used {0}")]
    OnceUsed(&'static str),
    #[error(
        "ERR ONCE must be followed by a command, or be the first command of a transaction and have none"
    )]
    OnceMisplaced,
    #[error(
        "ERR '{0}' is not allowed with ONCE, which covers only data commands, scripts and PUBLISH"
    )]
    OnceUnsupported(&'static str),
    #[error("ERR the key of ONCE must differ from the keys of the commands that it covers")]
    OnceKeyInUse,
    #[error(
        "ERR ONCE is not allowed while its records can be evicted: set maxmemory-policy to noeviction"
    )]
    OnceEvictable,
    #[error("EXECABORT Transaction discarded because ONCE is no longer allowed: {0}")]
    OnceDenied(&'static str),
    #[error(
        "ERR AUTH <password> called without any password configured for the default user. \
         Are you sure your configuration is correct?"
    )]
    AuthWithoutPassword,
    #[error("LOADING Redis is loading the dataset in memory")]
    Loading,
    #[error("WRONGPASS invalid username-password pair or user is disabled.")]
    WrongPassword,
    #[error("ERR Protocol version is not an integer or out of range")]
    HelloVersionNotANumber,
    #[error("NOPROTO unsupported protocol version")]
    HelloVersion,
    #[error("ERR Syntax error in HELLO option '{0}'")]
    HelloOption(Box<str>),
    #[error(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> \
         option can be used to authenticate the client and select the RESP protocol version at the same time"
    )]
    HelloNotAuthenticated,
    #[error("ERR Client names cannot contain spaces, newlines or special characters.")]
    ClientName,
    // Persistence, slow log, latency, memory, DEBUG.
    #[error(
        "ERR unknown subcommand or wrong number of arguments for '{subcommand}'. Try {container} HELP."
    )]
    SubcommandArguments {
        container: &'static str,
        subcommand: Box<str>,
    },
    #[error("ERR Background save already in progress")]
    SaveInProgress,
    #[error("ERR Background append only file rewriting already in progress")]
    RewriteInProgress,
    #[error(
        "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in order to schedule a BGSAVE whenever possible."
    )]
    SaveDuringRewrite,
    #[error("ERR count should be greater than or equal to -1")]
    SlowlogCount,
    #[error("ERR No samples available for event '{0}'")]
    NoLatencySamples(Box<str>),
    #[error("ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")]
    ReloadOption,
    #[error("ERR Error trying to load the RDB dump, check server logs: {0}")]
    ReloadFailed(Box<str>),
    #[error("ERR Out of range database")]
    DebugDatabase,
    #[error("ERR Not a listpack encoded object.")]
    NotAListpack,
    #[error("ERR The value stored at the specified key is not represented using an hash table")]
    NotAHashTable,
    #[error("ERR argument must be a memory value bigger than 1 and smaller than 4gb")]
    PackedThreshold,
    #[error(
        "ERR Wrong protocol type name. Please use one of the following: \
         string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false"
    )]
    ProtocolType,
    #[error("ERR RESP2 is not supported by this command")]
    NeedsResp3,

    // Administration.
    #[error("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}")]
    ConfigSet { name: Box<str>, reason: Box<str> },
    #[error("ERR Unknown option or number of arguments for CONFIG SET - '{0}'")]
    ConfigUnknown(Box<str>),
    #[error("ERR The server is running without a config file")]
    ConfigWithoutFile,
    #[error("ERR Rewriting config file: {0}")]
    ConfigRewrite(Box<str>),
    #[error("ERR No such client")]
    NoSuchClient,
    #[error("ERR Unknown client type '{0}'")]
    UnknownClientType(Box<str>),
    #[error("ERR client-id should be greater than 0")]
    ClientIdNotPositive,
    #[error("ERR maxage is not an integer or out of range")]
    AgeNotAnInteger,
    #[error("ERR maxage should be greater than 0")]
    AgeNotPositive,
    #[error("ERR Invalid client ID")]
    InvalidClientId,
    #[error("ERR No such user '{0}'")]
    NoSuchUser(Box<str>),
    #[error("ERR value is out of range, must be between 0 and 1")]
    LocalNodesRange,
    #[error("ERR {0} option of SORT denied due to insufficient ACL permissions.")]
    SortDenied(&'static str),
    #[error("ERR User '{0}' not found")]
    UserNotFound(Box<str>),
    #[error("ERR Command '{0}' not found")]
    CommandNotFound(Box<str>),
    #[error("ERR Usernames can't contain spaces or null characters")]
    UserName,
    #[error("ERR Error in ACL SETUSER modifier '{rule}': {reason}")]
    UserRule { rule: Box<str>, reason: Box<str> },
    #[error("ERR Unmatched parenthesis in acl selector starting at '{0}'.")]
    SelectorUnmatched(Box<str>),
    #[error("ERR The 'default' user cannot be removed")]
    DefaultUserStays,
    #[error("ERR Unknown category '{0}'")]
    UnknownCategory(Box<str>),
    #[error(
        "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096"
    )]
    PasswordBits,
    #[error("ERR cannot read random bytes from the operating system")]
    NoRandomness,
    #[error(
        "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER \
         command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users \
         in the Redis configuration."
    )]
    NoAclFile,
    #[error("ERR {0}")]
    AclFile(Box<str>),
    #[error(
        "ERR There was an error trying to save the ACLs. Please check the server logs for more information"
    )]
    AclNotSaved,
    #[error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")]
    UnblockReason,
    #[error("ERR CLIENT PAUSE mode must be WRITE or ALL")]
    PauseMode,
    #[error("ERR Unrecognized option '{0}'")]
    ClientInfoOption(Box<str>),
    #[error("ERR {0} cannot contain spaces, newlines or special characters.")]
    ClientInfoValue(&'static str),
    #[error(
        "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled"
    )]
    CachingWithoutTracking,
    #[error(
        "ERR this cluster has data of its own that a full sync would replace; if the cut-over has happened, it is the primary now; otherwise copy into a new cluster"
    )]
    ReplicaOfOwnData,
    #[error(
        "LOADING the cluster has only a part of the primary's data; wait for the full sync, or name another primary"
    )]
    PartialCopy,
    #[error("ERR Invalid master port")]
    PrimaryPort,
    #[error("ERR Invalid master host")]
    PrimaryHost,
    #[error("ERR cannot write to the data directory, so this node stays a replica: {0}")]
    StillReplica(Box<str>),
    #[error("ERR CLIENT CACHING {0} is only valid when tracking is enabled in {1} mode.")]
    CachingMode(&'static str, &'static str),
    #[error("ERR The client ID you want redirect to does not exist")]
    RedirectionUnknown,
    #[error("ERR A client can only redirect to a single other client")]
    RedirectionTwice,
    #[error("ERR PREFIX option requires BCAST mode to be enabled")]
    PrefixWithoutBroadcast,
    #[error(
        "ERR You can't switch {0} mode{1} before disabling tracking for this client, and then re-enabling it with a \
         different mode."
    )]
    TrackingSwitch(&'static str, &'static str),
    #[error("ERR OPTIN and OPTOUT are not compatible with BCAST")]
    ChoiceWithBroadcast,
    #[error("ERR You can't specify both OPTIN mode and OPTOUT mode")]
    TwoChoices,
    #[error(
        "ERR Prefix '{prefix}' overlaps with {other}. Prefixes for a single client must not overlap."
    )]
    PrefixOverlaps { prefix: Box<str>, other: Box<str> },
    #[error("ERR timeout is not an integer or out of range")]
    TimeoutNotAnInteger,
    #[error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client")]
    ShardChannelInTransaction,
    #[error("ERR MONITOR isn't allowed for DENY BLOCKING client")]
    MonitorInTransaction,
    #[error("ERR Invalid command specified")]
    InvalidCommand,
    #[error("ERR Invalid arguments specified for command")]
    InvalidCommandArguments,
    #[error("ERR Unrecognized REPLCONF option: {0}")]
    ReplicationOption(Box<str>),
    #[error("ERR Invalid number of arguments specified for command")]
    InvalidCommandArity,
    #[error("ERR The command has no key arguments")]
    NoKeyArguments,
    #[error("ERR No shutdown in progress.")]
    NoShutdown,
    // Scripts and functions.
    /// The error that ended a script. `counted` means that a command inside the script returned the
    /// error, so the error statistics already include it.
    #[error("{text}")]
    Script { text: Box<str>, counted: bool },
    #[error("ERR Number of keys can't be negative")]
    KeysNegative,
    #[error("ERR Bad number of keys provided")]
    KeysNotANumber,
    #[error("NOSCRIPT No matching script. Please use EVAL.")]
    NoScript,
    #[error("NOSCRIPT No matching script.")]
    NoScriptToShow,
    #[error("NOTBUSY No scripts in execution right now.")]
    NotBusy,
    #[error(
        "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait the script \
         termination or kill the server in a hard way using the SHUTDOWN NOSAVE command."
    )]
    Unkillable,
    #[error("BUSY Redis is busy running a script. You can only call {0} KILL or SHUTDOWN NOSAVE.")]
    Busy(&'static str),
    #[error("ERR Use SCRIPT DEBUG YES/SYNC/NO")]
    ScriptDebugMode,
    #[error("ERR script debugging is not supported")]
    NoScriptDebugger,
    #[error("ERR Function not found")]
    NoFunction,
    #[error("ERR Library not found")]
    NoLibrary,
    #[error("ERR Library '{0}' already exists")]
    LibraryExists(Box<str>),
    #[error("ERR Library {0} already exists")]
    RestoredLibraryExists(Box<str>),
    #[error("ERR {0}")]
    Header(HeaderError),
    #[error("ERR Unknown option given: {0}")]
    FunctionLoadOption(Box<str>),
    #[error("ERR Unknown argument {0}")]
    FunctionListArgument(Box<str>),
    #[error("ERR library name argument was not given")]
    FunctionListName,
    #[error("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")]
    RestorePolicy,
    #[error("ERR failed loading functions payload")]
    FunctionPayload,
    #[error("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")]
    FunctionFlushMode,
    #[error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")]
    ScriptFlushMode,
    // Import and export.
    #[error("ERR import and export are disabled because holdfast-files-dir is not set")]
    NoFilesDir,
    #[error("ERR the path must be relative to holdfast-files-dir and stay inside it")]
    PathOutside,
    #[error("ERR TARGET must be 7.0, 7.4, 8, 8.8, 8.12, stack or valkey9")]
    ExportTarget,
    #[error("ERR an export or import is already in progress")]
    TransferUnderway,

    #[error("ERR this node is not the leader: run the import on the leader")]
    ImportFollows,
    #[error("ERR the keyspace is not empty: use FLUSH or REPLACE")]
    ImportNotEmpty,

    // Cluster management.
    #[error("ERR {0}")]
    Raft(Box<str>),
    #[error("ERR the node id must be a positive integer")]
    NodeId,
    #[error("ERR No such master with that name")]
    NoSuchMaster,
    #[error("ERR Duplicate master name.")]
    DuplicateMaster,
    #[error("ERR a node always monitors its own cluster, and no other")]
    FixedMaster,
    #[error("ERR Unknown option or number of arguments for SENTINEL SET '{0}'")]
    SentinelOption(Box<str>),
    #[error("INPROG Failover already in progress")]
    SentinelFailoverInProgress,
    #[error("NOGOODSLAVE No suitable replica to promote")]
    NoGoodReplica,
    #[error("ERR Only HELLO messages are accepted by Sentinel instances.")]
    SentinelPublish,
    #[error("NOQUORUM no leader is known: a quorum of the nodes is not reachable")]
    NoQuorum,
    #[error("ERR FAILOVER is not valid when server is a replica.")]
    FailoverOnReplica,
    #[error("ERR FAILOVER requires connected replicas.")]
    FailoverAlone,
    #[error("ERR FAILOVER already in progress.")]
    FailoverInProgress,
    #[error(
        "ERR FAILOVER can no longer be aborted: the target has already been told to take over."
    )]
    FailoverUnderWay,
    #[error("ERR No failover in progress.")]
    NoFailover,
    #[error("ERR FAILOVER timeout must be greater than 0")]
    FailoverTimeout,
    #[error("ERR FAILOVER target HOST and PORT is not a replica.")]
    FailoverTarget,
    #[error("ERR FAILOVER target HOST and PORT is a learner; use RAFT PROMOTE to make it a voter")]
    FailoverLearner,
    #[error("ERR FAILOVER with force option requires both a timeout and target HOST and IP.")]
    FailoverForce,
    #[error("ERR This instance has cluster support disabled")]
    ClusterDisabled,
    #[error(
        "ERR MODULE command not allowed. If the enable-module-command option is set to \"local\", you can run it from a \
         local connection, otherwise you need to set this option in the configuration file, and then restart the server."
    )]
    NoModules,
    #[error(transparent)]
    Admin(Box<AdminError>),
    /// Boxed, so that it does not enlarge the result of every command.
    #[error(transparent)]
    Cluster(Box<ClusterError>),
}

impl From<ClusterError> for CommandError {
    fn from(error: ClusterError) -> Self {
        Self::Cluster(Box::new(error))
    }
}

//! The errors of the TS.* commands. The texts are those of Redis's time series module.

use thiserror::Error;

/// Why a command on time series failed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the text of each variant says what it is")]
pub enum TimeSeriesError {
    #[error("ERR TSDB: the key does not exist")]
    NoKey,
    #[error("ERR TSDB: the key is not a TSDB key")]
    NotSeries,
    #[error(
        "NOPERM TSDB: current user doesn't have read permission to one or more keys that match the specified filter"
    )]
    NotAllowed,
    #[error(
        "NOPERM TSDB: current user doesn't have permission to a key that a compaction rule links to this one"
    )]
    LinkNotAllowed,
    #[error("ERR TSDB: key already exists")]
    Exists,
    #[error("ERR TSDB: invalid value")]
    Value,
    #[error("ERR TSDB: invalid timestamp")]
    Timestamp,
    #[error("ERR TSDB: invalid timestamp, must be a nonnegative integer")]
    NegativeTimestamp,
    #[error("ERR TSDB: Timestamp is older than retention")]
    TooOld,
    #[error(
        "ERR TSDB: Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode, or either \
         current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM"
    )]
    Duplicate,
    #[error("ERR TSDB: invalid increase/decrease value")]
    Increment,
    #[error("TSDB: timestamp must be equal to or higher than the maximum existing timestamp")]
    IncrementInPast,
    #[error("ERR TSDB: cannot increment/decrement NaN value")]
    IncrementNaN,
    #[error("ERR TSDB: Couldn't parse LABELS")]
    Labels,
    #[error("ERR TSDB: Couldn't parse RETENTION")]
    Retention,
    #[error("ERR TSDB: Couldn't parse CHUNK_SIZE")]
    ChunkSize,
    #[error("ERR TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]")]
    ChunkSizeRange,
    #[error("ERR TSDB: unknown ENCODING parameter")]
    Encoding,
    #[error("ERR TSDB: Couldn't parse DUPLICATE_POLICY")]
    PolicyMissing,
    #[error("ERR TSDB: Unknown DUPLICATE_POLICY")]
    Policy,
    #[error("ERR TSDB: Couldn't parse IGNORE")]
    Ignore,
    #[error("ERR TSDB: IGNORE arguments cannot be negative")]
    IgnoreNegative,
    #[error("ERR TSDB: more than 10000000 buckets would be shown")]
    TooManyBuckets,
    #[error("ERR TSDB: wrong fromTimestamp")]
    From,
    #[error("ERR TSDB: wrong toTimestamp")]
    To,
    #[error("ERR TSDB: COUNT argument is missing")]
    CountMissing,
    #[error("ERR TSDB: Couldn't parse COUNT")]
    Count,
    #[error("ERR TSDB: Invalid COUNT value")]
    CountNotPositive,
    #[error("ERR TSDB: Couldn't parse AGGREGATION")]
    Aggregation,
    #[error("ERR TSDB: Unknown aggregation type")]
    Aggregator,
    #[error("ERR TSDB: bucketDuration must be greater than zero")]
    BucketDuration,
    #[error("ERR TSDB: unknown BUCKETTIMESTAMP parameter")]
    BucketTimestamp,
    #[error("ERR TSDB: unknown ALIGN parameter")]
    Align,
    #[error("ERR TSDB: ALIGN parameter can only be used with AGGREGATION")]
    AlignAlone,
    #[error("ERR TSDB: start alignment can only be used with explicit start timestamp")]
    AlignStart,
    #[error("ERR TSDB: end alignment can only be used with explicit end timestamp")]
    AlignEnd,
    #[error("ERR TSDB: Couldn't parse alignTimestamp")]
    RuleAlign,
    #[error("ERR TSDB: FILTER_BY_VALUE one or more arguments are missing")]
    FilterByValue,
    #[error("ERR TSDB: Couldn't parse MIN")]
    FilterMin,
    #[error("ERR TSDB: Couldn't parse MAX")]
    FilterMax,
    #[error("ERR TSDB: FILTER_BY_TS one or more arguments are missing")]
    FilterByTime,
    #[error("ERR TSDB: missing FILTER argument")]
    FilterMissing,
    #[error("ERR TSDB: missing labels for filter argument")]
    FilterEmpty,
    #[error("ERR TSDB: failed parsing labels")]
    Filter,
    #[error("ERR TSDB: please provide at least one matcher")]
    NoMatcher,
    #[error("ERR TSDB: cannot accept WITHLABELS and SELECT_LABELS together")]
    LabelsTwice,
    #[error("ERR TSDB: SELECT_LABELS should have at least 1 parameter")]
    SelectedLabels,
    #[error("ERR TSDB: Invalid reducer type")]
    Reducer,
    #[error("ERR TSDB: wrong 3rd argument")]
    Latest,
    #[error("ERR TSDB: the source key and destination key should be different")]
    RuleToItself,
    #[error("ERR TSDB: the source key already has a source rule")]
    SourceHasSource,
    #[error("ERR TSDB: the destination key already has a dst rule")]
    DestinationHasRule,
    #[error("ERR TSDB: the destination key already has a src rule")]
    DestinationHasSource,
    #[error("ERR TSDB: compaction rule does not exist")]
    NoRule,
    #[error(
        "ERR TSDB: When a series has compactions, deleting samples or compaction buckets beyond the series retention \
         period is not possible"
    )]
    RemovesCompacted,
}

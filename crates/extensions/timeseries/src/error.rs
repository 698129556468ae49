//! Error replies, with the texts of Redis.

use engine::CommandError;

/// An invalid request. Each text is the complete reply; Redis omits the error code in some.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error("ERR TSDB: the key does not exist")]
    NoKey,
    #[error("ERR TSDB: key already exists")]
    KeyExists,
    #[error("ERR WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    #[error("ERR TSDB: the key is not a TSDB key")]
    NotSeries,
    #[error("ERR wrong number of arguments for '{0}' command")]
    Arity(&'static str),
    #[error("ERR TSDB: Couldn't parse {0}")]
    Unparsable(&'static str),
    #[error("TSDB: Couldn't parse RETENTION")]
    NegativeRetention,
    #[error("ERR TSDB: unknown {0} parameter")]
    UnknownParameter(&'static str),
    #[error("ERR TSDB: {0} one or more arguments are missing")]
    MissingArguments(&'static str),
    #[error("ERR TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]")]
    ChunkSize,
    #[error("ERR TSDB: Unknown DUPLICATE_POLICY")]
    UnknownPolicy,
    #[error("ERR TSDB: IGNORE arguments cannot be negative")]
    NegativeIgnore,
    #[error("ERR TSDB: invalid value")]
    Value,
    #[error("ERR TSDB: invalid timestamp")]
    Timestamp,
    #[error("ERR TSDB: invalid timestamp, must be a nonnegative integer")]
    NegativeTimestamp,
    #[error("ERR TSDB: Timestamp is older than retention")]
    BeyondRetention,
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
    IncrementOfNan,
    #[error(
        "ERR TSDB: When a series has compactions, deleting samples or compaction buckets beyond the series retention \
         period is not possible"
    )]
    DeleteBeyondRetention,
    #[error("ERR TSDB: wrong {0}")]
    Wrong(&'static str),
    #[error("ERR TSDB: COUNT argument is missing")]
    MissingCount,
    #[error("ERR TSDB: Invalid COUNT value")]
    Count,
    #[error("ERR TSDB: Unknown aggregation type")]
    UnknownAggregator,
    #[error("ERR TSDB: Empty aggregation type in list")]
    EmptyAggregator,
    #[error("ERR TSDB: Too many aggregation types")]
    TooManyAggregators,
    #[error("ERR TSDB: bucketDuration must be greater than zero")]
    BucketDuration,
    #[error("ERR TSDB: {0} flag should be the 3rd or {1} flag after AGGREGATION flag")]
    Misplaced(&'static str, &'static str),
    #[error("ERR TSDB: ALIGN parameter can only be used with AGGREGATION")]
    AlignWithoutAggregation,
    #[error("ERR TSDB: {0} alignment can only be used with explicit {0} timestamp")]
    AlignToOpenEnd(&'static str),
    #[error(transparent)]
    Budget(#[from] engine::budget::Exceeded),
    #[error("ERR TSDB: CREATERULE requires exactly one aggregation type")]
    SeveralAggregators,
    #[error("ERR TSDB: the source key and destination key should be different")]
    RuleToItself,
    #[error("ERR TSDB: the {0} key already has a {1} rule")]
    HasRule(&'static str, &'static str),
    #[error("ERR TSDB: compaction rule does not exist")]
    NoRule,
    #[error("TRYAGAIN TSDB: the key was restored with compaction rules in the same transaction")]
    LinkNotLocked,
    #[error("ERR TSDB: failed parsing labels")]
    Filter,
    #[error("ERR TSDB: please provide at least one matcher")]
    NoMatcher,
    #[error("ERR TSDB: missing FILTER argument")]
    MissingFilter,
    #[error("ERR TSDB: missing labels for filter argument")]
    EmptyFilter,
    #[error("ERR TSDB: cannot accept WITHLABELS and SELECT_LABELS together")]
    LabelOptions,
    #[error("ERR TSDB: reached max size for SELECT_LABELS")]
    TooManySelectedLabels,
    #[error("ERR TSDB: SELECT_LABELS should have at least 1 parameter")]
    NoSelectedLabels,
    #[error("ERR TSDB: GROUPBY should always come after filter")]
    GroupBeforeFilter,
    #[error("ERR TSDB: Invalid reducer type")]
    Reducer,
    #[error("ERR TSDB: GROUPBY is not allowed when multiple aggregators are specified")]
    GroupOfSeveralAggregators,
    #[error("ERR TSDB: EXCLUDEEMPTY is not allowed with GROUPBY")]
    GroupOfNonEmpty,
    #[error("ERR TSDB: unknown subtype, must be one of LABELS|VALUES")]
    Subtype,
    #[error("ERR TSDB: unknown argument, expected FILTER")]
    ExpectedFilter,
    #[error("ERR TSDB: FILTER given with no filter expressions")]
    NoPredicates,
    #[error("ERR TSDB: numkeys must be a positive integer")]
    KeyCount,
    #[error("ERR TSDB: the number of AGGREGATION arguments must be equal to numkeys")]
    AggregatorCount,
    #[error("TSDB: invalid timestamp")]
    Cursor,
    #[error("TSDB: BLOCK milliseconds must be a non-negative integer")]
    Timeout,
    #[error("TSDB: {0} must be a positive integer")]
    NotPositive(&'static str),
    #[error("TSDB: BLOCK min_count must be <= MAX_COUNT")]
    MinAboveMax,
    #[error(
        "TSDB: blocking TS.READ (with BLOCK) is not allowed inside MULTI, EVAL, or a deny-blocking context"
    )]
    CannotBlock,
    #[error(
        "NOPERM TSDB: current user doesn't have read permission to one or more keys that match the specified filter"
    )]
    Permission,
}

impl From<Error> for CommandError {
    fn from(error: Error) -> CommandError {
        CommandError::Text(error.to_string())
    }
}

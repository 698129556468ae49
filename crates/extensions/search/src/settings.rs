//! The `search-*` settings.

use conf::{Plain, Row, Settings, ValueError};
use engine::Node;

pub(crate) const TIMEOUT: &str = "search-timeout";
const ON_TIMEOUT: &str = "search-on-timeout";
pub(crate) const DIALECT: &str = "search-default-dialect";
const SCORER: &str = "search-default-scorer";
pub(crate) const SEARCH_RESULTS: &str = "search-max-search-results";
pub(crate) const AGGREGATE_RESULTS: &str = "search-max-aggregate-results";
pub(crate) const EXPANSIONS: &str = "search-max-prefix-expansions";
pub(crate) const PREFIX_MIN: &str = "search-min-prefix";
pub(crate) const STEM_MIN: &str = "search-min-stem-len";
pub(crate) const PHONETIC_MIN: &str = "search-min-phonetic-term-len";
pub(crate) const VALUE_GAP: &str = "search-multi-text-slop";
pub(crate) const TANH_FACTOR: &str = "search-bm25std-tanh-factor";
pub(crate) const CURSOR_IDLE: &str = "search-cursor-max-idle";
pub(crate) const CURSORS: &str = "search-index-cursor-limit";
pub(crate) const WORKERS: &str = "search-workers";
pub(crate) const UNLINKED_VECTORS: &str = "search-tiered-hnsw-buffer-limit";
pub(crate) const AGGREGATE_GROUPS: &str = "search-max-aggregate-groups";

/// The default number of terms that a pattern may match.
pub(crate) const EXPANSIONS_DEFAULT: i64 = 100_000;

/// The names of the scorers.
pub(crate) const SCORERS: [&str; 9] = [
    "BM25STD",
    "BM25STD.NORM",
    "BM25STD.TANH",
    "BM25",
    "TFIDF",
    "TFIDF.DOCNORM",
    "DISMAX",
    "DOCSCORE",
    "HAMMING",
];

const UNUSED_GC: &str = "Accepted for compatibility; has no effect. In Redis, it controls the garbage collector of indexes.";
const UNUSED_THREADS: &str =
    "Accepted for compatibility; has no effect. `search-workers` limits the query threads.";
const UNUSED_INTERNAL: &str =
    "Accepted for compatibility; has no effect. In Redis, it tunes an internal data structure.";
const UNUSED_SCAN: &str = "Accepted for compatibility; has no effect. In Redis, it controls how often indexing yields to clients.";
const UNUSED_MEMORY: &str = "Accepted for compatibility; has no effect. The scan of existing keys waits until memory is free.";
const UNUSED_CLUSTER: &str = "Accepted for compatibility; has no effect. In Redis, it tunes the connections of the query coordinator.";
const UNUSED_MIGRATION: &str = "Accepted for compatibility; has no effect. In Redis, it delays the deletion of keys after a slot migration.";
const UNUSED_DISK: &str =
    "Accepted for compatibility; has no effect. Indexes are always in memory.";
const MAX: i64 = i64::MAX;

/// All settings.
pub(crate) const ROWS: &[Row] = &[
    Row::number(TIMEOUT, 500, 0, MAX).describe("Default time limit of a query, in milliseconds. 0 disables the limit."),
    Row::choice(ON_TIMEOUT, &["return", "fail", "return-strict"], 0).describe(
        "Reply to a query that reaches its time limit. With `fail` it is an error. Otherwise it has a warning, and is an error only if its format has no warnings.",
    ),
    Row::number(DIALECT, 1, 1, 4).describe("Query dialect of a request without the DIALECT option."),
    Row::choice(SCORER, &SCORERS, 0).describe("Scoring function of a request without the SCORER option."),
    Row::number(SEARCH_RESULTS, 1_000_000, -1, MAX).describe("Maximum LIMIT of FT.SEARCH. -1 disables the limit."),
    Row::number(AGGREGATE_RESULTS, 1 << 31, -1, MAX).describe("Maximum LIMIT of FT.AGGREGATE. -1 disables the limit."),
    Row::number(EXPANSIONS, EXPANSIONS_DEFAULT, 1, MAX).describe(
        "Maximum number of terms that a prefix, suffix, wildcard or fuzzy pattern matches. For a reply without warnings, the limit is at least 100000.",
    ),
    Row::number(PREFIX_MIN, 2, 1, MAX).describe("Minimum length of a prefix, suffix or infix pattern, in bytes."),
    Row::number(STEM_MIN, 4, 2, MAX).describe("Minimum length of a word whose stem is indexed, in bytes."),
    Row::number(PHONETIC_MIN, 3, 1, MAX).describe("Minimum length of a word whose sound is indexed, in bytes."),
    Row::number(VALUE_GAP, 100, 0, u32::MAX as i64).describe("Distance, in words, between the values of a multi-value text field."),
    Row::number(TANH_FACTOR, 4, 1, 10_000).describe("Default stretch factor of the scorer BM25STD.TANH."),
    Row::number(CURSOR_IDLE, 300_000, 1, MAX).describe("Maximum idle time of a cursor, in milliseconds."),
    Row::number(CURSORS, 128, 0, MAX).describe("Maximum number of open cursors per index."),
    Row::number(WORKERS, 0, 0, 8192).describe("Maximum number of threads for long queries, and for linking vectors. 0 uses the number of event loops."),
    Row::number(UNLINKED_VECTORS, 1024, 0, MAX).describe(
        "Number of written vectors per index that may wait to be linked into a graph. Further vectors count towards the indexing backlog, which delays writes when it is full.",
    ),
    Row::number(AGGREGATE_GROUPS, 1 << 26, 1, 1 << 26).describe("Maximum number of groups of a GROUPBY step."),
    Row::flag("search-enable-unstable-features", false)
        .describe("Accepted for compatibility; has no effect. No feature requires it."),
    Row::flag("search-no-gc", false).describe(UNUSED_GC),
    Row::number("search-fork-gc-clean-threshold", 100, 0, MAX).describe(UNUSED_GC),
    Row::number("search-fork-gc-retry-interval", 5, 0, MAX).describe(UNUSED_GC),
    Row::number("search-fork-gc-run-interval", 30, 0, MAX).describe(UNUSED_GC),
    Row::number("search-gc-scan-size", 100, 0, MAX).describe(UNUSED_GC),
    Row::number("search-io-threads", 1, 0, MAX).describe(UNUSED_THREADS),
    Row::number("search-max-doctablesize", 1_000_000, 0, MAX).describe(UNUSED_INTERNAL),
    Row::number("search-min-operation-workers", 4, 0, MAX).describe(UNUSED_THREADS),
    Row::number("search-threads", 20, 0, MAX).describe(UNUSED_THREADS),
    Row::number("search-union-iterator-heap", 20, 0, MAX).describe(UNUSED_INTERNAL),
    Row::number("search-vss-max-resize", 0, 0, MAX).describe(UNUSED_INTERNAL),
    Row::number("search-_bg-index-mem-pct-thr", 100, 0, 100).describe(UNUSED_MEMORY),
    Row::number("search-_bg-index-oom-pause-time", 0, 0, MAX).describe(UNUSED_MEMORY),
    Row::flag("search-_fallback-to-main-thread-when-block-client-unavailable", true).describe("Accepted for compatibility; has no effect. A query in a script or transaction always runs on the thread of its caller."),
    Row::flag("search-_free-resource-on-thread", true).describe("Accepted for compatibility; has no effect. In Redis, it selects the thread that frees an index."),
    Row::flag("search-_info-on-zero-indexes", false).describe("Accepted for compatibility; has no effect. The fields of INFO do not depend on the number of indexes."),
    Row::number("search-_max-trim-delay-ms", 5000, 1, MAX).describe(UNUSED_MIGRATION),
    Row::number("search-_min-trim-delay-ms", 2000, 1, MAX).describe(UNUSED_MIGRATION),
    Row::flag("search-_numeric-compress", false).describe(UNUSED_INTERNAL),
    Row::number("search-_numeric-ranges-parents", 0, 0, 2).describe(UNUSED_INTERNAL),
    Row::flag("search-_print-profile-clock", true).describe("Accepted for compatibility; has no effect. FT.PROFILE always reports times."),
    Row::flag("search-_prioritize-intersect-union-children", false).describe("Accepted for compatibility; has no effect. An intersection is ordered by the estimated cost of its parts."),
    Row::flag("search-_simulate-in-flex", false).describe(UNUSED_DISK),
    Row::number("search-_trimming-state-check-delay-ms", 100, 1, MAX).describe(UNUSED_MIGRATION),
    Row::number("search-bg-index-sleep-duration-us", 1, 1, MAX).describe(UNUSED_SCAN),
    Row::number("search-bg-index-sleep-gap", 100, 1, MAX).describe(UNUSED_SCAN),
    Row::number("search-conn-per-shard", 0, 0, MAX).describe(UNUSED_CLUSTER),
    Row::number("search-connect-timeout", 10_000, 0, MAX).describe(UNUSED_CLUSTER),
    Row::number("search-cursor-reply-threshold", 1, 1, MAX).describe(UNUSED_CLUSTER),
    Row::number("search-disk-buffer-percentage", 20, 0, 100).describe(UNUSED_DISK),
    Row::number("search-fork-gc-sleep-before-exit", 0, 0, MAX).describe(UNUSED_GC),
    Row::number("search-indexer-yield-every-ops", 1000, 1, MAX).describe(UNUSED_SCAN),
    Row::flag("search-monitor-expiration", true).describe("Accepted for compatibility; has no effect. Queries always omit expired keys and fields."),
    Row::flag("search-no-mem-pools", false).describe(UNUSED_INTERNAL),
    Row::flag("search-partial-indexed-docs", false).describe("Accepted for compatibility; has no effect. In Redis, it skips indexing after a write to a field that is not in the schema."),
    Row::flag("search-raw-docid-encoding", false).describe(UNUSED_INTERNAL),
    Row::number("search-topology-validation-timeout", 30_000, 0, MAX).describe(UNUSED_CLUSTER),
    Row::number("search-workers-priority-bias-threshold", 1, 0, MAX).describe(UNUSED_THREADS),
    Row::choice("search-on-oom", &["return", "fail", "ignore"], 0).describe(
        "Accepted for compatibility; has no effect. Queries also run above `maxmemory`. A query that exceeds its own memory limit fails with an error.",
    ),
    Row::text("search-ext-load", "").canon(refuse_file).describe("Must be empty. Redoubt cannot load search extensions."),
    Row::text("search-friso-ini", "").canon(refuse_file).describe("Must be empty. Chinese text is split into ideographs, without a dictionary."),
];

/// The names that FT.CONFIG uses.
pub(crate) const LEGACY_NAMES: &[(&str, &str)] = &[
    ("BG_INDEX_SLEEP_DURATION_US", "search-bg-index-sleep-duration-us"),
    ("BG_INDEX_SLEEP_GAP", "search-bg-index-sleep-gap"),
    ("BM25STD_TANH_FACTOR", TANH_FACTOR),
    ("CONNECT_TIMEOUT", "search-connect-timeout"),
    ("CONN_PER_SHARD", "search-conn-per-shard"),
    ("CURSOR_MAX_IDLE", CURSOR_IDLE),
    ("CURSOR_REPLY_THRESHOLD", "search-cursor-reply-threshold"),
    ("DEFAULT_DIALECT", DIALECT),
    ("DEFAULT_SCORER", SCORER),
    ("ENABLE_UNSTABLE_FEATURES", "search-enable-unstable-features"),
    ("EXTLOAD", "search-ext-load"),
    ("FORKGC_SLEEP_BEFORE_EXIT", "search-fork-gc-sleep-before-exit"),
    ("FORK_GC_CLEAN_THRESHOLD", "search-fork-gc-clean-threshold"),
    ("FORK_GC_RETRY_INTERVAL", "search-fork-gc-retry-interval"),
    ("FORK_GC_RUN_INTERVAL", "search-fork-gc-run-interval"),
    ("FRISOINI", "search-friso-ini"),
    ("GCSCANSIZE", "search-gc-scan-size"),
    ("INDEXER_YIELD_EVERY_OPS", "search-indexer-yield-every-ops"),
    ("INDEX_CURSOR_LIMIT", CURSORS),
    ("MAXAGGREGATERESULTS", AGGREGATE_RESULTS),
    ("MAXDOCTABLESIZE", "search-max-doctablesize"),
    ("MAXEXPANSIONS", EXPANSIONS),
    ("MAXPREFIXEXPANSIONS", EXPANSIONS),
    ("MAXSEARCHRESULTS", SEARCH_RESULTS),
    ("MAX_AGGREGATE_GROUPS", AGGREGATE_GROUPS),
    ("MINPREFIX", PREFIX_MIN),
    ("MINSTEMLEN", STEM_MIN),
    ("MIN_OPERATION_WORKERS", "search-min-operation-workers"),
    ("MIN_PHONETIC_TERM_LEN", PHONETIC_MIN),
    ("MULTI_TEXT_SLOP", VALUE_GAP),
    ("NOGC", "search-no-gc"),
    ("NO_MEM_POOLS", "search-no-mem-pools"),
    ("ON_OOM", "search-on-oom"),
    ("ON_TIMEOUT", ON_TIMEOUT),
    ("PARTIAL_INDEXED_DOCS", "search-partial-indexed-docs"),
    ("PRIVILEGED_THREADS_NUM", "search-workers-priority-bias-threshold"),
    ("RAW_DOCID_ENCODING", "search-raw-docid-encoding"),
    ("SEARCH_IO_THREADS", "search-io-threads"),
    ("SEARCH_THREADS", "search-threads"),
    ("TIERED_HNSW_BUFFER_LIMIT", UNLINKED_VECTORS),
    ("TIMEOUT", TIMEOUT),
    ("TOPOLOGY_VALIDATION_TIMEOUT", "search-topology-validation-timeout"),
    ("UNION_ITERATOR_HEAP", "search-union-iterator-heap"),
    ("VSS_MAX_RESIZE", "search-vss-max-resize"),
    ("WORKERS", WORKERS),
    ("WORKERS_PRIORITY_BIAS_THRESHOLD", "search-workers-priority-bias-threshold"),
    ("_BG_INDEX_MEM_PCT_THR", "search-_bg-index-mem-pct-thr"),
    ("_BG_INDEX_OOM_PAUSE_TIME", "search-_bg-index-oom-pause-time"),
    ("_FREE_RESOURCE_ON_THREAD", "search-_free-resource-on-thread"),
    ("_MAX_TRIM_DELAY_MS", "search-_max-trim-delay-ms"),
    ("_MIN_TRIM_DELAY_MS", "search-_min-trim-delay-ms"),
    ("_NUMERIC_COMPRESS", "search-_numeric-compress"),
    ("_NUMERIC_RANGES_PARENTS", "search-_numeric-ranges-parents"),
    ("_PRINT_PROFILE_CLOCK", "search-_print-profile-clock"),
    ("_PRIORITIZE_INTERSECT_UNION_CHILDREN", "search-_prioritize-intersect-union-children"),
    ("_SIMULATE_IN_FLEX", "search-_simulate-in-flex"),
    ("_TRIMMING_STATE_CHECK_DELAY_MS", "search-_trimming-state-check-delay-ms"),
];

fn refuse_file(path: &[u8]) -> Result<Vec<u8>, ValueError> {
    if path.is_empty() {
        Ok(Vec::new())
    } else {
        Err(ValueError::Rule(
            "the value must be empty, because search extensions and Friso dictionaries are not supported",
        ))
    }
}

/// Returns the number of threads for parallel work, which is at least 1.
pub(crate) fn threads(node: &Node) -> usize {
    match number(node.settings(), WORKERS) {
        0 => node.connections().loops().mailboxes().len().max(1),
        configured => configured,
    }
}

/// Returns the value of an integer setting, with -1 as the highest value.
pub(crate) fn number(settings: &Settings, name: &str) -> usize {
    usize::try_from(settings.extension_number(name)).unwrap_or(usize::MAX)
}

fn choice(settings: &Settings, name: &str) -> usize {
    if let Some(Plain::Choice(index)) = settings.extension_value(name) { index.into() } else { 0 }
}

pub(crate) fn fails_on_timeout(settings: &Settings) -> bool {
    choice(settings, ON_TIMEOUT) == 1
}

pub(crate) fn scorer(settings: &Settings) -> &'static str {
    SCORERS[choice(settings, SCORER)]
}

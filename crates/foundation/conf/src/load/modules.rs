//! The modules of Redis 8 and Redis Stack whose data types are built in, and the settings that their `loadmodule`
//! arguments correspond to.

/// The file names of the modules, without a `lib` prefix, version or extension.
const BUILT_IN: [&str; 11] = [
    "redisearch",
    "search",
    "rejson",
    "redisjson",
    "redistimeseries",
    "timeseries",
    "redisbloom",
    "rebloom",
    "vset",
    "vectorset",
    "vector-sets",
];

/// The arguments that predate the modules' settings.
const ARGUMENTS: [(&str, &str); 29] = [
    ("BM25STD_TANH_FACTOR", "search-bm25std-tanh-factor"),
    ("CURSOR_MAX_IDLE", "search-cursor-max-idle"),
    ("DEFAULT_DIALECT", "search-default-dialect"),
    ("DEFAULT_SCORER", "search-default-scorer"),
    ("INDEX_CURSOR_LIMIT", "search-index-cursor-limit"),
    ("MAXAGGREGATERESULTS", "search-max-aggregate-results"),
    ("MAXEXPANSIONS", "search-max-prefix-expansions"),
    ("MAXPREFIXEXPANSIONS", "search-max-prefix-expansions"),
    ("MAXSEARCHRESULTS", "search-max-search-results"),
    ("MINPREFIX", "search-min-prefix"),
    ("MINSTEMLEN", "search-min-stem-len"),
    ("MIN_PHONETIC_TERM_LEN", "search-min-phonetic-term-len"),
    ("MULTI_TEXT_SLOP", "search-multi-text-slop"),
    ("ON_TIMEOUT", "search-on-timeout"),
    ("TIMEOUT", "search-timeout"),
    ("WORKERS", "search-workers"),
    ("ERROR_RATE", "bf-error-rate"),
    ("INITIAL_SIZE", "bf-initial-size"),
    ("CF_MAX_EXPANSIONS", "cf-max-expansions"),
    ("CHUNK_SIZE_BYTES", "ts-chunk-size-bytes"),
    ("CHUNK_TYPE", "ts-encoding"),
    ("COMPACTION_POLICY", "ts-compaction-policy"),
    ("DUPLICATE_POLICY", "ts-duplicate-policy"),
    ("ENCODING", "ts-encoding"),
    ("IGNORE_MAX_TIME_DIFF", "ts-ignore-max-time-diff"),
    ("IGNORE_MAX_VAL_DIFF", "ts-ignore-max-val-diff"),
    ("LIBMR_PROTOCOL", "ts-libmr-protocol"),
    ("NUM_THREADS", "ts-num-threads"),
    ("RETENTION_POLICY", "ts-retention-policy"),
];

/// The arguments that have no value.
const SWITCHES: [&str; 5] = [
    "CONCURRENT_WRITE_MODE",
    "FORK_GC_CLEAN_NUMERIC_EMPTY_NODES",
    "NOGC",
    "NO_MEM_POOLS",
    "SAFEMODE",
];

/// Splits the arguments of a `loadmodule` line into names, each followed by its value if it has one.
pub(super) fn split(mut arguments: &[Vec<u8>]) -> impl Iterator<Item = &[Vec<u8>]> {
    std::iter::from_fn(move || {
        let name = arguments.first()?;
        let is_switch = SWITCHES.iter().any(|switch| switch.as_bytes().eq_ignore_ascii_case(name));
        arguments.split_off(..if is_switch { 1 } else { arguments.len().min(2) })
    })
}

/// Returns whether `path` names a module that is built in, such as `/opt/redis-stack/lib/rejson.so` or
/// `redisbloom.Linux-x86_64.2.8.0.so`. The file does not have to exist.
pub(super) fn is_built_in(path: &[u8]) -> bool {
    let path = String::from_utf8_lossy(path).to_ascii_lowercase();
    let file = path.rsplit('/').next().unwrap_or_default();
    let stem = file.split('.').next().unwrap_or_default();
    let stem = stem.strip_prefix("lib").unwrap_or(stem);
    BUILT_IN.contains(&stem.strip_suffix("-oss").unwrap_or(stem))
}

/// Returns the name of the setting for a module argument, which may be that name itself.
pub(super) fn setting_of(argument: &[u8]) -> &[u8] {
    let known = ARGUMENTS.iter().find(|(name, _)| name.as_bytes().eq_ignore_ascii_case(argument));
    known.map_or(argument, |(_, setting)| setting.as_bytes())
}

#[cfg(test)]
mod tests {
    use crate::{LoadError, LoadRequest, Loaded, Row, Settings, Warning};

    fn load(lines: &str) -> Result<Loaded, LoadError> {
        const ROWS: &[Row] = &[Row::number("bf-initial-size", 100, 1, 1000)];
        let stdin = Some(lines.to_owned());
        Settings::load(&LoadRequest { stdin, extension_settings: ROWS, ..LoadRequest::default() })
    }

    #[test]
    fn only_other_modules_cause_a_warning() {
        for (path, warnings) in [
            ("/opt/redis-stack/lib/rejson.so", 0),
            ("/usr/local/lib/redis/modules//redistimeseries.so", 0),
            ("./modules/redisbloom/redisbloom.so", 0),
            ("target/release/librejson.so", 0),
            ("redisbloom.Linux-x86_64.2.8.0.so", 0),
            ("/opt/redis-stack/lib/redisearch.so", 0),
            ("/rejson/other.so", 1),
        ] {
            assert_eq!(
                load(&format!("loadmodule {path}")).unwrap().warnings.len(),
                warnings,
                "{path}"
            );
        }
    }

    #[test]
    fn invalid_values_are_refused() {
        for lines in [
            "bf-initial-size many",
            "bf-initial-size 0",
            "loadmodule redisbloom.so INITIAL_SIZE 0",
            "loadmodule redisbloom.so INITIAL_SIZE",
        ] {
            assert!(matches!(load(lines), Err(LoadError::Line { .. })), "{lines}");
        }
    }

    #[test]
    fn arguments_become_settings() {
        for (lines, size, warnings) in [
            ("loadmodule redisbloom.so initial_size 400", 400, &[][..]),
            ("loadmodule redisbloom.so bf-initial-size 400", 400, &[]),
            ("bf-initial-size 7\nloadmodule redisbloom.so INITIAL_SIZE 400", 7, &[]),
            ("loadmodule redisbloom.so INITIAL_SIZE 400\nbf-initial-size 7", 7, &[]),
            ("loadmodule redisbloom.so port 1 INITIAL_SIZE 5", 5, &["loadmodule"]),
            ("loadmodule redisearch.so NOGC INITIAL_SIZE 5", 5, &["loadmodule"]),
        ] {
            let loaded = load(lines).unwrap();
            assert_eq!(loaded.settings.extension_number("bf-initial-size"), size, "{lines}");
            let found: Vec<_> = loaded.warnings.iter().map(Warning::directive).collect();
            assert_eq!(found, warnings, "{lines}");
        }
    }
}

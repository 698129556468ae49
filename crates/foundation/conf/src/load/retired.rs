//! Directives of older servers and of modules, and common misspellings. They are ignored with a warning that names the
//! correct directive. They are not applied, because the value might not suit the correct directive. Misspellings of
//! security settings are deliberately not listed, so that a server never starts unprotected by mistake.

/// Returns the name and the hint for a directive that is known to be obsolete or misspelled.
pub fn advice(directive: &str) -> Option<(&'static str, &'static str)> {
    let is_that =
        |name: &str| name == directive || name.ends_with(['-', '.']) && directive.starts_with(name);
    RETIRED.iter().find(|(name, _)| is_that(name)).copied()
}

const RETIRED: &[(&str, &str)] = &[
    ("logevel", "did you mean 'loglevel'?"),
    ("log-level", "did you mean 'loglevel'?"),
    ("log-file", "did you mean 'logfile'?"),
    ("max-memory", "did you mean 'maxmemory'?"),
    ("max-clients", "did you mean 'maxclients'?"),
    ("append-only", "did you mean 'appendonly'?"),
    ("append-fsync", "did you mean 'appendfsync'?"),
    ("repl-diskless-sync-period", "no such setting; did you mean 'repl-diskless-sync-delay'?"),
    ("active-defrag-enabled", "did you mean 'activedefrag'?"),
    ("active-defrag", "did you mean 'activedefrag'?"),
    ("hash-max-zipmap-entries", "use 'hash-max-listpack-entries' instead"),
    ("hash-max-zipmap-value", "use 'hash-max-listpack-value' instead"),
    ("list-max-ziplist-entries", "use 'list-max-listpack-size' instead"),
    ("list-max-ziplist-value", "use 'list-max-listpack-size' instead"),
    ("lua-replicate-commands", "scripts always replicate their effects"),
    ("slave-serve-stale", "did you mean 'replica-serve-stale-data'?"),
    ("glueoutputbuf", "replies are always coalesced"),
    ("vm-enabled", "virtual memory is no longer supported; see 'maxmemory'"),
    ("vm-swap-file", "virtual memory is no longer supported; see 'maxmemory'"),
    ("vm-max-memory", "virtual memory is no longer supported; see 'maxmemory'"),
    ("vm-page-size", "virtual memory is no longer supported; see 'maxmemory'"),
    ("vm-pages", "virtual memory is no longer supported; see 'maxmemory'"),
    ("vm-max-threads", "virtual memory is no longer supported; see 'maxmemory'"),
    // These entries match any directive with the given prefix.
    ("search-", "search has no such setting"),
    ("ts-", "time series have no such setting"),
    ("bf-", "Bloom filters have no such setting"),
    ("cf-", "cuckoo filters have no such setting"),
    // Valkey's data type modules. Settings of other modules are refused, because a module can control access.
    ("search.", "it belongs to a module; see 'loadmodule'"),
    ("json.", "it belongs to a module; see 'loadmodule'"),
    ("bf.", "it belongs to a module; see 'loadmodule'"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table;

    #[test]
    fn retired_names_are_not_settings_and_hints_name_settings() {
        for (name, advice) in RETIRED {
            assert!(table::row(name.as_bytes()).is_none(), "{name}");
            if let Some((_, rest)) = advice.split_once('\'') {
                let named = rest.split('\'').next().unwrap();
                let is_known = named == "loadmodule" || table::row(named.as_bytes()).is_some();
                assert!(is_known, "{named}");
            }
        }
    }
}

//! Directives that older servers or modules knew, and misspellings that go around: ignored with a warning that
//! names the right one. They are not applied, for nobody can know that the value was meant for another name. A
//! misspelling of what protects is none of these: nothing may start open that was to be closed.

/// The advice for a directive that is known to be wrong, with its name.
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
    ("repl-diskless-sync-period", "there is none; the wait is 'repl-diskless-sync-delay'"),
    ("active-defrag-enabled", "the switch is 'activedefrag'"),
    ("active-defrag", "the switch is 'activedefrag'"),
    ("hash-max-zipmap-entries", "it is 'hash-max-listpack-entries' now"),
    ("hash-max-zipmap-value", "it is 'hash-max-listpack-value' now"),
    ("list-max-ziplist-entries", "it is 'list-max-listpack-size' now"),
    ("list-max-ziplist-value", "it is 'list-max-listpack-size' now"),
    ("lua-replicate-commands", "scripts always replicate their effects"),
    ("slave-serve-stale", "did you mean 'replica-serve-stale-data'?"),
    ("glueoutputbuf", "replies are always put together"),
    ("vm-enabled", "virtual memory is gone; see 'maxmemory'"),
    ("vm-swap-file", "virtual memory is gone; see 'maxmemory'"),
    ("vm-max-memory", "virtual memory is gone; see 'maxmemory'"),
    ("vm-page-size", "virtual memory is gone; see 'maxmemory'"),
    ("vm-pages", "virtual memory is gone; see 'maxmemory'"),
    ("vm-max-threads", "virtual memory is gone; see 'maxmemory'"),
    // All that begin so.
    ("search-", "it belongs to a module; see 'loadmodule'"),
    ("ts-", "it belongs to a module; see 'loadmodule'"),
    ("bf-", "it belongs to a module; see 'loadmodule'"),
    ("cf-", "it belongs to a module; see 'loadmodule'"),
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
    fn no_retired_name_is_a_setting_and_every_advice_names_one() {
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

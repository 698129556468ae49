//! Compares CONFIG GET * on an unconfigured server with the reply of Redis 7.0.15.

use conf::{LoadRequest, Settings};
use std::collections::BTreeMap;

/// Settings whose default differs from Redis, with the reason.
const OTHER_VALUE: &[(&str, &str)] = &[
    ("dir", "the working directory of the process"),
    ("lazyfree-lazy-eviction", "as in Valkey 8, so that event loops never free large values"),
    ("lazyfree-lazy-expire", "as in Valkey 8"),
    ("lazyfree-lazy-server-del", "as in Valkey 8"),
    ("lazyfree-lazy-user-del", "as in Valkey 8"),
    ("lazyfree-lazy-user-flush", "as in Valkey 8"),
];

/// Settings that Redis 7.0.15 does not have, with their origin.
const NEWER_SETTINGS: &[(&str, &str)] = &[
    ("aof-load-corrupt-tail-max-size", "Redis 8"),
    ("aof-rewrite-cpulist", "Valkey 8's spelling of aof_rewrite_cpulist"),
    ("array-slice-size", "Redis 8"),
    ("array-sparse-kmax", "Redis 8"),
    ("array-sparse-kmin", "Redis 8"),
    ("availability-zone", "Valkey 8"),
    ("bgsave-cpulist", "Valkey 8's spelling of bgsave_cpulist"),
    ("bio-cpulist", "Valkey 8's spelling of bio_cpulist"),
    ("cluster-announce-client-ipv4", "Valkey 8"),
    ("cluster-announce-client-ipv6", "Valkey 8"),
    ("cluster-announce-human-nodename", "7.2"),
    ("cluster-compatibility-sample-ratio", "Redis 8"),
    ("cluster-slot-migration-handoff-max-lag-bytes", "Redis 8"),
    ("cluster-slot-migration-write-pause-timeout", "Redis 8"),
    ("cluster-slot-stats-enabled", "Valkey 8"),
    ("commandlog-large-reply-max-len", "Valkey 8.1"),
    ("commandlog-large-request-max-len", "Valkey 8.1"),
    ("commandlog-reply-larger-than", "Valkey 8.1"),
    ("commandlog-request-larger-than", "Valkey 8.1"),
    ("dual-channel-replication-enabled", "Valkey 8"),
    ("extended-redis-compatibility", "Valkey 8"),
    ("hide-user-data-from-log", "Valkey 8"),
    ("import-mode", "Valkey 8.1"),
    ("key-memory-histograms", "Redis 8"),
    ("locale-collate", "7.2"),
    ("lookahead", "Redis 8"),
    ("max-new-connections-per-cycle", "Valkey 8"),
    ("max-new-tls-connections-per-cycle", "Valkey 8"),
    ("prefetch-batch-max-size", "Valkey 8"),
    ("replica-full-sync-buffer-limit", "Redis 8"),
    ("server-cpulist", "Valkey 8's spelling of server_cpulist"),
    ("set-max-listpack-entries", "7.2"),
    ("set-max-listpack-value", "7.2"),
    ("slowlog-entry-max-argc", "Redis 8"),
    ("slowlog-entry-max-string-len", "Redis 8"),
    ("stream-idmp-duration", "8.6"),
    ("stream-idmp-maxsize", "8.6"),
    ("tls-auth-clients-user", "Redis 8"),
    ("unixsocketgroup", "Valkey 8"),
];

#[test]
fn defaults_match_redis() {
    let redis: BTreeMap<&str, &str> = include_str!("redis-7.0.15-config-get.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split_once('\t').unwrap())
        .collect();
    let loaded = Settings::load(&LoadRequest::default()).unwrap();
    assert_eq!(loaded.warnings, []);
    let redoubt: BTreeMap<&str, String> = loaded
        .settings
        .get(&["*"])
        .into_iter()
        .map(|(name, value)| (name, String::from_utf8(value).unwrap()))
        .collect();
    assert!(redis.len() > 190);
    for (name, value) in &redis {
        let found = redoubt.get(name).unwrap_or_else(|| panic!("{name} is missing"));
        let differs = OTHER_VALUE.iter().any(|(other, _)| other == name);
        assert_eq!(found != value, differs, "{name}: {found:?}, in Redis {value:?}");
    }
    let newer: Vec<&str> =
        redoubt.keys().copied().filter(|name| !redis.contains_key(name)).collect();
    let allowed: Vec<&str> = NEWER_SETTINGS.iter().map(|(name, _)| *name).collect();
    assert_eq!(newer, allowed);
}

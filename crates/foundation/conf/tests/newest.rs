//! The directives and values that Valkey 9.2 and Redis 8.10 added, according to their documentation.

use conf::{LoadError, LoadRequest, Loaded, Settings, Warning};

fn load(text: &str) -> Result<Loaded, LoadError> {
    Settings::load(&LoadRequest { stdin: Some(text.to_owned()), ..LoadRequest::default() })
}

#[test]
fn defaults_and_settings_without_consequences_load_without_warnings() {
    let text = "rdbcompression lzf\nrepl-compression no\nrepl-compression 0\nrepl-throttling-enabled no\n\
        forkless-infrastructure-enabled yes\nforkless-policy prefer-forkless\npriority-subnets \"\"\n\
        maxclients-reserved 0\npriority-preemptive-poll-interval-us 2000\nmaxmemory-scripts 0\n\
        cluster-replica-priority 0\nhotkeys-top-k 0\nhotkeys-sampling-percentage 1\nhotkeys-window-seconds 1\n\
        hash-min-template-entries 4\nhash-max-template-entries 64\nhash-rdb-load-min-template-entries 0\n\
        hash-rdb-load-max-template-entries 0\nhash-rdb-load-template-disassembly-threshold 0\n\
        backupdirname \"backupdir\"\nbackup-sealed-ttl 0\npreload-file \"\"\ntls-expected-peer-name \"\"\n\
        repl-compression-max-latency 100\ncluster-bus-port-protected-mode yes\nrole reader ~* +@read";
    let loaded = load(text).unwrap();
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
    assert_eq!((loaded.roles.len(), loaded.users.len()), (1, 0));
}

#[test]
fn values_are_translated_and_missing_features_are_reported() {
    for (name, given, stored, warns) in [
        ("rdbcompression", "LZ4", "yes", false),
        ("rdbcompression", "zstd", "yes", false),
        ("rdbcompression", "no", "no", false),
        ("notify-keyspace-events", "Kpg", "gK", false),
        ("commandlog-reply-larger-than", "2mb", "2097152", false),
        ("commandlog-request-larger-than", "-1", "-1", false),
        ("cluster-replica-no-failover", "if-empty", "if-empty", false),
        ("repl-compression", "yes", "lz4", false),
        ("repl-compression", "3", "3", false),
        ("repl-throttling-enabled", "yes", "yes", false),
        ("priority-subnets", "\"10.0.0.0/8 ::1/128\"", "10.0.0.0/8 ::1/128", true),
        ("maxclients-reserved", "128", "128", true),
        ("maxmemory-scripts", "10%", "10%", true),
        ("cluster-replica-priority", "5", "5", true),
        ("hotkeys-top-k", "16", "16", true),
    ] {
        let loaded = load(&format!("{name} {given}")).unwrap();
        assert_eq!(loaded.settings.get(&[name]), [(name, stored.as_bytes().to_vec())]);
        assert_eq!(matches!(loaded.warnings[..], [Warning::NotBuilt { .. }]), warns, "{name}");
    }
}

#[test]
fn protections_are_never_ignored() {
    let bus = "cluster-bus-port-protected-mode yes\ncluster-enabled yes";
    for (text, reason) in [
        ("tls-expected-peer-name a.example b.example", "use a CA that signs only for these nodes"),
        ("preload-file rdb:/backup/dump.rdb", "copy the files to 'dir'"),
        (bus, "requires tls-cluster yes"),
    ] {
        let error = load(text).unwrap_err().to_string();
        assert!(error.contains("at line 1") && error.contains(reason), "{error}");
    }
    assert!(load(&format!("{bus}\ntls-cluster yes")).is_ok());
}

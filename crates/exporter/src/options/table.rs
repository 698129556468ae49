//! The flags, each with what it takes, and its help.

use super::truth;

/// What a flag takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// On or off, with the usual one.
    Switch(bool),
    /// A whole number.
    Number(u64),
    /// Anything.
    Text(&'static str),
}

/// One flag.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) help: &'static str,
}

impl Flag {
    /// What it is if nobody says.
    pub(super) fn usual(&self) -> String {
        match self.kind {
            Kind::Switch(is_on) => is_on.to_string(),
            Kind::Number(number) => number.to_string(),
            Kind::Text(text) => text.to_owned(),
        }
    }

    pub(super) fn fits(&self, value: &str) -> bool {
        match self.kind {
            Kind::Switch(_) => truth(value).is_some(),
            Kind::Number(_) => value.parse::<u64>().is_ok(),
            Kind::Text(_) => true,
        }
    }

    /// The variable that says the same.
    pub(super) fn variable(&self) -> String {
        match self.name {
            "redis.addr" => "REDIS_ADDR".to_owned(),
            "redis.user" => "REDIS_USER".to_owned(),
            "redis.password" => "REDIS_PASSWORD".to_owned(),
            "redis.password-file" => "REDIS_PASSWORD_FILE".to_owned(),
            name => {
                let name = match name.strip_prefix("include-") {
                    Some(rest) if rest != "go-runtime-metrics" => format!("incl-{rest}"),
                    _ => name.to_owned(),
                };
                format!("REDIS_EXPORTER_{}", name.to_uppercase().replace(['-', '.'], "_"))
            }
        }
    }
}

/// What `redis_exporter` has for servers and a runtime that are none of ours.
pub(super) const UNSUPPORTED: [&str; 3] =
    ["is-tile38", "include-search-indexes-metrics", "include-go-runtime-metrics"];

const fn switch(name: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Switch(false), help }
}

const fn switched_on(name: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Switch(true), help }
}

const fn number(name: &'static str, usual: u64, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Number(usual), help }
}

const fn text(name: &'static str, usual: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Text(usual), help }
}

/// All of them.
pub(super) const FLAGS: &[Flag] = &[
    text("redis.addr", "redis://localhost:6379", "the server that /metrics is about; empty: none"),
    text("redis.user", "", "user for AUTH"),
    text("redis.password", "", "password for AUTH"),
    text(
        "redis.password-targets",
        "",
        "comma-separated HOST:PORT patterns of /scrape targets that get --redis.password",
    ),
    text("redis.password-file", "", "JSON object from redis://[USER@]HOST:PORT to passwords"),
    text("connection-timeout", "15s", "how long to wait for a server"),
    text("group", "", "value of a label 'group' on every series"),
    text("namespace", "redis", "what all names begin with"),
    text("web.listen-address", ":9121", "where pages are served"),
    text("web.telemetry-path", "/metrics", "path of the metrics"),
    switch("disable-scrape-endpoint", "no /scrape?target=HOST:PORT"),
    text("basic-auth-username", "", "who may fetch pages"),
    text("basic-auth-password", "", "with which password"),
    text("basic-auth-hash-password", "", "or with the password of this bcrypt hash"),
    text("tls-server-cert-file", "", "certificate, if pages are served encrypted"),
    text("tls-server-key-file", "", "its key"),
    text("tls-server-ca-cert-file", "", "who says who may fetch pages, by certificate"),
    text("tls-server-min-version", "TLS1.2", "the oldest TLS that is spoken"),
    text("tls-client-cert-file", "", "certificate to show to servers"),
    text("tls-client-key-file", "", "its key"),
    text("tls-ca-cert-file", "", "who says who servers are; without it whom this machine trusts"),
    text("tls-server-name", "", "the name that a server must have, if not that of its address"),
    switch("skip-tls-verification", "believe every server"),
    switched_on("set-client-name", "connections are called redis_exporter"),
    switch("ping-on-connect", "measure a PING"),
    text("config-command", "CONFIG", "what CONFIG is called at the server; -: do not ask"),
    switch("is-cluster", "look for keys at other nodes, too, and serve /discover-cluster-nodes"),
    switch("cluster-discover-hostnames", "with the names of the nodes, where they have any"),
    text("check-keys", "", "keys or patterns whose size and value are told: db3=a*,b"),
    text("check-single-keys", "", "the same for keys alone"),
    text("count-keys", "", "patterns whose keys are counted"),
    text("check-streams", "", "streams, or patterns of them, whose state is told"),
    text("check-single-streams", "", "the same for streams alone"),
    switch("streams-exclude-consumer-metrics", "without single consumers"),
    number("check-keys-batch-size", 1000, "keys of one SCAN"),
    text("check-key-groups", "", "Lua patterns whose captures name groups of keys"),
    number("max-distinct-key-groups", 100, "groups that are told by name"),
    switch("disable-exporting-key-values", "sizes of keys only"),
    switch("skip-checkkeys-for-role-master", "nothing about keys from a primary"),
    switch("include-system-metrics", "with the machine's memory"),
    switch("include-config-metrics", "with all settings"),
    switched_on("redact-config-metrics", "but those that may hold secrets"),
    switch("include-modules-metrics", "with the modules"),
    switch("include-cluster-slot-stats", "with each slot"),
    switch("include-keysizes-metrics", "with how many keys are how large"),
    switch("include-sentinel-peer-info", "with each other sentinel"),
    switch("include-rdb-file-size-metric", "with the size of the snapshot, which must be here"),
    switched_on("include-metrics-for-empty-databases", "with databases without keys"),
    switch("exclude-latency-histogram-metrics", "without latencies"),
    switch("exclude-slowlog-metrics", "without the slow log"),
    switch("exclude-commandlog-metrics", "without the logs of large commands"),
    switch("export-client-list", "with each client"),
    switch("export-client-port", "and its port"),
    number("export-client-idle-threshold", 0, "count clients that were idle for more seconds"),
    switch("append-instance-role-label", "every series says the server's role"),
    switch("redis-only-metrics", "nothing about this process"),
    text("script", "", "files of Lua scripts that return names and numbers in turn"),
    switch("lua-script-read-only", "run them by EVAL_RO"),
    switch("debug", "log everything"),
    text("log-level", "INFO", "DEBUG, INFO, WARN or ERROR"),
    text("log-format", "txt", "txt or json"),
    switch("version", "print the version"),
    switch("is-tile38", "not supported"),
    switch("include-go-runtime-metrics", "not supported"),
    switch("include-search-indexes-metrics", "not supported"),
    text("check-search-indexes", ".*", "without effect"),
];

//! The status of a running backup, and the HTTP endpoints of `--listen`.
//!
//! ```text
//! /status    {"backup":"20261224T020304.512Z","kept_until":1797638399}: the newest complete backup, and the recovery
//!            point in Unix seconds; also "other_owner" if the store has backups of another dataset
//! /ready     succeeds if a complete backup exists, and was intact at the last check
//! /live      succeeds if a server has sent data within the last minute
//! /metrics   for Prometheus: the recovery point, and the times of the last test restore and of a break
//! ```
//!
//! For a cluster, each value is that of the shard that is furthest behind. Shards without slots are ignored.

use base::lock::{Mutex, Rank};
use base::{Millis, Offset, clock};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use web::Response;

/// `/live` fails if no server has sent data for this long.
const LIVENESS_TIMEOUT: Millis = Millis(60_000);

/// The backup status of a group or shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardStatus {
    /// The name of the newest complete backup.
    pub(crate) name: String,
    /// The recovery point: the Unix time up to which every change is stored.
    pub(crate) until: Millis,
    /// The replication offset up to which every change is stored.
    pub(crate) reach: Offset,
    /// The monotonic time at which a server last sent data.
    pub(crate) last_contact: Millis,
    /// The Unix time of the last test restore.
    pub(crate) verified: Millis,
    /// The Unix time of an open break in the history, or 0.
    pub(crate) break_time: Millis,
}

/// The status of each shard, by directory name. A group has one entry with an empty name.
#[derive(Debug)]
pub(crate) struct BackupStatus {
    shards: Mutex<BTreeMap<String, ShardEntry>>,
    /// The monotonic time at which the backup process started.
    started: Millis,
}

/// The status of a shard, and whether it has slots.
#[derive(Debug)]
struct ShardEntry {
    progress: ShardStatus,
    counts: bool,
    /// The name of the last backup that has lost an object.
    damaged: Option<String>,
}

impl Default for BackupStatus {
    fn default() -> BackupStatus {
        BackupStatus {
            shards: Mutex::new(Rank::Leaf, BTreeMap::new()),
            started: clock::monotonic(),
        }
    }
}

impl BackupStatus {
    /// Merges the status of one of the backups of `shard` into the shard's status.
    pub(crate) fn record(&self, shard: &str, one: &ShardStatus) {
        let mut shards = self.shards.lock();
        let ShardEntry { progress: all, damaged, .. } = self.shard(&mut shards, shard);
        all.last_contact = all.last_contact.max(one.last_contact);
        all.verified = all.verified.max(one.verified);
        // The progress of a damaged backup cannot be restored.
        if damaged.as_ref() == Some(&one.name) {
            return;
        }
        // Backup names sort by time.
        if one.name > all.name {
            all.name.clone_from(&one.name);
        }
        if one.until >= all.until {
            (all.until, all.reach) = (one.until, one.reach);
        }
    }

    /// Withdraws the backup `name` and its recovery point, unless `shard` already has a newer backup.
    pub(crate) fn set_damaged(&self, shard: &str, name: &str) {
        let mut shards = self.shards.lock();
        let entry = self.shard(&mut shards, shard);
        if entry.progress.name == name {
            let ShardStatus { last_contact, break_time, .. } = entry.progress;
            entry.progress = ShardStatus { last_contact, break_time, ..ShardStatus::default() };
            entry.damaged = Some(name.to_owned());
        }
    }

    /// Returns the name of the last backup of `shard` that has been withdrawn.
    pub(crate) fn damaged(&self, shard: &str) -> Option<String> {
        self.shards.lock().get(shard)?.damaged.clone()
    }

    /// Sets the time of the open break of `shard`.
    pub(crate) fn set_break(&self, shard: &str, time: Millis) {
        self.shard(&mut self.shards.lock(), shard).progress.break_time = time;
    }

    fn shard<'s>(
        &self,
        all: &'s mut BTreeMap<String, ShardEntry>,
        name: &str,
    ) -> &'s mut ShardEntry {
        let progress = ShardStatus { last_contact: self.started, ..ShardStatus::default() };
        all.entry(name.to_owned()).or_insert(ShardEntry { progress, counts: true, damaged: None })
    }

    /// Returns the status of `shard`.
    pub(crate) fn of(&self, shard: &str) -> ShardStatus {
        self.shards.lock().get(shard).map(|shard| shard.progress.clone()).unwrap_or_default()
    }

    /// Sets the shards that have slots. All others are excluded from the overall status.
    pub(crate) fn count(&self, names: &[&str]) {
        let mut shards = self.shards.lock();
        shards.values_mut().for_each(|shard| shard.counts = false);
        for name in names {
            self.shard(&mut shards, name).counts = true;
        }
    }

    /// Returns the worst value of each field over the shards that have slots.
    fn worst(&self) -> ShardStatus {
        let shards = self.shards.lock();
        let counted = shards.values().filter(|shard| shard.counts);
        let worst = counted.map(|shard| shard.progress.clone()).reduce(|one, other| ShardStatus {
            name: one.name.min(other.name),
            until: one.until.min(other.until),
            reach: Offset(0),
            last_contact: one.last_contact.min(other.last_contact),
            verified: one.verified.min(other.verified),
            break_time: one.break_time.max(other.break_time),
        });
        worst.unwrap_or(ShardStatus { last_contact: self.started, ..ShardStatus::default() })
    }

    /// Serves the status over HTTP until the process exits.
    ///
    /// # Errors
    /// Returns an error if the port cannot be bound or the server cannot start.
    pub(crate) fn serve(self: &Arc<BackupStatus>, listen: Listen) -> Result<(), String> {
        let listener = listen.bind()?;
        let state = Arc::clone(self);
        web::serve(listener, None, move |request| {
            respond(&request.path, &state.worst(), clock::monotonic())
        })
        .map_err(|error| error.to_string())
    }
}

/// Serves the status of a process that makes no backups, because the store belongs to `owner`.
pub(crate) fn serve_conflict(listen: Listen, owner: String) -> Result<(), String> {
    web::serve(listen.bind()?, None, move |request| {
        if request.path == "/status" {
            let body =
                format!("{{\"backup\":\"\",\"kept_until\":0,\"other_owner\":\"{owner}\"}}\n");
            return Response::page("application/json", body);
        }
        // `/live` fails, so that a supervisor restarts the process, which checks the store again.
        respond(&request.path, &ShardStatus::default(), LIVENESS_TIMEOUT)
    })
    .map_err(|error| error.to_string())
}

/// The value of `--listen`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listen {
    AllAddresses { port: u16 },
    Address(SocketAddr),
}

impl Listen {
    pub(crate) fn parse(text: &str) -> Option<Listen> {
        let port = text.parse().map(|port| Listen::AllAddresses { port });
        port.ok().or_else(|| text.parse().map(Listen::Address).ok())
    }

    fn bind(self) -> Result<TcpListener, String> {
        let (bound, place) = match self {
            Listen::AllAddresses { port } => {
                let both: [SocketAddr; 2] =
                    [(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()];
                (TcpListener::bind(&both[..]), format!("port {port}"))
            }
            Listen::Address(address) => (TcpListener::bind(address), address.to_string()),
        };
        bound.map_err(|error| format!("cannot listen on {place}: {}", base::reason(&error)))
    }
}

fn respond(path: &str, all: &ShardStatus, now: Millis) -> Response {
    let verdict = |holds: bool, so: &str, not: &str| {
        if holds { Response::text(200, so) } else { Response::text(503, not) }
    };
    match path {
        "/status" => {
            let name = &all.name;
            let until = all.until.0 / 1000;
            let body = format!("{{\"backup\":\"{name}\",\"kept_until\":{until}}}\n");
            Response::page("application/json", body)
        }
        "/ready" => verdict(!all.name.is_empty(), "ready", "the store has no complete backup"),
        "/live" => verdict(
            now.since(all.last_contact) < LIVENESS_TIMEOUT,
            "alive",
            "no data received from the servers in the last minute",
        ),
        "/metrics" => Response::page("text/plain; version=0.0.4", metrics(all)),
        _ => Response::text(404, "not found; use /status, /ready, /live or /metrics"),
    }
}

/// Returns every metric in the Prometheus text format, with the value 0.
pub fn metric_catalog() -> String {
    metrics(&ShardStatus::default())
}

/// Formats the metrics. They are timestamps, so their age keeps growing if the process hangs or loses its servers.
fn metrics(all: &ShardStatus) -> String {
    let series = |name: &str, help: &str, time: Millis| {
        let name = format!("redoubt_backup_{name}_timestamp_seconds");
        let seconds = time.0 / 1000;
        format!("# HELP {name} {help}\n# TYPE {name} gauge\n{name} {seconds}\n")
    };
    let recovery_point =
        "Unix time up to which every change is backed up; 0 if there is no backup.";
    let deprecated = "Deprecated: use redoubt_backup_recovery_point_timestamp_seconds instead.";
    let verified = "Unix time of the last successful test restore; 0 if there was none.";
    let break_time =
        "Unix time after which the servers lost most of their keys; 0 if they have not.";
    series("recovery_point", recovery_point, all.until)
        + &series("kept", deprecated, all.until)
        + &series("verified", verified, all.verified)
        + &series("break", break_time, all.break_time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_reports_the_latest_progress() {
        let state = BackupStatus::default();
        let record = |name: &str, until: u64| {
            let name = name.to_owned();
            let until = Millis(until);
            let verified = Millis(until.0 / 2);
            let last_contact = state.started + Millis(5);
            state.record(
                "",
                &ShardStatus { name, until, last_contact, verified, ..ShardStatus::default() },
            );
        };
        let all = || state.worst();
        assert_eq!(respond("/ready", &all(), Millis(0)).status, 503);
        record("b", 7_999);
        record("", 9_000);
        record("a", 8_000);
        state.set_break("", Millis(3_000));
        let page = respond("/status", &all(), Millis(0));
        assert_eq!(page.body, "{\"backup\":\"b\",\"kept_until\":9}\n");
        assert_eq!(respond("/ready", &all(), Millis(0)).status, 200);
        let metrics = respond("/metrics", &all(), Millis(0)).body;
        let values: Vec<_> = metrics.lines().filter(|line| !line.starts_with('#')).collect();
        let names = [
            "recovery_point_timestamp_seconds 9",
            "kept_timestamp_seconds 9",
            "verified_timestamp_seconds 4",
            "break_timestamp_seconds 3",
        ];
        assert!(metrics.contains("# HELP redoubt_backup_kept_timestamp_seconds Deprecated"));
        assert_eq!(values, names.map(|name| format!("redoubt_backup_{name}")));
        for (since, expected) in [(60_004, 200), (60_005, 503)] {
            let now = state.started + Millis(since);
            assert_eq!(respond("/live", &all(), now).status, expected);
        }
        assert_eq!(respond("/", &all(), Millis(0)).status, 404);
    }

    #[test]
    fn a_damaged_backup_has_no_recovery_point() {
        let state = BackupStatus::default();
        let record = |name: &str| {
            let name = name.to_owned();
            state.record("", &ShardStatus { name, until: Millis(9_000), ..ShardStatus::default() });
            respond("/status", &state.worst(), Millis(0)).body
        };
        record("a");
        state.set_damaged("", "a");
        assert_eq!(record("a"), "{\"backup\":\"\",\"kept_until\":0}\n");
        assert_eq!(respond("/ready", &state.worst(), Millis(0)).status, 503);
        assert_eq!(record("b"), "{\"backup\":\"b\",\"kept_until\":9}\n");
    }

    #[test]
    fn cluster_status_reports_the_shard_furthest_behind() {
        let state = BackupStatus::default();
        let progress = |name: &str, until| ShardStatus {
            name: name.to_owned(),
            until: Millis(until),
            ..ShardStatus::default()
        };
        state.count(&["a", "b"]);
        state.record("a", &progress("n", 9_000));
        assert_eq!(respond("/ready", &state.worst(), Millis(0)).status, 503);
        state.record("b", &progress("m", 7_000));
        let status = || respond("/status", &state.worst(), Millis(0)).body;
        assert_eq!(status(), "{\"backup\":\"m\",\"kept_until\":7}\n");
        // Shard b no longer has slots.
        state.count(&["a"]);
        assert_eq!(status(), "{\"backup\":\"n\",\"kept_until\":9}\n");
    }
}

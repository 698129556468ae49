//! What backups that are on their way say of themselves, to who looks after them: `--listen`.
//!
//! ```text
//! /status    {"backup":"20261224T020304.512Z","kept_until":1797638399}: the newest that is whole, and until when every
//!            change is kept, in Unix seconds
//! /ready     there is one
//! /live      the group was heard within the last minute
//! /metrics   for Prometheus: until when every change is kept, and when a backup was last restored by way of trial
//! ```
//!
//! Of a cluster all of this is that of the shard which is furthest behind; those without slots do not count.

use base::lock::{Mutex, Rank};
use base::{Millis, Offset, clock};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use web::Response;

/// Whoever was not heard for so long has gone.
const SILENCE_MAX: Millis = Millis(60_000);

/// How far a backup has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The name of the one that is whole.
    pub(crate) name: String,
    /// The Unix time up to which every change is kept.
    pub(crate) until: Millis,
    /// The offset up to which it is.
    pub(crate) reach: Offset,
    /// When the group was last heard, by the monotonic clock.
    pub(crate) heard: Millis,
    /// The Unix time at which one was last restored by way of trial.
    pub(crate) verified: Millis,
}

/// What is known of each shard, by the name of its folder; of a group alone under none.
#[derive(Debug)]
pub(crate) struct Told {
    shards: Mutex<BTreeMap<String, Counted>>,
    /// When this began.
    began: Millis,
}

/// A shard, and whether it has slots.
#[derive(Debug)]
struct Counted {
    progress: Progress,
    counts: bool,
}

impl Default for Told {
    fn default() -> Told {
        Told { shards: Mutex::new(Rank::Leaf, BTreeMap::new()), began: clock::monotonic() }
    }
}

impl Told {
    /// Notes how far one of `shard`'s backups has come.
    pub(crate) fn note(&self, shard: &str, one: &Progress) {
        let mut shards = self.shards.lock();
        let all = &mut self.shard(&mut shards, shard).progress;
        // Names are times.
        if one.name > all.name {
            all.name.clone_from(&one.name);
        }
        if one.until >= all.until {
            (all.until, all.reach) = (one.until, one.reach);
        }
        all.heard = all.heard.max(one.heard);
        all.verified = all.verified.max(one.verified);
    }

    fn shard<'s>(&self, all: &'s mut BTreeMap<String, Counted>, name: &str) -> &'s mut Counted {
        let progress = Progress { heard: self.began, ..Progress::default() };
        all.entry(name.to_owned()).or_insert(Counted { progress, counts: true })
    }

    /// How far `shard` is.
    pub(crate) fn of(&self, shard: &str) -> Progress {
        self.shards.lock().get(shard).map(|shard| shard.progress.clone()).unwrap_or_default()
    }

    /// Notes which shards have slots: no others count.
    pub(crate) fn count(&self, names: &[&str]) {
        let mut shards = self.shards.lock();
        shards.values_mut().for_each(|shard| shard.counts = false);
        for name in names {
            self.shard(&mut shards, name).counts = true;
        }
    }

    /// The least of all that count.
    fn least(&self) -> Progress {
        let shards = self.shards.lock();
        let counted = shards.values().filter(|shard| shard.counts);
        let least = counted.map(|shard| shard.progress.clone()).reduce(|one, other| Progress {
            name: one.name.min(other.name),
            until: one.until.min(other.until),
            reach: Offset(0),
            heard: one.heard.min(other.heard),
            verified: one.verified.min(other.verified),
        });
        least.unwrap_or(Progress { heard: self.began, ..Progress::default() })
    }

    /// Serves it at a port, for as long as the process lives.
    ///
    /// # Errors
    /// One line about why that is not possible.
    pub(crate) fn serve(self: &Arc<Told>, port: u16) -> Result<(), String> {
        let both =
            [SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)), (Ipv4Addr::UNSPECIFIED, port).into()];
        let listener = TcpListener::bind(&both[..])
            .map_err(|error| format!("cannot listen on port {port}: {}", base::reason(&error)))?;
        let told = Arc::clone(self);
        web::serve(listener, None, move |request| {
            answer(&request.path, &told.least(), clock::monotonic())
        })
        .map_err(|error| error.to_string())
    }
}

fn answer(path: &str, all: &Progress, now: Millis) -> Response {
    let verdict = |holds: bool, so: &str, not: &str| {
        if holds { Response::text(200, so) } else { Response::text(503, not) }
    };
    match path {
        "/status" => {
            let (name, until) = (&all.name, all.until.0 / 1000);
            let body = format!("{{\"backup\":\"{name}\",\"kept_until\":{until}}}\n");
            Response::page("application/json", body)
        }
        "/ready" => verdict(!all.name.is_empty(), "ready", "no backup is whole yet"),
        "/live" => verdict(now.since(all.heard) < SILENCE_MAX, "alive", "the group is not heard"),
        "/metrics" => Response::page("text/plain; version=0.0.4", metrics(all)),
        _ => Response::text(404, "there are /status, /ready, /live and /metrics"),
    }
}

/// Moments, whose age is what counts: a process that hangs or has lost the group lets them grow old.
fn metrics(all: &Progress) -> String {
    let series = |name: &str, help: &str, time: Millis| {
        let name = format!("redoubt_backup_{name}_timestamp_seconds");
        let seconds = time.0 / 1000;
        format!(
            "# HELP {name} {help}, as Unix time; 0 for never\n# TYPE {name} gauge\n{name} {seconds}\n"
        )
    };
    series("kept", "Up to when every change is kept", all.until)
        + &series("verified", "When a backup was last restored by way of trial", all.verified)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_furthest_is_told() {
        let told = Told::default();
        let note = |name: &str, until: u64| {
            let (name, until) = (name.to_owned(), Millis(until));
            let verified = Millis(until.0 / 2);
            let heard = told.began + Millis(5);
            told.note("", &Progress { name, until, heard, verified, ..Progress::default() });
        };
        let all = || told.least();
        assert_eq!(answer("/ready", &all(), Millis(0)).status, 503);
        note("b", 7_999);
        note("", 9_000);
        note("a", 8_000);
        let page = answer("/status", &all(), Millis(0));
        assert_eq!(page.body, "{\"backup\":\"b\",\"kept_until\":9}\n");
        assert_eq!(answer("/ready", &all(), Millis(0)).status, 200);
        let metrics = answer("/metrics", &all(), Millis(0)).body;
        let values: Vec<_> = metrics.lines().filter(|line| !line.starts_with('#')).collect();
        let names = ["kept_timestamp_seconds 9", "verified_timestamp_seconds 4"];
        assert_eq!(values, names.map(|name| format!("redoubt_backup_{name}")));
        for (since, expected) in [(60_004, 200), (60_005, 503)] {
            let now = told.began + Millis(since);
            assert_eq!(answer("/live", &all(), now).status, expected);
        }
        assert_eq!(answer("/", &all(), Millis(0)).status, 404);
    }

    #[test]
    fn of_a_cluster_the_shard_that_is_furthest_behind_is_told() {
        let told = Told::default();
        let progress = |name: &str, until| Progress {
            name: name.to_owned(),
            until: Millis(until),
            ..Progress::default()
        };
        told.count(&["a", "b"]);
        told.note("a", &progress("n", 9_000));
        assert_eq!(answer("/ready", &told.least(), Millis(0)).status, 503);
        told.note("b", &progress("m", 7_000));
        let status = || answer("/status", &told.least(), Millis(0)).body;
        assert_eq!(status(), "{\"backup\":\"m\",\"kept_until\":7}\n");
        // It has no slots any more.
        told.count(&["a"]);
        assert_eq!(status(), "{\"backup\":\"n\",\"kept_until\":9}\n");
    }
}

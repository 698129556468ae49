//! The servers of one workload, each in its own cgroup, and the thread that observes them.

use super::load::{Load, TIMEOUT_MS, value};
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use harness::cgroup::Cgroup;
use harness::failure::{During, Outcome, ensure};
use harness::node::Node;
use harness::program::{Kind, Program};
use harness::wire::{ValueExt, Wire};
use harness::{wait, workspace};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use std::{fs, thread};

/// The pause between two requests of the well-behaved client, and between two samples of the memory.
const OBSERVATION_INTERVAL: Duration = Duration::from_millis(10);
/// A server is idle once its memory has not grown for this long.
const IDLE_TIME: Millis = Millis(1_000);

/// A server and its limits.
pub(super) struct Setup {
    pub(super) program: Program,
    pub(super) loops: usize,
    pub(super) is_tiered: bool,
    pub(super) limit_bytes: usize,
    pub(super) maxmemory: usize,
}

/// The result of a workload.
pub(super) struct Report {
    /// The first error of the workload or the well-behaved client.
    pub(super) outcome: Outcome,
    pub(super) was_killed: bool,
    /// The share of the full cache, or otherwise of all keys that were written, that eviction has removed.
    pub(super) evicted_percent: usize,
    pub(super) attempts: Attempts,
    peak_bytes: u64,
    longest_wait_ms: u64,
}

/// The names of the requests that a server was allowed to refuse, by their result.
#[derive(Default)]
pub(super) struct Attempts {
    pub(super) served: Vec<String>,
    pub(super) refused: Vec<String>,
}

/// The numbers of keys at one time.
#[derive(Clone, Copy, Default)]
struct KeyCounts {
    stored: usize,
    evicted: usize,
}

/// What the workload and the observer share.
struct Observed {
    cgroups: Vec<Cgroup>,
    /// The port of the well-behaved client's server, unless that is restarting.
    port: Option<u16>,
    /// Whether that client writes, which requires an eviction policy.
    writes: bool,
    peak_bytes: u64,
}

/// The servers of a workload. The first is the primary.
pub(super) struct Stage<'a> {
    pub(super) setup: &'a Setup,
    pub(super) servers: Vec<Node>,
    directory: PathBuf,
    attempts: Attempts,
    /// The keys at the end of [`Stage::fill`].
    filled: Option<KeyCounts>,
    observed: &'a Mutex<Observed>,
}

impl Setup {
    pub(super) fn is_redoubt(&self) -> bool {
        self.program.kind == Kind::Redoubt
    }
}

impl Report {
    /// Returns the result for a table.
    pub(super) fn cell(&self, setup: &Setup) -> String {
        let percent = self.peak_bytes * 100 / setup.limit_bytes as u64;
        match (self.was_killed, &self.outcome, self.evicted_percent) {
            (true, ..) => "killed".to_owned(),
            (_, Err(_), _) => "errors".to_owned(),
            (.., 0) => percent.to_string(),
            (.., evicted) => format!("{percent} ({evicted})"),
        }
    }

    pub(super) fn summary(&self, setup: &Setup) -> String {
        format!(
            "{}, longest wait {} ms, refused {:?}",
            self.cell(setup),
            self.longest_wait_ms,
            self.attempts.refused
        )
    }
}

impl Stage<'_> {
    /// Runs `workload` on a new server.
    pub(super) fn run(setup: &Setup, workload: fn(&mut Stage<'_>) -> Outcome) -> Outcome<Report> {
        let observed = Mutex::new(
            Rank::Leaf,
            Observed { cgroups: Vec::new(), port: None, writes: true, peak_bytes: 0 },
        );
        let directory = workspace::scratch(&format!("memory-{}", setup.limit_bytes >> 20))?;
        let mut stage = Stage {
            setup,
            servers: Vec::new(),
            directory,
            attempts: Attempts::default(),
            filled: None,
            observed: &observed,
        };
        stage.add_server()?;
        observed.lock().port = Some(stage.port());
        let is_over = AtomicBool::new(false);
        let (outcome, waited) = thread::scope(|scope| {
            scope.spawn(|| sample(&observed, &is_over));
            let client = scope.spawn(|| behave(&observed, &is_over));
            let outcome = workload(&mut stage).and_then(|()| stage.await_idle());
            is_over.store(true, Relaxed);
            (outcome, client.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        let evicted_percent = stage.evicted_percent();
        let longest_wait_ms = *waited.as_ref().unwrap_or(&0);
        let outcome = outcome.and(waited.map(drop).during(|| "the well-behaved client".to_owned()));
        let Stage { servers, directory, attempts, .. } = stage;
        drop(servers);
        let Observed { cgroups, peak_bytes, .. } = observed.into_inner();
        let was_killed = cgroups.iter().any(Cgroup::has_oom_kills);
        if outcome.is_ok() || !setup.is_redoubt() {
            fs::remove_dir_all(directory)?;
        }
        Ok(Report { outcome, was_killed, evicted_percent, attempts, peak_bytes, longest_wait_ms })
    }

    /// Waits until the background work that a workload has left needs no more memory.
    fn await_idle(&self) -> Outcome {
        let step_bytes = self.setup.limit_bytes as u64 / 500;
        let mut highest_bytes = 0;
        let mut grown_at = clock::monotonic();
        wait::until("an idle server", TIMEOUT_MS, || {
            let bytes: u64 = self.observed.lock().cgroups.iter().map(Cgroup::anonymous_bytes).sum();
            if bytes > highest_bytes + step_bytes {
                highest_bytes = bytes;
                grown_at = clock::monotonic();
            }
            (clock::monotonic() > grown_at + IDLE_TIME).then_some(())
        })?;
        self.call(&["PING"]).map(drop)
    }

    fn key_counts(&self) -> Outcome<KeyCounts> {
        let stored = self.call(&["DBSIZE"])?.parse().unwrap_or(0);
        Ok(KeyCounts { stored, evicted: self.number(0, "evicted_keys")? })
    }

    fn evicted_percent(&self) -> usize {
        let now = self.key_counts().unwrap_or_default();
        let before =
            self.filled.unwrap_or(KeyCounts { stored: now.stored + now.evicted, evicted: 0 });
        // Neither a key that a client has deleted counts, nor one that has made room for another.
        let lost = now
            .evicted
            .saturating_sub(before.evicted)
            .min(before.stored.saturating_sub(now.stored));
        (lost * 100).div_ceil(before.stored.max(1))
    }

    /// Runs the pipeline of `load`. The server may refuse it for lack of memory, but the connection must stay usable.
    pub(super) fn attempt(&mut self, name: &str, load: &mut Load) -> Outcome {
        let error = load.exchange().during(|| name.to_owned())?.first_error;
        load.queue(&[b"PING"])?;
        load.finish().during(|| format!("PING after {name}"))?;
        let list =
            if error.is_some() { &mut self.attempts.refused } else { &mut self.attempts.served };
        list.push(name.to_owned());
        error
            .map_or(Ok(()), |error| ensure(error.contains("memory"), || format!("{name}: {error}")))
    }

    /// Sets the eviction policy, also for a restart. A volatile policy evicts only the strings of [`set`].
    pub(super) fn set_policy(&self, policy: &str) -> Outcome {
        self.observed.lock().writes = policy != "noeviction";
        self.call(&["CONFIG", "SET", "maxmemory-policy", policy])?;
        self.call(&["CONFIG", "REWRITE"]).map(drop)
    }

    /// Starts another server.
    pub(super) fn add_server(&mut self) -> Outcome {
        let Setup { maxmemory, loops, .. } = self.setup;
        let name = self.servers.len().to_string();
        let cgroup = Cgroup::with_memory_limit(&name, self.setup.limit_bytes as u64)?;
        let mut settings = vec![
            format!("maxmemory {maxmemory}"),
            "maxmemory-policy allkeys-lru".to_owned(),
            format!("io-threads {loops}"),
        ];
        settings.extend(self.setup.is_redoubt().then(|| "io-threads-always-active yes".to_owned()));
        settings.extend(self.setup.is_tiered.then(|| "storage-provider flash tier".to_owned()));
        let program = self.setup.program.under(cgroup.wrapper());
        self.observed.lock().cgroups.push(cgroup);
        self.servers.push(Node::server(
            &program,
            &self.directory.join(name),
            ports::free(1)?,
            &settings,
        )?);
        Ok(())
    }

    pub(super) fn port(&self) -> u16 {
        self.servers[0].port
    }

    pub(super) fn wire(&self, server: usize) -> Outcome<Wire> {
        Wire::open(self.servers[server].port, TIMEOUT_MS, None)
    }

    /// Runs a command on the primary.
    pub(super) fn call(&self, words: &[&str]) -> Outcome<String> {
        Ok(self.wire(0)?.ok(words)?.text())
    }

    /// Returns a field of INFO.
    pub(super) fn field(&self, server: usize, name: &str) -> Outcome<String> {
        let section = if name.starts_with("tier_") { "tier" } else { "default" };
        self.wire(server)?.info(section, name)
    }

    pub(super) fn number(&self, server: usize, name: &str) -> Outcome<usize> {
        Ok(self.field(server, name)?.parse().unwrap_or(0))
    }

    /// Waits until a field of INFO is `expected`, and calls `meanwhile` between the attempts.
    pub(super) fn await_field(
        &self,
        server: usize,
        name: &str,
        expected: &str,
        mut meanwhile: impl FnMut() -> Outcome,
    ) -> Outcome {
        let mut attempt = || meanwhile().and_then(|()| self.field(server, name));
        let probe = || attempt().map(|found| (found == expected).then_some(())).transpose();
        wait::closely(&format!("{name}:{expected}"), 3 * TIMEOUT_MS, probe)?
    }

    /// Sends what `add` queues for 0, 1, 2 and so on, about `item_bytes` each, until the server uses `percent` of `maxmemory`.
    /// Returns their number.
    pub(super) fn grow(
        &self,
        percent: usize,
        item_bytes: usize,
        mut add: impl FnMut(&mut Load, usize) -> Outcome,
    ) -> Outcome<usize> {
        let mut load = Load::open(self.port())?;
        let mut count = 0;
        let goal_bytes = self.setup.maxmemory / 100 * percent;
        loop {
            let used_bytes = self.number(0, "used_memory")?;
            let more = goal_bytes.saturating_sub(used_bytes) / item_bytes / 2;
            if more * item_bytes < goal_bytes / 500 {
                return Ok(count);
            }
            (count..count + more).try_for_each(|number| add(&mut load, number))?;
            load.finish()?;
            count += more;
        }
    }

    /// Returns whether the server has started to evict or, with tiered storage, has half of `maxmemory` on disk.
    pub(super) fn is_full(&self) -> Outcome<bool> {
        Ok(self.number(0, "evicted_keys")? > 0
            || self.setup.is_tiered
                && self.number(0, "tier_live_bytes")? > self.setup.maxmemory / 2)
    }

    /// Stores strings of `len` bytes until the server is full. Returns their number.
    pub(super) fn fill(&mut self, len: usize) -> Outcome<usize> {
        let mut load = Load::open(self.port())?;
        let step = self.setup.maxmemory / 50 / len;
        let mut count = 0;
        while !self.is_full()? {
            (count..count + step).try_for_each(|number| set(&mut load, number, len))?;
            load.finish()?;
            count += step;
        }
        // A tiered server must not evict at all.
        self.filled = Some(self.key_counts()?).filter(|_| !self.setup.is_tiered);
        Ok(count)
    }

    /// Kills the primary and waits until it has loaded its files.
    pub(super) fn restart(&mut self) -> Outcome {
        self.observed.lock().port = None;
        self.servers[0].kill();
        self.servers[0].start().or_else(|_| self.await_field(0, "loading", "0", || Ok(())))?;
        self.observed.lock().port = Some(self.port());
        Ok(())
    }

    /// Returns the current memory of the primary, and makes it the peak.
    pub(super) fn restart_peak(&self) -> u64 {
        let mut observed = self.observed.lock();
        observed.peak_bytes = observed.cgroups[0].anonymous_bytes();
        observed.peak_bytes
    }
}

/// Returns the name of a string. The 64 hash tags keep it out of the shard of the well-behaved client's key, which would otherwise
/// wait for a long script, as in Redis.
pub(super) fn key(number: usize) -> String {
    format!("{{{}}}{number}", number % 64)
}

/// Queues the string with `number`.
pub(super) fn set(load: &mut Load, number: usize, len: usize) -> Outcome {
    load.push(&[b"SET", key(number).as_bytes(), value(number, len), b"EX", b"86400"])
}

fn sample(observed: &Mutex<Observed>, is_over: &AtomicBool) {
    while !is_over.load(Relaxed) {
        let mut observed = observed.lock();
        observed.peak_bytes = observed
            .cgroups
            .iter()
            .map(Cgroup::anonymous_bytes)
            .fold(observed.peak_bytes, u64::max);
        drop(observed);
        wait::pause(OBSERVATION_INTERVAL);
    }
}

/// Runs the well-behaved client, and returns its longest wait in milliseconds.
fn behave(observed: &Mutex<Observed>, is_over: &AtomicBool) -> Outcome<u64> {
    let mut longest_ms = 0;
    let mut connection = None;
    while !is_over.load(Relaxed) {
        wait::pause(OBSERVATION_INTERVAL);
        let (Some(port), began) = (observed.lock().port, clock::monotonic()) else {
            connection = None;
            continue;
        };
        let mut exchange = || {
            let mut wire =
                connection.take().map_or_else(|| Wire::open(port, TIMEOUT_MS, None), Ok)?;
            if observed.lock().writes {
                wire.ok(&["SET", "probe", "value"])?;
            }
            wire.ok(&["GET", "probe"])?;
            connection = Some(wire);
            Ok(())
        };
        match exchange() {
            Ok(()) => longest_ms = longest_ms.max(clock::monotonic().since(began).0),
            Err(_) if observed.lock().port.is_none() => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(longest_ms)
}

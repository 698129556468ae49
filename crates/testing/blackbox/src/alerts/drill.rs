//! Runs Prometheus against real servers, and checks that every alert fires for its cause and none fires for a healthy
//! group.
//!
//! All durations in the rules are scaled from minutes to seconds. No `for` duration drops below [`SPAN_MS_MIN`], which
//! a loaded host needs. Thresholds are unchanged.

mod lossless;

use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::process::Process;
use harness::program::Program;
use harness::proxy::Proxy;
use harness::setup::promtool;
use harness::wire::Wire;
use harness::{http, run, wait, workspace};
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, iter};

/// The scaled length of one minute.
const MINUTE_MS: u64 = 1_000;
/// The minimum time for which an alert's condition must hold.
const SPAN_MS_MIN: u64 = 2_000;
/// The timeout for all alerts to fire.
const ALL_MS: u64 = 240_000;
/// The number of servers in a group with Sentinel.
const NODES: u16 = 3;
/// The alert that fires only when no target provides metrics.
const ABSENT: &str = "RedisMetricsAbsent";

/// Triggers every alert.
///
/// # Errors
/// Returns an error if an alert does not fire, or fires for the healthy group.
pub fn execute(program: &Program) -> Outcome {
    let directory = workspace::scratch("alerts")?;
    let rules =
        fs::read_to_string(workspace::root().join(super::DIRECTORY).join("redis.rules.yml"))?;
    let names = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    let mut expected: BTreeSet<String> = names.map(str::to_owned).collect();
    ensure(expected.remove(ABSENT), || {
        "the alert for absent metrics is not in the rules".to_owned()
    })?;
    fs::write(directory.join("rules.yml"), shortened(&rules))?;

    let mut sets = ["calm", "moved", "headless", "split"]
        .map(|name| ServerSet::group(program, &directory, name))
        .into_iter()
        .collect::<Outcome<Vec<_>>>()?;
    let overloaded = ServerSet::start(program, &directory, "worn", 1, &OVERLOADED)?;
    // With persistence, the stray writes of the replica are saved in kept files.
    let pair = ServerSet::start(program, &directory, "pair", 2, &["save 3600 1"])?;
    let cluster = ServerSet::start(program, &directory, "cluster", 1, &["cluster-enabled yes"])?;
    let lost = ServerSet::start(program, &directory, "lost", 1, &[])?;
    let tiered = ServerSet::start(program, &directory, "tiered", 1, &TIERED)?;
    Wire::open(tiered.port, ALL_MS, None)?.ok(&["DEBUG", "POPULATE", "40000", "key", "1000"])?;
    let backups = [
        Backup::start(program, &directory, "calm", Some(sets[0].port))?,
        Backup::start(program, &directory, "lost", Some(lost.port))?,
        // This backup has no reachable server.
        Backup::start(program, &directory, "vain", None)?,
    ];
    let regions = regions(program, &directory, &lost)?;
    let (mut conflicts, active_active) = Conflicts::start(program, &directory)?;
    sets.extend([overloaded, pair, cluster, lost].into_iter().chain(regions).chain([tiered]));
    sets.extend(active_active);
    let (mut elections, lossless) = lossless::start(program, &directory)?;
    sets.extend(lossless);
    let calm = [sets[0].targets(), vec![backups[0].target()]].concat();
    let prometheus = Prometheus::start(&directory, &sets, &backups)?;
    prometheus.sees(&calm)?;

    let mut causes = Causes::begin(&mut sets)?;
    let mut missing = String::new();
    let all = wait::until("all alerts", ALL_MS, || {
        causes.sustain();
        conflicts.sustain();
        elections.sustain();
        let fired = prometheus.fired("").ok()?;
        missing = expected.difference(&fired).cloned().collect::<Vec<_>>().join(", ");
        missing.is_empty().then_some(())
    });
    all.map_err(|failure| Failure::new(format!("{failure}; not fired: {missing}")))?;
    let matcher = format!("instance=~\"{}\"", calm.join("|"));
    let of_group = prometheus.fired("group=\"calm\"")?;
    let false_alarms: Vec<_> = prometheus.fired(&matcher)?.union(&of_group).cloned().collect();
    ensure(false_alarms.is_empty(), || {
        format!("alerts fired for the healthy group: {false_alarms:?}")
    })?;
    drop((causes, sets, backups));
    wait::until(ABSENT, ALL_MS, || prometheus.fired("").ok()?.contains(ABSENT).then_some(()))
}

/// Starts a passive region whose source will be `lost`, and a fenced region.
fn regions(program: &Program, directory: &Path, lost: &ServerSet) -> Outcome<Vec<ServerSet>> {
    let source = format!("standby-of 127.0.0.1:{}", lost.port);
    let passive = ServerSet::start(program, directory, "passive", 1, &[&source])?;
    wait::until("a passive region", ALL_MS, || {
        (!passive.nodes[0].info("replication", "standby_lag_ms").is_empty()).then_some(())
    })?;
    let fenced = ServerSet::start(program, directory, "fenced", 1, &[])?;
    let state = fenced.nodes[0].query(&["STANDBY", "STATE"])?;
    let group = client::info::field(&state, "group").unwrap_or_default();
    fenced.nodes[0].query(&["STANDBY", "FENCE", "2", group])?;
    Ok(vec![passive, fenced])
}

/// Two active-active regions that write the same keys over a slow link.
struct Conflicts {
    clients: Vec<Wire>,
    _proxies: Vec<Proxy>,
}

impl Conflicts {
    fn start(program: &Program, directory: &Path) -> Outcome<(Conflicts, [ServerSet; 2])> {
        let start =
            |name| ServerSet::start(program, directory, name, 1, &[&format!("region-name {name}")]);
        let sets = [start("east")?, start("west")?];
        let mut clients = Vec::new();
        let mut proxies = Vec::new();
        for (own, other) in sets.iter().zip(sets.iter().rev()) {
            let proxy = Proxy::with_latency(other.port, 200)?;
            let mut client = own.nodes[0].wire()?;
            let peer = format!("{}=127.0.0.1:{}", other.name, proxy.port);
            client.ok(&["CONFIG", "SET", "region-peers", &peer])?;
            clients.push(client);
            proxies.push(proxy);
        }
        Ok((Conflicts { clients, _proxies: proxies }, sets))
    }

    fn sustain(&mut self) {
        const SCRIPT: &str = "for key = 1, 60 do redis.call('SET', key, ARGV[1]) end";
        for (index, client) in self.clients.iter_mut().enumerate() {
            let value = format!("{index}:{}", base::clock::monotonic().0);
            let _ = client.ok(&["EVAL", SCRIPT, "0", &value]);
        }
    }
}

/// Settings of a server with too little memory and too few connections.
const OVERLOADED: [&str; 5] = [
    "maxmemory 20mb",
    "maxmemory-policy allkeys-random",
    "maxclients 40",
    "slowlog-log-slower-than 0",
    "enable-debug-command yes",
];

/// Settings of a server with too little tiered storage.
const TIERED: [&str; 3] =
    ["storage-provider flash tier 16mb", "maxmemory 20mb", "enable-debug-command yes"];

/// Returns the rules with scaled durations after `for:` and in range selectors.
fn shortened(rules: &str) -> String {
    let mut text = String::new();
    for line in rules.lines() {
        if let Some((before, span)) = line.split_once("for: ") {
            let _ = writeln!(text, "{before}for: {}", short(span, SPAN_MS_MIN));
            continue;
        }
        let mut parts = line.split('[');
        text += parts.next().unwrap_or_default();
        for part in parts {
            let (spans, rest) = part.split_once(']').unwrap_or((part, ""));
            let spans: Vec<_> = spans.split(':').map(|span| short(span, 0)).collect();
            let _ = write!(text, "[{}]{rest}", spans.join(":"));
        }
        text.push('\n');
    }
    text
}

/// Scales a duration such as `5m`.
fn short(span: &str, least_ms: u64) -> String {
    let (count, unit) = span.split_at(span.len() - 1);
    let minutes_60th = match unit {
        "s" => 1,
        "m" => 60,
        _ => 3_600,
    };
    let span_ms = count.parse().unwrap_or(0) * minutes_60th * MINUTE_MS / 60;
    format!("{}ms", span_ms.max(least_ms))
}

/// A set of related servers, each with its own metrics endpoint.
struct ServerSet {
    name: &'static str,
    port: u16,
    metrics_port: u16,
    nodes: Vec<Node>,
    /// Whether the servers set the `group` label themselves, which they do if they have sentinels.
    has_sentinels: bool,
}

impl ServerSet {
    /// Starts a group with Sentinel.
    fn group(program: &Program, directory: &Path, name: &'static str) -> Outcome<ServerSet> {
        ServerSet::start(program, directory, name, NODES, &["sentinel"])
    }

    fn start(
        program: &Program,
        directory: &Path,
        name: &'static str,
        count: u16,
        settings: &[&str],
    ) -> Outcome<ServerSet> {
        let port = ports::free(3 * count)?;
        let metrics_port = port + count;
        let sentinel_port = port + 2 * count;
        let has_sentinels = settings == ["sentinel"];
        let node = |at: u16| {
            let mut lines = vec![format!("metrics-port {}", metrics_port + at)];
            if at > 0 {
                lines.push(format!("replicaof 127.0.0.1 {port}"));
            }
            if has_sentinels {
                lines.push(format!("sentinel-port {}", sentinel_port + at));
                lines.push(format!("sentinel monitor {name} 127.0.0.1 {port} 2"));
                lines.push(format!("sentinel down-after-milliseconds {name} 1000"));
                // The host may be busy with other work.
                lines.push("slowlog-log-slower-than 200000".to_owned());
            } else {
                lines.extend(settings.iter().map(ToString::to_string));
            }
            Node::server(program, &directory.join(format!("{name}-{at}")), port + at, &lines)
        };
        let nodes = (0..count).map(node).collect::<Outcome<Vec<_>>>()?;
        nodes[1..].iter().try_for_each(Node::linked)?;
        if has_sentinels {
            for at in 0..count {
                wait::until("sentinels to discover each other", ALL_MS, || {
                    let mut wire = Wire::open(sentinel_port + at, 1_000, None).ok()?;
                    let quorum = wire.ok(&["SENTINEL", "CKQUORUM", name]).ok()?;
                    quorum.as_text()?.contains("3 usable").then_some(())
                })?;
            }
        }
        Ok(ServerSet { name, port, metrics_port, nodes, has_sentinels })
    }

    fn targets(&self) -> Vec<String> {
        let count = u16::try_from(self.nodes.len()).unwrap_or(0);
        let ports = self.metrics_port..self.metrics_port + count;
        ports.map(|port| format!("127.0.0.1:{port}")).collect()
    }
}

/// A backup process that exports metrics.
struct Backup {
    port: u16,
    _process: Process,
}

impl Backup {
    /// Starts a continuous backup of the port `server`, after one verified backup. With `None`, the server is
    /// unreachable.
    fn start(
        program: &Program,
        directory: &Path,
        name: &str,
        server: Option<u16>,
    ) -> Outcome<Backup> {
        let port = ports::free(2)?;
        let place = directory.join(format!("backup-{name}"));
        let backup = |arguments: &[&str]| {
            let mut command = program.command();
            command.args(["backup", arguments[0]]).arg(&place).args(&arguments[1..]);
            command
        };
        let address = format!("127.0.0.1:{}", server.unwrap_or(port + 1));
        if server.is_some() {
            run::output(&mut backup(&["run", &address, "--once"]))?;
            run::output(&mut backup(&["verify"]))?;
        }
        let command = backup(&["run", &address, "--listen", &port.to_string()]);
        let process = Process::start(command, &place.with_extension("log"))?;
        Ok(Backup { port, _process: process })
    }

    fn target(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

/// The faults injected into all sets except the first.
struct Causes {
    calm: Wire,
    /// A manually promoted replica. The sentinels demote it again after a few seconds.
    split: Wire,
    overloaded: Wire,
    /// Connections that exhaust `maxclients`.
    _crowd: Vec<Wire>,
    overloaded_port: u16,
    /// The port of the primary of `lagging`.
    primary: u16,
    turns: u64,
    lagging: Option<Node>,
}

impl Causes {
    fn begin(sets: &mut [ServerSet]) -> Outcome<Causes> {
        let calm = sets[0].nodes[0].wire()?;
        // The primary is killed, and the remaining sentinels fail over.
        sets[1].nodes[0].kill();
        // Too few sentinels remain for a quorum.
        sets[2].nodes[0].kill();
        sets[2].nodes[1].kill();
        let split = sets[3].nodes[1].wire()?;
        sets[7].nodes[0].kill();
        let overloaded = &sets[4].nodes[0];
        let wire = overloaded.wire()?;
        fs::remove_dir_all(&overloaded.directory)?;
        let crowd =
            iter::repeat_with(|| overloaded.wire()).take(60).filter_map(Result::ok).collect();
        Ok(Causes {
            calm,
            split,
            overloaded: wire,
            _crowd: crowd,
            overloaded_port: sets[4].port,
            primary: sets[5].port,
            turns: 0,
            lagging: sets[5].nodes.pop(),
        })
    }

    /// Runs one iteration of the faults that must be sustained.
    fn sustain(&mut self) {
        if self.turns.is_multiple_of(100) {
            let _ = self.split.ok(&["REPLICAOF", "NO", "ONE"]);
        }
        self.turns += 1;
        let number = self.turns.to_string();
        let _ =
            self.calm.ok(&["SET", "calm", &number]).and_then(|_| self.calm.ok(&["GET", "calm"]));
        let value = "v".repeat(20_000);
        for part in 0..20 {
            let key = format!("{number}:{part}");
            let _ = self.overloaded.ok(&["SET", &key, &value]);
            let _ = self.overloaded.ok(&["GET", "missing"]);
        }
        if self.turns.is_multiple_of(20) {
            let _ = self.overloaded.ok(&["BGSAVE"]);
        }
        // The alert needs the counter to grow between two scrapes, so rejections must continue.
        let _ = Wire::open(self.overloaded_port, 1_000, None);
        self.sync_again();
    }

    /// Forces repeated full syncs of the pair's replica, and later suspends the replica.
    fn sync_again(&mut self) {
        let Some(replica) = &mut self.lagging else { return };
        if self.turns > 400 {
            replica.process().into_iter().for_each(|process| process.signal(Signal::STOP));
        } else if replica.info("replication", "master_link_status") == "up" {
            let primary = self.primary.to_string();
            for arguments in [&["REPLICAOF", "NO", "ONE"][..], &["SET", "stray", "v"]] {
                let _ = replica.query(arguments);
            }
            let _ = replica.query(&["REPLICAOF", "127.0.0.1", &primary]);
        }
    }
}

struct Prometheus {
    port: u16,
    _process: Process,
}

impl Prometheus {
    fn start(directory: &Path, sets: &[ServerSet], backups: &[Backup]) -> Outcome<Prometheus> {
        let port = ports::free(1)?;
        let mut config = "global: { scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms }\n\
                          rule_files: [rules.yml]\nscrape_configs:\n"
            .to_owned();
        for set in sets {
            let labels = if set.has_sentinels { "" } else { set.name };
            let _ = writeln!(
                config,
                "  - {{ job_name: redis-{}, static_configs: [{{ targets: {:?}, labels: {{ group: {labels:?} }} }}] }}",
                set.name,
                set.targets()
            );
        }
        let targets: Vec<_> = backups.iter().map(Backup::target).collect();
        let _ = writeln!(
            config,
            "  - {{ job_name: backups, static_configs: [{{ targets: {targets:?} }}] }}"
        );
        fs::write(directory.join("prometheus.yml"), config)?;
        let program: PathBuf = promtool::find()?.with_file_name("prometheus");
        let mut command = std::process::Command::new(program);
        command
            .current_dir(directory)
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"]);
        command.arg("--query.lookback-delta=5s");
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let process = Process::start(command, &directory.join("prometheus.log"))?;
        Ok(Prometheus { port, _process: process })
    }

    /// Waits until Prometheus has scraped all `targets`.
    fn sees(&self, targets: &[String]) -> Outcome {
        wait::until("the first scrape of all targets", ALL_MS, || {
            let up = self.query("up == 1", "instance").ok()?;
            targets.iter().all(|target| up.contains(target)).then_some(())
        })
    }

    /// Returns the alerts that have fired so far and whose labels satisfy `matcher`.
    fn fired(&self, matcher: &str) -> Outcome<BTreeSet<String>> {
        let labels = [r#"alertstate="firing""#, matcher].join(",");
        self.query(&format!("last_over_time(ALERTS{{{labels}}}[1h])"), "alertname")
    }

    /// Evaluates `expression` and returns the label `name` of each result.
    fn query(&self, expression: &str, name: &str) -> Outcome<BTreeSet<String>> {
        let mut query = String::new();
        for byte in expression.bytes() {
            let _ = write!(query, "%{byte:02x}");
        }
        let request = format!("GET /api/v1/query?query={query}");
        let (_, body) = http::query("127.0.0.1", self.port, &request)?;
        let reply: Value = serde_json::from_str(&body)?;
        let found = reply["data"]["result"].as_array();
        let found = found.ok_or_else(|| Failure::new(format!("{expression}: {body}")))?;
        let label = |one: &Value| one["metric"][name].as_str().map(str::to_owned);
        Ok(found.iter().filter_map(label).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minute_is_a_second() {
        for (line, expected) in [
            ("    for: 5m", "    for: 5000ms\n"),
            ("for: 30s", "for: 2000ms\n"),
            ("max(a[1h:1m]) > rate(b[5m])", "max(a[60000ms:1000ms]) > rate(b[5000ms])\n"),
        ] {
            assert_eq!(shortened(line), expected);
        }
    }
}

//! `cargo xtask drill`: kills the primary's node with SIGKILL while clients write through Sentinel.
//!
//! Two times are measured from each kill: until any node accepts a write (the failover time), and until each client's
//! first acknowledged write (which includes its library's retry delays). The same clients run through all kills. A lost
//! write is one that was acknowledged but is missing at the end.
//!
//! On loopback, a kill cannot lose data that is already in the kernel. `--freeze` therefore first suspends a proxy in
//! the replication links, which shows what asynchronous replication can lose. Voters reject `REPLICAOF`, so with
//! `--lossless` a firewall stalls the links instead, also for Redis in the same run.

pub mod prober;
pub mod switchovers;
mod table;
pub mod writers;

use crate::{losses, partitions};
use base::clock;
use harness::deployment::{self, Deployment, Options};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::firewall::{self, Firewall};
use harness::program::{Kind, Program};
use harness::proxy::Proxy;
use harness::setup::clients::{self, Client};
use harness::subject::Subject;
use harness::verdicts::Verdicts;
use harness::wire::ValueExt;
use harness::{wait, workspace};
use prober::Prober;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;
use table::Table;
use writers::Writer;

/// The maximum median failover time.
const P50_MAX_MS: u64 = 2_500;
/// The maximum time of any failover.
const GAP_MAX_MS: u64 = 5_000;
/// The maximum time for a client to recover. go-redis and ioredis wait seconds between retries, regardless of the
/// servers.
const CLIENT_MAX_MS: u64 = 10_000;
/// A replica may need a full sync after one in this many kills.
const FULL_SYNC_ONE_IN: u32 = 100;
/// The duration of writing before each fault and after the last one.
const WRITE_FOR: Duration = Duration::from_millis(700);
/// The duration of writing between the freeze and the kill.
const FROZEN_FOR: Duration = Duration::from_millis(500);
/// The timeout for a client to recover.
const RETURN_MS: u64 = 60_000;
/// The timeout for a client to read back its writes.
const REPORT_MS: u64 = 120_000;
/// The number of kills before a new group is started. The dataset keeps growing, and each restarted node has to copy
/// all of it.
const GROUP_RUNS: u32 = 50;
/// With `--freeze`, sentinels must not reconfigure the replicas, which they do after this timeout.
const FREEZE_FAILOVER_TIMEOUT_MS: u64 = 60_000;

/// The parameters of a drill.
#[derive(Clone, Copy)]
pub struct Plan<'a> {
    /// The number of kills.
    pub runs: u32,
    /// Whether the replication links are frozen before each kill.
    pub freeze: bool,
    /// Whether one replica and one sentinel are Redis processes.
    pub mixed: bool,
    /// The sentinels' `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// Whether a Redoubt group runs in lossless mode.
    pub is_lossless: bool,
    /// The firewall that freezes the links, or `None` to use proxies.
    pub firewall: Option<&'a Firewall>,
}

/// The results of one kill.
#[derive(Clone, Debug, Default)]
pub struct Run {
    /// The time from the kill to the first write that any node accepted.
    pub gap_ms: u64,
    /// For each client, the time from the kill to its first acknowledged write.
    pub clients_ms: Vec<u64>,
    /// The number of full syncs that the new primary served.
    pub full_syncs: u64,
}

/// The options of the task.
#[derive(clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "command-line flags")]
pub struct Arguments {
    #[command(flatten)]
    subject: Subject,
    /// Freeze the replicas before each kill
    #[arg(long)]
    freeze: bool,
    /// Mix Redoubt and Redis processes
    #[arg(long)]
    mixed: bool,
    /// The number of kills [default: 20, or 3 with --freeze]
    #[arg(long)]
    runs: Option<u32>,
    /// The down-after-milliseconds of the sentinels
    #[arg(long = "down-after", default_value_t = 1000)]
    down_after_ms: u64,
    /// Run the group in lossless mode
    #[arg(long = "lossless")]
    is_lossless: bool,
    /// Also run with Redis, and compare
    #[arg(long, alias = "against-stock")]
    against_redis: bool,
    /// Instead, run this many switchovers; no client may see an error
    #[arg(long, default_value_t = 0, alias = "handovers")]
    switchovers: u32,
    /// Instead, run realistic failure scenarios, and print the writes lost in each
    #[arg(long)]
    losses: bool,
    /// Instead, run every network partition; the group must converge again; requires root
    #[arg(long)]
    partitions: bool,
    /// Run only this many partitions
    #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
    sample: usize,
    /// The task runs in its own namespace
    #[arg(long = "inside", hide = true)]
    is_inside: bool,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if a group or a client fails, or a result misses its target.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments { subject, freeze, mixed, down_after_ms, is_lossless, against_redis, .. } =
        arguments;
    let Arguments { switchovers, losses, partitions, sample, is_inside, .. } = arguments;
    let runs = arguments.runs.unwrap_or(if freeze { 3 } else { 20 });
    let mut verdicts = Verdicts::default();
    let program = subject.resolve()?;
    let is_other = mixed || partitions || switchovers > 0 || losses || program.kind == Kind::Redis;
    ensure(!is_lossless || !is_other, || {
        "--lossless applies only to kills of a Redoubt group, with or without --freeze".to_owned()
    })?;
    if partitions {
        partitions::task(&program, sample, is_inside, &mut verdicts)?;
        return if is_inside { verdicts.finish() } else { Ok(()) };
    }
    if switchovers > 0 {
        switchovers::execute(&program, switchovers, &mut verdicts)?;
        return verdicts.finish();
    }
    if losses {
        let redis = against_redis.then(Program::redis).transpose()?;
        losses::execute(&program, redis.as_ref(), &mut verdicts)?;
        return verdicts.finish();
    }
    if is_lossless && freeze && !is_inside {
        // Nothing can be fetched inside the namespace.
        clients::present()?;
        against_redis.then(Program::redis).transpose()?;
        return firewall::rerun_in_namespace();
    }
    let firewall = is_inside.then(Firewall::new).transpose()?;
    let plan =
        Plan { runs, freeze, mixed, down_after_ms, is_lossless, firewall: firewall.as_ref() };
    drill(&program, plan, &mut verdicts)?;
    if against_redis {
        // The results of Redis are printed for comparison and are not checked.
        let plan = Plan { is_lossless: false, ..plan };
        drill(&Program::redis()?, plan, &mut Verdicts::default())?;
    }
    verdicts.finish()
}

/// Runs the drill on a group of `program` and checks the results.
///
/// # Errors
/// Returns an error if the group or a client fails, or no client library is available.
pub fn drill(program: &Program, plan: Plan<'_>, verdicts: &mut Verdicts) -> Outcome {
    let clients = clients::present()?;
    let kind = match () {
        () if plan.freeze => "-freeze",
        () if plan.mixed => "-mixed",
        () => "",
    };
    let label = format!("{}{}", program.label(), if plan.is_lossless { " lossless" } else { "" });
    let name = format!("drill-{label}{kind}");
    let directory = workspace::scratch(&name.replace(' ', "-"))?;
    let mut table = Table::new(&label, plan, &clients);
    let mut done = 0;
    while done < plan.runs {
        let last = plan.runs.min(done + GROUP_RUNS);
        drill_group(program, plan, &clients, done + 1..=last, &directory, &mut table)?;
        done = last;
    }
    table.summary();
    judge(&name, &table, plan, verdicts);
    Ok(())
}

/// Repeatedly kills the primary of one group while the same clients write.
fn drill_group(
    program: &Program,
    plan: Plan<'_>,
    clients: &[Client],
    runs: RangeInclusive<u32>,
    directory: &Path,
    table: &mut Table<'_>,
) -> Outcome {
    let options = Options {
        down_after_ms: plan.down_after_ms,
        failover_timeout_ms: if plan.freeze {
            FREEZE_FAILOVER_TIMEOUT_MS
        } else {
            Options::default().failover_timeout_ms
        },
        // `up` would increase the restart delay of a node that keeps being killed.
        restart: false,
        is_lossless: plan.is_lossless,
        ..Options::default()
    };
    let mut group =
        start(program, plan, &directory.join(format!("group-{}", runs.start())), &options)?;
    group.watch_closely()?;
    let start = |&client| Writer::start(client, &group, directory);
    let mut writers = clients.iter().map(start).collect::<Outcome<Vec<_>>>()?;
    for writer in &mut writers {
        writer.ready()?;
    }
    for number in runs {
        let primary = group.ready()?;
        let syncs = full_syncs(&group, primary)?;
        let mut run = one_run(&mut group, &mut writers, primary, plan)
            .during(|| format!("run {number}, logs in {}", directory.display()))?;
        // This excludes the sync of the killed node, which restarts with the data on its disk.
        run.full_syncs = full_syncs(&group, primary)?.saturating_sub(syncs);
        table.row(number, &run);
        group.heal(primary)?;
    }
    wait::pause(WRITE_FOR);
    for writer in writers {
        table.add(&writer.finish(REPORT_MS)?);
    }
    Ok(())
}

fn start(
    program: &Program,
    plan: Plan<'_>,
    directory: &Path,
    options: &Options,
) -> Outcome<Deployment> {
    if !plan.mixed {
        return Deployment::up(program, directory, options);
    }
    let redis = Program::redis()?;
    let servers = [program, program, &redis];
    let sentinels = [program, &redis, program];
    let group = Deployment::of_parts(servers, sentinels, directory, options)?;
    // A Redis primary could lose acknowledged writes.
    group.server(2)?.ok(&["CONFIG", "SET", "replica-priority", "0"])?;
    Ok(group)
}

fn judge(name: &str, table: &Table<'_>, plan: Plan<'_>, verdicts: &mut Verdicts) {
    let (p50, max) = table.gap();
    let lost = table.lost();
    if !plan.freeze || plan.is_lossless {
        let holds = lost == 0;
        verdicts
            .outcome(&format!("{name}: nothing lost"), ensure(holds, || format!("{lost} lost")));
    }
    // The Redis replica is never promoted, and may be ahead of the replica that is.
    if !plan.freeze && !plan.mixed {
        let syncs = table.full_syncs();
        let few = u64::from(plan.runs.div_ceil(FULL_SYNC_ONE_IN));
        let outcome = ensure(syncs <= few, || format!("{syncs} full syncs"));
        verdicts.outcome(&format!("{name}: replicas resync partially"), outcome);
    }
    let fast = p50 <= P50_MAX_MS && max <= GAP_MAX_MS;
    let results = || format!("p50 {p50} ms, max {max} ms");
    verdicts.outcome(&format!("{name}: accepts writes again in time"), ensure(fast, results));
    let slowest = table.slowest_client();
    let returned = ensure(slowest <= CLIENT_MAX_MS, || format!("the slowest took {slowest} ms"));
    verdicts.outcome(&format!("{name}: clients recover in time"), returned);
}

fn one_run(
    group: &mut Deployment,
    writers: &mut [Writer],
    primary: u16,
    plan: Plan<'_>,
) -> Outcome<Run> {
    let uses_proxies = plan.freeze && plan.firewall.is_none();
    let proxies = if uses_proxies { link_through_proxies(group, primary)? } else { Vec::new() };
    wait::pause(WRITE_FOR);
    for proxy in &proxies {
        proxy.freeze(true);
    }
    if let Some(firewall) = plan.firewall {
        firewall.drop_only(&replication_links(group, primary)?)?;
    }
    if plan.freeze {
        wait::pause(FROZEN_FOR);
    }
    let others =
        (0..deployment::NODES).filter(|node| *node != primary).map(|node| group.port + node);
    let prober = Prober::start(others.collect(), group.passwords().0.map(str::to_owned));
    let killed = clock::unix().0;
    group.kill(primary)?;
    let accepted = prober.finish(RETURN_MS)?;
    if let Some(firewall) = plan.firewall {
        firewall.drop_only(&[])?;
    }
    let mut run = Run { gap_ms: accepted.saturating_sub(killed), ..Run::default() };
    for writer in writers {
        run.clients_ms.push(writer.returned(killed, RETURN_MS)?.saturating_sub(killed));
    }
    Ok(run)
}

/// Waits until one surviving node replicates from another, and returns the number of full syncs that they have served.
fn full_syncs(group: &Deployment, killed: u16) -> Outcome<u64> {
    let others = || (0..deployment::NODES).filter(|node| *node != killed);
    let query = |node, section, name| group.server(node)?.info(section, name);
    let follows =
        |node| query(node, "replication", "master_link_status").is_ok_and(|link| link == "up");
    wait::until("a replica", RETURN_MS, || others().any(follows).then_some(()))?;
    others().map(|node| Ok(query(node, "stats", "sync_full")?.parse::<u64>()?)).sum()
}

/// Returns the nftables expressions for the packets that the primary sends to its replicas.
fn replication_links(group: &Deployment, primary: u16) -> Outcome<Vec<String>> {
    let list = group.server(primary)?.ok(&["CLIENT", "LIST", "TYPE", "replica"])?.text();
    let ports = list.split(' ').filter_map(|field| field.strip_prefix("addr=127.0.0.1:"));
    let links: Vec<String> =
        ports.map(|port| format!("tcp sport {} tcp dport {port}", group.port + primary)).collect();
    ensure(links.len() + 1 == usize::from(deployment::NODES), || {
        format!("the replicas are: {list}")
    })?;
    Ok(links)
}

/// Puts a proxy between each replica and the primary.
fn link_through_proxies(group: &Deployment, primary: u16) -> Outcome<Vec<Proxy>> {
    let mut proxies = Vec::new();
    for node in (0..deployment::NODES).filter(|node| *node != primary) {
        let proxy = Proxy::start(group.port + primary)?;
        let mut wire = group.server(node)?;
        wire.ok(&["REPLICAOF", "127.0.0.1", &proxy.port.to_string()])?;
        wait::until("a replica's link through the proxy", 10_000, || {
            let up = wire.info("replication", "master_link_status").ok()? == "up";
            (up && proxy.accepted() > 0).then_some(())
        })?;
        proxies.push(proxy);
    }
    let mut wire = group.server(primary)?;
    wait::until("replicas online", 10_000, || {
        let role = wire.ok(&["ROLE"]).ok()?;
        (role.items().get(2)?.items().len() == proxies.len()).then_some(())
    })?;
    Ok(proxies)
}

/// Returns the error for a missing value.
fn absent(what: &str) -> Failure {
    Failure::new(format!("{what} is missing"))
}

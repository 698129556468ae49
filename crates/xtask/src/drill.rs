//! `cargo xtask drill`: clients write through Sentinel while the primary's node is killed with -9.
//!
//! Two times are taken per kill: from there to the first write that any node accepts (what the group
//! needs), and to each client's first acknowledged write (what a user waits for, its library's own
//! pauses included). The same clients live through all of them. Losses are what they were promised and do not find at the end.
//!
//! A kill on loopback cannot lose what the kernel already holds. So `--freeze` first stops a proxy that
//! stands in the replication links: then the run shows what asynchronous replication loses.

pub mod handovers;
pub mod prober;
mod table;
pub mod writers;

use crate::arguments::Arguments;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::group::{self, Group, Options};
use crate::program::Program;
use crate::proxy::Proxy;
use crate::setup::clients::{self, Client};
use crate::verdicts::Verdicts;
use crate::wire::Reading;
use crate::{losses, partitions, wait, workspace};
use base::clock;
use prober::Prober;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;
use table::Table;
use writers::Writer;

/// Half of the kills must be over in so many milliseconds, and all of them in twice as many.
const P50_MAX_MS: u64 = 2_500;
/// The longest a kill may go unrepaired.
const GAP_MAX_MS: u64 = 5_000;
/// The longest a client may take, whose library has pauses of its own: go-redis and ioredis wait
/// for seconds between tries whatever the servers do.
const CLIENT_MAX_MS: u64 = 10_000;
/// After one kill in so many a replica may have to fetch all data.
const FULL_SYNC_ONE_IN: u32 = 100;
/// Writing before each fault, and after the last.
const WRITE_FOR: Duration = Duration::from_millis(700);
/// Writing between the freeze and the kill.
const FROZEN_FOR: Duration = Duration::from_millis(500);
/// How long a client may take to come back.
const RETURN_MS: u64 = 60_000;
/// How long it may take to read back what it wrote.
const REPORT_MS: u64 = 120_000;
/// Kills until there is a new group: clients keep what they write, and each node that comes back has to fetch all of it.
const GROUP_RUNS: u32 = 50;
/// In a frozen drill sentinels must not set replicas right again, which they do after this time.
const FREEZE_FAILOVER_TIMEOUT_MS: u64 = 60_000;

/// What is drilled.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Kills.
    pub runs: u32,
    /// Whether the replication links are frozen before each kill.
    pub freeze: bool,
    /// Whether a replica and a sentinel are stock's.
    pub mixed: bool,
    /// Milliseconds until a sentinel thinks a node down.
    pub down_after_ms: u64,
}

/// One kill and what came of it.
#[derive(Clone, Debug, Default)]
pub struct Run {
    /// From the kill to the first write any node accepted.
    pub gap_ms: u64,
    /// Per client: from the kill to its first acknowledged write.
    pub clients_ms: Vec<u64>,
    /// Whether the other replica had to fetch all data from the new primary.
    pub full_syncs: u64,
}

/// Runs the task.
///
/// # Errors
/// When a group or a client does not work; bad figures are bad verdicts.
pub fn task(mut arguments: Arguments) -> Outcome {
    let path = arguments.text("--program")?;
    let kind = arguments.text("--kind")?.unwrap_or_else(|| "redoubt".to_owned());
    let (freeze, mixed) = (arguments.flag("--freeze"), arguments.flag("--mixed"));
    let runs = arguments.number("--runs", if freeze { 3 } else { 20 })?;
    let down_after_ms = arguments.number("--down-after", 1000)?;
    let plan = Plan { runs, freeze, mixed, down_after_ms };
    let against_stock = arguments.flag("--against-stock");
    let handovers = arguments.number("--handovers", 0)?;
    let is_about_losses = arguments.flag("--losses");
    let parts = arguments.flag("--partitions");
    let sample = arguments.number("--sample", usize::MAX)?;
    let is_inside = arguments.flag(partitions::INSIDE);
    arguments.finish()?;
    let mut verdicts = Verdicts::default();
    let program = Program::chosen(path.as_deref(), &kind)?;
    if parts {
        partitions::task(&program, sample, is_inside, &mut verdicts)?;
        return if is_inside { verdicts.finish() } else { Ok(()) };
    }
    if handovers > 0 {
        handovers::play(&program, handovers, &mut verdicts)?;
        return verdicts.finish();
    }
    if is_about_losses {
        let stock = against_stock.then(Program::stock).transpose()?;
        losses::play(&program, stock.as_ref(), &mut verdicts)?;
        return verdicts.finish();
    }
    drill(&program, plan, &mut verdicts)?;
    if against_stock {
        // Stock's figures stand beside ours; they are nothing to pass or fail.
        drill(&Program::stock()?, plan, &mut Verdicts::default())?;
    }
    verdicts.finish()
}

/// Drills a group of `program` and judges the figures.
///
/// # Errors
/// When the group or a client does not work, or no client library is to be had.
pub fn drill(program: &Program, plan: Plan, verdicts: &mut Verdicts) -> Outcome {
    let clients = clients::present()?;
    let kind = match () {
        () if plan.freeze => "-freeze",
        () if plan.mixed => "-mixed",
        () => "",
    };
    let name = format!("drill-{}{kind}", program.label());
    let folder = workspace::scratch(&name.replace(' ', "-"))?;
    let mut table = Table::new(program.label(), plan, &clients);
    let mut done = 0;
    while done < plan.runs {
        let last = plan.runs.min(done + GROUP_RUNS);
        drill_group(program, plan, &clients, done + 1..=last, &folder, &mut table)?;
        done = last;
    }
    table.summary();
    judge(&name, &table, plan, verdicts);
    Ok(())
}

/// Kills primaries of one group under the same clients.
fn drill_group(
    program: &Program,
    plan: Plan,
    clients: &[Client],
    runs: RangeInclusive<u32>,
    folder: &Path,
    table: &mut Table,
) -> Outcome {
    let options = Options {
        down_after_ms: plan.down_after_ms,
        failover_timeout_ms: if plan.freeze {
            FREEZE_FAILOVER_TIMEOUT_MS
        } else {
            Options::default().failover_timeout_ms
        },
        // `up` leaves a node that dies again and again more and more time.
        restart: false,
        ..Options::default()
    };
    let mut group =
        start(program, plan, &folder.join(format!("group-{}", runs.start())), &options)?;
    group.watch_closely()?;
    let start = |&client| Writer::start(client, &group, folder);
    let mut writers = clients.iter().map(start).collect::<Outcome<Vec<_>>>()?;
    for writer in &mut writers {
        writer.ready()?;
    }
    for number in runs {
        let primary = group.ready()?;
        let syncs = full_syncs(&group, primary)?;
        let mut run = one_run(&mut group, &mut writers, primary, plan)
            .during(|| format!("run {number}, logs in {}", folder.display()))?;
        // Not that of the killed node, which comes back with what it had on disk.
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

fn start(program: &Program, plan: Plan, folder: &Path, options: &Options) -> Outcome<Group> {
    if !plan.mixed {
        return Group::start(program, folder, options);
    }
    let stock = Program::stock()?;
    let (servers, sentinels) = ([program, program, &stock], [program, &stock, program]);
    let group = Group::of_parts(servers, sentinels, folder, options)?;
    // A primary of stock's would lose what stock loses.
    group.server(2)?.ok(&["CONFIG", "SET", "replica-priority", "0"])?;
    Ok(group)
}

fn judge(name: &str, table: &Table, plan: Plan, verdicts: &mut Verdicts) {
    let (p50, max) = table.gap();
    let lost = table.lost();
    if !plan.freeze {
        let holds = lost == 0;
        verdicts
            .outcome(&format!("{name}: nothing lost"), ensure(holds, || format!("{lost} lost")));
    }
    // Stock's replica may hold more than the one that is promoted, which it must not be.
    if !plan.freeze && !plan.mixed {
        let (syncs, few) = (table.full_syncs(), u64::from(plan.runs.div_ceil(FULL_SYNC_ONE_IN)));
        let outcome = ensure(syncs <= few, || format!("{syncs} fetched all data"));
        verdicts.outcome(&format!("{name}: replicas go on where they were"), outcome);
    }
    let fast = p50 <= P50_MAX_MS && max <= GAP_MAX_MS;
    let figures = || format!("p50 {p50} ms, max {max} ms");
    verdicts.outcome(&format!("{name}: accepts writes again in time"), ensure(fast, figures));
    let slowest = table.slowest_client();
    let returned = ensure(slowest <= CLIENT_MAX_MS, || format!("the slowest took {slowest} ms"));
    verdicts.outcome(&format!("{name}: clients return in time"), returned);
}

fn one_run(group: &mut Group, writers: &mut [Writer], primary: u16, plan: Plan) -> Outcome<Run> {
    let proxies = if plan.freeze { link_through_proxies(group, primary)? } else { Vec::new() };
    wait::pause(WRITE_FOR);
    for proxy in &proxies {
        proxy.freeze(true);
    }
    if plan.freeze {
        wait::pause(FROZEN_FOR);
    }
    let others = (0..group::NODES).filter(|node| *node != primary).map(|node| group.port + node);
    let prober = Prober::start(others.collect(), group.passwords().0.map(str::to_owned));
    let killed = clock::unix().0;
    group.kill(primary)?;
    let accepted = prober.finish(RETURN_MS)?;
    let mut run = Run { gap_ms: accepted.saturating_sub(killed), ..Run::default() };
    for writer in writers {
        run.clients_ms.push(writer.returned(killed, RETURN_MS)?.saturating_sub(killed));
    }
    Ok(run)
}

/// How many full synchronisations all nodes but `killed` have served, once one of them follows another.
fn full_syncs(group: &Group, killed: u16) -> Outcome<u64> {
    let others = || (0..group::NODES).filter(|node| *node != killed);
    let ask = |node, section, name| group.server(node)?.info(section, name);
    let follows =
        |node| ask(node, "replication", "master_link_status").is_ok_and(|link| link == "up");
    wait::until("a replica", RETURN_MS, || others().any(follows).then_some(()))?;
    others().map(|node| Ok(ask(node, "stats", "sync_full")?.parse::<u64>()?)).sum()
}

/// Puts a proxy between each replica and the primary.
fn link_through_proxies(group: &Group, primary: u16) -> Outcome<Vec<Proxy>> {
    let mut proxies = Vec::new();
    for node in (0..group::NODES).filter(|node| *node != primary) {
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

/// A failure for figures that should be there.
fn absent(what: &str) -> Failure {
    Failure::new(format!("{what} is missing"))
}

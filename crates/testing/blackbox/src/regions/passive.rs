//! The cases of active-passive replication: lag, switchovers, failovers within a region, and promotions.

mod deployment;
mod keys;
mod lag;
mod promotions;

use deployment::{ActivePassiveRegion, LIMIT_MS};
use harness::failure::{Outcome, ensure};
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::{wait, workspace};
use std::path::Path;

/// Runs a case in its own directory, and returns its measurements.
type CaseFn = fn(&Program, &Path, usize) -> Outcome<String>;

const CASES: [(&str, CaseFn); 6] = [
    ("passive-lag", lag::measure),
    ("passive-switchovers-group", |program, dir, rounds| switchovers(program, dir, rounds, false)),
    ("passive-switchovers-cluster", |program, dir, rounds| switchovers(program, dir, rounds, true)),
    ("passive-failovers-group", |program, dir, _| failovers(program, dir, false)),
    ("passive-failovers-cluster", |program, dir, _| failovers(program, dir, true)),
    ("passive-promotions", promotions::run),
];

/// Runs the cases whose names start with `only`.
pub(super) fn execute(program: &Program, rounds: usize, only: &str, verdicts: &mut Verdicts) {
    for (name, case) in CASES.iter().filter(|(name, _)| name.starts_with(only)) {
        let directory = workspace::scratch(&format!("regions-{name}"));
        let result = directory.and_then(|directory| case(program, &directory, rounds));
        verdicts
            .outcome(&format!("regions: {name}"), result.map(|text| println!("{name}: {text}")));
    }
}

/// Switches over under load. No acknowledged write may be lost, and no server may need a full sync.
fn switchovers(program: &Program, dir: &Path, rounds: usize, is_cluster: bool) -> Outcome<String> {
    let [mut active, mut passive] = ActivePassiveRegion::pair(program, dir, is_cluster)?;
    passive.catch_up_with(&active)?;
    let syncs = active.full_syncs() + passive.full_syncs();
    let writer = keys::start([active.ports(), passive.ports()].concat(), "w");
    for _ in 0..rounds {
        keys::await_writes(&writer)?;
        passive.run(&["switchover", "--timeout", "60000", &passive.remote(), &active.remote()])?;
        std::mem::swap(&mut active, &mut passive);
    }
    keys::await_writes(&writer)?;
    let writes = writer.stop()?;
    passive.catch_up_with(&active)?;
    for region in [&active, &passive] {
        let lost = keys::missing(&writes, &region.ports())?.len();
        ensure(lost == 0, || format!("{lost} acknowledged writes were lost"))?;
    }
    let syncs = active.full_syncs() + passive.full_syncs() - syncs;
    ensure(syncs == 0, || format!("{syncs} full syncs"))?;
    Ok(format!(
        "{rounds} switchovers, 0 of {} writes lost, no full sync; longest write pause {} ms (target: 600)",
        writes.acknowledged(),
        writes.longest_gap_ms()
    ))
}

/// Replaces the standby primary in a planned way and by a crash, and then the source. Replication must continue.
fn failovers(program: &Program, dir: &Path, is_cluster: bool) -> Outcome<String> {
    let [mut active, mut passive] = ActivePassiveRegion::pair(program, dir, is_cluster)?;
    passive.catch_up_with(&active)?;
    let syncs = active.full_syncs() + passive.full_syncs();
    let writer = keys::start([active.ports(), passive.ports()].concat(), "w");
    keys::await_writes(&writer)?;
    let old = passive.primaries()[0];
    if is_cluster {
        let port = passive.deployment.nodes[old].port.to_string();
        let replica = passive
            .deployment
            .nodes
            .iter()
            .find(|one| one.info("replication", "master_port") == port);
        replica.map(|replica| replica.query(&["CLUSTER", "FAILOVER"])).transpose()?;
    } else {
        passive
            .deployment
            .sentinel(u16::try_from(old)?)?
            .ok(&["SENTINEL", "FAILOVER", "mymaster"])?;
    }
    wait::until("a switchover", LIMIT_MS, || (!passive.primaries().contains(&old)).then_some(()))?;
    passive.await_health()?;
    let syncs = active.full_syncs() + passive.full_syncs() - syncs;
    ensure(syncs == 0, || {
        format!("the switchover in the passive region caused {syncs} full syncs")
    })?;
    passive.crash_primary(0)?;
    keys::await_writes(&writer)?;
    let writes = writer.stop()?;
    passive.catch_up_with(&active)?;
    let lost = keys::missing(&writes, &active.ports())?.len();
    ensure(lost == 0, || format!("the passive region has accepted {lost} writes"))?;
    let writer = keys::start(active.ports(), "x");
    keys::await_writes(&writer)?;
    active.crash_primary(0)?;
    keys::await_writes(&writer)?;
    writer.stop()?;
    passive.catch_up_with(&active)?;
    let lost = keys::missing(&writes, &passive.ports())?.len();
    ensure(lost == 0, || format!("{lost} writes were lost"))?;
    Ok("the regions have the same data after 3 failovers".to_owned())
}

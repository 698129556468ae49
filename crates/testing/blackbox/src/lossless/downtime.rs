//! `cargo xtask lossless --failovers`: measures the time from `kill -9` or `FAILOVER` until another server commits a write.
//!
//! A client writes to the primary throughout, so the other voters have just renewed its lease and are not idle.

use super::deployment::{Layout, RECOVERY_MS, Servers, Testbed};
use crate::drill::prober::Prober;
use base::clock;
use base::random::Random;
use harness::failure::{Outcome, ensure};
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::wire::Wire;
use harness::{wait, workspace};
use std::thread;
use std::time::Duration;

/// The maximum median time after a kill.
const KILL_MEDIAN_MS: u64 = 800;
/// The maximum time after any kill.
const KILL_MAX_MS: u64 = 2_000;
/// The maximum median time of a switchover.
const SWITCHOVER_MEDIAN_MS: u64 = 100;
/// The client writes for between 1 and 2 times this long before each fault. A voter that has just started grants no vote
/// for the duration of a lease, which must not count as downtime.
const WRITE_MS: u64 = 500;

/// Measures `count` kills and `count` switchovers, and checks the targets.
pub fn measure(
    program: &Program,
    layout: Layout,
    count: usize,
    verdicts: &mut Verdicts,
) -> Outcome {
    ensure(!layout.is_cluster, || "--failovers measures groups; omit --cluster".to_owned())?;
    let directory = workspace::scratch(&format!("failovers-{layout}"))?;
    let mut deployment = Testbed::start(program, layout, &directory)?;
    let servers = deployment.servers();
    let mut random = Random::from_seed(1);
    let mut kills = Vec::new();
    let mut switchovers = Vec::new();
    for _ in 0..count {
        let primary = servers.healthy(0)?;
        kills.push(downtime_ms(servers, primary, &mut random, || {
            deployment.kill(&[primary]);
            Ok(())
        })?);
        deployment.restart(&[primary])?;
        let primary = servers.healthy(0)?;
        let switch_over = || servers.query(primary, &["FAILOVER"]).map(drop);
        switchovers.push(downtime_ms(servers, primary, &mut random, switch_over)?);
    }
    println!("| Time until writes resume, ms | Minimum | Median | Maximum |\n|---|--:|--:|--:|");
    for (name, times) in [("`kill -9`", &mut kills), ("`FAILOVER`", &mut switchovers)] {
        times.sort_unstable();
        println!("| {name} | {} | {} | {} |", times[0], times[count / 2], times[count - 1]);
    }
    for (name, found_ms, target_ms) in [
        ("median after a kill", kills[count / 2], KILL_MEDIAN_MS),
        ("maximum after a kill", kills[count - 1], KILL_MAX_MS),
        ("median of a switchover", switchovers[count / 2], SWITCHOVER_MEDIAN_MS),
    ] {
        let outcome = ensure(found_ms <= target_ms, || format!("measured {found_ms} ms"));
        verdicts.outcome(&format!("{layout}: {name} at most {target_ms} ms"), outcome);
    }
    deployment.check_processes()
}

fn downtime_ms(
    servers: Servers,
    primary: usize,
    random: &mut Random,
    fault: impl FnOnce() -> Outcome,
) -> Outcome<u64> {
    let mut wire = Wire::open(servers.address(primary).port(), RECOVERY_MS, None)?;
    // The client stops when the server closes its connection or rejects a write.
    thread::spawn(move || {
        while wire.ok(&["INCR", "counter"]).is_ok() {
            wait::pause(Duration::from_millis(1));
        }
    });
    wait::pause(Duration::from_millis(WRITE_MS + random.below(WRITE_MS)));
    let others = servers.all().filter(|server| *server != primary);
    let prober = Prober::start(others.map(|server| servers.address(server).port()).collect(), None);
    let start = clock::unix().0;
    fault()?;
    Ok(prober.finish(RECOVERY_MS)?.saturating_sub(start))
}

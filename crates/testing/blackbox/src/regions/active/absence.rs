//! A session store in two regions while the third is down, each in a cgroup with a memory limit.
//!
//! Sessions expire, so the memory of the running regions must level off while their backlogs grow on disk. The third region
//! then returns, and must catch up within its own limit.

use super::deployment::{ActiveActiveRegions, LIMIT_MS, send_over};
use base::clock;
use base::random::Random;
use harness::cgroup::Cgroup;
use harness::failure::{Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wait;
use harness::wire::Wire;
use std::time::Duration;

const DURATION_MS: u64 = 3_600_000;
const LIMIT_BYTES: u64 = 256 << 20;
/// The interval at which each region gets a batch of requests, and the new sessions in each.
const STEP: Duration = Duration::from_millis(100);
const STEP_SESSIONS: u64 = 20;
/// The number of a region's latest sessions that requests continue.
const ACTIVE_SESSIONS: u64 = 5_000;
const LIFETIME_S: u64 = 60;
/// How far the peak of the last third may exceed that of the second.
const GROWTH_PERCENT_MAX: u64 = 10;

/// Runs for `scale_percent` of an hour.
pub(super) fn sessions(program: &Program, scale_percent: u64) -> Outcome {
    // The cgroups are dropped last, because they can be removed only once the servers have stopped.
    let mut cgroups = Vec::new();
    let mut regions =
        ActiveActiveRegions::named(program, "active-absence", 3, &["appendonly yes"])?;
    for region in 0..3 {
        cgroups.push(Cgroup::with_memory_limit(&format!("active-absence-{region}"), LIMIT_BYTES)?);
        let node = &mut regions.regions[region].group.nodes[0];
        node.kill();
        node.set_program(&program.under(cgroups[region].wrapper()));
        node.start()?;
    }
    regions.heal()?;
    regions.regions[2].group.nodes[0].kill();
    let peaks = run_load(&regions, &cgroups[..2], DURATION_MS * scale_percent / 100)?;
    let backlog = regions.primary(0).info("region", "region_backlog_disk_bytes");
    let [first, second, last] = peaks.map(|bytes| bytes >> 20);
    println!(
        "peak memory in each third: {first}, {second} and {last} MB; backlog on disk: {backlog} bytes"
    );
    ensure(peaks[2] * 100 <= peaks[1] * (100 + GROWTH_PERCENT_MAX), || {
        "the memory still grows".to_owned()
    })?;
    regions.regions[2].group.nodes[0].start()?;
    let began = clock::monotonic();
    // The digests can be equal only once no session is about to expire.
    wait::until("the sessions to expire", 5 * LIMIT_MS, || {
        let is_empty = |node: &Node| node.query(&["DBSIZE"]).is_ok_and(|keys| keys == "0");
        (0..3).all(|region| is_empty(regions.primary(region))).then_some(())
    })?;
    regions.wait_until_confirmed()?;
    println!("the third region has caught up after {} s", clock::monotonic().since(began).0 / 1000);
    ensure(!cgroups.iter().any(Cgroup::has_oom_kills), || "a server was killed".to_owned())
}

/// Sends requests to the regions in `cgroups`, and returns their peak memory in each third of `duration_ms`.
fn run_load(
    regions: &ActiveActiveRegions,
    cgroups: &[Cgroup],
    duration_ms: u64,
) -> Outcome<[u64; 3]> {
    let open = |region| Wire::open(regions.primary(region).port, LIMIT_MS, None);
    let mut wires = [open(0)?, open(1)?];
    let mut random = Random::from_seed(90);
    let mut peaks = [0; 3];
    let began = clock::monotonic();
    for step in 0.. {
        let third = usize::try_from(3 * clock::monotonic().since(began).0 / duration_ms)?;
        let Some(peak) = peaks.get_mut(third) else { break };
        *peak = cgroups.iter().map(Cgroup::anonymous_bytes).fold(*peak, u64::max);
        for (region, wire) in wires.iter_mut().enumerate() {
            let sessions = step * STEP_SESSIONS..(step + 1) * STEP_SESSIONS;
            send_over(wire, sessions.flat_map(|session| requests(region, session, &mut random)))?;
        }
        wait::pause(STEP);
    }
    Ok(peaks)
}

/// Returns the commands that start `session` in `region`, continue an earlier one of either region, and sometimes end that.
fn requests(region: usize, session: u64, random: &mut Random) -> Vec<String> {
    let new = format!("session:{region}:{session}");
    let old = format!(
        "session:{}:{}",
        random.below(2),
        session.saturating_sub(random.below(ACTIVE_SESSIONS))
    );
    let mut commands = vec![
        format!("HSET {new} user {session} token {:032x} visits 0", random.next_u64()),
        format!("EXPIRE {new} {LIFETIME_S}"),
        format!("HINCRBY {old} visits 1"),
        format!("EXPIRE {old} {LIFETIME_S}"),
    ];
    commands.extend(random.one_in(10).then(|| format!("DEL {old}")));
    commands
}

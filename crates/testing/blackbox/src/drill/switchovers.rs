//! `cargo xtask drill --switchovers N`: performs switchovers while clients write with the default settings of their
//! libraries. No application may see an error, and no write may be lost.
//!
//! The switchovers alternate between FAILOVER on the primary and SENTINEL FAILOVER on a sentinel.

use super::writers::Writer;
use base::clock;
use harness::deployment::{Deployment, NODES, Options};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::program::Program;
use harness::setup::clients::{self, Client};
use harness::verdicts::Verdicts;
use harness::{wait, workspace};
use std::collections::HashMap;
use std::path::Path;
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

/// The number of concurrent groups. A switchover is fast, but each group then waits for all its nodes to converge.
const GROUPS: u32 = 4;
/// The timeout for one switchover.
const MOVE_MS: u64 = 20_000;
/// The duration of undisturbed writing before each switchover.
const CALM: Duration = Duration::from_millis(200);
/// The timeout for a client's report.
const REPORT_MS: u64 = 60_000;

/// Performs `count` switchovers in groups of `program`.
///
/// # Errors
/// Returns an error if no client library is available. Client errors are recorded in `verdicts`.
pub fn execute(program: &Program, count: u32, verdicts: &mut Verdicts) -> Outcome {
    let clients = clients::present()?;
    let directory = workspace::scratch("handovers")?;
    // Each group goes through both kinds of switchover several times.
    let groups = (count / 4).clamp(1, GROUPS);
    let start = clock::monotonic();
    let results: Vec<Outcome> = thread::scope(|scope| {
        let one = |at: u32| {
            let clients = &clients;
            let directory = directory.join(format!("group-{at}"));
            let share = count / groups + u32::from(at < count % groups);
            scope.spawn(move || run_switchovers(program, clients, share, &directory))
        };
        let running: Vec<_> = (0..groups).map(one).collect();
        let ended = running.into_iter().map(ScopedJoinHandle::join);
        ended.map(|end| end.unwrap_or_else(|_| Err(Failure::new("a thread panicked")))).collect()
    });
    println!("{count} switchovers took {} s", clock::monotonic().since(start).0 / 1_000);
    for (at, result) in results.into_iter().enumerate() {
        verdicts.outcome(&format!("switchovers: clients of group {at} see no error"), result);
    }
    Ok(())
}

fn run_switchovers(program: &Program, clients: &[Client], count: u32, directory: &Path) -> Outcome {
    std::fs::create_dir_all(directory)?;
    let group = Deployment::up(program, &directory.join("group"), &Options::default())?;
    group.watch_closely()?;
    let mut writers = Vec::new();
    for &client in clients {
        writers.push((client, Writer::with_defaults(client, &group, directory)?));
    }
    for (_, writer) in &mut writers {
        writer.ready()?;
    }
    for number in 0..count {
        let primary = group.ready()?;
        wait::pause(CALM);
        if number % 2 == 0 {
            group.server(primary)?.ok(&["FAILOVER"])?;
        } else {
            let sentinel = (primary + 1) % NODES;
            group.sentinel(sentinel)?.ok(&["SENTINEL", "FAILOVER", "mymaster"])?;
        }
        wait::until("another primary", MOVE_MS, || {
            let role = group.server(primary).ok()?.info("replication", "role").ok()?;
            (role == "slave").then_some(())
        })
        .during(|| format!("switchover {number}, logs in {}", directory.display()))?;
    }
    group.ready()?;
    let mut complaints = Vec::new();
    for (client, writer) in writers {
        let report = writer.finish(REPORT_MS)?;
        let name = client.library();
        println!("  {name}: {} writes, {} ms at most", report.acknowledged, report.longest_gap_ms);
        if report.tried != report.acknowledged + unsent(&report.errors) || report.lost > 0 {
            complaints.push(format!("{name}: {} lost, errors {}", report.lost, report.errors));
        }
    }
    ensure(complaints.is_empty(), || complaints.join("; "))
}

/// Counts the commands in a client's error report that go-redis failed without sending them. It closes its own
/// connections on `+switch-master`, with Redis as with Redoubt, and does not retry a command that had just taken one.
fn unsent(errors: &str) -> u64 {
    let mut values = serde_json::Deserializer::from_str(errors).into_iter::<HashMap<String, u64>>();
    let counts = values.next().and_then(Result::ok).unwrap_or_default();
    counts
        .iter()
        .filter(|(text, _)| text.contains("redis: client is closed"))
        .map(|(_, count)| count)
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_closed_connections_of_go_redis_are_excused() {
        assert_eq!(unsent(r#"{"redis: client is closed":2,"READONLY":5}}"#), 2);
        assert_eq!(unsent(r#"{"EOF":1}}"#), 0);
    }
}

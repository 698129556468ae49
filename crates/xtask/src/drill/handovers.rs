//! `cargo xtask drill --handovers N`: the role goes round while clients write with the default settings of their libraries.
//! No program may see an error, and nothing may be lost.
//!
//! Every other handover is ordered at the primary (FAILOVER), the rest at a sentinel (SENTINEL FAILOVER).

use super::writers::Writer;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::group::{Group, NODES, Options};
use crate::program::Program;
use crate::setup::clients::{self, Client};
use crate::verdicts::Verdicts;
use crate::{wait, workspace};
use base::clock;
use std::collections::HashMap;
use std::path::Path;
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

/// Groups at a time: a handover is short, and then there is some waiting until all know of it.
const GROUPS: u32 = 4;
/// How long the role may take to move.
const MOVE_MS: u64 = 20_000;
/// Clients write undisturbed for so long before each.
const CALM: Duration = Duration::from_millis(200);
/// How long a client may take to report.
const REPORT_MS: u64 = 60_000;

/// Hands the role of a group of `program` over so many times.
///
/// # Errors
/// When no client library is to be had; what clients saw is in the verdicts.
pub fn play(program: &Program, count: u32, verdicts: &mut Verdicts) -> Outcome {
    let clients = clients::present()?;
    let folder = workspace::scratch("handovers")?;
    // Each group goes through both kinds of switchover several times.
    let groups = (count / 4).clamp(1, GROUPS);
    let start = clock::monotonic();
    let results: Vec<Outcome> = thread::scope(|scope| {
        let one = |at: u32| {
            let (clients, folder) = (&clients, folder.join(format!("group-{at}")));
            let share = count / groups + u32::from(at < count % groups);
            scope.spawn(move || go_round(program, clients, share, &folder))
        };
        let running: Vec<_> = (0..groups).map(one).collect();
        let ended = running.into_iter().map(ScopedJoinHandle::join);
        ended.map(|end| end.unwrap_or_else(|_| Err(Failure::new("it panicked")))).collect()
    });
    println!("{count} handovers took {} s", clock::monotonic().since(start).0 / 1_000);
    for (at, result) in results.into_iter().enumerate() {
        verdicts.outcome(&format!("handovers: clients of group {at} see no error"), result);
    }
    Ok(())
}

fn go_round(program: &Program, clients: &[Client], count: u32, folder: &Path) -> Outcome {
    std::fs::create_dir_all(folder)?;
    let group = Group::start(program, &folder.join("group"), &Options::default())?;
    group.watch_closely()?;
    let mut writers = Vec::new();
    for &client in clients {
        writers.push((client, Writer::with_defaults(client, &group, folder)?));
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
        .during(|| format!("handover {number}, logs in {}", folder.display()))?;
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

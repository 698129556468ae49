//! `cargo xtask drill --partitions`: applies every network partition to a group, which must then converge again.
//!
//! A party is a server, a sentinel, or both in one process. Packets are dropped for a few seconds for every split into
//! two sides, and in one direction for every pair of parties. Each split is also tested by suspending the smaller side.
//! Each party has its own loopback address in a private network namespace, in which the task runs itself again. This
//! requires root.
//!
//! During a partition, at most one server may accept writes once the failure must have been detected. Afterwards all
//! sentinels must report the same primary, and all servers must have its data.

use base::clock;
use harness::deployment::{Deployment, Mode, Options};
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::wire::{ValueExt, Wire};
use harness::{firewall, run, wait, workspace};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

/// The number of concurrent groups.
const GROUPS: usize = 6;
/// The number of servers in a group, and of sentinels.
const SERVERS: usize = 3;
/// The timeout for all members of a group to discover each other.
const READY_MS: u64 = 45_000;
/// The duration of a partition.
const PARTED_MS: u64 = 6_000;
/// The time by which an isolated primary must reject writes (`min-replicas-max-lag 1`) and a new one must be elected.
const NOTICED_MS: u64 = 4_500;
/// The maximum time to converge after a partition.
const AGREED_MAX_MS: u64 = 15_000;
/// The pause between two checks of which servers accept writes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A fault of a group. Parties are numbered: the primary, its replicas, and then any separate sentinels.
#[derive(Clone, Debug)]
enum Fault {
    /// These parties are partitioned from the others in both directions.
    Split(Vec<usize>),
    /// Packets from the first party to the second are dropped.
    OneWay(usize, usize),
    /// These parties are suspended.
    Pause(Vec<usize>),
}

/// Runs the task, entering a new network namespace first. At most `sample` evenly spaced faults run with each layout.
///
/// # Errors
/// Returns an error if this host cannot create network namespaces. Failed groups are recorded in `verdicts`.
pub fn task(program: &Program, sample: usize, is_inside: bool, verdicts: &mut Verdicts) -> Outcome {
    if !is_inside {
        return firewall::rerun_in_namespace();
    }
    shell("ip link set lo up")?;
    let chains: Vec<String> = (0..GROUPS).map(|at| format!("chain g{at} {{ }};")).collect();
    let jumps: Vec<String> = (0..GROUPS).map(|at| format!("jump g{at};")).collect();
    let chains = chains.join(" ");
    let jumps = jumps.join(" ");
    let hook = "type filter hook output priority 0;";
    shell(&format!("nft 'table ip parted {{ {chains} chain out {{ {hook} {jumps} }}; }}'"))?;
    for is_apart in [false, true] {
        let name = if is_apart { "servers and sentinels" } else { "servers with sentinels" };
        let faults = faults(if is_apart { 2 * SERVERS } else { SERVERS });
        let step = faults.len().div_ceil(sample.max(1));
        let faults: Vec<Fault> = faults.into_iter().step_by(step).collect();
        let directory = workspace::scratch(&format!("partitions-{is_apart}"))?;
        let failures: Vec<String> = thread::scope(|scope| {
            let start = |at: usize| {
                let faults = &faults;
                let directory = directory.join(format!("group-{at}"));
                scope.spawn(move || execute(program, &directory, at, is_apart, faults))
            };
            let running: Vec<_> = (0..GROUPS.min(faults.len())).map(start).collect();
            let ended = running.into_iter().map(ScopedJoinHandle::join);
            ended
                .flat_map(|end| end.unwrap_or_else(|_| vec!["a thread panicked".to_owned()]))
                .collect()
        });
        println!("{name}: {} faults", faults.len());
        verdicts.findings(&format!("partitions: {name}"), &failures);
    }
    Ok(())
}

/// Returns every fault for the given number of parties.
fn faults(parties: usize) -> Vec<Fault> {
    let mut faults = Vec::new();
    // Party 0 is always on the same side, so that no split occurs twice.
    for others in 1_usize..1 << (parties - 1) {
        let side: Vec<usize> = (1..parties).filter(|at| others >> (at - 1) & 1 == 1).collect();
        let rest: Vec<usize> = (0..parties).filter(|at| !side.contains(at)).collect();
        faults.push(Fault::Pause(if side.len() < rest.len() { side.clone() } else { rest }));
        faults.push(Fault::Split(side));
    }
    for from in 0..parties {
        faults.extend((0..parties).filter(|to| *to != from).map(|to| Fault::OneWay(from, to)));
    }
    faults
}

/// Runs one group's share of the faults and returns the failures.
fn execute(
    program: &Program,
    directory: &Path,
    number: usize,
    is_apart: bool,
    faults: &[Fault],
) -> Vec<String> {
    let mut group = match PartitionGroup::start(program, directory, number, is_apart) {
        Ok(group) => group,
        Err(failure) => return vec![format!("group {number} does not start: {failure}")],
    };
    let mut failures = Vec::new();
    for fault in faults.iter().skip(number).step_by(GROUPS) {
        if let Err(failure) = group.survives(fault) {
            failures.push(format!("group {number}, {fault:?}: {failure}"));
            if group.agreed(READY_MS).is_err() {
                break;
            }
        }
    }
    failures
}

/// A group whose parties can be partitioned.
struct PartitionGroup {
    number: usize,
    group: Deployment,
    /// The number of probe writes so far.
    written: u64,
}

impl PartitionGroup {
    fn start(
        program: &Program,
        directory: &Path,
        number: usize,
        is_apart: bool,
    ) -> Outcome<PartitionGroup> {
        let settings = ["min-replicas-to-write 1", "min-replicas-max-lag 1", "repl-timeout 5"];
        let separate = Mode::SeparateSentinels(vec![program.clone(); SERVERS]);
        let options = Options {
            mode: if is_apart { separate } else { Mode::Sentinel },
            hosts: (0..2 * SERVERS).map(|party| address(number, party)).collect(),
            settings: settings.map(str::to_owned).to_vec(),
            ..Options::default()
        };
        Ok(PartitionGroup {
            number,
            group: Deployment::start(program, directory, &options)?,
            written: 0,
        })
    }

    /// Injects a fault, repairs it, and checks the invariants.
    fn survives(&mut self, fault: &Fault) -> Outcome {
        let primary = self.agreed(READY_MS)?;
        // In a fault, party 0 is the current primary.
        let mut order: Vec<usize> = (0..2 * SERVERS).collect();
        order.swap(0, primary);
        self.set(fault, &order, true)?;
        let start = clock::monotonic();
        let mut takers = BTreeSet::new();
        while clock::monotonic().since(start).0 < PARTED_MS {
            let takes = self.take_writes();
            if clock::monotonic().since(start).0 > NOTICED_MS {
                takers.extend(takes);
            }
            wait::pause(POLL_INTERVAL);
        }
        self.set(fault, &order, false)?;
        let healed = clock::monotonic();
        let agreed = self.agreed(AGREED_MAX_MS);
        ensure(takers.len() <= 1, || format!("servers {takers:?} accepted writes concurrently"))?;
        agreed?;
        let took = clock::monotonic().since(healed).0;
        ensure(took <= AGREED_MAX_MS, || format!("convergence took {took} ms"))
    }

    fn set(&mut self, fault: &Fault, order: &[usize], begins: bool) -> Outcome {
        let number = self.number;
        let parties = self.group.nodes.len() + self.group.sentinel_nodes.len();
        if let Fault::Pause(side) = fault {
            let signal = if begins { Signal::STOP } else { Signal::CONT };
            for &party in side {
                let mut nodes = self.group.nodes.iter_mut().chain(&mut self.group.sentinel_nodes);
                let process = nodes.nth(order[party]).and_then(Node::process);
                if let Some(process) = process {
                    process.signal(signal);
                }
            }
            return Ok(());
        }
        if !begins {
            return shell(&format!("nft flush chain ip parted g{number}"));
        }
        let pairs: Vec<(usize, usize)> = match fault {
            Fault::OneWay(from, to) => vec![(*from, *to)],
            Fault::Split(side) | Fault::Pause(side) => {
                let rest = (0..parties).filter(|at| !side.contains(at));
                rest.flat_map(|a| side.iter().flat_map(move |&b| [(a, b), (b, a)])).collect()
            }
        };
        for (from, to) in pairs {
            let [from, to] = [from, to].map(|party| address(number, order[party]));
            shell(&format!("nft add rule ip parted g{number} ip saddr {from} ip daddr {to} drop"))?;
        }
        Ok(())
    }

    /// Returns the servers that currently accept a write.
    fn take_writes(&mut self) -> Vec<usize> {
        self.written += 1;
        let key = format!("key:{}", self.written % 1_000);
        let takes = |server: &Node| -> Outcome<bool> {
            let mut wire = Wire::open(server.port, 200, None)?;
            Ok(!wire.call(&["SET", &key, &self.written.to_string()])?.is_error())
        };
        let found = self.group.nodes.iter().enumerate();
        found.filter(|(_, server)| takes(server).unwrap_or(false)).map(|(at, _)| at).collect()
    }

    /// Waits until all sentinels report the same primary and all servers replicate from it with the same data. Returns
    /// its index.
    fn agreed(&self, limit_ms: u64) -> Outcome<usize> {
        let mut last = String::new();
        let found = wait::until("one primary and its data everywhere", limit_ms, || {
            self.agreed_now().map_err(|failure| last = failure.to_string()).ok()
        });
        found.map_err(|failure| Failure::new(format!("{failure}: {last}")))
    }

    fn agreed_now(&self) -> Outcome<usize> {
        let mut named = BTreeSet::new();
        for offset in 0..u16::try_from(SERVERS).unwrap_or(u16::MAX) {
            let mut wire = Wire::open(self.group.sentinel_port + offset, 1_000, None)?;
            let reply = wire.ok(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"])?;
            named.insert(reply.items().get(1).map(ValueExt::text).unwrap_or_default());
        }
        let primary =
            self.group.nodes.iter().position(|server| named.contains(&server.port.to_string()));
        let primary = primary.filter(|_| named.len() == 1);
        let primary = primary.ok_or_else(|| Failure::new(format!("sentinels name {named:?}")))?;
        let mut digests = BTreeSet::new();
        for (at, server) in self.group.nodes.iter().enumerate() {
            let mut wire = server.wire()?;
            let link = wire.info("replication", "master_link_status")?;
            let expected = if at == primary { "" } else { "up" };
            ensure(link == expected, || format!("the link of server {at} is `{link}`"))?;
            digests.insert(wire.ok(&["DEBUG", "DIGEST"])?.text());
        }
        ensure(digests.len() == 1, || "the data differ".to_owned())?;
        Ok(primary)
    }
}

/// Returns the address of a party.
fn address(group: usize, party: usize) -> String {
    format!("127.0.{}.{}", group + 1, party + 1)
}

fn shell(line: &str) -> Outcome {
    run::output(Command::new("sh").args(["-c", line])).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_partition_occurs_once() {
        let faults = faults(6);
        let splits: BTreeSet<Vec<usize>> = faults
            .iter()
            .filter_map(|fault| match fault {
                Fault::Split(side) => Some(side.clone()),
                _ => None,
            })
            .collect();
        assert_eq!((splits.len(), faults.len()), (31, 31 + 31 + 30));
    }
}

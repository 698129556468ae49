//! `cargo xtask drill --partitions`: groups are split in every way, and must agree again.
//!
//! A party is a server, a sentinel, or both in one process. For all ways to part them in two, and for all pairs of which
//! one does not hear the other, packets are dropped for some seconds; then it is done once more by stopping the smaller
//! part. The parties have addresses of their own on the loopback device of a network that only this task sees, in which
//! it runs itself, so that it needs to be root.
//!
//! While a group is parted one server at most may take writes, from the moment on in which the others must have noticed;
//! afterwards there must be one primary that all name and whose data all hold.

use crate::failure::{Failure, Outcome, ensure};
use crate::node::Node;
use crate::program::Program;
use crate::verdicts::Verdicts;
use crate::wire::{Reading, Wire};
use crate::{run, setup, wait, workspace};
use base::clock;
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::env;
use std::path::Path;
use std::process::Command;
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

/// Said to itself inside the network of its own.
pub const INSIDE: &str = "--inside";
/// Groups at a time.
const GROUPS: usize = 6;
/// Servers of a group, and as many sentinels.
const SERVERS: usize = 3;
/// How long a group may take until all know all.
const READY_MS: u64 = 45_000;
/// How long a group is parted.
const PARTED_MS: u64 = 6_000;
/// By then a primary that lost its replicas has noticed (`min-replicas-max-lag 1`), and another was elected.
const NOTICED_MS: u64 = 4_500;
/// How long it may take to agree again.
const AGREED_MAX_MS: u64 = 15_000;
/// Between two looks at who takes writes.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// What is done to a group. Parties are numbered: the primary, its replicas, then the sentinels, if they are apart.
#[derive(Clone, Debug)]
enum Fault {
    /// These do not reach the others, nor those them.
    Split(Vec<usize>),
    /// The second hears nothing from the first.
    Deaf(usize, usize),
    /// These stand still.
    Pause(Vec<usize>),
}

/// Runs the task, entering a new network namespace first. At most `sample` evenly spaced faults run with each layout.
///
/// # Errors
/// When this machine has no such networks, or a group does not come about; groups that fail are in the verdicts.
pub fn task(program: &Program, sample: usize, is_inside: bool, verdicts: &mut Verdicts) -> Outcome {
    if !is_inside {
        ensure(rustix::process::geteuid().is_root(), || "only root can part networks".to_owned())
            .map_err(Failure::missing)?;
        run::quietly("unshare", &["--net", "true"]).map_err(Failure::missing)?;
        setup::nftables()?;
        let mut again = Command::new("unshare");
        again.arg("--net").arg(env::current_exe()?).args(env::args().skip(1)).arg(INSIDE);
        return run::finish(&mut again);
    }
    shell("ip link set lo up")?;
    let chains: Vec<String> = (0..GROUPS).map(|at| format!("chain g{at} {{ }};")).collect();
    let jumps: Vec<String> = (0..GROUPS).map(|at| format!("jump g{at};")).collect();
    let (chains, jumps) = (chains.join(" "), jumps.join(" "));
    let hook = "type filter hook output priority 0;";
    shell(&format!("nft 'table ip parted {{ {chains} chain out {{ {hook} {jumps} }}; }}'"))?;
    for is_apart in [false, true] {
        let name = if is_apart { "servers and sentinels" } else { "servers with sentinels" };
        let faults = faults(if is_apart { 2 * SERVERS } else { SERVERS });
        let step = faults.len().div_ceil(sample.max(1));
        let faults: Vec<Fault> = faults.into_iter().step_by(step).collect();
        let folder = workspace::scratch(&format!("partitions-{is_apart}"))?;
        let failures: Vec<String> = thread::scope(|scope| {
            let start = |at: usize| {
                let (faults, folder) = (&faults, folder.join(format!("group-{at}")));
                scope.spawn(move || play(program, &folder, at, is_apart, faults))
            };
            let running: Vec<_> = (0..GROUPS.min(faults.len())).map(start).collect();
            let ended = running.into_iter().map(ScopedJoinHandle::join);
            ended.flat_map(|end| end.unwrap_or_else(|_| vec!["it panicked".to_owned()])).collect()
        });
        println!("{name}: {} faults", faults.len());
        verdicts.findings(&format!("partitions: {name}"), &failures);
    }
    Ok(())
}

/// Every way to part so many.
fn faults(parties: usize) -> Vec<Fault> {
    let mut faults = Vec::new();
    // Party 0 is on one side, so that no split comes twice.
    for others in 1_usize..1 << (parties - 1) {
        let side: Vec<usize> = (1..parties).filter(|at| others >> (at - 1) & 1 == 1).collect();
        let rest: Vec<usize> = (0..parties).filter(|at| !side.contains(at)).collect();
        faults.push(Fault::Pause(if side.len() < rest.len() { side.clone() } else { rest }));
        faults.push(Fault::Split(side));
    }
    for from in 0..parties {
        faults.extend((0..parties).filter(|to| *to != from).map(|to| Fault::Deaf(from, to)));
    }
    faults
}

/// Plays every so many-th of the faults with a group; gives what was wrong.
fn play(
    program: &Program,
    folder: &Path,
    number: usize,
    is_apart: bool,
    faults: &[Fault],
) -> Vec<String> {
    let mut group = match Parted::start(program, folder, number, is_apart) {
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

/// A group whose parties can be parted.
struct Parted {
    number: usize,
    servers: Vec<Node>,
    /// None if the servers are their own.
    sentinels: Vec<Node>,
    sentinel_port: u16,
    /// Counts writes.
    written: u64,
}

impl Parted {
    fn start(program: &Program, folder: &Path, number: usize, is_apart: bool) -> Outcome<Parted> {
        let count = u16::try_from(SERVERS).unwrap_or(u16::MAX);
        let (port, sentinel_port) = (ports::free(count)?, ports::free(count)?);
        let (mut servers, mut sentinels) = (Vec::new(), Vec::new());
        let first = address(number, 0);
        let watch = |at: usize| {
            vec![
                format!("sentinel monitor mymaster {first} {port} 2"),
                "sentinel down-after-milliseconds mymaster 1000".to_owned(),
                "sentinel failover-timeout mymaster 10000".to_owned(),
                format!("sentinel announce-ip {}", address(number, at)),
            ]
        };
        for (at, offset) in (0..SERVERS).zip(0_u16..) {
            let own = address(number, at);
            let mut settings = vec![
                format!("bind {own} 127.0.0.1"),
                format!("bind-source-addr {own}"),
                format!("replica-announce-ip {own}"),
                "min-replicas-to-write 1".to_owned(),
                "min-replicas-max-lag 1".to_owned(),
                "repl-timeout 5".to_owned(),
                "enable-debug-command yes".to_owned(),
            ];
            if at > 0 {
                settings.push(format!("replicaof {first} {port}"));
            }
            if !is_apart {
                settings.push(format!("sentinel-port {}", sentinel_port + offset));
                settings.append(&mut watch(at));
            }
            let folder = folder.join(format!("server-{at}"));
            servers.push(Node::server(program, &folder, port + offset, &settings)?);
        }
        wait::until("both replicas", READY_MS, || {
            (servers[0].info("replication", "connected_slaves") == "2").then_some(())
        })?;
        for (at, offset) in (SERVERS..2 * SERVERS).zip(0_u16..).filter(|_| is_apart) {
            let own = address(number, at);
            let mut settings =
                vec![format!("bind {own} 127.0.0.1"), format!("bind-source-addr {own}")];
            settings.append(&mut watch(at));
            let folder = folder.join(format!("sentinel-{at}"));
            sentinels.push(Node::sentinel(program, &folder, sentinel_port + offset, &settings)?);
        }
        let group = Parted { number, servers, sentinels, sentinel_port, written: 0 };
        wait::until("sentinels that know each other", READY_MS, || {
            let knows = |offset: u16| -> Outcome<bool> {
                let mut wire = Wire::open(group.sentinel_port + offset, 1_000, None)?;
                let told = wire.ok(&["SENTINEL", "MASTER", "mymaster"])?;
                Ok(["num-slaves", "num-other-sentinels"].map(|name| told.field(name)) == ["2", "2"])
            };
            (0..count).all(|offset| knows(offset).unwrap_or(false)).then_some(())
        })?;
        Ok(group)
    }

    /// Does that to the group, and looks what becomes of it.
    fn survives(&mut self, fault: &Fault) -> Outcome {
        let primary = self.agreed(READY_MS)?;
        // Faults name the primary first.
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
            wait::pause(LOOK_EVERY);
        }
        self.set(fault, &order, false)?;
        let healed = clock::monotonic();
        let agreed = self.agreed(AGREED_MAX_MS);
        ensure(takers.len() <= 1, || format!("servers {takers:?} took writes at a time"))?;
        agreed?;
        let took = clock::monotonic().since(healed).0;
        ensure(took <= AGREED_MAX_MS, || format!("agreed after {took} ms only"))
    }

    fn set(&mut self, fault: &Fault, order: &[usize], begins: bool) -> Outcome {
        let (number, parties) = (self.number, self.servers.len() + self.sentinels.len());
        if let Fault::Pause(side) = fault {
            let signal = if begins { Signal::STOP } else { Signal::CONT };
            for &party in side {
                let mut nodes = self.servers.iter_mut().chain(&mut self.sentinels);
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
            Fault::Deaf(from, to) => vec![(*from, *to)],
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

    /// The servers that take a write at this moment.
    fn take_writes(&mut self) -> Vec<usize> {
        self.written += 1;
        let key = format!("key:{}", self.written % 1_000);
        let takes = |server: &Node| -> Outcome<bool> {
            let mut wire = Wire::open(server.port, 200, None)?;
            Ok(!wire.call(&["SET", &key, &self.written.to_string()])?.is_error())
        };
        let found = self.servers.iter().enumerate();
        found.filter(|(_, server)| takes(server).unwrap_or(false)).map(|(at, _)| at).collect()
    }

    /// The server that all sentinels name and all others follow, once all hold the same.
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
            let mut wire = Wire::open(self.sentinel_port + offset, 1_000, None)?;
            let told = wire.ok(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"])?;
            named.insert(told.items().get(1).map(Reading::text).unwrap_or_default());
        }
        let primary =
            self.servers.iter().position(|server| named.contains(&server.port.to_string()));
        let primary = primary.filter(|_| named.len() == 1);
        let primary = primary.ok_or_else(|| Failure::new(format!("sentinels name {named:?}")))?;
        let mut digests = BTreeSet::new();
        for (at, server) in self.servers.iter().enumerate() {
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

/// The address of a party.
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
    fn every_way_to_part_comes_once() {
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

//! Injects a random sequence of faults, and logs them to `faults.log` with the clock of the histories.
//!
//! A fault that disables a primary lasts until another server has replaced it and acknowledged writes. The next fault
//! often starts while servers are still recovering from the previous one.

use super::client::{OTHERS, Progress, READERS, WRITERS};
use super::deployment::{RECOVERY_MS, Servers, Testbed};
use base::clock;
use base::random::Random;
use harness::failure::{During, Outcome};
use harness::firewall::Firewall;
use harness::program::Program;
use harness::wait;
use harness::wire::ValueExt;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

/// The number of acknowledged writes that show that the clients have recovered.
const PROGRESS_WRITES: u64 = 60;
/// The maximum duration of a fault that need not cause an election. It exceeds the election timeout.
const BRIEF_MAX_MS: u64 = 1_500;
/// The maximum time for which a fault continues after an election.
const LINGER_MAX_MS: u64 = 600;
/// Matches connections to a server that do not use `bind-source-addr`, which no other rule affects.
const UNBOUND_PEERS: &str = "ip saddr 127.0.0.1 ip daddr 127.0.1.0/24";

/// A fault of one shard. A minority has 1 of 3 servers, and 1 or 2 of 5.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    /// A minority with the primary is partitioned, together with clients that write.
    IsolateWithWriters,
    /// A minority with the primary is killed.
    KillPrimary,
    /// A minority with the primary is suspended.
    PausePrimary,
    /// A minority with the primary is partitioned, together with clients that only read.
    IsolateWithReaders,
    /// The primary is killed while a minority lags.
    KillAheadOfReplica,
    /// A server loses its disk and is added again.
    ReplaceDisk,
    /// `FAILOVER` or `CLUSTER FAILOVER`.
    Switchover,
    /// The primary's packets to the other servers are dropped.
    DropFromPrimary,
    /// The packets of the other servers to the primary are dropped.
    DropToPrimary,
    /// All servers of the shard are killed at once.
    KillAll,
    /// Random servers are killed and restart at once.
    RestartSome,
    /// Random servers are suspended briefly.
    PauseSome,
    /// Random links between servers fail briefly, each in one direction.
    DropSome,
    /// A server loses the end of its log while the primary is killed.
    DamageLog,
    /// The primary is killed while random servers need 250 ms for each fsync.
    SlowDisks,
    /// Random servers are partitioned, and receive the commands that promote an asynchronous replica.
    Promote,
}

/// Every kind of fault. The first round has this order, so that even a short run loses writes in asynchronous mode.
const FAULTS: [Fault; 16] = [
    Fault::IsolateWithWriters,
    Fault::KillPrimary,
    Fault::PausePrimary,
    Fault::IsolateWithReaders,
    Fault::KillAheadOfReplica,
    Fault::ReplaceDisk,
    Fault::Switchover,
    Fault::DropFromPrimary,
    Fault::KillAll,
    Fault::DropToPrimary,
    Fault::RestartSome,
    Fault::PauseSome,
    Fault::DropSome,
    Fault::DamageLog,
    Fault::SlowDisks,
    Fault::Promote,
];
/// The commands of [`Fault::Promote`].
const PROMOTIONS: [&[&str]; 5] = [
    &["LOSSLESS", "DETACH"],
    &["REPLICAOF", "NO", "ONE"],
    &["CLUSTER", "FAILOVER", "FORCE"],
    &["CLUSTER", "FAILOVER", "TAKEOVER"],
    &["PSYNC", "?", "-1", "FAILOVER"],
];

/// The source of faults.
pub struct Injector<'a> {
    deployment: &'a mut Testbed,
    servers: Servers,
    firewall: &'a Firewall,
    progress: &'a Progress,
    random: Random,
    log: File,
}

impl<'a> Injector<'a> {
    /// Creates the injector and its log.
    pub fn new(
        deployment: &'a mut Testbed,
        firewall: &'a Firewall,
        progress: &'a Progress,
        directory: &Path,
        seed: u64,
    ) -> Outcome<Injector<'a>> {
        let servers = deployment.servers();
        let log = File::create(directory.join("faults.log"))?;
        Ok(Injector {
            deployment,
            servers,
            firewall,
            progress,
            random: Random::from_seed(seed),
            log,
        })
    }

    /// Injects and repairs `count` faults.
    pub fn run(&mut self, count: usize) -> Outcome {
        let mut round = FAULTS;
        let mut counts = BTreeMap::<Fault, u32>::new();
        self.partition(&[])?;
        self.clients_progress()?;
        for number in 0..count {
            if number > 0 && number % FAULTS.len() == 0 {
                self.shuffle(&mut round);
            }
            let fault = round[number % FAULTS.len()];
            let injected = self.inject(number, fault).and_then(|()| self.clients_progress());
            let checked = self.deployment.check_processes().and(injected);
            checked.during(|| format!("fault {number}, {fault:?}"))?;
            *counts.entry(fault).or_default() += 1;
        }
        println!("Faults: {counts:?}");
        (0..self.servers.shards()).try_for_each(|shard| self.servers.healthy(shard).map(drop))
    }

    fn inject(&mut self, number: usize, fault: Fault) -> Outcome {
        let servers = self.servers;
        let shard = self.below(servers.shards());
        let mut members: Vec<usize> = servers.members(shard).collect();
        let needs_health =
            matches!(fault, Fault::ReplaceDisk | Fault::Switchover | Fault::DamageLog);
        let primary = if self.random.one_in(3) || needs_health || !servers.layout.is_lossless {
            servers.healthy(shard)?
        } else {
            servers.primary_among(&members)?
        };
        self.shuffle(&mut members);
        let some = members[..=self.below(members.len())].to_vec();
        members.sort_by_key(|server| *server != primary);
        let (minority, majority) = members.split_at(1 + self.below(members.len() / 2));
        self.note(&format!("{number} {fault:?}: minority {minority:?}, random {some:?}"))?;
        match fault {
            Fault::IsolateWithWriters => self.isolate(minority, majority, &[READERS, WRITERS])?,
            Fault::IsolateWithReaders => self.isolate(minority, majority, &[READERS])?,
            Fault::KillPrimary => self.kill(minority, majority)?,
            Fault::KillAheadOfReplica => {
                let lagging = self.hosts(&majority[..members.len() / 2]);
                self.partition(&both_ways(&self.hosts(&[primary]), &lagging))?;
                self.hold(LINGER_MAX_MS);
                self.kill(&[primary], &members[1..])?;
            }
            Fault::PausePrimary => {
                self.deployment.signal(minority, Signal::STOP);
                self.failover(majority)?;
                self.deployment.signal(minority, Signal::CONT);
            }
            Fault::DropFromPrimary | Fault::DropToPrimary => {
                let peers: Vec<usize> = servers.all().filter(|peer| *peer != primary).collect();
                let [from, to] = both_ways(&self.hosts(&[primary]), &self.hosts(&peers));
                self.partition(&[if fault == Fault::DropFromPrimary { from } else { to }])?;
                self.failover(&members[1..])?;
            }
            Fault::ReplaceDisk => {
                self.deployment.replace(some[0])?;
                servers.healthy(shard)?;
            }
            Fault::Switchover => self.switch_over(shard, primary)?,
            Fault::KillAll | Fault::RestartSome => {
                let victims = if fault == Fault::KillAll { &members } else { &some };
                self.deployment.kill(victims);
                self.deployment.restart(victims)?;
                servers.primary_among(&members)?;
            }
            Fault::PauseSome => {
                self.deployment.signal(&some, Signal::STOP);
                self.hold(BRIEF_MAX_MS);
                self.deployment.signal(&some, Signal::CONT);
            }
            Fault::DropSome => self.drop_some(&members)?,
            // The control must lose writes by itself, and not by an administrator's mistake.
            Fault::DamageLog | Fault::SlowDisks | Fault::Promote if !servers.layout.is_lossless => {
            }
            Fault::DamageLog => self.damage_log(&members)?,
            Fault::SlowDisks => {
                self.delay_fsyncs(&some, "250000");
                self.kill(&[primary], &members[1..])?;
                self.delay_fsyncs(&some, "0");
            }
            Fault::Promote => self.promote(&members, &some)?,
        }
        self.partition(&[])?;
        self.note("repaired")
    }

    fn kill(&mut self, victims: &[usize], survivors: &[usize]) -> Outcome {
        self.deployment.kill(victims);
        self.failover(survivors)?;
        self.deployment.restart(victims)
    }

    /// Partitions `minority` and `clients` from all other servers and clients.
    fn isolate(&mut self, minority: &[usize], majority: &[usize], clients: &[Ipv4Addr]) -> Outcome {
        let mut outside = vec![READERS, WRITERS, OTHERS];
        outside.retain(|client| !clients.contains(client));
        let mut inside = self.hosts(minority);
        if !clients.contains(&WRITERS) {
            // An uncommitted write would hold back all later reads, whether or not the lease works.
            self.partition(&both_ways(&inside, &outside))?;
            wait::pause(Duration::from_millis(150));
        }
        let peers: Vec<usize> =
            self.servers.all().filter(|peer| !minority.contains(peer)).collect();
        outside.extend(self.hosts(&peers));
        // The clients of a cluster still reach the other shards, or they would spend the fault waiting for those.
        let mut rules = both_ways(&inside, &outside).to_vec();
        inside.extend(clients);
        rules.extend(both_ways(&inside, &self.hosts(majority)));
        self.partition(&rules)?;
        self.failover(majority)
    }

    /// Kills the primary, which is the first of `members`, and the next one, whose log then loses writes that the last one
    /// never had. Those two restart first.
    fn damage_log(&mut self, members: &[usize]) -> Outcome {
        let lagging = self.hosts(&members[members.len() / 2 + 1..]);
        self.partition(&both_ways(&self.hosts(&members[..1]), &lagging))?;
        let (log, size) = self.deployment.log_size(members[1])?;
        self.clients_progress()?;
        self.deployment.kill(&members[..2]);
        self.deployment.shorten_log(members[1], &log, size)?;
        self.partition(&[])?;
        self.deployment.restart(&members[1..2])?;
        self.hold(2 * BRIEF_MAX_MS);
        self.deployment.restart(&members[..1])?;
        self.servers.healthy(members[0] / members.len()).map(drop)
    }

    fn delay_fsyncs(&self, servers: &[usize], delay_us: &str) {
        for &server in servers {
            // A server that is starting has no delay.
            let _ = self.servers.query(server, &["DEBUG", "AOF-FLUSH-SLEEP", delay_us]);
        }
    }

    fn promote(&mut self, members: &[usize], targets: &[usize]) -> Outcome {
        self.partition(&both_ways(&self.hosts(&targets[..1]), &self.hosts(members)))?;
        for (&target, command) in
            targets.iter().flat_map(|target| PROMOTIONS.map(|one| (target, one)))
        {
            let reply = self.servers.query(target, command).map(|reply| reply.text());
            self.note(&format!("{command:?} to server {target}: {reply:?}"))?;
        }
        self.hold(BRIEF_MAX_MS);
        Ok(())
    }

    /// Restarts one server after another with `program`, each time when all are in sync.
    pub fn upgrade(&mut self, program: &Program) -> Outcome {
        for server in self.servers.all() {
            let shard = server / self.servers.layout.voters;
            self.servers.healthy(shard)?;
            self.clients_progress()?;
            self.note(&format!("upgrading server {server}"))?;
            self.deployment.upgrade(server, program)?;
        }
        Ok(())
    }

    fn drop_some(&mut self, members: &[usize]) -> Outcome {
        let mut rules = Vec::new();
        for &from in members {
            for &to in members.iter().filter(|to| **to != from) {
                if self.random.one_in(members.len() as u64) {
                    rules.push(one_way(&self.hosts(&[from]), &self.hosts(&[to])));
                }
            }
        }
        self.note(&rules.join("; "))?;
        self.partition(&rules)?;
        self.hold(2 * BRIEF_MAX_MS);
        Ok(())
    }

    fn switch_over(&mut self, shard: usize, primary: usize) -> Outcome {
        let servers = self.servers;
        let others: Vec<usize> = servers.members(shard).filter(|other| *other != primary).collect();
        let target = others[self.below(others.len())];
        // A busy host can make a switchover time out, so it is requested until it has happened.
        wait::retry("a switchover", || {
            if others.iter().any(|other| servers.is_primary(*other)) {
                return Ok(());
            }
            if servers.layout.is_cluster {
                servers.query(target, &["CLUSTER", "FAILOVER"])?;
            } else {
                servers.query(primary, &["FAILOVER"])?;
            }
            wait::until("another primary", BRIEF_MAX_MS, || {
                others.iter().any(|other| servers.is_primary(*other)).then_some(())
            })
        })
    }

    /// Waits until one of `survivors` is the primary and writes have resumed, and then a little longer.
    fn failover(&mut self, survivors: &[usize]) -> Outcome {
        let primary = self.servers.primary_among(survivors)?;
        self.note(&format!("server {primary} is the primary"))?;
        // Clients of a cluster spend most of their time on the failed server until the other shards redirect them.
        self.clients_progress()?;
        self.hold(LINGER_MAX_MS);
        Ok(())
    }

    fn clients_progress(&self) -> Outcome {
        let target = self.progress.writes.load(SeqCst) + PROGRESS_WRITES;
        wait::until("acknowledged writes", RECOVERY_MS, || {
            (self.progress.writes.load(SeqCst) >= target).then_some(())
        })
    }

    fn partition(&mut self, rules: &[String]) -> Outcome {
        // Slot migrations survive half of the partitions, so that an isolated primary can still reach the other end of one.
        let migrates = self.servers.layout.is_cluster && self.random.one_in(2);
        let exemptions = if migrates { self.migration_links() } else { Vec::new() };
        self.firewall.drop_except(&[rules, &[UNBOUND_PEERS.to_owned()]].concat(), &exemptions)
    }

    /// Returns the nftables expressions for connections from a server to the client port of a server in another shard.
    fn migration_links(&self) -> Vec<String> {
        let servers = self.servers;
        let links = servers.all().flat_map(|target| {
            let shard = servers.members(target / servers.layout.voters);
            let sources: Vec<usize> = servers.all().filter(|one| !shard.contains(one)).collect();
            let [to, from] = both_ways(&self.hosts(&sources), &self.hosts(&[target]));
            let port = servers.address(target).port();
            [format!("{to} tcp dport {port}"), format!("{from} tcp sport {port}")]
        });
        links.collect()
    }

    fn hosts(&self, servers: &[usize]) -> Vec<Ipv4Addr> {
        servers.iter().map(|server| *self.servers.address(*server).ip()).collect()
    }

    fn hold(&mut self, max_ms: u64) {
        wait::pause(Duration::from_millis(self.random.below(max_ms)));
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.random.below(bound as u64)).unwrap_or_default()
    }

    fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in 1..items.len() {
            items.swap(last, self.below(last + 1));
        }
    }

    /// Logs an event with the monotonic clock of the histories and the Unix time of the servers' logs.
    fn note(&mut self, event: &str) -> Outcome {
        Ok(writeln!(
            self.log,
            "{} us, Unix {} ms: {event}",
            clock::monotonic_us(),
            clock::unix().0
        )?)
    }
}

/// Returns the nftables expression for packets from any of `sources` to any of `destinations`.
fn one_way(sources: &[Ipv4Addr], destinations: &[Ipv4Addr]) -> String {
    let set =
        |hosts: &[Ipv4Addr]| hosts.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    format!("ip saddr {{ {} }} ip daddr {{ {} }}", set(sources), set(destinations))
}

fn both_ways(first: &[Ipv4Addr], second: &[Ipv4Addr]) -> [String; 2] {
    [one_way(first, second), one_way(second, first)]
}
